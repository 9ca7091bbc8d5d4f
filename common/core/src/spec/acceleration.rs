//! How the rows of a dataset are stored and spread over executors.
use std::{collections::BTreeMap, ops::ControlFlow, time::Duration};

use datafusion::sql::sqlparser::ast::{Expr, FunctionArg, FunctionArgExpr, FunctionArguments};
use serde::{Deserialize, Serialize};
use serde_norway::Value;

use super::{
    engine, expression,
    modes::{APPEND_MODE, CACHING_MODE, CHANGES_MODE, DISABLED_MODE, Declared, SNAPSHOT_MODE},
    refresh_keys::Keys,
    retention::Retention,
    settings, snapshots, stored,
};
use crate::{
    runtime::duration,
    table::{
        fields::{Fields, KeyPath, Problems, kind, scalar},
        partition::{PartitionSpec, hash::MAX_BUCKETS},
        table_options::{self, TableOptions, aggregates::MAINTAINED_AGGREGATES, durability},
    },
    values::walk::walk_expressions,
};

/// A checked `acceleration` section. The engine is always Cayenne.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccelerationSpec {
    /// Partition expressions in declared order; empty keeps the table whole.
    pub partition_by: Vec<String>,
    /// Columns of the primary key; empty without one.
    pub primary_key: Vec<String>,
    /// `full`: each refresh replaces all rows. `append`: it adds those from the newest stored time on. `snapshot`: the rows are always
    /// those of a snapshot that another cluster published. `changes`: it applies the changes that are new in the source.
    /// `caching`: responses are kept for a while. `disabled`: there are no refreshes.
    pub refresh_mode: String,
    /// How far before the newest stored time an `append` refresh looks for late rows, as `1h`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refresh_append_overlap: Option<String>,
    /// `mode: file_create`: what is stored is thrown away each time that this is applied. An order, and so no part of the definition.
    #[serde(skip)]
    pub recreate: bool,
    /// The time between refreshes, as `30s`. For a mirror, between polls; the default is then [`CHECK_INTERVAL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub refresh_check_interval: Option<String>,
    /// For how long rows are kept; for ever without.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retention: Option<Retention>,
    /// Engine parameters as written; their values are checked. Reserved names hold the settings of
    /// [`DatasetSpec::refresh`](super::DatasetSpec::refresh).
    pub params: BTreeMap<String, String>,
    /// What is to be done about snapshots, as options of the table.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub snapshots: BTreeMap<String, String>,
}

/// How often mirrors look for a newer snapshot by default.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How often they may look at most: each look asks the store.
const SHORTEST_INTERVAL: Duration = Duration::from_secs(1);

impl AccelerationSpec {
    /// The partitioning with the newest hash.
    #[must_use]
    pub fn partition_spec(&self) -> PartitionSpec {
        PartitionSpec::new(self.partition_by.clone())
    }

    /// How often it is looked for a newer snapshot.
    #[must_use]
    pub fn check_interval(&self) -> Duration {
        self.refresh_check_interval.as_deref().and_then(duration::parse).unwrap_or(CHECK_INTERVAL)
    }

    /// Of a dataset that mirrors what another cluster publishes and says nothing more.
    #[must_use]
    pub fn published() -> Self {
        Self {
            partition_by: Vec::new(),
            primary_key: Vec::new(),
            refresh_mode: SNAPSHOT_MODE.to_owned(),
            refresh_check_interval: None,
            refresh_append_overlap: None,
            recreate: false,
            retention: None,
            params: BTreeMap::new(),
            snapshots: BTreeMap::new(),
        }
    }

    /// Of a dataset that stores no rows.
    pub(super) fn disabled() -> Self {
        let mut disabled = Self { refresh_mode: DISABLED_MODE.to_owned(), ..Self::published() };
        stored::set(&mut disabled.params, stored::ENABLED, Some("false"));
        disabled
    }

