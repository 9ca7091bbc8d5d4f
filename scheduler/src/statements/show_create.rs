//! `SHOW CREATE TABLE`, `VIEW` and `FUNCTION`: the statements that create the same again.
use std::{collections::BTreeMap, fmt::Display};

use ancho_control::state::{
    CONSTRAINTS, ClusterState, Comments, ConstraintKind, Table, TableName, View,
    functions::{Signature, bound_function, no_function},
    is_temporary_schema,
    lookup::existing,
};
use ancho_core::{
    convert::type_name,
    durability::{DURABILITY, Durability},
    error::{Error, Result},
    sql_text::quoted_identifier,
    table_options::{CLUSTER_BY, IN_MEMORY, MEMORY_LIMIT, ON_CONFLICT, TIME_COLUMN, TableOptions, is_of_snapshots},
    text_types::MarkedType,
};
use ancho_planner::catalog::{
    DEFAULT_SCHEMA,
    functions::{self, FunctionName},
    names::Names,
    object_ids, object_name,
    scope::Scope,
};
use ancho_sql::{parse::parse_query, passes::of_query};
use arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::{
        ast::{ShowCreateObject, Statement as Sql},
        keywords::ALL_KEYWORDS,
    },
    sql::parser::Statement as DfStatement,
};

use super::{
    constraints::{foreign_keys, like},
    stored_sql::{Place, printable},
};
use crate::datasets::queries::plan::as_view;

/// The statement to plan: for `SHOW CREATE TABLE` a query of constants, and otherwise the statement itself.
pub(super) async fn resolved(
    statement: &DfStatement,
    state: &ClusterState,
    session: &SessionState,
) -> Result<DfStatement> {
    let DfStatement::Statement(sql) = statement else { return Ok(statement.clone()) };
    let Sql::ShowCreate { obj_type, obj_name } = sql.as_ref() else { return Ok(statement.clone()) };
    if *obj_type == ShowCreateObject::Function {
        let name = FunctionName::of(obj_name, &session.config().get_extension::<Scope>().unwrap_or_default())?;
        let mut each = Vec::new();
        for function in name.find(state, None) {
            each.push(functions::definition(function, &Place::Body(function).printed(session, &function.sql).await));
        }
        let text = each
            .into_iter()
            .reduce(|all, next| format!("{};\n{next}", all.trim_end()))
            .ok_or_else(|| no_function(&name))?;
        let text =
            object_ids::with_names(state, &text, &object_ids::name_outside_public, &object_ids::name_outside_public);
        return shown(&name, text.trim_end());
    }
    let name = object_name(obj_name)?;
    let text = if let Some(table) = state.table(&name).filter(|table| table.is_materialized_view()) {
        let comments = state.comments(table).map(|comments| commented("MATERIALIZED VIEW", &name, comments));
        let view = as_view(&state.effective_spec(table)?)?;
        let sql = Place::Query(&Names::View(&view)).printed(session, &view.sql).await;
        materialized_definition(&Box::pin(printable(session, table)).await?, &sql)? + &comments.unwrap_or_default()
    } else if *obj_type == ShowCreateObject::View || state.view(&name).is_some() {
        let view = state.existing_view(&name)?;
        let sql = Place::Query(&Names::View(view)).printed(session, &view.sql).await;
        view_definition(view, &sql) + &commented("VIEW", &name, &view.comments)
    } else {
        let table = existing(state, &name)?;
        let comments = state.comments(&table).map(|comments| commented("TABLE", &name, comments));
        // `local` would turn off the journal that the table has.
        let is_local = table.durability() == Durability::Local && !state.journals_async(&table);
        let table = Box::pin(printable(session, &table)).await?;
        definition(state, &table, is_local && (state.snapshots.location.is_some() || table.replicas() > 1))?
            + &comments.unwrap_or_default()
    };
    shown(&name, &text)
}

fn shown(name: &dyn Display, text: &str) -> Result<DfStatement> {
    let text = literal(text);
    let query = parse_query(&format!("SELECT {text} AS create_statement"));
    of_query(query.map_err(|e| Error::unsupported(format!("{name} cannot be shown: {}", e.message)))?)
}

