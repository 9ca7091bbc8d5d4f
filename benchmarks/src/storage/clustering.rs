//! What a filtered query reads before and after the statement that `system.clustering_advice` suggests.

use std::time::Instant;

use anyhow::{Context, ensure};

use super::{
    bench::StorageBench,
    scan_metrics::{AnalyzedPlan, texts},
};
use crate::{
    clients::expect_integers,
    findings::percentile,
    runner::{FlightSqlEngine, SqlEngine},
};

const SENSORS: i64 = 1000;
/// Consecutive rows are this many sensors apart, so every zone has all sensors.
const STRIDE: i64 = 379;
/// Smaller partitions get no advice.
const MIN_PARTITION_ROWS: i64 = 20_000;
const QUERIES: i64 = 20;
/// A fifth of the bytes.
const AIM: f64 = 0.2;

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let cluster = bench.cluster().await?;
    let mut ancho = cluster.connect().await?;
    let buckets = bench.options.buckets;
    let rows = bench.rows(10_000_000).max(MIN_PARTITION_ROWS * i64::from(buckets));
    for sql in [
        format!("CREATE TABLE readings (id BIGINT, sensor BIGINT, v BIGINT) PARTITION BY (bucket({buckets}, id))"),
        format!(
            "INSERT INTO readings SELECT value, value * {STRIDE} % {SENSORS}, value * 48271 % 1000003 \
             FROM range(0, {rows})"
        ),
        "OPTIMIZE TABLE readings".to_owned(),
    ] {
        ancho.update(&sql).await?;
    }
    let before = measure(&mut ancho, rows).await?;
    let advice = "SELECT statement, note FROM system.clustering_advice WHERE table_name = 'readings'";
    let advice = texts(&ancho.run(advice).await?)?;
    let statement = advice.first().filter(|statement| !statement.is_empty());
    ancho.update(statement.with_context(|| format!("no statement is advised: {advice:?}"))?).await?;
    let after = measure(&mut ancho, rows).await?;
    let findings = &mut bench.findings;
    findings.cost(
        "read after following clustering advice",
        "MB",
        after.megabytes,
        ("before", before.megabytes),
        Some(AIM),
    );
    findings.cost("query after following clustering advice", "ms", after.ms, ("before", before.ms), None);
    Ok(())
}

struct Cost {
    /// Of the first query, which finds nothing in the caches.
    megabytes: f64,
    /// The median of the following ones.
    ms: f64,
}

async fn measure(ancho: &mut FlightSqlEngine, rows: i64) -> anyhow::Result<Cost> {
    let plan = AnalyzedPlan::of(ancho, "", &query(SENSORS / 2)).await?;
    let bytes = plan.sum("bytes_read")?;
    ensure!(bytes > 0.0, "the query read nothing:\n{}", plan.text());
    let mut expected = vec![[0, 0]; SENSORS as usize];
    for row in 0..rows {
        let [count, sum] = &mut expected[(row * STRIDE % SENSORS) as usize];
        (*count, *sum) = (*count + 1, *sum + row * 48271 % 1_000_003);
    }
    let mut ms = Vec::new();
    for sensor in (0..QUERIES).map(|number| number * SENSORS / QUERIES) {
        let start = Instant::now();
        expect_integers(ancho, &query(sensor), &expected[sensor as usize]).await?;
        ms.push(start.elapsed().as_secs_f64() * 1e3);
    }
    Ok(Cost { megabytes: bytes / 1e6, ms: percentile(&ms, 50) })
}

fn query(sensor: i64) -> String {
    format!("SELECT count(*), CAST(sum(v) AS BIGINT) FROM readings WHERE sensor = {sensor}")
}
