//! Writes to a table. What has been written is recorded in the same transaction, in the table `ancho_writes` of its schema:
//! a row for each subscriber with its last batch, and a row for each statement that was written through.
mod accepted;
mod order;
mod statement;
mod text;
mod unique;

use ancho_core::{
    calendar::infinity,
    error::{Condition, Error, ErrorKind, Result},
    source::remote::{Remote, mapping::has_native_types, postgres::ConnectOptions},
};
use ancho_macros::async_trait;
use arrow::array::RecordBatch;
use postgres_protocol::escape::escape_identifier;
use tokio_postgres::{
    Row,
    types::{ToSql, Type},
};

use self::{
    accepted::Rows,
    statement::{Action, Statement},
    text::Texts,
};
use super::{
    catalog::{Description, describe, get},
    connection::{Connection, connect, timed},
    error::of_client,
    kept,
};
use crate::writes::{Delivered, Delivery, LastBatch, Receipt, RowChanges, SourceWriter, Staged};

/// The timeouts free the locks of a scheduler that hangs. A commit must be durable before it is acknowledged.
const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL lock_timeout = '10s'; \
    SET LOCAL idle_in_transaction_session_timeout = '20s'; SET LOCAL IntervalStyle = postgres; \
    SET LOCAL extra_float_digits = 3; \
    SELECT pg_catalog.set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'";
const EMIT: &str = "SELECT (pg_catalog.pg_logical_emit_message(true, $1, $2) - '0/0')::int8";
/// Rows of one statement of a write-through.
const STATEMENT_ROWS: usize = 10_000;
/// One in so many write-throughs deletes the records of old ones.
const CLEAN_ONE_IN: u32 = 100;

struct Writer {
    connection: Connection,
    table: Description,
    /// The quoted name of `ancho_writes`.
    records: String,
    reads_infinity: bool,
}

pub(crate) async fn open(remote: &Remote) -> Result<Box<dyn SourceWriter>> {
    let connection = connect(&ConnectOptions::resolve(remote)?).await?;
    let table = describe(&connection, remote).await?;
    let records = format!("{}.ancho_writes", escape_identifier(&table.namespace));
    let writer = Writer { connection, table, records, reads_infinity: has_native_types(remote) };
    writer.provide_records().await?;
    Ok(Box::new(writer))
}

impl Writer {
    /// Looks first, since even `IF NOT EXISTS` needs the privilege to create.
    async fn provide_records(&self) -> Result<()> {
        if self.has_records().await? {
            return Ok(());
        }
        let create = format!(
            "CREATE TABLE {} (id text PRIMARY KEY, number bigint NOT NULL, receipt bytea, \
             written_at timestamptz NOT NULL DEFAULT now())",
            self.records
        );
        let Err(error) = self.run(&create).await else { return Ok(()) };
        // Another scheduler may have come first.
        if self.has_records().await? { Ok(()) } else { Err(error.context(&format!("run `{create}` in the source"))) }
    }

    async fn has_records(&self) -> Result<bool> {
        let sql = "SELECT to_regclass($1) IS NOT NULL";
        get(&timed(self.connection.query_typed_one(sql, &[(&self.records, Type::TEXT)])).await?, 0)
    }

    async fn run(&self, sql: &str) -> Result<()> {
        timed(self.connection.batch_execute(sql)).await
    }

    fn parameters(&self, statement: &Statement, rows: &RecordBatch) -> Result<Vec<Texts>> {
        let mut columns = rows.schema_ref().fields().iter().zip(rows.columns());
        match columns.find(|(_, values)| !self.reads_infinity && infinity::occurs_in(values.as_ref())) {
            None => statement.parameters(rows),
            Some((field, _)) => Err(Error::invalid(format!(
                "column `{}`: an infinite value cannot be written to PostgreSQL without `pg_types: native`",
                field.name()
            ))),
        }
    }

    /// The number of rows that it concerned. The inner error is one that the rows caused.
    async fn execute(&self, statement: &Statement, rows: &RecordBatch) -> Result<Result<usize>> {
        let values = match self.parameters(statement, rows) {
            Ok(values) => values,
            Err(error) => return Ok(Err(error)),
        };
        let parameters = typed(&values);
        let count = timed_write(self.connection.execute_typed(&statement.sql, &parameters)).await?;
        Ok(count.map(|count| usize::try_from(count).unwrap_or(usize::MAX)))
    }

    /// As [`execute`](Self::execute), with the rows that it returns.
    async fn query(&self, statement: &Statement, rows: &RecordBatch) -> Result<Result<Vec<Row>>> {
        let values = match self.parameters(statement, rows) {
            Ok(values) => values,
            Err(error) => return Ok(Err(error)),
        };
        let parameters = typed(&values);
        timed_write(self.connection.query_typed(&statement.sql, &parameters)).await
    }

