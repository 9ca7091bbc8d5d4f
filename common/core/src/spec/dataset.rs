//! One dataset: a table that mirrors a source.
use std::{collections::BTreeMap, time::Duration};

use arrow::datatypes::Schema;
use serde::{Deserialize, Serialize};
use serde_norway::Value;

use super::{
    acceleration::AccelerationSpec,
    modes::{APPEND_MODE, CACHING_MODE, CHANGES_MODE, DISABLED_MODE, Declared, SNAPSHOT_MODE, loads},
    names,
    refresh::{LAST_MODIFIED, TimeFormat},
    refresh_keys::{Keys, check_refresh_sql},
    runtime::Runtime,
    snapshots::checked_queue,
    stored::{self, ON_SCHEMA_CHANGE, QUEUE_URL, READY_STATE, REFRESH_SQL, THREAD_POOL},
};
use crate::{
    runtime::error::Error,
    table::{
        fields::{Fields, KeyPath, Problems, scalar},
        source::{SourceSpec, remote::RemoteKind},
        table_options::{
            INDEXES, SNAPSHOTS_LOCATION, STREAMING_COMPACTION, TIME_COLUMN, check_param,
            snapshots::{CREATION, TRIGGER},
        },
    },
    values::storable::is_time_type,
};

/// A declared dataset. Its serialised form is its definition: two datasets are declared alike when these are equal.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct DatasetSpec {
    /// Name of the table, with its schema unless that is `public`: it is not folded to lower case.
    pub name: String,
    /// For people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// Where the rows come from.
    pub source: SourceSpec,
    /// The column that says which of several rows of a key is the newest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_column: Option<String>,
    /// `on_schema_change: block`: the stored rows are served on when the source's columns change, instead of being loaded anew.
    #[serde(skip)]
    pub keeps_columns: bool,
    /// How they are stored and spread.
    pub acceleration: AccelerationSpec,
}

const SYNC_ALL_COLUMNS: &str = "sync_all_columns";

/// Keys that the format knows and Ancho does not offer yet.
const NOT_YET: &[&str] =
    &["dependsOn", "embeddings", "full_text_search", "has_metadata_table", "invalid_type_action", "vectors"];

