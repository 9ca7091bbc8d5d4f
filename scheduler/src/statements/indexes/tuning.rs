//! Clauses that only tune PostgreSQL. Each gives a notice, and is stored if a dump would show it.
use ancho_control::state::{
    CONSTRAINTS, ClusterState, Constraints, KeyAction, NewTable, Table, TableName,
    details::{Details, Included, ReplicaIdentity},
};
use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Condition, Error, Result},
    ignored::note,
    sql_text::significant,
};
use ancho_sql::parse::statement::takes;
use arrow::datatypes::Schema;
use datafusion::logical_expr::sqlparser::{
    ast::{CreateTable, CreateTableOptions, Expr, Ident, SqlOption, Value},
    parser::Parser,
    tokenizer::Token,
};

use super::declared;
use crate::statements::reading::{bad_value, expected, is_at_end, name, parameters, value};

const OF_INDEXES: [&str; 7] = [
    "fillfactor",
    "deduplicate_items",
    "buffering",
    "fastupdate",
    "gin_pending_list_limit",
    "pages_per_range",
    "autosummarize",
];
const OF_TABLES: [&str; 7] = [
    "fillfactor",
    "toast_tuple_target",
    "parallel_workers",
    "vacuum_index_cleanup",
    "vacuum_truncate",
    "log_autovacuum_min_duration",
    "user_catalog_table",
];
/// Carries the word `UNLOGGED` through the syntax tree, as an option.
const UNLOGGED: &str = "__ancho_unlogged";
/// The same for the `INCLUDE` of keys, as JSON.
const INCLUDED: &str = "__ancho_included";
const MAX_STATISTICS: i32 = 10_000;

type Parameters = Vec<(String, String)>;

/// `SET (…)` or `RESET (…)`.
#[derive(Debug, Clone)]
pub enum Options {
    Set(Parameters),
    Reset(Parameters),
}

/// A change of `ALTER TABLE`.
#[derive(Debug, Clone)]
pub enum Tuning {
    Options(Options),
    Unlogged(bool),
    ClusterOn(Option<String>),
    ReplicaIdentity(Option<ReplicaIdentity>),
    Column(String, OfColumn),
    Include(Included),
    /// In PostgreSQL, `DISABLE TRIGGER ALL` suspends foreign keys too.
    NoTriggers,
    /// It concerns something that does not exist here, such as a tablespace.
    Nothing,
}

#[derive(Debug, Clone)]
pub enum OfColumn {
    Statistics(Option<i32>),
    Storage(char),
    Compression(Option<char>),
    Options(Options),
}

impl Options {
    /// `None` if neither is next.
    pub(super) fn read(parser: &mut Parser<'_>) -> Result<Option<Self>> {
        Ok(match parser.peek_nth_token(1).token == Token::LParen {
            true if takes(parser, "SET") => Some(Self::Set(parameters(parser)?)),
            true if takes(parser, "RESET") => Some(Self::Reset(parameters(parser)?)),
            _ => None,
        })
    }

    fn parameters(&self) -> &Parameters {
        let (Self::Set(parameters) | Self::Reset(parameters)) = self;
        parameters
    }

    pub(super) fn apply(&self, stored: &mut Vec<String>) {
        // There are no TOAST tables.
        for (name, value) in self.parameters().iter().filter(|(name, _)| !name.starts_with("toast.")) {
            stored.retain(|option| option.split('=').next() != Some(name.as_str()));
            stored.extend(matches!(self, Self::Set(_)).then(|| format!("{name}={value}")));
        }
    }
}

fn is_of_tables(name: &str) -> bool {
    let name = name.strip_prefix("toast.").unwrap_or(name);
    OF_TABLES.contains(&name) || name.starts_with("autovacuum_")
}

