//! An entry of `catalogs`: a dataset for each table of a database.
use std::{collections::BTreeSet, time::Duration};

use glob::Pattern;
use serde::{Deserialize, Serialize};
use serde_norway::{Mapping, Value};

use super::{
    dataset::DatasetSpec,
    modes::{CHANGES_MODE, DISABLED_MODE, FULL_MODE},
    names,
    runtime::Runtime,
    stored,
};
use crate::{
    runtime::error::{Error, Result},
    table::{
        fields::{Fields, KeyPath, Problems, scalar, string_map},
        source::{Location, remote::RemoteKind},
    },
};

/// The stored setting that names a dataset's catalog.
const CATALOG: &str = "catalog";
const INTERVAL: &str = "refresh_check_interval";
const DEFAULT_INTERVAL: &str = "5m";
const MAX_PATTERNS: usize = 2000;
const MAX_PATTERN_BYTES: usize = 256;
/// Keys of `acceleration` that cannot hold for all tables.
const OF_ONE_TABLE: [&str; 10] = [
    "indexes",
    "maintained_aggregates",
    "on_conflict",
    "partition_by",
    "primary_key",
    "refresh_data_window",
    "refresh_sql",
    "retention_period",
    "retention_sql",
    "write_mode",
];

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CatalogSpec {
    pub name: String,
    pub description: Option<String>,
    /// The schema for the source's default schema, and the prefix of its others.
    pub schema: Option<String>,
    pub include: Vec<String>,
    pub exclude: Vec<String>,
    /// The datasets of the same spec, whose names it leaves to them.
    pub declared: BTreeSet<String>,
    /// The definition that its datasets share. Its `from` is the catalog's.
    pub template: String,
    /// The time between the refreshes of a table without a change stream.
    pub fallback_interval: String,
}

impl CatalogSpec {
    /// # Errors
    /// `Internal` for a definition of a later release.
    pub fn template(&self) -> Result<DatasetSpec> {
        DatasetSpec::from_definition(&self.template)
            .map_err(|error| Error::internal(format!("read the definition of catalog {}: {error}", self.name)))
    }

    /// Tells by its schema and name whether the patterns select a table.
    pub fn selector(&self) -> impl Fn(&str, &str) -> bool + use<> {
        let compile = |texts: &[String]| Vec::from_iter(texts.iter().filter_map(|text| Pattern::new(text).ok()));
        let (include, exclude) = (compile(&self.include), compile(&self.exclude));
        move |schema: &str, table: &str| {
            let full = format!("{schema}.{table}");
            let matches =
                |pattern: &Pattern| pattern.matches(if pattern.as_str().contains('.') { &full } else { table });
            (include.is_empty() || include.iter().any(matches)) && !exclude.iter().any(matches)
        }
    }

    /// Whether `include` has a table without a wildcard.
    #[must_use]
    pub fn lists(&self, schema: &str, table: &str) -> bool {
        self.include.iter().any(|text| text == table || text.split_once('.') == Some((schema, table)))
    }

    /// The name for a table's dataset. `schema` is `None` for the source's default schema.
    #[must_use]
    pub fn name_for(&self, schema: Option<&str>, table: &str) -> String {
        match (self.schema.as_deref(), schema) {
            (Some(prefix), Some(schema)) => names::closest(&format!("{prefix}_{schema}"), table),
            (own, schema) => names::closest(own.or(schema).unwrap_or(names::PUBLIC), table),
        }
    }

    /// One of its streamed datasets, loaded whole at intervals instead.
    #[must_use]
    pub fn fallback(&self, mut dataset: DatasetSpec) -> DatasetSpec {
        dataset.acceleration.refresh_mode = FULL_MODE.to_owned();
        dataset.acceleration.refresh_check_interval = Some(self.fallback_interval.clone());
        dataset
    }
}

impl DatasetSpec {
    /// The catalog that maintains it.
    #[must_use]
    pub fn catalog(&self) -> Option<&str> {
        stored::get(&self.acceleration.params, CATALOG)
    }

    /// A catalog's template, filled in.
    #[must_use]
    pub fn for_table(&self, name: &str, from: &str) -> Self {
        let mut dataset = Self { name: name.to_owned(), ..self.clone() };
        if let Location::Remote(remote) = &mut dataset.source.from {
            from.clone_into(&mut remote.from);
        }
        dataset
    }

