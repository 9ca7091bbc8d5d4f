//! One state of a table: a transaction that exports its snapshot and keeps the table locked against DDL.
use std::{fmt, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::{
        Remote,
        mapping::{declared_type, sets_null},
        postgres::ConnectOptions,
    },
};
use ancho_exec::plan::source_scan::provider::{Aggregation, Output};
use ancho_macros::async_trait;
use arrow::datatypes::{DataType, SchemaRef};
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::{Client, SimpleQueryMessage};

use super::{
    catalog::{Description, describe, get, is_keyed_by_identity, rows_of},
    connection::timed,
    copy::Split,
    dialect::PostgresDialect,
    error::of_client,
    pool::{self, Pooled},
    ranges,
    types::{PgType, UNCONSTRAINED, WIDE},
};
use crate::{
    comparison::Difference,
    sql::Translator,
    table::{OutgrownColumn, ScanRequest, SourceTable, UnsupportedColumn},
};

/// A split is worth a connection from this many pages on: 8 MiB.
const PAGES_PER_SPLIT: u64 = 1024;
const LOCK_TRIES: usize = 20;
/// The first version that scans a range of pages without reading the others.
const TID_RANGE_SCANS: i32 = 140_000;

/// Exports the snapshot, and tells whether a locked relation was created or rewritten after it was taken. `TRUNCATE`
/// and rewrites ignore snapshots, so the relation would appear empty.
const EXPORT: &str = "SELECT pg_export_snapshot(), EXISTS (SELECT FROM pg_locks l LEFT JOIN pg_class c ON c.oid = l.relation \
    WHERE l.pid = pg_backend_pid() AND l.locktype = 'relation' AND l.relation >= 16384 \
    AND (c.oid IS NULL OR c.relkind IN ('r', 'm') AND c.relfilenode <> pg_relation_filenode(c.oid)))";

/// For the table and each descendant: its pages, its estimated rows, and whether it can be read by ranges of pages.
const STORAGE: &str = "WITH RECURSIVE tree (oid) AS (SELECT $1 UNION SELECT inhrelid FROM tree JOIN pg_inherits ON inhparent = tree.oid) \
    SELECT coalesce(pg_relation_size(c.oid), 0) / current_setting('block_size')::int8, c.reltuples::int8, \
    coalesce(m.amname = 'heap' AND has_table_privilege($1, 'SELECT'), false) \
    FROM tree JOIN pg_class c USING (oid) LEFT JOIN pg_am m ON m.oid = c.relam WHERE c.relkind <> 'p'";

/// The key columns of each B-tree or hash index that is neither partial nor over expressions.
const INDEXES: &str = "SELECT ARRAY(SELECT a.attname::text FROM unnest(i.indkey::int2[]) WITH ORDINALITY k (attnum, n) \
    JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = k.attnum WHERE k.n <= i.indnkeyatts ORDER BY k.n) \
    FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_am m ON m.oid = c.relam \
    WHERE i.indrelid = $1 AND NOT i.indisprimary AND i.indisvalid AND i.indexprs IS NULL AND i.indpred IS NULL \
    AND m.amname IN ('btree', 'hash') ORDER BY i.indexrelid";

pub(super) struct PostgresTable {
    connection: Pooled,
    remote: Remote,
    snapshot: String,
    description: Description,
    schema: SchemaRef,
    /// The pages of each heap that holds rows; empty if the scan cannot be split.
    pages: Vec<u64>,
    estimated_rows: Option<u64>,
    max_connections: usize,
}

impl PostgresTable {
    /// The table as it is now.
    pub(super) async fn open(remote: &Remote) -> Result<Self> {
        // Waiting for the lock of a `TRUNCATE` outdates the first snapshot.
        for _ in 0..3 {
            if let Some(table) = Box::pin(Self::pin(remote, None)).await? {
                return Ok(table);
            }
        }
        Err(rewritten(remote))
    }

