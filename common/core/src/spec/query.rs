//! Datasets whose source is a query of the same cluster: `localpod:`, the spec's `views`, and materialized views.
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_norway::{Mapping, Value};

use super::{
    dataset::DatasetSpec,
    refresh_keys::Keys,
    runtime::Runtime,
    stored::{self, ON_SCHEMA_CHANGE, ON_ZERO_RESULTS},
};
use crate::{
    runtime::{
        error::{Error, Result},
        identity::Role,
    },
    table::{
        fields::{Fields, KeyPath, Problems},
        source::{Location, remote::RemoteKind},
    },
    values::limits::too_large,
};

/// What a materialized view shows as its source.
pub const MATERIALIZED_VIEW: &str = "materialized view";
const VIEW: &str = "view";
const QUERY: &str = "query";
const ON_CHANGE: &str = "refresh_on_change";
const METHOD: &str = "refresh_method";
/// The definition goes into the log with each refresh.
const MAX_SQL_BYTES: usize = 64 << 10;

/// The keys of a view that mean the same as those of a dataset.
const VIEW_KEYS: [&str; 8] =
    ["name", "description", "metadata", "acceleration", "ready_state", "time_column", "time_format", ON_SCHEMA_CHANGE];

/// The query of a dataset, as its definition stores it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredQuery {
    /// In the form that a view stores, with its dialect.
    pub sql: String,
    /// The schema and name of each table and view that it names.
    pub reads: Vec<(String, String)>,
    /// The schema of each unqualified name, unless that is `public`.
    pub bindings: BTreeMap<String, String>,
    /// The fixed columns of a materialized view. Otherwise empty: the columns follow the query.
    pub columns: Vec<String>,
    /// If the query has a `*`, its own name for each of those columns.
    pub outputs: Vec<String>,
    pub time_zone: Option<String>,
    /// Whose privileges it reads with; the cluster's without one.
    pub owner: Option<QueryOwner>,
    /// The options of a materialized view, as written.
    pub options: BTreeMap<String, String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryOwner {
    pub name: String,
    pub id: String,
    /// Only of a user whom the cluster state does not hold.
    pub role: Option<Role>,
}

/// How a view is refreshed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefreshMethod {
    /// Incrementally where that is possible.
    Auto,
    /// The same, and a query for which it never is, is an error.
    Incremental,
    Full,
}

impl DatasetSpec {
    #[must_use]
    pub fn refresh_method(&self) -> RefreshMethod {
        match stored::get(&self.acceleration.params, METHOD) {
            Some("incremental") => RefreshMethod::Incremental,
            Some(_) => RefreshMethod::Full,
            None => RefreshMethod::Auto,
        }
    }

    /// Whether it is a materialized view or an entry of `views`.
    #[must_use]
    pub fn is_view(&self) -> bool {
        self.source.remote().is_some_and(|remote| [MATERIALIZED_VIEW, VIEW].contains(&remote.from.as_str()))
    }

    /// Whether its source is a query of this cluster.
    #[must_use]
    pub fn is_query(&self) -> bool {
        self.source.remote().is_some_and(|remote| remote.kind == RemoteKind::Localpod)
    }

    #[must_use]
    pub fn is_materialized_view(&self) -> bool {
        self.source.remote().is_some_and(|remote| remote.from == MATERIALIZED_VIEW)
    }

    /// A `localpod:` dataset gets its query when it is applied.
    #[must_use]
    pub fn query(&self) -> Option<StoredQuery> {
        serde_json::from_str(stored::get(&self.acceleration.params, QUERY)?).ok()
    }

    /// Also lets the columns follow the query, unless `on_schema_change` says otherwise.
    pub fn set_query(&mut self, query: &StoredQuery) -> Result<()> {
        if query.sql.len() > MAX_SQL_BYTES {
            return Err(too_large(format!("the query exceeds the limit of {MAX_SQL_BYTES} bytes")));
        }
        let json = serde_json::to_string(query).map_err(|error| Error::internal(error.to_string()))?;
        let params = &mut self.acceleration.params;
        stored::set(params, QUERY, Some(&json));
        if stored::get(params, ON_SCHEMA_CHANGE).is_none() {
            stored::set(params, ON_SCHEMA_CHANGE, Some("sync_all_columns"));
        }
        Ok(())
    }

    /// Whether it is refreshed whenever a table that its query reads has changed.
    #[must_use]
    pub fn follows_inputs(&self) -> bool {
        match stored::get(&self.acceleration.params, ON_CHANGE) {
            Some(stated) => stated == "true",
            None => self.is_query() && !self.is_materialized_view() && self.refresh().schedule.is_none(),
        }
    }