fn noted(parameters: &Parameters) -> Result<()> {
    for (name, value) in parameters {
        if name == "fillfactor" && !value.parse::<u8>().is_ok_and(|percent| (10..=100).contains(&percent)) {
            return Err(bad_value(format!("fillfactor must be from 10 to 100, not {value}")));
        }
        note(name);
    }
    Ok(())
}

/// Checks the storage parameters of an index.
pub(super) fn index_options(parameters: Parameters) -> Result<Parameters> {
    if let Some((name, _)) = parameters.iter().find(|(name, _)| !OF_INDEXES.contains(&name.as_str())) {
        return Err(bad_value(format!("an index has no parameter {name}")));
    }
    noted(&parameters).map(|()| parameters)
}

impl Tuning {
    /// The changes up to the end of the statement; `None` if any is of another kind.
    pub(super) fn read_all(parser: &mut Parser<'_>) -> Result<Option<Vec<Self>>> {
        let (mut changes, mut clauses) = (Vec::new(), Vec::new());
        loop {
            let Some((change, clause)) = Self::read(parser)? else { return Ok(None) };
            changes.push(change);
            clauses.push(clause);
            if !parser.consume_token(&Token::Comma) {
                break;
            }
        }
        if !is_at_end(parser) {
            return Ok(None);
        }
        for (change, clause) in changes.iter().zip(clauses) {
            change.give_notice(clause)?;
        }
        Ok(Some(changes))
    }

    /// One change in a list that has others too.
    pub(crate) fn read_noted(parser: &mut Parser<'_>) -> Result<Option<Self>> {
        Self::read(parser)?.map(|(change, clause)| change.give_notice(clause).map(|()| change)).transpose()
    }

    fn give_notice(&self, clause: &str) -> Result<()> {
        match self {
            Self::Options(Options::Set(parameters)) => noted(parameters)?,
            _ => note(clause),
        }
        Ok(())
    }

    /// A change, and what its notice calls it.
    fn read(parser: &mut Parser<'_>) -> Result<Option<(Self, &'static str)>> {
        let whole = [
            ("SET LOGGED", Self::Unlogged(false)),
            ("SET UNLOGGED", Self::Unlogged(true)),
            ("SET WITHOUT CLUSTER", Self::ClusterOn(None)),
            ("SET WITHOUT OIDS", Self::Nothing),
            ("SET ACCESS METHOD heap", Self::Nothing),
            ("REPLICA IDENTITY DEFAULT", Self::ReplicaIdentity(None)),
            ("REPLICA IDENTITY FULL", Self::ReplicaIdentity(Some(ReplicaIdentity::Full))),
            ("REPLICA IDENTITY NOTHING", Self::ReplicaIdentity(Some(ReplicaIdentity::Nothing))),
            ("DISABLE TRIGGER ALL", Self::NoTriggers),
            // No table has a trigger.
            ("DISABLE TRIGGER USER", Self::Nothing),
            ("ENABLE TRIGGER ALL", Self::Nothing),
            ("ENABLE TRIGGER USER", Self::Nothing),
        ];
        if let Some((words, change)) = whole.into_iter().find(|(words, _)| takes(parser, words)) {
            return Ok(Some((change, words)));
        }
        Ok(if takes(parser, "SET TABLESPACE") {
            name(parser)?;
            Some((Self::Nothing, "TABLESPACE"))
        } else if takes(parser, "CLUSTER ON") {
            Some((Self::ClusterOn(Some(name(parser)?)), "CLUSTER ON"))
        } else if takes(parser, "REPLICA IDENTITY USING INDEX") {
            Some((Self::ReplicaIdentity(Some(ReplicaIdentity::Index(name(parser)?))), "REPLICA IDENTITY"))
        } else if takes(parser, "ALTER") {
            takes(parser, "COLUMN");
            let Ok(column) = name(parser) else { return Ok(None) };
            OfColumn::read(parser)?.map(|(change, clause)| (Self::Column(column, change), clause))
        } else {
            // Ancho's own options have the same clause, and values of more kinds.
            let are_known = |options: &Options| options.parameters().iter().all(|(name, _)| is_of_tables(name));
            let options = Options::read(parser).ok().flatten().filter(are_known);
            options.map(|options| (Self::Options(options), "RESET of a storage parameter"))
        })
    }