    pub(super) fn read(
        path: &KeyPath,
        value: &Value,
        declared: &Declared<'_>,
        problems: &mut Problems,
    ) -> Option<Self> {
        let mut fields = Fields::open(path.clone(), value, "`acceleration`", problems)?;
        let published = declared.published;
        match fields.boolean("enabled", problems) {
            Some((path, false)) if published => {
                problems.add(&path, "a snapshot is served from stored rows: write true")
            }
            Some((path, false)) => {
                if value.as_mapping().is_some_and(|keys| keys.len() > 1) {
                    problems
                        .warn(&path, "queries read the source, and the other keys of `acceleration` have no effect");
                }
                return Some(Self::disabled());
            }
            _ => {}
        }
        let other_engine = engine::is_other(&mut fields, problems);
        let partition_by = read_partition_by(&mut fields, problems);
        let primary_key = read_primary_key(&mut fields, problems);
        check_mode(&mut fields, !partition_by.is_empty() && !other_engine, problems);
        let mode = declared.read_mode(&mut fields, problems);
        if mode == CACHING_MODE {
            for key in ["primary_key", "partition_by", "indexes", durability::REPLICAS, durability::DURABILITY] {
                if let Some((path, _)) = fields.get(key) {
                    problems.warn(&path, "it has no effect with `refresh_mode: caching`: responses are not stored");
                }
            }
        }
        let mut says = |key, word| fields.get(key).is_some_and(|(_, value)| value.as_str() == Some(word));
        // Other engines have none of the limits of Cayenne's memory mode.
        let (recreate, in_memory) = (says("mode", "file_create"), says("mode", "memory") && !other_engine);
        if (recreate || in_memory) && published {
            problems.add(&fields.path("mode"), "a snapshot is served as it is: write `file`");
        }
        let refresh_append_overlap = read_overlap(&mut fields, mode == APPEND_MODE, problems);
        let poll_interval = if published { read_check_interval(&mut fields, problems) } else { None };
        if published && fields.get("primary_key").is_some() {
            problems.add(&fields.path("primary_key"), "the key is that of the snapshot: remove it");
        }
        check_key_covers_partitions(&fields, &partition_by, &primary_key, problems);
        let of_mode = in_memory.then(|| (table_options::IN_MEMORY.to_owned(), true.to_string())).into_iter().collect();
        let mut params = match fields.get("params") {
            Some((path, value)) => engine::read_params(&path, value, other_engine, mode, of_mode, problems),
            None => of_mode,
        };
        let indexes = read_indexes(&mut fields, problems);
        if !indexes.is_empty() {
            params.insert(table_options::INDEXES.to_owned(), table_options::index_list(&indexes));
        } else if declared.remote.is_some() && fields.get("indexes").is_some() {
            stored::set(&mut params, stored::INFER_INDEXES, Some("false"));
        }
        match super::aggregates::read(&mut fields, problems) {
            Some(_) if mode == CACHING_MODE => problems.warn(
                &fields.path(MAINTAINED_AGGREGATES),
                "it has no effect with `refresh_mode: caching`: responses are not stored",
            ),
            views => params.extend(views.map(|views| (MAINTAINED_AGGREGATES.to_owned(), views))),
        }
        params.extend(read_durability(&mut fields, problems));
        super::writes::check_mode(&mut fields, &params, problems);
        engine::check_on_conflict(&mut fields, problems);
        let snapshots = snapshots::read_options(&mut fields, declared, mode, &mut params, problems);
        if in_memory {
            check_needs_no_disk(&fields, &params, &snapshots, problems);
        }
        // A remote source may know its own key.
        let lacks_key = primary_key.is_empty() && declared.remote.is_none();
        if mode == CHANGES_MODE && (lacks_key || settings::keeps_repeats(&params)) {
            problems.add(
                &fields.path("refresh_mode"),
                "changes are applied by key: declare a `primary_key`, and leave conflict detection on",
            );
        }
        let mut keys = Keys { fields: &mut fields, params: &mut params, problems };
        let refresh_check_interval = keys.schedule(declared, mode).or(poll_interval);
        keys.filters(declared, mode);
        if declared.is_query() {
            super::query::read_keys(&mut keys);
        }
        keys.ready_state(declared, mode);
        let retention = Retention::read(&mut keys, declared, mode);
        fields.finish(&[], problems);
        Some(Self {
            partition_by: partition_by.into_iter().map(|e| e.sql).collect(),
            primary_key,
            refresh_mode: mode.to_owned(),
            refresh_append_overlap,
            recreate,
            retention,
            refresh_check_interval,
            params,
            snapshots,
        })
    }
}

/// `replicas` and `durability`, as options of the table.
fn read_durability(fields: &mut Fields<'_>, problems: &mut Problems) -> BTreeMap<String, String> {
    let given = |key: &'static str| Some((key.to_owned(), fields.scalar(key, problems)?.1.trim().to_owned()));
    let options = [durability::REPLICAS, durability::DURABILITY].into_iter().filter_map(given).collect();
    if let Some((key, problem)) = durability::problem(&options) {
        problems.add(&fields.path(key), problem);
    }
    options
}

fn check_mode(fields: &mut Fields<'_>, partitioned: bool, problems: &mut Problems) {
    let Some((path, mode)) = fields.text("mode", problems) else { return };
    match mode {
        "file" | "file_create" | "file_update" => {}
        "memory" if partitioned => {
            problems
                .add(&path, "`memory` cannot be combined with `partition_by`: write `file`, or remove `partition_by`");
        }
        "memory" => {}
        other => problems.add(&path, format!("`{other}` is not a mode: write `file` or `memory`")),
    }
}

