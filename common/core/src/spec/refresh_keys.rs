//! Reads and checks the keys behind [`RefreshOptions`](super::RefreshOptions), and stores those that have an effect.
use std::time::Duration;

use chrono::DateTime;
use croner::Cron;

use super::{
    modes::{APPEND_MODE, CHANGES_MODE, Declared, SNAPSHOT_MODE, is_batch, loads},
    refresh::{LAST_MODIFIED, TimeFormat},
    statements::{check_predicate, split_select},
    stored::{self, Params, check_duration},
};
use crate::{
    runtime::clock::now_ms,
    table::fields::{Fields, Problems},
};

const CHECK_INTERVAL: &str = "refresh_check_interval";
const SHORTEST_INTERVAL: Duration = Duration::from_millis(100);
const MAX_CRON_BYTES: usize = 256;

/// Reads the keys of one map into `params`.
pub(super) struct Keys<'a, 'f> {
    pub(super) fields: &'a mut Fields<'f>,
    pub(super) params: &'a mut Params,
    pub(super) problems: &'a mut Problems,
}

impl Keys<'_, '_> {
    /// The keys of `acceleration` that say when refreshes run. Returns the interval, which has a field of its own.
    pub(super) fn schedule(&mut self, declared: &Declared<'_>, mode: &str) -> Option<String> {
        let unused = (!declared.is_scheduled(mode)).then(|| in_mode(mode));
        let unused = unused.as_deref();
        let interval = match mode {
            // A mirror's interval has other limits.
            SNAPSHOT_MODE => None,
            _ => self.checked(CHECK_INTERVAL, unused, |text| check_duration(text, SHORTEST_INTERVAL)),
        };
        let cron = self.checked(stored::CRON, unused, check_cron);
        if interval.is_some() && cron.is_some() {
            let problem = "it cannot be combined with `refresh_check_interval`: remove one of them";
            self.problems.add(&self.fields.path(stored::CRON), problem);
        }
        self.store(stored::CRON, cron);
        self.jitter(interval.is_some(), unused);
        self.retries(unused);
        self.word(stored::ON_STARTUP, &["auto", "always"], unused);
        interval
    }

    fn jitter(&mut self, has_interval: bool, unused: Option<&str>) {
        let enabled = self.fields.boolean(stored::JITTER_ENABLED, self.problems).is_some_and(|(_, enabled)| enabled);
        let disabled = (!enabled).then_some("without `refresh_jitter_enabled: true`");
        let max = self.checked(stored::JITTER_MAX, unused.or(disabled), |text| check_duration(text, Duration::ZERO));
        let unbounded =
            (!has_interval && max.is_none()).then_some("without `refresh_check_interval` or `refresh_jitter_max`");
        if enabled && self.is_used(stored::JITTER_ENABLED, unused.or(unbounded)) {
            self.store(stored::JITTER_ENABLED, Some(true.to_string()));
            self.store(stored::JITTER_MAX, max);
        }
    }

    fn retries(&mut self, unused: Option<&str>) {
        const ENABLED: &str = "refresh_retry_enabled";
        let disabled = self.fields.boolean(ENABLED, self.problems).is_some_and(|(_, enabled)| !enabled);
        let why = unused.or(disabled.then_some("with `refresh_retry_enabled: false`"));
        let most = self.checked(stored::MAX_RETRIES, why, |text| {
            text.parse::<u32>().map(drop).map_err(|_| format!("`{text}` is not a number of attempts"))
        });
        let most = if disabled && self.is_used(ENABLED, unused) { Some("0".to_owned()) } else { most };
        self.store(stored::MAX_RETRIES, most);
    }

    /// The keys of `acceleration` that say which rows are loaded, and what happens to queries for others.
    pub(super) fn filters(&mut self, declared: &Declared<'_>, mode: &str) {
        let why = in_mode(mode);
        // It is checked with the whole dataset, by `check_refresh_sql`.
        let sql = self.checked(stored::REFRESH_SQL, (!loads(mode)).then_some(why.as_str()), |_| Ok(()));
        self.store(stored::REFRESH_SQL, sql.filter(|sql| !sql.is_empty()));
        let unused = (!is_batch(mode)).then_some(why.as_str());
        let window = self.checked(stored::DATA_WINDOW, unused, |text| check_duration(text, Duration::from_secs(1)));
        if window.is_some() && declared.time_column.is_none() {
            self.problems.add(&self.fields.path(stored::DATA_WINDOW), "it needs the dataset's `time_column`");
        }
        self.store(stored::DATA_WINDOW, window);
        self.word(stored::ON_ZERO_RESULTS, &["return_empty", "use_source"], unused);
        self.stream_limits(declared.remote.is_some() && mode == CHANGES_MODE);
    }

    fn stream_limits(&mut self, is_streamed: bool) {
        let unused = (!is_streamed).then_some("without a change stream");
        let lag = self.checked(stored::MAX_LAG, unused, |text| check_duration(text, Duration::from_secs(5)));
        self.store(stored::MAX_LAG, lag);
        let size = self.checked(stored::MAX_LOG_MB, unused, |text| match text.parse::<u32>() {
            Ok(1..) => Ok(()),
            _ => Err(format!("`{text}` is not a positive number of MiB")),
        });
        self.store(stored::MAX_LOG_MB, size);
    }