    /// Checks that the table has what it names, and that no row changes because it has no effect.
    pub(super) fn check(&self, state: &ClusterState, table: &Table) -> Result<()> {
        let only_checks = |action| matches!(action, KeyAction::NoAction | KeyAction::Restrict);
        match self {
            Self::NoTriggers => {
                let acting = state
                    .links_to(table.id)
                    .find(|link| !only_checks(link.key.on_delete()) || !only_checks(link.key.on_update()));
                acting.map_or(Ok(()), |link| Err(Error::unsupported(format!(
                    "DISABLE TRIGGER ALL would not stop the actions of foreign key {} of table {}; make that key NOT ENFORCED",
                    link.name, link.child.name
                ))))
            }
            Self::ClusterOn(Some(index)) | Self::ReplicaIdentity(Some(ReplicaIdentity::Index(index)))
                if !table.has_index(index) =>
            {
                let error = Error::not_found(format!("index {index} of table {} does not exist", table.name));
                Err(error.with(Condition::UnknownObject))
            }
            Self::Column(column, _) => check_columns(&table.name, &table.schema.0, std::slice::from_ref(column)),
            Self::Include(included) => check_columns(&table.name, &table.schema.0, &included.columns),
            _ => Ok(()),
        }
    }

    pub(super) fn apply(&self, details: &mut Details) {
        match self {
            Self::Options(options) => options.apply(&mut details.options),
            Self::Unlogged(is_unlogged) => details.is_unlogged = *is_unlogged,
            Self::ClusterOn(index) => details.clustered_on.clone_from(index),
            Self::ReplicaIdentity(identity) => details.replica_identity.clone_from(identity),
            Self::Column(column, change) => details.tune_column(column, |tuning| match change {
                OfColumn::Statistics(target) => tuning.statistics = *target,
                OfColumn::Storage(storage) => tuning.storage = Some(*storage),
                OfColumn::Compression(method) => tuning.compression = *method,
                OfColumn::Options(options) => options.apply(&mut tuning.options),
            }),
            Self::Include(included) => {
                details.forget_key(included.is_primary, &included.key);
                details.included.push(included.clone());
            }
            Self::NoTriggers | Self::Nothing => {}
        }
    }
}

fn check_columns(table: &TableName, schema: &Schema, columns: &[String]) -> Result<()> {
    match columns.iter().find(|column| schema.column_with_name(column).is_none()) {
        Some(column) => {
            Err(Error::invalid(format!("table {table} has no column {column}")).with(Condition::UnknownColumn))
        }
        None => Ok(()),
    }
}

impl OfColumn {
    fn read(parser: &mut Parser<'_>) -> Result<Option<(Self, &'static str)>> {
        Ok(if takes(parser, "SET STATISTICS") {
            let Ok(target) = value(parser)?.parse::<i32>() else { return expected(parser, "an integer") };
            if target < -1 {
                return Err(bad_value(format!("the statistics target {target} is too low")));
            }
            Some((Self::Statistics((target >= 0).then(|| target.min(MAX_STATISTICS))), "SET STATISTICS"))
        } else if takes(parser, "SET STORAGE") {
            let storage = match name(parser)?.as_str() {
                "plain" => 'p',
                "external" => 'e',
                "extended" => 'x',
                "main" => 'm',
                other => return Err(bad_value(format!("{other} is no type of storage"))),
            };
            Some((Self::Storage(storage), "SET STORAGE"))
        } else if takes(parser, "SET COMPRESSION") {
            let method = match name(parser)?.as_str() {
                "default" => None,
                "pglz" => Some('p'),
                "lz4" => Some('l'),
                other => return Err(bad_value(format!("{other} is no method of compression"))),
            };
            Some((Self::Compression(method), "SET COMPRESSION"))
        } else {
            let options = Options::read(parser)?;
            let mut names = options.iter().flat_map(Options::parameters).map(|(name, _)| name.as_str());
            if let Some(name) = names.find(|name| !["n_distinct", "n_distinct_inherited"].contains(name)) {
                return Err(bad_value(format!("a column has no parameter {name}")));
            }
            options.map(|options| (Self::Options(options), "n_distinct"))
        })
    }
}