fn view_definition(view: &View, sql: &str) -> String {
    let mut text = String::new();
    for (table, schema) in view.bindings.iter().filter(|(_, schema)| !is_temporary_schema(schema)) {
        if let Some(Signature { name, .. }) = bound_function(table, schema) {
            if name.schema != DEFAULT_SCHEMA {
                text += &format!("-- {}() is {}()\n", identifier(&name.table), qualified(&name));
            }
            continue;
        }
        // `catalog.schema.table` says itself what it means.
        if table.matches('.').count() >= 2 || table.contains('\t') {
            continue;
        }
        text += &format!("-- {0} is {1}.{0}\n", identifier(table), identifier(schema));
    }
    let columns: Vec<String> = view.columns.0.fields().iter().map(|field| field.name().clone()).collect();
    format!("{text}{} ({}) AS\n{sql}", create("VIEW", &view.name), identifiers(&columns))
}

fn materialized_definition(table: &Table, sql: &str) -> Result<String> {
    let (query, constraints) = (table.query().unwrap_or_default(), table.constraints()?);
    let mut text = format!("{} ({})", create("MATERIALIZED VIEW", &table.name), identifiers(&query.columns));
    let options: Vec<String> =
        query.options.iter().map(|(name, value)| format!("{name} = {}", literal(value))).collect();
    if !options.is_empty() {
        text += &format!(" WITH ({})", options.join(", "));
    }
    text += &format!(" AS\n{sql}");
    for (name, form) in &constraints.index_forms() {
        let kind = if constraints.named.contains_key(name) { "UNIQUE INDEX" } else { "INDEX" };
        text += &format!(";\nCREATE {kind} {} ON {} {}", identifier(name), qualified(&table.name), index_form(form));
    }
    Ok(text)
}

fn index_form(form: &ancho_control::state::details::IndexForm) -> String {
    let sql = form.sql(identifier);
    sql.strip_prefix("USING btree ").map(str::to_owned).unwrap_or(sql)
}

/// The start of the statement that creates a table or view.
fn create(kind: &str, name: &TableName) -> String {
    format!("CREATE {}{kind} {}", if name.is_temporary() { "TEMPORARY " } else { "" }, qualified(name))
}

/// The `COMMENT ON` statements that follow a definition.
fn commented(kind: &str, name: &TableName, comments: &Comments) -> String {
    let name = qualified(name);
    let mut text = String::new();
    if let Some(own) = &comments.own {
        text += &format!(";\nCOMMENT ON {kind} {name} IS {}", literal(own));
    }
    for (column, comment) in &comments.columns {
        text += &format!(";\nCOMMENT ON COLUMN {name}.{} IS {}", identifier(column), literal(comment));
    }
    text
}

pub(super) fn qualified(name: &TableName) -> String {
    match name.schema == DEFAULT_SCHEMA || name.is_temporary() {
        true => identifier(&name.table),
        false => format!("{}.{}", identifier(&name.schema), identifier(&name.table)),
    }
}

fn definition(state: &ClusterState, table: &Table, states_local: bool) -> Result<String> {
    let mut lines = like::elements(table, &ancho_sql::parse::like::ALL)?;
    // `LIKE` does not copy the name of the key.
    if let Some(name) = table.params.get(ancho_control::state::KEY_NAME)
        && let Some(key) = lines.iter_mut().find(|line| line.starts_with("PRIMARY KEY ("))
    {
        *key = format!("CONSTRAINT {} {key}", identifier(name));
    }
    for line in &mut lines {
        *line = object_ids::with_names(state, line, &object_ids::name_outside_public, &object_ids::name_outside_public);
    }
    lines.extend(foreign_keys::elements(state, table));
    let mut text = format!("{} (\n  {}\n)", create("TABLE", &table.name), lines.join(",\n  "));
    let options: Vec<String> = options(state, table, states_local)
        .iter()
        .map(|(name, value)| format!("{name} = {}", literal(value)))
        .collect();
    if !options.is_empty() {
        text += &format!("\nWITH ({})", options.join(", "));
    }
    if !table.partition_spec.declared().is_empty() {
        text += &format!("\nPARTITION BY ({})", table.partition_spec.expressions.join(", "));
    }
    let cluster_by = TableOptions::parse(&table.params).cluster_by;
    if !cluster_by.is_empty() {
        text += &format!("\nCLUSTER BY ({})", identifiers(&cluster_by));
    }
    // These only name what the option `indexes` lists. A unique index also has its constraint among the elements.
    let constraints = table.constraints()?;
    for (name, form) in &constraints.index_forms() {
        let is_computed =
            constraints.named.get(name).is_some_and(|own| matches!(own.kind(), ConstraintKind::UniqueKeys(_)));
        let kind = if is_computed { "UNIQUE INDEX" } else { "INDEX" };
        text += &format!(";\nCREATE {kind} {} ON {} {}", identifier(name), qualified(&table.name), index_form(form));
    }
    Ok(match &table.dataset {
        None => text,
        Some(dataset) => format!(
            "-- A dataset from {} with refresh_mode {}. This creates a table like it, without the source.\n{text}",
            ancho_core::redact::urls(&dataset.from).escape_debug(),
            dataset.refresh_mode
        ),
    })
}