    /// Makes it keep the rows that it has.
    pub fn disable_refreshes(&mut self) {
        self.acceleration.refresh_mode = DISABLED_MODE.to_owned();
        self.acceleration.refresh_check_interval = None;
        for key in [stored::CRON, stored::ON_STARTUP, stored::ON_ZERO_RESULTS, stored::READY_STATE] {
            stored::set(&mut self.acceleration.params, key, None);
        }
    }
}

/// Reads the key `catalogs`.
pub(super) fn read_all(
    top: &mut Fields<'_>,
    runtime: &Runtime,
    datasets: &[DatasetSpec],
    problems: &mut Problems,
) -> Vec<CatalogSpec> {
    let mut catalogs: Vec<CatalogSpec> = Vec::new();
    let Some((path, value)) = top.get("catalogs") else { return catalogs };
    let Some(items) = value.as_sequence() else {
        problems.add(&path, "a list is needed here: one entry per database, each starting with `- from:`");
        return catalogs;
    };
    for (position, item) in items.iter().enumerate() {
        let path = path.index(position);
        let Some(mut catalog) = read(&path, item, runtime, problems) else { continue };
        if catalogs.iter().any(|other| other.name == catalog.name) {
            problems.add(&path.key("name"), format!("`{}` is also the name of another catalog", catalog.name));
        }
        catalog.declared = datasets.iter().map(|dataset| dataset.name.clone()).collect();
        catalogs.push(catalog);
    }
    catalogs
}

fn read(path: &KeyPath, value: &Value, runtime: &Runtime, problems: &mut Problems) -> Option<CatalogSpec> {
    let mut fields = Fields::open(path.clone(), value, "a catalog", problems)?;
    for key in ["from", "name"] {
        if fields.get(key).is_none() {
            problems.add(&fields.path(key), "missing: a catalog has `from` and `name`");
        }
    }
    let source = read_from(&mut fields, problems);
    let [name, schema] = ["name", "schema"].map(|key| read_word(&mut fields, key, problems));
    if let Some(Err(problem)) = schema.as_ref().map(|schema| names::check(&format!("{schema}.t"))) {
        problems.add(&fields.path("schema"), problem);
    }
    let description = fields.text("description", problems).map(|(_, text)| text.to_owned());
    let [include, exclude] = ["include", "exclude"].map(|key| read_patterns(&mut fields, key, problems));
    fields.one_of("access", &["read"], problems);
    if let Some((path, _)) = fields.get("metrics") {
        problems.warn(&path, "it has no effect in Ancho");
    }
    let mut dataset = shared_keys(&mut fields, problems);
    fields.finish(&["dependsOn"], problems);

    let (kind, from) = source?;
    dataset.insert("from".into(), from.into());
    let acceleration = dataset.get_mut("acceleration").and_then(Value::as_mapping_mut);
    let interval = acceleration.and_then(|keys| adapt_acceleration(&path.key("acceleration"), keys, kind, problems));
    let mut template = DatasetSpec::read(path, &Value::Mapping(dataset), runtime, problems)?;
    // It names no table.
    problems.dismiss(&path.key("from"));
    let params = &mut template.acceleration.params;
    stored::set(params, CATALOG, name.as_deref());
    if !params.keys().any(|key| key.ends_with("unsupported_type_action")) {
        params.insert("unsupported_type_action".to_owned(), "string".to_owned());
    }
    Some(CatalogSpec {
        name: name?,
        description,
        schema,
        include,
        exclude,
        declared: BTreeSet::new(),
        template: template.definition(),
        fallback_interval: interval.unwrap_or_else(|| DEFAULT_INTERVAL.to_owned()),
    })
}

/// The keys that the catalog passes on to its datasets.
fn shared_keys(fields: &mut Fields<'_>, problems: &mut Problems) -> Mapping {
    let mut params = string_map(fields, "params", problems);
    params.extend(string_map(fields, "dataset_params", problems));
    let params = params.into_iter().map(|(key, value)| (Value::from(key), Value::from(value))).collect();
    let mut dataset = Mapping::new();
    dataset.insert("name".into(), "template".into());
    dataset.insert("params".into(), Value::Mapping(params));
    dataset.insert(stored::ON_SCHEMA_CHANGE.into(), "sync_all_columns".into());
    for key in ["acceleration", "metadata", stored::ON_SCHEMA_CHANGE, stored::READY_STATE, "unsupported_type_action"] {
        if let Some((_, value)) = fields.get(key) {
            dataset.insert(key.into(), value.clone());
        }
    }
    dataset
}