/// Gives the notices of a `CREATE TABLE` that was parsed from `sql`, and keeps its `UNLOGGED` and `INCLUDE` for [`take`].
pub(crate) fn prepare(create: &mut CreateTable, sql: &str) {
    let is_unlogged = significant(sql).nth(1).is_some_and(|word| word.is("unlogged"));
    let included = declared::included(sql).into_iter().filter_map(|own| serde_json::to_string(&own).ok());
    let included = included.map(|json| (INCLUDED, Value::SingleQuotedString(json)));
    for (key, value) in is_unlogged.then_some((UNLOGGED, Value::Boolean(true))).into_iter().chain(included) {
        let mark = SqlOption::KeyValue { key: Ident::new(key), value: Expr::value(value) };
        match &mut create.table_options {
            CreateTableOptions::With(options) => options.push(mark),
            none @ CreateTableOptions::None => *none = CreateTableOptions::With(vec![mark]),
            _ => {}
        }
    }
    if let CreateTableOptions::With(options) = &create.table_options {
        options.iter().filter_map(parameter).filter(|(name, _)| is_of_tables(name)).for_each(|(name, _)| note(name));
    }
}

fn parameter(option: &SqlOption) -> Option<(String, String)> {
    let SqlOption::KeyValue { key, value } = option else { return None };
    Some((key.value.to_lowercase(), value.to_string().trim_matches('\'').to_lowercase()))
}

fn carried(option: &SqlOption) -> Option<Included> {
    let SqlOption::KeyValue { value: Expr::Value(json), .. } = option else { return None };
    serde_json::from_str(&json.value.clone().into_string()?).ok()
}

/// Takes the tuning out of a `CREATE TABLE`. Also names the columns with a `COLLATE`, which do not take that of the query.
pub(crate) fn take(create: &mut CreateTable, dialect: SqlDialect) -> (Details, Vec<String>) {
    let (mut details, mut with_collate) = (Details::default(), Vec::new());
    for column in create.columns.iter().filter(|column| declared::written_collation(column).is_some()) {
        let name = folded(&column.name);
        details.tune_column(&name, |tuning| tuning.collation = declared::collation(column, dialect));
        with_collate.push(name);
    }
    if let CreateTableOptions::With(options) = &mut create.table_options {
        options.retain(|option| {
            match parameter(option) {
                Some((name, _)) if name == UNLOGGED => details.is_unlogged = true,
                Some((name, _)) if name == INCLUDED => details.included.extend(carried(option)),
                Some((name, value)) if is_of_tables(&name) => {
                    Options::Set(vec![(name, value)]).apply(&mut details.options);
                }
                _ => return true,
            }
            false
        });
    }
    (details, with_collate)
}

/// Keeps what [`take`] found with a new table.
pub(crate) fn store(details: Details, table: &mut NewTable) -> Result<()> {
    details.included.iter().try_for_each(|own| check_columns(&table.name, &table.schema.0, &own.columns))?;
    if details == Details::default() {
        return Ok(());
    }
    let declared = table.params.get(CONSTRAINTS).map(|json| serde_json::from_str::<Constraints>(json)).transpose();
    let mut constraints = declared.map_err(|error| Error::internal(error.to_string()))?.unwrap_or_default();
    constraints.details = details;
    constraints.store(&mut table.params)
}