    /// `ready_state`, of a dataset or of its acceleration. Returns whether it is given.
    pub(super) fn ready_state(&mut self, declared: &Declared<'_>, mode: &str) -> bool {
        let unused = (!declared.can_fall_back(mode)).then_some("for this source and refresh mode");
        let given = self.fields.get(stored::READY_STATE).is_some();
        if given {
            self.word(stored::READY_STATE, READY_STATES, unused);
        }
        given
    }

    /// The keys of a dataset that describe its time columns.
    pub(super) fn time_columns(&mut self, declared: &Declared<'_>, mode: &str) {
        let unused = if loads(mode) {
            declared.time_column.is_none().then_some("without `time_column`")
        } else {
            Some("for a dataset that loads no rows from its source")
        };
        let check_format = |text: &str| {
            TimeFormat::named(text).map(drop).ok_or_else(|| {
                format!(
                    "`{text}` is not a time format: write `timestamp`, `timestamptz`, `date`, `iso8601`, `unix_seconds`, \
                     `unix_millis` or `unix_nanos`"
                )
            })
        };
        let format = self.checked(stored::TIME_FORMAT, unused, check_format);
        self.store(stored::TIME_FORMAT, format);
        let column = self.checked(stored::PARTITION_COLUMN, unused, |text| {
            if text.is_empty() { Err("write the name of a column".to_owned()) } else { Ok(()) }
        });
        let unused = unused.or(column.is_none().then_some("without `time_partition_column`"));
        let format = self.checked(stored::PARTITION_FORMAT, unused, check_format);
        self.store(stored::PARTITION_COLUMN, column);
        self.store(stored::PARTITION_FORMAT, format);
    }

    /// The value of a key, if it is valid and has an effect. `unused` says under which condition it has none.
    pub(super) fn checked(
        &mut self,
        key: &'static str,
        unused: Option<&str>,
        check: impl FnOnce(&str) -> Result<(), String>,
    ) -> Option<String> {
        let (path, text) = self.fields.scalar(key, self.problems)?;
        check(text.trim()).map_err(|problem| self.problems.add(&path, problem)).ok()?;
        self.is_used(key, unused).then(|| text.trim().to_owned())
    }

    /// Stores one of these words, unless it is the first, which is the default.
    pub(super) fn word(&mut self, key: &'static str, words: &[&'static str], unused: Option<&str>) {
        let word = self.fields.one_of(key, words, self.problems).filter(|word| *word != words[0]);
        let word = word.filter(|_| self.is_used(key, unused));
        stored::set(self.params, key, word);
    }

    fn is_used(&mut self, key: &str, unused: Option<&str>) -> bool {
        if let Some(condition) = unused {
            self.problems.warn(&self.fields.path(key), format!("it has no effect {condition}"));
        }
        unused.is_none()
    }

    pub(super) fn store(&mut self, key: &str, value: Option<String>) {
        if let Some(value) = value {
            stored::set(self.params, key, Some(&value));
        }
    }
}

/// The values of `ready_state`, the default first.
pub(super) const READY_STATES: &[&str] = &["on_load", "on_registration", "on_schema_resolved"];

pub(super) fn in_mode(mode: &str) -> String {
    format!("with `refresh_mode: {mode}`")
}

fn check_cron(text: &str) -> Result<(), String> {
    if text.len() > MAX_CRON_BYTES {
        return Err(format!("the expression has {} bytes, and the limit is {MAX_CRON_BYTES}", text.len()));
    }
    let cron: Cron = text.parse().map_err(|e| format!("`{text}` is not a cron expression: {e}"))?;
    let now = i64::try_from(now_ms() / 1000).ok().and_then(|now| DateTime::from_timestamp(now, 0));
    let now = now.unwrap_or_default();
    cron.find_next_occurrence(&now, false).map(drop).map_err(|_| format!("`{text}` matches no future time"))
}

/// Checks `refresh_sql` against the rest of its dataset.
pub(super) fn check_refresh_sql(sql: &str, dataset: &super::DatasetSpec) -> Result<(), String> {
    if dataset.is_pushed() {
        return Err("with `cdc:`, `columns` selects the columns: remove it".to_owned());
    }
    let parts = split_select(sql, &dataset.name)?;
    let (mode, key) = (dataset.acceleration.refresh_mode.as_str(), &dataset.acceleration.primary_key);
    if let Some(filter) = &parts.filter {
        if mode == CHANGES_MODE {
            return Err("with `refresh_mode: changes` it can only select columns: remove the WHERE clause".to_owned());
        }
        check_predicate(filter)?;
    }
    let Some(columns) = parts.columns else { return Ok(()) };
    if dataset.is_topic() {
        return Err("with `kafka:`, `columns` selects the columns: write SELECT *".to_owned());
    }
    let stores_time = mode == APPEND_MODE || !key.is_empty() || dataset.refresh().retention_period.is_some();
    let time = dataset.time_column.iter().filter(|column| stores_time && *column != LAST_MODIFIED);
    let mut needed = key.iter().map(|column| (column, "primary_key")).chain(time.map(|column| (column, "time_column")));
    match needed.find(|(column, _)| !columns.contains(column) && !columns.contains(&column.to_lowercase())) {
        Some((column, setting)) => Err(format!("it must select `{column}`, which `{setting}` names")),
        None => Ok(()),
    }
}