/// Makes a catalog's `acceleration` that of a dataset. Returns the interval for tables without a change stream.
fn adapt_acceleration(path: &KeyPath, keys: &mut Mapping, kind: RemoteKind, problems: &mut Problems) -> Option<String> {
    for key in OF_ONE_TABLE {
        if keys.shift_remove(key).is_some() {
            problems.add(&path.key(key), "it is a setting of one table: declare that table under `datasets`");
        }
    }
    if keys.get("mode").and_then(Value::as_str) == Some("file_create") {
        problems.add(&path.key("mode"), "a catalog keeps its stored rows: write `file` or `memory`");
    }
    if keys.get("enabled").and_then(scalar).as_deref() == Some("false") {
        return None;
    }
    let default = if kind.declaration().modes.contains(&CHANGES_MODE) { CHANGES_MODE } else { FULL_MODE };
    let mode = keys.entry("refresh_mode".into()).or_insert_with(|| default.into());
    if !matches!(mode.as_str(), Some(CHANGES_MODE | FULL_MODE)) {
        problems.add(&path.key("refresh_mode"), "the refresh mode of a catalog is `changes` or `full`");
        *mode = FULL_MODE.into();
    }
    if mode.as_str() != Some(CHANGES_MODE) {
        return None;
    }
    let interval = scalar(&keys.shift_remove(INTERVAL)?).unwrap_or_default();
    if let Err(problem) = stored::check_duration(&interval, Duration::from_secs(1)) {
        problems.add(&path.key(INTERVAL), problem);
    }
    Some(interval)
}

fn read_from(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<(RemoteKind, String)> {
    let (path, from) = fields.text("from", problems)?;
    let from = match from.trim().split_once(':').unwrap_or((from.trim(), "")) {
        ("pg" | "postgres", "") => Ok("postgres:".to_owned()),
        (connector @ ("mysql" | "mongodb"), "") => Ok(format!("{connector}:")),
        (connector @ ("iceberg" | "flightsql"), target) => Ok(format!("{connector}:{target}")),
        ("databricks" | "unity_catalog", target) => Ok(format!("databricks:{target}")),
        ("cayenne", _) => Err("it is not supported: create Cayenne tables with CREATE TABLE"),
        _ => Err("write `pg`, `mysql`, `mongodb` or `flightsql` with the server in `params`, \
             or `iceberg:URL` or `databricks:CATALOG`"),
    };
    let from = from.map_err(|problem| problems.add(&path, problem)).ok()?;
    Some((RemoteKind::of(&from)?, from))
}

fn read_word(fields: &mut Fields<'_>, key: &'static str, problems: &mut Problems) -> Option<String> {
    let (path, text) = fields.text(key, problems)?;
    if text.len() > 63 || !text.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-')) {
        problems.add(&path, "write at most 63 bytes of letters, digits, `_` and `-`");
        return None;
    }
    Some(text.to_owned())
}

fn read_patterns(fields: &mut Fields<'_>, key: &'static str, problems: &mut Problems) -> Vec<String> {
    let Some((path, value)) = fields.get(key) else { return Vec::new() };
    let texts: Option<Vec<String>> = value.as_sequence().and_then(|items| items.iter().map(scalar).collect());
    let Some(texts) = texts.filter(|texts| texts.len() <= MAX_PATTERNS) else {
        problems.add(&path, format!("a list of at most {MAX_PATTERNS} patterns is needed here, such as ['public.*']"));
        return Vec::new();
    };
    for (position, text) in texts.iter().enumerate() {
        if !(1..=MAX_PATTERN_BYTES).contains(&text.len()) {
            problems.add(&path.index(position), format!("a pattern has 1 to {MAX_PATTERN_BYTES} bytes"));
        } else if let Err(error) = Pattern::new(text) {
            problems.add(&path.index(position), format!("`{text}` is not a pattern: {}", error.msg));
        }
    }
    texts
}