    /// Runs a statement that checks deferred constraints. The inner error is one that rows caused.
    async fn try_run(&self, sql: &str) -> Result<Result<()>> {
        timed_write(self.connection.batch_execute(sql)).await
    }

    /// Applies all rows, and returns how many of them concerned no row of the source.
    async fn apply_all(&self, action: Action<'_>, key: &[String], rows: Option<&RecordBatch>) -> Result<u64> {
        let Some(rows) = rows.filter(|rows| rows.num_rows() > 0) else { return Ok(0) };
        let (statement, mut skipped) = (Statement::new(&self.table, action, key, rows.schema_ref())?, 0);
        for first in (0..rows.num_rows()).step_by(STATEMENT_ROWS) {
            let count = STATEMENT_ROWS.min(rows.num_rows() - first);
            let concerned = self.execute(&statement, &rows.slice(first, count)).await??;
            if concerned > count {
                let table = self.table.qualified_name();
                return Err(Error::invalid(format!("{table} has several rows for one `primary_key`")));
            }
            skipped += (count - concerned) as u64;
        }
        Ok(skipped)
    }

    /// Begins a transaction that records `request`, unless that was committed: then it returns the row count.
    async fn claim(&self, request: &str, rows: u64) -> Result<Option<u64>> {
        let (records, rows) = (&self.records, i64::try_from(rows).unwrap_or(i64::MAX));
        self.run(BEGIN).await?;
        let insert = format!("INSERT INTO {records} (id, number) VALUES ($1, $2) ON CONFLICT (id) DO NOTHING");
        if timed(self.connection.execute_typed(&insert, &[(&request, Type::TEXT), (&rows, Type::INT8)])).await? == 1 {
            return Ok(None);
        }
        let select = format!("SELECT number FROM {records} WHERE id = $1");
        let row = timed(self.connection.query_typed_one(&select, &[(&request, Type::TEXT)])).await?;
        Ok(Some(get::<i64>(&row, 0)?.unsigned_abs()))
    }

    /// Returns the position of the message in the log.
    async fn emit(&self, prefix: &str, content: &[u8]) -> Result<u64> {
        let row =
            timed(self.connection.query_typed_one(EMIT, &[(&prefix, Type::TEXT), (&content, Type::BYTEA)])).await?;
        Ok(get::<i64>(&row, 0)?.unsigned_abs())
    }
}

#[async_trait]
impl SourceWriter for Writer {
    async fn last_batch(&self, subscriber: &str) -> Result<LastBatch> {
        let select = format!("SELECT number, coalesce(receipt, '') FROM {} WHERE id = $1", self.records);
        let found = timed(self.connection.query_typed_opt(&select, &[(&subscriber, Type::TEXT)])).await?;
        let Some(row) = found else { return Ok(LastBatch::default()) };
        Ok(LastBatch { number: get(&row, 0)?, receipt: Receipt::decode(get::<&[u8]>(&row, 1)?) })
    }

    async fn deliver(&self, subscriber: &str, after: i64, delivery: &Delivery) -> Result<Delivered> {
        let Delivery { key, deletes, upserts, entries } = delivery;
        let records = &self.records;
        // A deferred constraint would reject the whole batch at its commit.
        self.run(&format!("{BEGIN}; SET CONSTRAINTS ALL IMMEDIATE")).await?;
        let fence = format!(
            "INSERT INTO {records} AS w (id, number, receipt) VALUES ($1, $2 + 1, '') \
             ON CONFLICT (id) DO UPDATE SET number = $2 + 1, written_at = now() WHERE w.number = $2"
        );
        if timed(self.connection.execute_typed(&fence, &[(&subscriber, Type::TEXT), (&after, Type::INT8)])).await? == 0
        {
            return Err(Error::conflict("another batch was delivered meanwhile"));
        }
        self.run("SAVEPOINT part").await?;
        let deleted = Box::pin(Rows::new(self, key, deletes).delete()).await?;
        let upserted = Box::pin(Rows::new(self, key, upserts).upsert()).await?;
        let (mut accepted, mut rejected) = (Vec::<usize>::new(), Vec::<(usize, String)>::new());
        for (first, outcome) in [(0, &deleted), (deletes.num_rows(), &upserted)] {
            accepted.extend(outcome.accepted.iter().map(|row| first + row));
            rejected.extend(outcome.rejected.iter().map(|(row, error)| (first + row, error.message.clone())));
        }
        let settled = accepted.into_iter().filter_map(|row| entries.get(row)).flatten();
        let receipt = Receipt { entries: settled.copied().collect() };
        let Some(entry) = receipt.entries.first().copied() else {
            self.run("ROLLBACK").await?;
            return Ok(Delivered { receipt, rejected });
        };
        for message in kept::encode(entry, &upserted.kept) {
            self.emit(&kept::prefix(subscriber), &message).await?;
        }
        let (encoded, record) = (receipt.encode(), format!("UPDATE {records} SET receipt = $2 WHERE id = $1"));
        timed(self.connection.execute_typed(&record, &[(&subscriber, Type::TEXT), (&encoded, Type::BYTEA)])).await?;
        self.emit(subscriber, &encoded).await?;
        self.run("COMMIT").await?;
        Ok(Delivered { receipt, rejected })
    }