    /// The dataset of `CREATE MATERIALIZED VIEW`, and warnings for options without effect.
    pub fn materialized_view(name: String, query: &StoredQuery) -> Result<(Self, Vec<String>)> {
        let (mut keys, mut acceleration, mut params) = (Mapping::new(), Mapping::new(), Mapping::new());
        for (option, text) in &query.options {
            let (key, value) = (Value::from(option.as_str()), Value::from(text.as_str()));
            match option.as_str() {
                "refresh_sql" => return Err(Error::invalid("option refresh_sql: write the filter in the query")),
                "time_column" | "time_format" => keys.insert(key, value),
                "partition_by" => acceleration.insert(key, Value::Sequence(vec![value])),
                "primary_key" | "replicas" | "durability" => acceleration.insert(key, value),
                other if other.starts_with("refresh_") => acceleration.insert(key, value),
                _ => params.insert(key, value),
            };
        }
        acceleration.insert("params".into(), Value::Mapping(params));
        keys.insert("acceleration".into(), Value::Mapping(acceleration));
        // SQL allows more names than a spec does.
        keys.insert("name".into(), "view".into());
        let mut problems = Problems::default();
        let spec = read_as_dataset(&KeyPath::root(), keys, MATERIALIZED_VIEW, &Runtime::default(), &mut problems);
        let of_option =
            |text: &str| format!("option {}", text.trim_start_matches("acceleration.").trim_start_matches("params."));
        let warnings = problems.take_warnings().iter().map(|warning| of_option(warning)).collect();
        let errors: Vec<String> = problems.into_errors().iter().map(|error| of_option(&error.to_string())).collect();
        let mut spec = spec.filter(|_| errors.is_empty()).ok_or_else(|| Error::invalid(errors.join("; ")))?;
        spec.name = name;
        spec.set_query(query)?;
        Ok((spec, warnings))
    }
}

/// The keys of `acceleration` that differ for a query.
pub(super) fn read_keys(keys: &mut Keys<'_, '_>) {
    let follows = keys.fields.boolean(ON_CHANGE, keys.problems);
    keys.store(ON_CHANGE, follows.map(|(_, follows)| follows.to_string()));
    keys.word(METHOD, &["auto", "incremental", "full"], None);
    if stored::get(keys.params, ON_ZERO_RESULTS).is_some() {
        let problem = "the source is in this cluster: remove it, and query the parent for other rows";
        keys.problems.add(&keys.fields.path(ON_ZERO_RESULTS), problem);
    }
}

/// Adds the section `views` to the datasets.
pub(super) fn read_views(
    top: &mut Fields<'_>,
    datasets: &mut Vec<DatasetSpec>,
    runtime: &Runtime,
    problems: &mut Problems,
) {
    let Some((path, value)) = top.get("views") else { return };
    let Value::Sequence(items) = value else {
        return problems.add(&path, "a list is needed here: one entry per view, each with `name` and `sql`");
    };
    for (position, item) in items.iter().enumerate() {
        let path = path.index(position);
        let Some(view) = read_view(&path, item, runtime, problems) else { continue };
        if datasets.iter().any(|other| other.name == view.name) {
            problems.add(&path.key("name"), format!("`{}` is also the name of another dataset or view", view.name));
        }
        datasets.push(view);
    }
}

fn read_view(path: &KeyPath, value: &Value, runtime: &Runtime, problems: &mut Problems) -> Option<DatasetSpec> {
    let mut fields = Fields::open(path.clone(), value, "a view", problems)?;
    let keys: Mapping =
        VIEW_KEYS.into_iter().filter_map(|key| Some((Value::from(key), fields.get(key)?.1.clone()))).collect();
    if fields.get("sql").is_none() {
        problems.add(&path.key("sql"), "missing: write the view's query");
    }
    let sql = fields.text("sql", problems).map(|(_, sql)| sql.trim().trim_end_matches(';').to_owned());
    for key in ["columns", "dependsOn"] {
        if let Some((path, _)) = fields.get(key) {
            problems.warn(&path, "it has no effect: the query decides it");
        }
    }
    if let Some((path, _)) = fields.get("sql_ref") {
        problems.add(&path, "not supported: write the query in `sql`");
    }
    fields.finish(&[], problems);
    let mut spec = read_as_dataset(path, keys, VIEW, runtime, problems)?;
    let query = StoredQuery { sql: sql?, ..StoredQuery::default() };
    spec.set_query(&query).map_err(|error| problems.add(&path.key("sql"), error.message)).ok()?;
    Some(spec)
}

/// A read-only dataset with these keys, whose source is shown as `from`.
fn read_as_dataset(
    path: &KeyPath,
    mut keys: Mapping,
    from: &str,
    runtime: &Runtime,
    problems: &mut Problems,
) -> Option<DatasetSpec> {
    keys.insert("from".into(), "localpod:query".into());
    keys.insert("access".into(), "read".into());
    let mut spec = DatasetSpec::read(path, &Value::Mapping(keys), runtime, problems)?;
    match &mut spec.source.from {
        Location::Remote(remote) => from.clone_into(&mut remote.from),
        _ => problems.add(&path.key("acceleration").key("refresh_mode"), "write `full` or `append`"),
    }
    Some(spec)
}