fn check_needs_no_disk(
    fields: &Fields<'_>,
    params: &BTreeMap<String, String>,
    snapshots: &BTreeMap<String, String>,
    problems: &mut Problems,
) {
    let options = TableOptions::parse(params);
    let sorts = !options.sort_columns.is_empty() || !options.cluster_by.is_empty();
    let needs = [
        (options.replicas > 1, "`replicas`"),
        (params.contains_key(durability::DURABILITY), "`durability`"),
        (snapshots.values().any(|value| value != "disabled"), "snapshots"),
        (sorts, "an order of rows, since sorting spills to disk"),
    ];
    for (_, what) in needs.iter().filter(|(given, _)| *given) {
        problems.add(
            &fields.path("mode"),
            format!("`memory` cannot be combined with {what}: write `file`, or remove that"),
        );
    }
}

fn read_overlap(fields: &mut Fields<'_>, appends: bool, problems: &mut Problems) -> Option<String> {
    let (path, text) = fields.scalar("refresh_append_overlap", problems)?;
    if !appends {
        problems.add(&path, "it is a setting of `refresh_mode: append`: remove it");
    } else if duration::parse(&text).is_none() {
        problems.add(&path, format!("`{text}` is not a length of time: write for example 10m or 48h"));
    }
    Some(text)
}

fn read_check_interval(fields: &mut Fields<'_>, problems: &mut Problems) -> Option<String> {
    let (path, text) = fields.scalar("refresh_check_interval", problems)?;
    let valid = duration::parse(&text).is_some_and(|time| time >= SHORTEST_INTERVAL);
    if !valid {
        problems.add(&path, format!("`{text}` is not a time of at least 1s: write for example 30s or 5m"));
    }
    valid.then_some(text)
}

/// A partition expression whose syntax is right, with the columns it reads.
struct PartitionBy {
    sql: String,
    path: KeyPath,
    columns: Vec<String>,
}

fn read_partition_by(fields: &mut Fields<'_>, problems: &mut Problems) -> Vec<PartitionBy> {
    let items = match fields.get("partition_by") {
        None => return Vec::new(),
        Some((path, Value::Sequence(items))) => items.iter().enumerate().map(|(i, v)| (path.index(i), v)).collect(),
        Some((path, other)) => {
            problems.add(&path, format!("a list of expressions is needed here, not {}: write `- region`", kind(other)));
            Vec::new()
        }
    };
    let mut expressions: Vec<PartitionBy> = Vec::new();
    for (path, item) in items {
        let Some((path, sql)) = partition_text(&path, item, problems) else { continue };
        match parse_expression(&sql) {
            Err(message) => problems.add(&path, message),
            Ok(_) if expressions.iter().any(|e| e.sql == sql) => {
                problems.add(&path, format!("`{sql}` is listed twice"));
            }
            Ok(columns) => expressions.push(PartitionBy { sql, path, columns }),
        }
    }
    expressions
}

/// The expression of an entry: a text, or a map of one name to one expression (the name is for people).
fn partition_text(path: &KeyPath, item: &Value, problems: &mut Problems) -> Option<(KeyPath, String)> {
    let (path, value) = match item {
        Value::Mapping(map) => match map.iter().next() {
            Some((name, value)) if map.len() == 1 => (path.key(&scalar(name).unwrap_or_default()), value),
            _ => {
                problems.add(path, "a map here has exactly one entry, `name: expression`: start each with its own `-`");
                return None;
            }
        },
        other => (path.clone(), other),
    };
    match value {
        Value::String(text) if !text.trim().is_empty() => Some((path, text.trim().to_owned())),
        Value::String(_) | Value::Null => {
            problems.add(&path, "empty: write a column or an expression over columns");
            None
        }
        other => {
            problems.add(&path, format!("an expression is a text, not {}", kind(other)));
            None
        }
    }
}

/// Checks what can be checked without the schema, and gives the names of the columns.
fn parse_expression(sql: &str) -> Result<Vec<String>, String> {
    let expr = expression::parse(sql)?;
    check_bucket(&expr)?;
    let mut columns: Vec<String> = Vec::new();
    let _ = walk_expressions(&expr, |inner| {
        let name = match inner {
            // Unquoted names are folded, as in a query.
            Expr::Identifier(name) if name.quote_style.is_none() => Some(name.value.to_lowercase()),
            Expr::Identifier(name) => Some(name.value.clone()),
            _ => None,
        };
        columns.extend(name.filter(|n| !columns.contains(n)).as_slice().iter().cloned());
        ControlFlow::<()>::Continue(())
    });
    if columns.is_empty() {
        return Err(format!("`{sql}` reads no column, so all rows would share one partition: name a column"));
    }
    Ok(columns)
}