    async fn stage(&self, request: &str, changes: &RowChanges) -> Result<Staged> {
        let RowChanges { key, expected, deletes, updates, inserts, expects_new_keys, rows } = changes;
        if let Some(rows) = self.claim(request, *rows).await? {
            self.run("ROLLBACK").await?;
            return Ok(Staged { rows, was_committed: true });
        }
        if self.apply_all(Action::LockEqual, key, expected.as_ref()).await? > 0 {
            return Err(Error::conflict("rows changed in the source meanwhile; nothing was changed, try again"));
        }
        let mut skipped = self.apply_all(Action::Delete, key, deletes.as_ref()).await?;
        skipped += self.apply_all(Action::Update, key, updates.as_ref()).await?;
        let action = if *expects_new_keys { Action::InsertNew } else { Action::Insert };
        let not_inserted = self.apply_all(action, key, inserts.as_ref()).await?;
        if not_inserted > 0 && *expects_new_keys {
            return Err(Error::conflict(
                "a new key was inserted in the source meanwhile; nothing was changed, try again. If this persists, the \
                 source spells the key differently, `refresh_sql` leaves its row out, or a trigger skips the row",
            ));
        }
        // As in PostgreSQL, rows that a trigger skipped do not count.
        skipped += not_inserted;
        let rows = rows.saturating_sub(skipped);
        if skipped > 0 {
            let number = i64::try_from(rows).unwrap_or(i64::MAX);
            let record = format!("UPDATE {} SET number = $2 WHERE id = $1", self.records);
            timed(self.connection.execute_typed(&record, &[(&request, Type::TEXT), (&number, Type::INT8)])).await?;
        }
        if rand::random::<u32>().is_multiple_of(CLEAN_ONE_IN) {
            let records = &self.records;
            let old = "receipt IS NULL AND written_at < now() - interval '1 day' LIMIT 10000 FOR UPDATE SKIP LOCKED";
            self.run(&format!("DELETE FROM {records} WHERE id IN (SELECT id FROM {records} WHERE {old})")).await?;
        }
        Ok(Staged { rows, was_committed: false })
    }

    async fn commit(&self) -> Result<()> {
        self.try_run("COMMIT").await.map_err(|error| Error::unknown(error.message))?
    }

    async fn was_committed(&self, request: &str) -> Result<bool> {
        let known = self.claim(request, 0).await?;
        self.run("ROLLBACK").await?;
        Ok(known.is_some())
    }

    async fn mark(&self, subscriber: &str) -> Result<u64> {
        self.emit(subscriber, &[]).await
    }
}

fn typed(values: &[Texts]) -> Vec<(&(dyn ToSql + Sync), Type)> {
    values.iter().map(|column| (column as &(dyn ToSql + Sync), Type::TEXT_ARRAY)).collect()
}

/// As [`timed`], with a [`rejection`] as the inner error.
async fn timed_write<T>(call: impl Future<Output = Result<T, tokio_postgres::Error>>) -> Result<Result<T>> {
    timed(async { call.await.map(Ok).or_else(|error| rejection(error).map(Err)) }).await
}

/// Ancho's error if the server rejects rows. Any other failure is passed on.
fn rejection(error: tokio_postgres::Error) -> Result<Error, tokio_postgres::Error> {
    let Some(code) = error.as_db_error().map(|reported| reported.code().code().to_owned()) else { return Err(error) };
    // Statements and transactions that are wrong whatever their rows. Row-level security reports 42501.
    let is_general = code != "42501" && ["42", "25", "0A", "55", "XX"].iter().any(|class| code.starts_with(class));
    if is_general || super::error::of_sqlstate(&code, "").kind != ErrorKind::Invalid {
        return Err(error);
    }
    let error = of_client(error);
    Ok(match code.as_str() {
        "23502" => error.with(Condition::NotNull),
        "23505" => error.with(Condition::DuplicateKey),
        "23514" => error.with(Condition::CheckViolation),
        _ => error,
    })
}