/// Credentials among them are references to the environment, since the cluster state holds no secret.
fn options(state: &ClusterState, table: &Table, states_local: bool) -> BTreeMap<String, String> {
    let mut options = table.params.clone();
    options.remove(CLUSTER_BY);
    options.remove(CONSTRAINTS);
    options.remove(ancho_control::state::KEY_NAME);
    options.remove(ancho_control::state::FIRST_POSITION);
    options.remove(ancho_control::state::swap::COPY_OF);
    options.remove(ancho_control::state::GENERATION);
    if table.dataset.is_some() {
        let of_datasets = |name: &str| {
            is_of_snapshots(name)
                || [IN_MEMORY, MEMORY_LIMIT].contains(&name)
                || name.ends_with("unsupported_type_action")
        };
        options.retain(|name, _| !of_datasets(name));
    }
    // Stated where a new table would get another.
    if options.contains_key(TIME_COLUMN) && table.replaces_rows(state.cluster_version()) == Some(false) {
        options.insert(ON_CONFLICT.to_owned(), "error".to_owned());
    }
    if states_local {
        options.insert(DURABILITY.to_owned(), Durability::Local.as_str().to_owned());
    }
    options
}

pub(super) fn column(field: &Field) -> String {
    let data_type = field.data_type();
    let sql = MarkedType::of(field).map(|own| own.to_string()).or_else(|| sql_type(data_type));
    let sql = sql.unwrap_or_else(|| format!("ARROW({})", literal(&data_type.to_string())));
    format!("{} {sql}{}", identifier(field.name()), if field.is_nullable() { "" } else { " NOT NULL" })
}

/// The SQL type that is stored as exactly this Arrow type, except that clients see `Utf8` and its views as one.
pub(super) fn sql_type(data_type: &DataType) -> Option<String> {
    let nested = |field: &Field| sql_type(field.data_type()).filter(|_| field.is_nullable());
    match data_type {
        DataType::Boolean
        | DataType::Float64
        | DataType::Utf8
        | DataType::Utf8View
        | DataType::Binary
        | DataType::Date32
        | DataType::Interval(_)
        | DataType::Time64(TimeUnit::Nanosecond) => Some(type_name(data_type)),
        integer if integer.is_integer() => Some(type_name(integer)),
        DataType::Float32 => Some("REAL".to_owned()),
        DataType::Decimal128(precision, scale) | DataType::Decimal256(precision @ 39.., scale) => {
            Some(format!("DECIMAL({precision}, {scale})"))
        }
        DataType::Timestamp(unit, zone) if zone.as_deref().is_none_or(|zone| zone == "+00:00") => {
            let digits = match unit {
                TimeUnit::Second => 0,
                TimeUnit::Millisecond => 3,
                TimeUnit::Microsecond => 6,
                TimeUnit::Nanosecond => 9,
            };
            Some(format!("TIMESTAMP({digits}){}", if zone.is_some() { " WITH TIME ZONE" } else { "" }))
        }
        DataType::List(item) => Some(format!("{}[]", nested(item)?)),
        DataType::Struct(fields) => {
            let fields = fields.iter().map(|field| Some(format!("{} {}", identifier(field.name()), nested(field)?)));
            let fields = fields.collect::<Option<Vec<_>>>()?.join(", ");
            // After `>>` the parser would take `[]` for a part of the inner type.
            Some(format!("STRUCT<{fields}{}>", if fields.ends_with('>') { " " } else { "" }))
        }
        _ => None,
    }
}

pub(super) fn identifier(name: &str) -> String {
    let plain = name.starts_with(|c: char| c.is_ascii_lowercase())
        && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_')
        && !ALL_KEYWORDS.iter().any(|keyword| keyword.eq_ignore_ascii_case(name));
    if plain { name.to_owned() } else { quoted_identifier(name) }
}

pub(super) fn identifiers(names: &[String]) -> String {
    names.iter().map(|name| identifier(name)).collect::<Vec<_>>().join(", ")
}

pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