impl DatasetSpec {
    /// The definition as one line of JSON with its keys in a fixed order.
    #[must_use]
    pub fn definition(&self) -> String {
        // A struct of texts, numbers and string-keyed maps always has a JSON form.
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Reads [`DatasetSpec::definition`]'s text.
    ///
    /// # Errors
    /// The text is not a definition that this version understands.
    pub fn from_definition(text: &str) -> Result<Self, serde_json::Error> {
        let spec: Self = serde_json::from_str(text)?;
        Ok(Self { keeps_columns: stored::get(&spec.acceleration.params, ON_SCHEMA_CHANGE) == Some("block"), ..spec })
    }

    /// The parameters of its table: those of the engine, the time column, and what is to be done about snapshots.
    #[must_use]
    pub fn table_params(&self) -> BTreeMap<String, String> {
        let mut params = self.acceleration.params.clone();
        params.retain(|name, _| !stored::is_reserved(name));
        params.extend(self.acceleration.snapshots.clone());
        if self.is_streamed() || self.follows_topic() {
            // A stream commits several times a second, and a file for each commit would cost it three syncs.
            params.entry("cayenne_tail_max_bytes".to_owned()).or_insert_with(|| (64 << 10).to_string());
        }
        if self.appends_often() {
            for (name, value) in STREAMING_COMPACTION {
                params.entry(name.to_owned()).or_insert_with(|| value.to_owned());
            }
        }
        // Without a key it only says where an append begins or which rows expire, which is nothing to the engine.
        let of_engine = !self.acceleration.primary_key.is_empty();
        params.extend(
            self.time_column.iter().filter(|_| of_engine).map(|column| (TIME_COLUMN.to_owned(), column.clone())),
        );
        params
    }

    /// [`table_params`](Self::table_params) for a table with these columns. The engine cannot order rows by the time of
    /// their file, nor by a time in text form, so such a time column is left out.
    #[must_use]
    pub fn table_params_for(&self, schema: &Schema) -> BTreeMap<String, String> {
        let mut params = self.table_params();
        let Some(column) = &self.time_column else { return params };
        let unusable = match schema.field_with_name(column) {
            Ok(field) => {
                !is_time_type(field.data_type())
                    && matches!(self.refresh().time_format, Some(TimeFormat::Iso8601 | TimeFormat::Date))
            }
            Err(_) => column == LAST_MODIFIED,
        };
        if unusable {
            params.remove(TIME_COLUMN);
        }
        params
    }

    /// The dataset with another `refresh_sql`; without one if `sql` is blank.
    ///
    /// # Errors
    /// `Invalid`: the statement is wrong, or the dataset loads no rows from its source.
    pub fn with_refresh_sql(&self, sql: &str) -> Result<Self, Error> {
        let sql = Some(sql.trim()).filter(|sql| !sql.is_empty());
        if let Some(sql) = sql {
            if !loads(&self.acceleration.refresh_mode) {
                return Err(Error::invalid(format!(
                    "refresh_sql: dataset {} loads no rows from its source",
                    self.name
                )));
            }
            check_refresh_sql(sql, self).map_err(|problem| Error::invalid(format!("refresh_sql: {problem}")))?;
        }
        let mut spec = self.clone();
        stored::set(&mut spec.acceleration.params, REFRESH_SQL, sql);
        Ok(spec)
    }

    /// Whether it has a remote source, or a setting that release 0.1.0 refused.
    fn is_new_style(&self) -> bool {
        let acceleration = &self.acceleration;
        let mode = acceleration.refresh_mode.as_str();
        let option = |name: &str| acceleration.snapshots.get(name).map(String::as_str);
        let uses_time = self.appends() || acceleration.retention.is_some() || !acceleration.primary_key.is_empty();
        self.source.remote().is_some()
            || acceleration.params.keys().any(|name| stored::is_new(name))
            || acceleration.params.contains_key(crate::table::table_options::SORT_COLUMNS_ORIGIN)
            || acceleration.params.contains_key(crate::table::table_options::aggregates::MAINTAINED_AGGREGATES)
            || acceleration.params.keys().any(|name| crate::table::table_options::cold::is_of_cold_tier(name))
            || [CACHING_MODE, DISABLED_MODE].contains(&mode)
            || (acceleration.refresh_check_interval.is_some() && mode != SNAPSHOT_MODE)
            || (self.time_column.is_some() && !uses_time && mode != SNAPSHOT_MODE)
            || option(TRIGGER) == Some("stream_batches")
            || (option(CREATION) == Some("always") && option(TRIGGER) != Some("time_interval"))
    }

    /// Whether both load the same rows, so that one can replace the other without a refresh.
    #[must_use]
    pub fn loads_alike(&self, other: &Self) -> bool {
        let rows = |spec: &Self| {
            let options = spec.refresh();
            let time = (options.time_format, options.time_partition_column, options.time_partition_format);
            (
                options.accelerated,
                options.sql,
                options.data_window,
                time,
                options.retention_period,
                options.retention_filter,
            )
        };
        let (ours, theirs) = (&self.acceleration, &other.acceleration);
        self.name == other.name
            && self.source.same_source(&other.source)
            && self.query() == other.query()
            && self.time_column == other.time_column
            && ours.partition_by == theirs.partition_by
            && ours.primary_key == theirs.primary_key
            && ours.refresh_mode == theirs.refresh_mode
            && ours.refresh_append_overlap == theirs.refresh_append_overlap
            && rows(self) == rows(other)
    }

    /// Whether its changes arrive continuously from a remote source.
    #[must_use]
    pub fn is_streamed(&self) -> bool {
        self.follows_changes() && self.source.remote().is_some()
    }

    /// Whether a refresh adds rows and keeps those that are stored.
    #[must_use]
    pub fn appends(&self) -> bool {
        self.acceleration.refresh_mode == APPEND_MODE
    }

    /// Whether its table gets the secondary indexes of its source: it stores rows of a database, and has no `indexes`.
    #[must_use]
    pub fn infers_indexes(&self) -> bool {
        let params = &self.acceleration.params;
        self.source.remote().is_some()
            && loads(&self.acceleration.refresh_mode)
            && !params.contains_key(INDEXES)
            && stored::get(params, stored::INFER_INDEXES).is_none()
    }

    fn appends_often(&self) -> bool {
        let interval = self.acceleration.refresh_check_interval.as_deref().and_then(stored::parse_duration);
        self.follows_topic()
            || (self.appends() && interval.is_some_and(|interval| interval <= Duration::from_secs(300)))
    }

    /// Whether its source is a log of changes.
    #[must_use]
    pub fn follows_changes(&self) -> bool {
        self.acceleration.refresh_mode == CHANGES_MODE
    }

    pub(super) fn read(path: &KeyPath, value: &Value, runtime: &Runtime, problems: &mut Problems) -> Option<Self> {
        let mut fields = Fields::open(path.clone(), value, "a dataset", problems)?;
        let name = read_name(&mut fields, problems);
        let description = fields.text("description", problems).map(|(_, text)| text.to_owned());
        let follows =
            value["acceleration"]["refresh_mode"] == SNAPSHOT_MODE && value["params"]["file_format"] != "snapshot";
        let mut source = if follows {
            // They are the publisher's, and may name a source of any kind: it is never asked.
            let _ = (fields.get("from"), fields.get("params"), fields.get("columns"));
            None
        } else {
            SourceSpec::read_any(&mut fields, problems)
        };
        let time_column = fields.text("time_column", problems).map(|(_, column)| column.trim());
        let declared = Declared {
            name: value["name"].as_str().unwrap_or_default(),
            published: follows || source.as_ref().is_some_and(SourceSpec::is_published),
            remote: value["from"].as_str().and_then(RemoteKind::of).filter(|_| !follows),
            time_column,
        };
        let mut acceleration = match fields.get("acceleration") {
            Some((path, value)) => AccelerationSpec::read(&path, value, &declared, problems),
            None if declared.published => Some(AccelerationSpec::published()),
            // Neither can be queried directly, so there is nothing to choose.
            None if declared.is_topic() || declared.is_sink() => {
                let (path, empty) = (fields.path("acceleration"), Value::Mapping(serde_norway::Mapping::new()));
                AccelerationSpec::read(&path, &empty, &declared, problems)
            }
            None => Some(AccelerationSpec::disabled()),
        };
        // Without one, the other keys are still checked.
        let mut stand_in = AccelerationSpec::published();
        let settings = acceleration.as_mut().unwrap_or(&mut stand_in);
        check_needs(&fields, &declared, settings, problems);
        complete(&mut fields, &declared, runtime, settings, problems);
        super::writes::read(&mut fields, &declared, settings, problems);
        if follows {
            match runtime.snapshots.followed(&mut settings.snapshots) {
                Ok(location) => source = Some(location.as_source()),
                Err(problem) => problems.add(&fields.path("acceleration").key("refresh_mode"), problem),
            }
            if !settings.snapshots.contains_key(SNAPSHOTS_LOCATION) {
                let queue = runtime.snapshots.queue.as_ref().map(|(_, queue)| queue.as_str());
                stored::set(&mut settings.params, QUEUE_URL, queue);
            }
        } else if declared.published {
            let (path, from) = (fields.path("params").key(QUEUE_URL), value["from"].as_str().unwrap_or_default());
            let queue =
                scalar(&value["params"][QUEUE_URL]).and_then(|queue| checked_queue(&path, &queue, from, problems));
            stored::set(&mut settings.params, QUEUE_URL, queue.as_deref());
        }
        let on_schema_change = read_on_schema_change(&mut fields, declared.published, problems);
        fields.finish(NOT_YET, problems);
        let mut spec = Self {
            keeps_columns: on_schema_change == Some("block"),
            time_column: time_column.map(str::to_owned),
            name: name?,
            description,
            source: source?,
            acceleration: acceleration?,
        };
        spec.check_sourceless(path, problems);
        spec.check_topic(path, problems);
        if let Some(Err(problem)) = spec.refresh_sql().map(|sql| check_refresh_sql(sql, &spec)) {
            problems.add(&path.key("acceleration").key(REFRESH_SQL), problem);
        }
        // Release 0.1.0 did not store it. A refresh blocks by default, so its definitions with `block` can stay as they are.
        if spec.is_new_style() || (on_schema_change == Some(SYNC_ALL_COLUMNS) && !declared.published) {
            stored::set(&mut spec.acceleration.params, ON_SCHEMA_CHANGE, on_schema_change);
        }
        Some(spec)
    }
}

/// Checks that the dataset has what its source and refresh mode need.
fn check_needs(fields: &Fields<'_>, declared: &Declared<'_>, acceleration: &AccelerationSpec, problems: &mut Problems) {
    let (path, mode) = (fields.path("time_column"), acceleration.refresh_mode.as_str());
    match declared.time_column {
        Some(_) if declared.published => {
            problems.add(&path, "the source is a snapshot, which is served as it is: remove it");
        }
        Some(_) if [CACHING_MODE, DISABLED_MODE].contains(&mode) && acceleration.primary_key.is_empty() => {
            problems.warn(&path, "it has no effect for a dataset that loads no rows from its source");
        }
        None if mode == APPEND_MODE && !declared.is_topic() => {
            problems.add(&path, "missing: `refresh_mode: append` tells new rows by their time; name that column");
        }
        _ => {}
    }
    if declared.remote == Some(RemoteKind::Debezium) && mode == DISABLED_MODE {
        problems.add(&fields.path("acceleration"), "a change stream cannot be queried directly: write `enabled: true`");
    }
}

/// Stores the settings that are written outside of `acceleration`: in the dataset, or for all datasets.
fn complete(
    fields: &mut Fields<'_>,
    declared: &Declared<'_>,
    runtime: &Runtime,
    acceleration: &mut AccelerationSpec,
    problems: &mut Problems,
) {
    if let Some((path, _)) = fields.get("metadata") {
        problems.warn(&path, "it has no effect in Ancho");
    }
    let in_acceleration = fields.get("acceleration").is_some_and(|(_, value)| !value[READY_STATE].is_null());
    let (mode, params) = (acceleration.refresh_mode.as_str(), &mut acceleration.params);
    let mut keys = Keys { fields, params, problems };
    keys.time_columns(declared, mode);
    if !keys.ready_state(declared, mode) && !in_acceleration && declared.can_fall_back(mode) {
        stored::set(keys.params, READY_STATE, runtime.ready_state);
    }
    if runtime.shares_threads {
        stored::set(keys.params, THREAD_POOL, Some("disabled"));
    }
    for (name, value) in &runtime.metastore {
        keys.params.entry(name.clone()).or_insert_with(|| value.clone());
    }
    read_unsupported_type_action(&mut keys);
    runtime.snapshots.complete(&mut acceleration.snapshots);
}

/// The format also has this parameter as a key of the dataset.
fn read_unsupported_type_action(keys: &mut Keys<'_, '_>) {
    const KEY: &str = "unsupported_type_action";
    let Some(action) = keys.checked(KEY, None, |text| check_param(KEY, text)) else { return };
    let stated = [KEY, "cayenne_unsupported_type_action"].into_iter().find_map(|name| keys.params.get(name).cloned());
    match stated {
        None => drop(keys.params.insert(KEY.to_owned(), action)),
        Some(other) if other != action => {
            let problem = format!("`{action}` contradicts `{other}` in `acceleration.params`: keep one of them");
            keys.problems.add(&keys.fields.path(KEY), problem);
        }
        Some(_) => {}
    }
}

fn read_on_schema_change<'a>(fields: &mut Fields<'a>, published: bool, problems: &mut Problems) -> Option<&'a str> {
    let (path, action) = fields.text(ON_SCHEMA_CHANGE, problems)?;
    if action == SYNC_ALL_COLUMNS || (action == "block" && !published) {
        return Some(action);
    }
    problems.add(
        &path,
        format!("`{action}` is not possible here: write `sync_all_columns`, or `block` unless it reads snapshots"),
    );
    None
}

fn read_name(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<String> {
    let path = fields.path("name");
    if fields.get("name").is_none() {
        problems.add(&path, "missing: give the table a name");
        return None;
    }
    let (path, name) = fields.text("name", problems)?;
    names::check(name).map_err(|problem| problems.add(&path, problem)).ok()?;
    Some(names::normalized(name).to_owned())
}
