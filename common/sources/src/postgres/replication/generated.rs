//! Generated columns that the log does not carry. The server computes them again from the values that it does.
use std::time::Duration;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, mapping::has_native_types, postgres::ConnectOptions},
};
use postgres_protocol::escape::{escape_identifier, escape_literal};
use serde_json::Value as Json;
use tokio::time::{Instant, sleep};
use tokio_postgres::types::Type;

use super::{definition::Definition, pgoutput::Value, server::Server, snapshot::Snapshot};
use crate::postgres::{
    catalog::{Description, get, rows_of},
    connection::timed,
    types::OUTPUT_SETTINGS,
};

/// How long a transaction that the stream has delivered may take to become visible.
const VISIBLE_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Expression {
    pub column: String,
    sql: String,
    inputs: Vec<String>,
    /// The `COLLATE` clause of each input.
    collations: Vec<String>,
}

/// Those of the table's unsent columns that can be computed.
pub(super) async fn expressions(server: &Server, definition: &Definition) -> Result<Vec<Expression>> {
    let mut expressions = Vec::new();
    if definition.columns.iter().any(|column| !definition.sends(column)) {
        for row in rows_of(&server.client, include_str!("generated.sql"), definition.oid).await? {
            let column: String = get(&row, 0)?;
            if definition.columns.iter().any(|known| known.name == column && !definition.sends(known)) {
                expressions.push(Expression {
                    column,
                    sql: get(&row, 1)?,
                    inputs: get(&row, 2)?,
                    collations: get(&row, 3)?,
                });
            }
        }
    }
    Ok(expressions)
}

/// The generated columns that a stream cannot deliver. A dataset from before cluster version 3 has none of them.
pub(super) async fn unavailable(server: &Server, remote: &Remote, definition: &Definition) -> Result<Vec<String>> {
    let computed = expressions(server, definition).await?;
    let mut names = Vec::new();
    for column in definition.columns.iter().filter(|column| column.generated) {
        let is_known = definition.sends(column) || computed.iter().any(|expression| expression.column == column.name);
        if !is_known || !has_native_types(remote) {
            names.push(column.name.clone());
        }
    }
    Ok(names)
}

/// One column, and the rows that it has to be computed for.
pub(super) struct Computed {
    /// Its inputs, and then the key.
    pub arguments: Vec<String>,
    inputs: usize,
    sql: String,
    /// The same for rows that lack a TOASTed input, which it takes from the table. Should that be newer, the change that
    /// made it so is still to come.
    lookup_sql: String,
    /// The texts of each row's arguments, with `false` for what is lacking; `null` for a row without a value.
    rows: Vec<Json>,
    /// The transactions of the rows that lack an input.
    lacking: Vec<u32>,
}

impl Computed {
    pub(super) fn new(expression: &Expression, table: &Description, key: &[String]) -> Self {
        let type_of = |name: &str| {
            table.columns.iter().find(|column| column.name == name).map_or("text", |column| column.type_name.as_str())
        };
        let inputs = expression.inputs.len();
        let mut same_key = vec!["true".to_owned()];
        for (index, name) in key.iter().enumerate() {
            // A cast to a key's type could run code of its owner, so others than the built-in ones compare as text.
            let is_built_in = table.columns.iter().any(|column| column.name == *name && column.type_oid < 16_384);
            let (column, given) = (escape_identifier(name), format!("(given.cells ->> {})", inputs + index));
            same_key.push(match is_built_in {
                true => format!("t.{column} = {given}::{}", type_of(name)),
                false => format!("pg_catalog.format('%s', t.{column}) = {given}"),
            });
        }
        let row = format!("FROM {} t WHERE {} LIMIT 1", table.qualified_name(), same_key.join(" AND "));
        let query = |looks_up: bool| {
            let mut columns = Vec::new();
            for (index, (name, collation)) in expression.inputs.iter().zip(&expression.collations).enumerate() {
                let (column, mut value) =
                    (escape_identifier(name), format!("(given.cells ->> {index})::{}", type_of(name)));
                if looks_up {
                    value = format!(
                        "CASE WHEN given.cells -> {index} = 'false' THEN (SELECT t.{column} {row}) ELSE {value} END"
                    );
                }
                columns.push(format!("({value}) {collation} AS {column}"));
            }
            format!(
                "SELECT CASE WHEN given.cells <> 'null' THEN (SELECT CASE WHEN pg_catalog.num_nulls(v) = 0 \
                 THEN pg_catalog.format('%s', v) END FROM (SELECT ({})::{} FROM (SELECT {} OFFSET 0) i OFFSET 0) o (v)) END \
                 FROM pg_catalog.jsonb_array_elements($1::jsonb) WITH ORDINALITY given (cells, place) ORDER BY given.place",
                expression.sql,
                type_of(&expression.column),
                columns.join(", ")
            )
        };
        let arguments = expression.inputs.iter().chain(key).cloned().collect();
        Self { arguments, inputs, sql: query(false), lookup_sql: query(true), rows: Vec::new(), lacking: Vec::new() }
    }