fn check_bucket(expr: &Expr) -> Result<(), String> {
    let Expr::Function(function) = expr else { return Ok(()) };
    if !function.name.to_string().eq_ignore_ascii_case("bucket") {
        return Ok(());
    }
    let FunctionArguments::List(list) = &function.args else { return Ok(()) };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(number)), FunctionArg::Unnamed(FunctionArgExpr::Expr(_))] =
        list.args.as_slice()
    else {
        return Err("bucket takes a number and a column: write bucket(16, column)".to_owned());
    };
    let number = number.to_string();
    match number.parse::<u32>() {
        Ok(n) if (1..=MAX_BUCKETS).contains(&n) => Ok(()),
        _ => Err(format!("the number of buckets is `{number}`: it must be between 1 and {MAX_BUCKETS}")),
    }
}

fn read_primary_key(fields: &mut Fields<'_>, problems: &mut Problems) -> Vec<String> {
    let Some((path, value)) = fields.get("primary_key") else { return Vec::new() };
    let listed: Vec<(KeyPath, String)> = match value {
        Value::Sequence(items) if items.is_empty() => {
            problems.add(&path, "empty: name the key's columns, or remove the key");
            Vec::new()
        }
        Value::Sequence(items) => {
            let texts =
                items.iter().enumerate().map(|(i, v)| (path.index(i), v.as_str().unwrap_or_default().to_owned()));
            texts.collect()
        }
        // A text is one column, or several as `(a, b)`.
        Value::String(text) => match text.trim().strip_prefix('(').and_then(|t| t.strip_suffix(')')) {
            Some(inner) => inner.split(',').map(|column| (path.clone(), column.to_owned())).collect(),
            None => vec![(path, text.clone())],
        },
        other => {
            problems.add(&path, format!("name a column, or a list of columns, not {}", kind(other)));
            Vec::new()
        }
    };
    let mut columns: Vec<String> = Vec::new();
    for (path, column) in listed {
        let column = column.trim().to_owned();
        if column.is_empty() {
            problems.add(&path, "empty: write the name of a column");
        } else if columns.contains(&column) {
            problems.add(&path, format!("the column `{column}` is listed twice"));
        } else {
            columns.push(column);
        }
    }
    columns
}

/// The columns of each index: a map of columns, several as `(a, b)`, to `enabled` or `unique`.
fn read_indexes(fields: &mut Fields<'_>, problems: &mut Problems) -> Vec<Vec<String>> {
    let Some((path, value)) = fields.get("indexes") else { return Vec::new() };
    let Value::Mapping(map) = value else {
        problems.add(&path, format!("a map of columns is needed here, not {}: write `region: enabled`", kind(value)));
        return Vec::new();
    };
    let mut indexes: Vec<Vec<String>> = Vec::new();
    for (key, value) in map {
        let key = scalar(key).unwrap_or_default();
        let path = path.key(&key);
        match value.as_str() {
            Some("enabled") => {}
            Some("unique") => problems.warn(
                &path,
                "a unique index rejects no row that repeats a value; declare a primary_key if one is to replace the other",
            ),
            _ => {
                problems.add(&path, "write `enabled` or `unique`");
                continue;
            }
        }
        match table_options::parse_indexes(&key) {
            Ok(parsed) if parsed.len() == 1 && !indexes.contains(&parsed[0]) => indexes.extend(parsed),
            Ok(parsed) if parsed.len() == 1 => problems.add(&path, "this index is listed twice"),
            Ok(_) => problems.add(&path, "one index is needed here: write columns of one in parentheses, `(a, b)`"),
            Err(message) => problems.add(&path, message),
        }
    }
    indexes
}

/// Rows of one key must meet in one partition, or they cannot replace one another.
fn check_key_covers_partitions(
    fields: &Fields<'_>,
    partition_by: &[PartitionBy],
    primary_key: &[String],
    problems: &mut Problems,
) {
    if primary_key.is_empty() {
        return;
    }
    for expression in partition_by {
        for column in expression.columns.iter().filter(|c| !primary_key.contains(c)) {
            problems.add(
                &expression.path,
                format!(
                    "`{}` reads the column `{column}`, which is not part of {}: rows of one key could lie in two \
                     partitions; add it to the key, or partition by the key's columns",
                    expression.sql,
                    fields.path("primary_key"),
                ),
            );
        }
    }
}