    /// The table at an exported snapshot, which must stay valid until this returns.
    pub(super) async fn at_snapshot(remote: &Remote, snapshot: &str) -> Result<Self> {
        Box::pin(Self::pin(remote, Some(snapshot))).await?.ok_or_else(|| rewritten(remote))
    }

    /// Counts these generated columns as unsupported, since the stream cannot give their values.
    pub(super) fn without_generated_columns(mut self, names: &[String]) -> Self {
        for column in self.description.columns.iter_mut().filter(|column| names.contains(&column.name)) {
            column.pg_type = None;
            column.type_name.push_str(" (generated, and not replicated with legacy types or the code of other roles)");
        }
        self.schema = self.description.schema();
        self
    }

    /// With the key by which the log identifies its rows.
    pub(super) fn with_logged_key(mut self) -> Self {
        let Description { primary_key, identity, .. } = &mut self.description;
        if is_keyed_by_identity(primary_key, identity) {
            primary_key.clone_from(identity);
        }
        self
    }

    pub(super) fn description(&self) -> &Description {
        &self.description
    }

    /// `None` if the snapshot cannot see the table's rows.
    async fn pin(remote: &Remote, snapshot: Option<&str>) -> Result<Option<Self>> {
        let options = ConnectOptions::resolve(remote)?;
        let connection = pool::get(&options).await?;
        connection.begin(snapshot).await?;
        let description = describe(&connection, remote).await?;
        lock(&connection, &description.qualified_name()).await?;
        let exported = timed(connection.query_typed_one(EXPORT, &[])).await?;
        if get::<bool>(&exported, 1)? {
            return Ok(None);
        }
        let (mut pages, mut estimated_rows, mut splittable) =
            (Vec::new(), Some(0), description.server_version >= TID_RANGE_SCANS);
        for heap in rows_of(&connection, STORAGE, description.oid).await? {
            pages.push(u64::try_from(get::<i64>(&heap, 0)?).unwrap_or(0));
            // It is negative before the first `ANALYZE`.
            let rows = u64::try_from(get::<i64>(&heap, 1)?).ok();
            estimated_rows = estimated_rows.zip(rows).map(|(sum, rows): (u64, u64)| sum.saturating_add(rows));
            splittable &= get::<bool>(&heap, 2)?;
        }
        Ok(Some(Self {
            connection,
            remote: remote.clone(),
            snapshot: get(&exported, 0)?,
            schema: description.schema(),
            description,
            pages: if splittable { pages } else { Vec::new() },
            estimated_rows: estimated_rows.filter(|rows| *rows > 0),
            max_connections: options.max_connections,
        }))
    }

    fn dialect(&self) -> PostgresDialect<'_> {
        PostgresDialect { table: self.description(), sets_null: sets_null(&self.remote) }
    }

    fn undeclared(&self) -> impl Iterator<Item = (&str, &PgType)> {
        self.description.readable().filter(|(name, _)| declared_type(&self.remote, name).is_none())
    }

    fn split(&self, query: String, types: Vec<PgType>) -> Result<Bytes> {
        // A view has no stream, and another time zone could change its rows.
        let prints = self.description.kind != 'v' && types.contains(&PgType::Printed);
        Split { snapshot: self.snapshot.clone(), query, types, prints }.encode()
    }

    async fn split_count(&self, request: &ScanRequest<'_>, condition: Option<&str>) -> Result<u64> {
        let most = request.parallelism.min(self.max_connections) as u64;
        let count = most.min(self.pages.iter().sum::<u64>() / PAGES_PER_SPLIT);
        if count <= 1 || request.limit.is_some() {
            return Ok(1);
        }
        let Some(condition) = condition else { return Ok(count) };
        // Each split would repeat a cheap index scan. The planner's unit of cost is one page read.
        let explain =
            format!("EXPLAIN (FORMAT JSON) SELECT FROM {} WHERE {condition}", self.description.qualified_name());
        let cost = timed(self.connection.simple_query(&explain)).await?.iter().find_map(|message| {
            let SimpleQueryMessage::Row(row) = message else { return None };
            let plan: serde_json::Value = serde_json::from_str(row.get(0)?).ok()?;
            plan.pointer("/0/Plan/Total Cost")?.as_f64()
        });
        Ok(cost.map_or(count, |cost| (cost as u64 / PAGES_PER_SPLIT).clamp(1, count)))
    }
}