    /// Adds a row without a value.
    pub(super) fn skip(&mut self) {
        self.rows.push(Json::Null);
    }

    /// Adds a row, and returns whether it keeps its value, since it keeps all inputs.
    pub(super) fn push(&mut self, arguments: &[Value<'_>], xid: u32) -> bool {
        let unchanged = arguments[..self.inputs].iter().filter(|value| **value == Value::Unchanged).count();
        if unchanged > 0 && unchanged == self.inputs {
            self.skip();
            return true;
        }
        if unchanged > 0 && self.lacking.last() != Some(&xid) {
            self.lacking.push(xid);
        }
        let cell = |value: &Value<'_>| match value {
            Value::Null => Json::Null,
            Value::Unchanged => Json::Bool(false),
            Value::Text(text) => Json::String(String::from_utf8_lossy(text).into_owned()),
        };
        self.rows.push(Json::Array(arguments.iter().map(cell).collect()));
        false
    }

    pub(super) fn clear(&mut self) {
        self.rows.clear();
        self.lacking.clear();
    }
}

/// A connection that is opened once there is something to compute.
pub(super) struct Evaluator {
    options: ConnectOptions,
    server: Option<Server>,
}

impl Evaluator {
    pub(super) fn new(options: &ConnectOptions) -> Self {
        Self { options: options.clone(), server: None }
    }

    /// The texts of the values of the rows since the last call.
    pub(super) async fn evaluate(&mut self, column: &mut Computed) -> Result<Vec<Option<String>>> {
        let (rows, lacking) = (std::mem::take(&mut column.rows), std::mem::take(&mut column.lacking));
        if rows.iter().all(Json::is_null) {
            return Ok(vec![None; rows.len()]);
        }
        let server = match self.server.take().filter(|server| !server.client.is_closed()) {
            Some(server) => server,
            None => connect(&self.options).await?,
        };
        let sql = if lacking.is_empty() { &column.sql } else { &column.lookup_sql };
        wait_until_visible(&server, lacking).await?;
        let rows = Json::Array(rows).to_string();
        let values = timed(server.client.query_typed(sql, &[(&rows, Type::TEXT)])).await?;
        self.server = Some(server);
        values.iter().map(|row| get::<Option<String>>(row, 0)).collect()
    }
}

async fn connect(options: &ConnectOptions) -> Result<Server> {
    let server = Server::connect(options).await?;
    let settings = OUTPUT_SETTINGS.map(|(name, value)| format!("SET {name} = {}", escape_literal(value))).join("; ");
    server.run(&format!("{settings}; SET default_transaction_read_only = on")).await?;
    Ok(server)
}

async fn wait_until_visible(server: &Server, mut transactions: Vec<u32>) -> Result<()> {
    let deadline = Instant::now() + VISIBLE_TIMEOUT;
    while !transactions.is_empty() {
        if Instant::now() > deadline {
            return Err(Error::unavailable(
                "a committed transaction is not visible yet, as while it waits for a standby",
            ));
        }
        let snapshot = Snapshot::current(&server.client).await?;
        transactions.retain(|xid| !snapshot.sees(*xid));
        if !transactions.is_empty() {
            sleep(Duration::from_millis(5)).await;
        }
    }
    Ok(())
}
