//! The table `orders` in PostgreSQL, its dataset, and the comparison of the two.

use std::time::Instant;

use anyhow::{Context, ensure};
use arrow::{array::AsArray, datatypes::Int64Type};
use serde_json::{Value, json};

use crate::{postgres::Server, runner::SqlEngine};

const ROWS_AT_SCALE_1: f64 = 3e6;
/// The distance between the first keys, which leaves room for inserts everywhere.
const KEY_STEP: u64 = 4;

/// A dataset's `refresh_mode`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Mode {
    Full,
    Changes,
}

/// The table, with its server.
#[derive(Debug)]
pub struct Orders {
    pub(super) server: Server,
    /// Rows before any change.
    pub rows: u64,
}

impl Orders {
    /// Creates and fills it in a running server.
    ///
    /// # Errors
    /// The server fails, for instance on a full disk.
    pub async fn create(server: Server, scale: f64) -> anyhow::Result<Self> {
        let rows = (scale * ROWS_AT_SCALE_1).round() as u64;
        let fill = format!(
            "INSERT INTO orders SELECT o.* FROM generate_series(1, {rows}::bigint) AS n, \
             new_order(n * {KEY_STEP}, TIMESTAMPTZ '2025-01-01 00:00:00+00' + n * INTERVAL '0.100003 s') AS o"
        );
        let key = "ALTER TABLE orders ADD PRIMARY KEY (id)";
        // Without the last two, the first reader would set hint bits and write pages.
        for sql in [include_str!("orders.sql"), fill.as_str(), key, "VACUUM (FREEZE, ANALYZE) orders", "CHECKPOINT"] {
            server.psql(sql).await?;
        }
        Ok(Self { server, rows })
    }

    /// The keys of all rows but markers are from 1 to this.
    pub(super) fn keys(&self) -> u64 {
        self.rows * KEY_STEP
    }

    /// A cluster spec with the dataset `orders`.
    pub fn spec(&self, mode: Mode, buckets: u32) -> String {
        let mut acceleration = match mode {
            Mode::Full => json!({ "refresh_mode": "full" }),
            Mode::Changes => json!({ "refresh_mode": "changes", "primary_key": "id" }),
        };
        acceleration["partition_by"] = json!([format!("bucket({buckets}, id)")]);
        json!({ "datasets": [self.dataset("orders", &acceleration)] }).to_string()
    }

    /// The spec's entry for a table of the server.
    pub(super) fn dataset(&self, table: &str, acceleration: &Value) -> Value {
        let params = json!({
            "pg_host": "127.0.0.1",
            "pg_port": self.server.port().to_string(),
            "pg_db": "postgres",
            "pg_user": "postgres",
            "pg_sslmode": "disable",
        });
        json!({ "name": table, "from": format!("postgres:{table}"), "params": params, "acceleration": acceleration })
    }

    /// The seconds that psql takes to receive all rows and discard them.
    ///
    /// # Errors
    /// It fails, or reports another number of rows.
    pub async fn copy_with_psql(&self) -> anyhow::Result<f64> {
        let start = Instant::now();
        let tag = self.server.psql(r"\copy orders TO '/dev/null'").await?;
        let seconds = start.elapsed().as_secs_f64();
        ensure!(tag == format!("COPY {}", self.rows), "psql reports `{tag}`, and the table has {} rows", self.rows);
        Ok(seconds)
    }

    /// Drops the replication slots that stopped clusters have left.
    ///
    /// # Errors
    /// The server fails.
    pub async fn drop_slots(&self) -> anyhow::Result<()> {
        let sql = "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active";
        self.server.psql(sql).await.map(drop)
    }

    /// The source's row count, followed by sums of its columns.
    ///
    /// # Errors
    /// The server fails.
    pub async fn checksum(&self) -> anyhow::Result<Vec<i64>> {
        self.checksum_of("orders").await
    }

    pub(super) async fn checksum_of(&self, table: &str) -> anyhow::Result<Vec<i64>> {
        let row = self.server.psql(&checksum_query(table)).await?;
        row.split('|').map(|sum| sum.parse::<i64>().with_context(|| format!("read the checksum `{row}`"))).collect()
    }

    /// Checks that an engine's `orders` has the source's [`checksum`](Self::checksum).
    ///
    /// # Errors
    /// It has another.
    pub async fn verify(engine: &mut dyn SqlEngine, expected: &[i64]) -> anyhow::Result<()> {
        verify_table("orders", engine, expected).await
    }
}

pub(super) async fn verify_table(table: &str, engine: &mut dyn SqlEngine, expected: &[i64]) -> anyhow::Result<()> {
    let found = integers(engine, &checksum_query(table)).await?;
    ensure!(found == expected, "the row count and sums of the dataset are {found:?}, the source's {expected:?}");
    Ok(())
}

/// The first row of an answer whose columns are BIGINT.
pub(super) async fn integers(engine: &mut dyn SqlEngine, sql: &str) -> anyhow::Result<Vec<i64>> {
    let batches = engine.run(sql).await?;
    let batch = batches.iter().find(|batch| batch.num_rows() > 0).with_context(|| format!("no row from {sql}"))?;
    let values = batch.columns().iter().map(|column| column.as_primitive_opt::<Int64Type>()?.iter().next()?);
    values.collect::<Option<Vec<i64>>>().with_context(|| format!("a value is NULL or no BIGINT in {sql}"))
}

/// One text for both systems. Each value is weighted by its row's key, so that values in the wrong rows change the sums.
fn checksum_query(table: &str) -> String {
    let numbers = [
        "id % 1000003",
        "customer_id",
        "quantity",
        "round(amount * 100)",
        "round(weight * 8)",
        "CASE WHEN paid THEN 1 ELSE 0 END",
        "extract(year FROM due) * 400 + extract(doy FROM due)",
    ]
    .map(str::to_owned);
    let texts = ["status", "note", "CAST(reference AS TEXT)"].map(|c| format!("length({c}) * 128 + ascii(md5({c}))"));
    let times = ["year", "doy", "hour", "minute", "microsecond"].map(|part| format!("extract({part} FROM updated_at)"));
    let sums =
        numbers.iter().chain(&texts).chain(&times).enumerate().map(|(n, value)| {
            format!(", CAST(sum(CAST({value} AS BIGINT) * (abs(id) % 13 + 1)) AS BIGINT) AS sum_{n}")
        });
    format!("SELECT count(*){} FROM {table}", sums.collect::<String>())
}