#[async_trait]
impl SourceTable for PostgresTable {
    fn schema(&self) -> SchemaRef {
        self.schema.clone()
    }

    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        self.description.unsupported_columns()
    }

    fn differences(&self) -> Vec<(String, Difference)> {
        self.description.columns.iter().filter_map(|column| Some((column.name.clone(), column.difference?))).collect()
    }

    fn warnings(&self) -> Vec<String> {
        let warning = |(rounded, digits, places): (PgType, u8, u8)| {
            let columns = self.undeclared().filter(|(_, pg_type)| *pg_type.element() == rounded);
            let names = columns.map(|(name, _)| format!("`{name}`")).collect::<Vec<_>>().join(", ");
            (!names.is_empty()).then(|| {
                format!(
                    "`numeric` without a precision is read as DECIMAL({digits}, {places}), so values of {names} are \
                     rounded to {places} decimal places; `columns` can declare another type"
                )
            })
        };
        [(UNCONSTRAINED, 38, 20), (WIDE, 76, 24)].into_iter().filter_map(warning).collect()
    }

    async fn outgrown_columns(&self, limit: Duration) -> Result<Vec<OutgrownColumn>> {
        let test =
            |(name, pg_type)| Some((name, format!("{}, {}", outgrows(name, pg_type)?, is_rounded(name, pg_type))));
        let (names, tests): (Vec<&str>, Vec<String>) = self.undeclared().filter_map(test).unzip();
        if names.is_empty() {
            return Ok(Vec::new());
        }
        timed(self.connection.batch_execute(&format!("SET LOCAL statement_timeout = {}", limit.as_millis()))).await?;
        let sql = format!("SELECT ARRAY[{}] FROM {}", tests.join(", "), self.description.qualified_name());
        let found: Vec<bool> = get(&self.connection.query_typed_one(&sql, &[]).await.map_err(of_client)?, 0)?;
        let outgrown = names.into_iter().zip(found.as_chunks::<2>().0).filter(|(_, found)| found[0]);
        Ok(outgrown.map(|(name, found)| OutgrownColumn { name: name.to_owned(), is_rounded: found[1] }).collect())
    }

    fn aggregate(&self, aggregation: &Aggregation) -> Option<Bytes> {
        let (dialect, table) = (self.dialect(), self.description.qualified_name());
        let translator = Translator { dialect: &dialect, schema: &self.schema };
        let query = translator.aggregate(&table, aggregation, |output| Some(dialect.operand(output)?.0))?;
        let mut types = Vec::new();
        for (output, field) in aggregation.outputs.iter().zip(aggregation.schema.fields()) {
            types.push(match (output, field.data_type()) {
                (Output::CountRows | Output::Count(_), _) => PgType::Int8,
                (Output::Sum(_), DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale)) => {
                    PgType::Numeric { precision: *precision, scale: *scale }
                }
                _ => dialect.operand(output)?.1,
            });
        }
        self.split(query, types).ok()
    }

    fn primary_key(&self) -> Vec<String> {
        self.description.primary_key.clone()
    }

    async fn indexes(&self) -> Result<Vec<Vec<String>>> {
        let rows = rows_of(&self.connection, INDEXES, self.description.oid).await?;
        rows.iter().map(|row| get::<Vec<String>>(row, 0)).collect()
    }

    fn estimated_rows(&self) -> Option<u64> {
        self.estimated_rows
    }

    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown {
        Translator { dialect: &self.dialect(), schema: &self.schema }.pushdown(filter)
    }

    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>> {
        let readable: Vec<_> = self.description.readable().collect();
        let columns: Option<Vec<_>> = request.projection.iter().map(|index| readable.get(*index).copied()).collect();
        let columns = columns.ok_or_else(|| Error::internal("a scan names a column that the source lacks"))?;
        let names: Vec<_> = columns.iter().map(|(name, pg_type)| pg_type.select(&escape_identifier(name))).collect();
        let select = format!("SELECT {} FROM {}", names.join(", "), self.description.qualified_name());
        let filter = Translator { dialect: &self.dialect(), schema: &self.schema }.conjunction(request.filters);
        // A limit would count the rows that an inexact filter lets through.
        let exact = request.filters.iter().all(|filter| self.pushdown(filter) == TableProviderFilterPushDown::Exact);
        let limit = request.limit.filter(|limit| exact && i64::try_from(*limit).is_ok());
        let count = self.split_count(&ScanRequest { limit, ..request }, filter.as_deref()).await?;

        let split = |range: Option<String>| {
            let conditions: Vec<String> = range.into_iter().chain(filter.clone()).collect();
            let mut query = select.clone();
            if !conditions.is_empty() {
                query = format!("{query} WHERE {}", conditions.join(" AND "));
            }
            if let Some(limit) = limit {
                query = format!("{query} LIMIT {limit}");
            }
            let types = columns.iter().map(|(_, pg_type)| (*pg_type).clone()).collect();
            self.split(query, types)
        };
        ranges::conditions(&self.pages, count).into_iter().map(split).collect()
    }
}

