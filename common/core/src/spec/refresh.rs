//! When a dataset is refreshed, which part of its source it takes, and when queries go to the source.
use std::time::Duration;

use super::{
    dataset::DatasetSpec,
    modes::{CACHING_MODE, SNAPSHOT_MODE},
    statements::{split_delete, split_select},
    stored::{self, parse_duration},
};
use crate::{runtime::error::Result, table::partition::PartitionSpec, values::dialect::SqlDialect};

/// As a time column, the modification time of a row's file, unless the files have a column of this name.
pub const LAST_MODIFIED: &str = "last_modified";

const DEFAULT_CACHING_TTL: Duration = Duration::from_secs(30);
const DEFAULT_MAX_LAG: Duration = Duration::from_secs(3600);
const DEFAULT_MAX_LOG_MB: u32 = 16_384;

/// When refreshes start by themselves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Schedule {
    /// `refresh_check_interval`
    Interval(Duration),
    /// `refresh_cron`, a valid expression, in UTC.
    Cron(String),
}

/// How the values of a time column encode a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeFormat {
    Timestamp,
    Timestamptz,
    UnixSeconds,
    UnixMillis,
    UnixNanos,
    Iso8601,
    Date,
}

impl TimeFormat {
    /// By a value of `time_format`, in any case.
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_str() {
            "timestamp" => Self::Timestamp,
            "timestamptz" => Self::Timestamptz,
            "unix_seconds" => Self::UnixSeconds,
            "unix_millis" => Self::UnixMillis,
            "unix_nanos" => Self::UnixNanos,
            "iso8601" => Self::Iso8601,
            "date" => Self::Date,
            _ => return None,
        })
    }
}

/// `ready_state`: from when a dataset counts as ready.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadyState {
    #[default]
    OnLoad,
    OnRegistration,
    OnSchemaResolved,
}

/// `refresh_sql`: `SELECT columns FROM dataset WHERE filter`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefreshSql {
    /// `None` for `*`. Unquoted names are in lower case, and also match a column that differs only in case.
    pub columns: Option<Vec<String>>,
    /// A SQL expression with unqualified column names and no subqueries, after the name of its [dialect](SqlDialect::view).
    pub filter: Option<String>,
}

/// The lifetimes of responses with `refresh_mode: caching`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Caching {
    pub ttl: Duration,
    pub stale_while_revalidate: Duration,
    /// An expired response is served if fetching it again fails transiently.
    pub stale_if_error: bool,
}

/// The checked settings, with their defaults. [`DatasetSpec::refresh`] gives them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefreshOptions {
    /// Without acceleration no rows are stored, and queries read the source.
    pub accelerated: bool,
    /// `None` for mirrors, which poll by themselves.
    pub schedule: Option<Schedule>,
    /// The largest random offset; zero without jitter.
    pub jitter: Duration,
    /// How often a failed refresh is tried again: `Some(0)` without retries, `None` without a limit.
    pub max_retries: Option<u32>,
    /// `refresh_on_startup: always`
    pub always_on_startup: bool,
    pub sql: Option<RefreshSql>,
    pub data_window: Option<Duration>,
    /// `None`: by the column's type.
    pub time_format: Option<TimeFormat>,
    pub time_partition_column: Option<String>,
    pub time_partition_format: Option<TimeFormat>,
    pub ready_state: ReadyState,
    /// `on_zero_results: use_source`
    pub use_source_on_zero_results: bool,
    /// `retention_period`, whether or not checks are enabled. It is set only with a `time_column`.
    pub retention_period: Option<Duration>,
    /// The predicate of `retention_sql`, in the form of [`RefreshSql::filter`].
    pub retention_filter: Option<String>,
    /// How often rows are evicted; `None` unless checks are enabled and the policy is complete.
    pub retention_interval: Option<Duration>,
    pub caching: Option<Caching>,
    /// `runtime.params.dedicated_thread_pool` is not `disabled`.
    pub dedicated_thread_pool: bool,
    /// `on_schema_change: sync_all_columns` is stated, so a scheduled refresh may change the table's columns.
    pub sync_columns: bool,
    /// The SQS queue that receives the S3 events of a mirror's location.
    pub s3_queue_url: Option<String>,
}

impl RefreshOptions {
    /// Whether the dataset's table holds its rows.
    #[must_use]
    pub fn stores_rows(&self) -> bool {
        self.accelerated && self.caching.is_none()
    }
}

