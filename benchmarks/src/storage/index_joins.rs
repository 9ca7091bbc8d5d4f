//! Joins of 100 keys with a large table through its secondary indexes, beside the same joins without them.
//!
//! The keys are scattered, so neither statistics nor the partitioning exclude anything.

use std::time::{Duration, Instant};

use anyhow::ensure;

use super::{bench::StorageBench, scan_metrics::AnalyzedPlan};
use crate::{
    clients::{expect_integers, medians},
    findings::percentile,
    runner::FlightSqlEngine,
};

const KEYS: i64 = 100;
/// Sets of keys. A round runs one query for each.
const SETS: i64 = 10;
/// The table must be the larger input by far.
const MIN_ROWS: i64 = 10_000;
const HINTS: [&str; 2] = ["", "/*+ disable_rules(ancho_index_joins, ancho_push_keys_to_indexes) */ "];
const AIM: f64 = 5.0;
/// How long building the indexes may take.
const INDEXING: Duration = Duration::from_secs(600);
/// The `n`th key is that of the row `n * STRIDE`, modulo the number of rows.
const STRIDE: i64 = 1_299_709;

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let cluster = bench.cluster().await?;
    let mut ancho = cluster.connect().await?;
    let rows = bench.rows(10_000_000).max(MIN_ROWS);
    load(&mut ancho, rows, bench.options.buckets).await?;
    for (key, name) in [("account", "joins of 100 BIGINT keys by index"), ("code", "joins of 100 text keys by index")] {
        wait_for_index(&mut ancho, key).await?;
        let [indexed, scanned] = medians(async |side: usize| {
            let mut seconds = Vec::new();
            for set in 0..SETS {
                let sum = (set * KEYS..(set + 1) * KEYS).map(|n| n * STRIDE % rows % 1000).sum();
                let (sql, start) = (format!("{}{}", HINTS[side], query(key, set)), Instant::now());
                expect_integers(&mut ancho, &sql, &[KEYS, sum]).await?;
                seconds.push(start.elapsed().as_secs_f64());
            }
            Ok(1.0 / percentile(&seconds, 50))
        })
        .await?;
        bench.findings.rate(name, indexed, ("without the index", scanned), Some(AIM));
    }
    Ok(())
}

async fn load(ancho: &mut FlightSqlEngine, rows: i64, buckets: u32) -> anyhow::Result<()> {
    // Multiplying modulo a prime gives each row its own number.
    let keys = |row: &str| format!("{row} * 48271 % 2147483647, 'P-' || CAST({row} * 16807 % 2147483647 AS TEXT)");
    for sql in [
        format!(
            "CREATE TABLE payments (id BIGINT, account BIGINT, code TEXT, amount BIGINT) \
             WITH (indexes = 'account, code') PARTITION BY (bucket({buckets}, id))"
        ),
        format!("INSERT INTO payments SELECT value, {}, value % 1000 FROM range(0, {rows})", keys("value")),
        "OPTIMIZE TABLE payments".to_owned(),
        "CREATE TABLE wanted (batch BIGINT, account BIGINT, code TEXT)".to_owned(),
        format!(
            "INSERT INTO wanted SELECT (value - value % {KEYS}) / {KEYS}, {} FROM range(0, {})",
            keys(&format!("(value * {STRIDE} % {rows})")),
            SETS * KEYS
        ),
    ] {
        ancho.update(&sql).await?;
    }
    Ok(())
}

fn query(key: &str, set: i64) -> String {
    format!(
        "SELECT count(*), CAST(sum(p.amount) AS BIGINT) FROM wanted w JOIN payments p ON p.{key} = w.{key} \
         WHERE w.batch = {set}"
    )
}

/// Waits until the join finds its rows by the index in every file.
async fn wait_for_index(ancho: &mut FlightSqlEngine, key: &str) -> anyhow::Result<()> {
    let start = Instant::now();
    loop {
        let plan = AnalyzedPlan::of(ancho, "", &query(key, 0)).await?;
        if plan.sum("uncovered_files")? == 0.0 {
            ensure!(plan.sum("lookup_index_join_keys")? > 0.0, "the join does not use the index:\n{}", plan.text());
            return Ok(());
        }
        ensure!(start.elapsed() < INDEXING, "the index on {key} is incomplete after {INDEXING:?}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
}