impl fmt::Debug for PostgresTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "PostgresTable({} at {})", self.description.qualified_name(), self.snapshot)
    }
}

/// An aggregate that tells whether a column of the type [`UNCONSTRAINED`] has a number that needs [`WIDE`].
fn outgrows(name: &str, pg_type: &PgType) -> Option<String> {
    let name = escape_identifier(name);
    // The upper bound also leaves out NaN.
    let is_large = |number: &str| format!("abs(round({number}, 20)) >= 1e18 AND abs({number}) < 1e52");
    let test = match pg_type {
        PgType::Array(item) if **item == UNCONSTRAINED => {
            format!("EXISTS (SELECT FROM unnest({name}) AS u (n) WHERE {})", is_large("u.n"))
        }
        _ if *pg_type == UNCONSTRAINED => is_large(&name),
        _ if *pg_type == UNCONSTRAINED.in_key() => format!("{} OR {name} <> round({name}, 20)", is_large(&name)),
        _ => return None,
    };
    Some(format!("bool_or({test}) IS TRUE"))
}

/// An aggregate that tells whether a column of the type [`UNCONSTRAINED`] has a number that it rounds.
fn is_rounded(name: &str, pg_type: &PgType) -> String {
    let name = escape_identifier(name);
    if *pg_type == UNCONSTRAINED { format!("bool_or({name} <> round({name}, 20)) IS TRUE") } else { "false".to_owned() }
}

/// Locks a table with its partitions. Each try gives up its locks before the server looks for a deadlock, whose victim
/// could be the application.
async fn lock(client: &Client, table: &str) -> Result<()> {
    // Unlike `LOCK TABLE`, this works for materialized views and with privileges on single columns.
    let sql = format!("SAVEPOINT s; SET LOCAL lock_timeout = '500ms'; SELECT FROM {table} LIMIT 0; RELEASE s");
    for _ in 1..LOCK_TRIES {
        match timed(client.batch_execute(&sql)).await {
            Err(error) if error.kind == ErrorKind::Unavailable => {
                timed(client.batch_execute("ROLLBACK TO s; RELEASE s")).await.map_err(|_| error)?;
            }
            outcome => return outcome,
        }
    }
    timed(client.batch_execute(&sql)).await
}

fn rewritten(remote: &Remote) -> Error {
    Error::unavailable(format!("{} was truncated or rewritten while it was being opened", remote.from))
}