impl DatasetSpec {
    /// When and how it is refreshed.
    #[must_use]
    pub fn refresh(&self) -> RefreshOptions {
        let acceleration = &self.acceleration;
        let text = |key: &str| stored::get(&acceleration.params, key);
        let time = |key: &str| text(key).and_then(parse_duration);
        let interval = acceleration.refresh_check_interval.as_deref().and_then(parse_duration);
        let interval = interval.filter(|_| acceleration.refresh_mode != SNAPSHOT_MODE);
        let jitter = time(stored::JITTER_MAX).or_else(|| Some(interval? / 10));
        let jitter = jitter.filter(|_| text(stored::JITTER_ENABLED).is_some()).unwrap_or_default();
        let retention = acceleration.retention;
        RefreshOptions {
            accelerated: text(stored::ENABLED).is_none(),
            schedule: interval.map(Schedule::Interval).or_else(|| Some(Schedule::Cron(text(stored::CRON)?.to_owned()))),
            jitter: jitter.min(interval.unwrap_or(jitter)),
            max_retries: text(stored::MAX_RETRIES).and_then(|count| count.parse().ok()),
            always_on_startup: text(stored::ON_STARTUP) == Some("always"),
            sql: text(stored::REFRESH_SQL).and_then(|sql| {
                let parts = split_select(sql, &self.name).ok()?;
                Some(RefreshSql {
                    filter: parts.filter.map(|filter| SqlDialect::of_stored(sql).0.view(&filter)),
                    ..parts
                })
            }),
            data_window: time(stored::DATA_WINDOW),
            time_format: text(stored::TIME_FORMAT).and_then(TimeFormat::named),
            time_partition_column: text(stored::PARTITION_COLUMN).map(str::to_owned),
            time_partition_format: text(stored::PARTITION_FORMAT).and_then(TimeFormat::named),
            ready_state: match text(stored::READY_STATE) {
                Some("on_registration") => ReadyState::OnRegistration,
                Some("on_schema_resolved") => ReadyState::OnSchemaResolved,
                _ => ReadyState::OnLoad,
            },
            use_source_on_zero_results: text(stored::ON_ZERO_RESULTS) == Some("use_source"),
            retention_period: retention.map(|policy| policy.period).or_else(|| time(stored::RETENTION_PERIOD)),
            retention_filter: text(stored::RETENTION_SQL)
                .and_then(|sql| Some(SqlDialect::of_stored(sql).0.view(&split_delete(sql, &self.name).ok()?))),
            retention_interval: retention
                .map(|policy| policy.check_interval)
                .or_else(|| time(stored::RETENTION_INTERVAL)),
            caching: (acceleration.refresh_mode == CACHING_MODE).then(|| Caching {
                ttl: time(stored::CACHING_TTL).unwrap_or(DEFAULT_CACHING_TTL),
                stale_while_revalidate: time(stored::CACHING_STALE).unwrap_or_default(),
                stale_if_error: text(stored::CACHING_STALE_IF_ERROR).is_some(),
            }),
            dedicated_thread_pool: text(stored::THREAD_POOL).is_none(),
            sync_columns: text(stored::ON_SCHEMA_CHANGE) == Some("sync_all_columns"),
            s3_queue_url: text(stored::QUEUE_URL).map(str::to_owned),
        }
    }

    /// `changes_max_lag`
    #[must_use]
    pub fn max_lag(&self) -> Duration {
        stored::get(&self.acceleration.params, stored::MAX_LAG).and_then(parse_duration).unwrap_or(DEFAULT_MAX_LAG)
    }

    /// `changes_max_log_mb`, in bytes.
    #[must_use]
    pub fn max_log_bytes(&self) -> u64 {
        let stated =
            stored::get(&self.acceleration.params, stored::MAX_LOG_MB).and_then(|text| text.parse::<u32>().ok());
        u64::from(stated.unwrap_or(DEFAULT_MAX_LOG_MB)) << 20
    }

    /// Gives the SQL of a spec that was just read its stored form. A text among `kept` goes on with the meaning that it has
    /// there, since another one would load the dataset again. Any other gets today's only if it `may_name_release`.
    ///
    /// # Errors
    /// The query is too long.
    pub fn settle_sql(&mut self, kept: &[String], may_name_release: bool) -> Result<()> {
        let settled = |written: &str, new: String| match kept.iter().find(|own| SqlDialect::shown(own) == written) {
            Some(own) => own.clone(),
            None if may_name_release => new,
            None => SqlDialect::shown(&new).into_owned(),
        };
        for sql in &mut self.acceleration.partition_by {
            *sql = settled(sql, PartitionSpec::written(sql));
        }
        for key in [stored::REFRESH_SQL, stored::RETENTION_SQL] {
            let sql = stored::get(&self.acceleration.params, key).map(|sql| settled(sql, SqlDialect::Ancho.view(sql)));
            stored::set(&mut self.acceleration.params, key, sql.as_deref());
        }
        let Some(mut query) = self.query().filter(|_| !self.is_materialized_view()) else { return Ok(()) };
        query.sql = settled(&query.sql, SqlDialect::Ancho.view(&query.sql));
        self.set_query(&query)
    }

    /// The texts that [`Self::settle_sql`] gave it.
    #[must_use]
    pub fn stored_sql(&self) -> Vec<String> {
        let filters =
            [stored::REFRESH_SQL, stored::RETENTION_SQL].map(|key| stored::get(&self.acceleration.params, key));
        let texts = filters.into_iter().flatten().map(str::to_owned).chain(self.query().map(|query| query.sql));
        texts.chain(self.acceleration.partition_by.iter().cloned()).collect()
    }

    /// `refresh_sql` as it is stored.
    #[must_use]
    pub fn refresh_sql(&self) -> Option<&str> {
        stored::get(&self.acceleration.params, stored::REFRESH_SQL)
    }
}
