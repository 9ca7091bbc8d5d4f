//! A table of ten times its local limit, beside the same table on disk: queries on its newest rows, full scans, and a move.
//!
//! The store is a server on this machine, so full scans show the cost of the code and not that of a network.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use anyhow::{Context, ensure};

use super::{
    bench::{ClusterShape, StorageBench},
    scan_metrics::texts,
};
use crate::{
    clients::{expect_integers, medians},
    findings::percentile,
    runner::{FlightSqlEngine, SqlEngine},
    s3,
};

/// The rows arrive in this many inserts, oldest first.
const BATCHES: i64 = 50;
/// The newest of them, which are the recent rows.
const RECENT_BATCHES: i64 = 1;
const MIN_ROWS: i64 = 50_000;
const TIMES_THE_LIMIT: u64 = 10;
const AIM: f64 = 1.1;
const PATIENCE: Duration = Duration::from_secs(600);

pub(super) async fn run(bench: &mut StorageBench) -> anyhow::Result<()> {
    let store = s3::Server::start(&bench.dir("cold-tier")?).await?;
    let executors = bench.options.executors.max(2);
    let shape = ClusterShape { executors: Some(executors), ..ClusterShape::default() };
    let (tiered, local) = (bench.cluster_with(&shape).await?, bench.cluster_with(&shape).await?);
    let mut sides = [tiered.connect().await?, local.connect().await?];
    let batch = bench.rows(10_000_000).max(MIN_ROWS) / BATCHES;

    load(&mut sides[1], "", batch, bench.options.buckets).await?;
    let size: u64 =
        text(&mut sides[1], "SELECT bytes FROM system.tables WHERE table_name = 'events'").await?.parse()?;
    let limit = size / TIMES_THE_LIMIT / executors as u64;
    load(&mut sides[0], &options(&store, limit), batch, bench.options.buckets).await?;
    // Superseded versions may keep a quarter more.
    wait("uploading old files", || tiered.executor_dirs.iter().all(|dir| file_bytes(dir) <= limit + limit / 4)).await?;
    let on_disk: u64 = tiered.executor_dirs.iter().map(|dir| file_bytes(dir)).sum();
    bench.findings.cost("data files on disk", "MB", megabytes(on_disk), ("all local", megabytes(size)), None);

    let rows = batch * BATCHES;
    let recent = rows - batch * RECENT_BATCHES;
    for (name, from, runs, aim) in [("queries on recent rows", recent, 31, Some(AIM)), ("full scans", 0, 3, None)] {
        let [cold, all_local] = medians(async |side: usize| query_ms(&mut sides[side], from, rows, runs).await).await?;
        bench.findings.cost(name, "ms", cold, ("all local", all_local), aim);
    }

    let (copied, was_local) = drain_one(&mut sides[0], &tiered.executor_dirs).await?;
    query_ms(&mut sides[0], 0, rows, 1).await?;
    let were_local = ("its local files", megabytes(was_local));
    bench.findings.cost("copied to empty an executor", "MB", megabytes(copied), were_local, Some(1.0));
    Ok(())
}

async fn load(ancho: &mut FlightSqlEngine, options: &str, batch: i64, buckets: u32) -> anyhow::Result<()> {
    let columns = "ts BIGINT, amount BIGINT, token TEXT";
    ancho.update(&format!("CREATE TABLE events ({columns}) {options} PARTITION BY (bucket({buckets}, ts))")).await?;
    for from in (0..BATCHES).map(|number| number * batch) {
        let values = "value, value % 1000, md5(CAST(value AS TEXT))";
        let sql = format!("INSERT INTO events SELECT {values} FROM range({from}, {})", from + batch);
        ensure!(ancho.update(&sql).await? == batch, "not all rows were inserted");
    }
    Ok(())
}

/// The median time of a query on the rows from `from` on.
async fn query_ms(ancho: &mut FlightSqlEngine, from: i64, rows: i64, runs: usize) -> anyhow::Result<f64> {
    let sql =
        format!("SELECT count(*), CAST(sum(amount) AS BIGINT) FROM events WHERE ts >= {from} AND length(token) = 32");
    let expected = [rows - from, (from..rows).map(|ts| ts % 1000).sum()];
    let mut times = Vec::new();
    for _ in 0..runs {
        let start = Instant::now();
        expect_integers(ancho, &sql, &expected).await?;
        times.push(start.elapsed().as_secs_f64() * 1e3);
    }
    Ok(percentile(&times, 50))
}

/// Empties the first executor. Returns the bytes that the others gained, and those that it had on disk.
async fn drain_one(ancho: &mut FlightSqlEngine, dirs: &[PathBuf]) -> anyhow::Result<(u64, u64)> {
    // Only the move may change what is on disk.
    let never = ["datalake_warm_max_bytes", "compaction_trigger_files", "compaction_trigger_protected_snapshots"];
    let never = never.map(|name| format!("cayenne_{name} = {}", 1_u64 << 40)).join(", ");
    ancho.update(&format!("ALTER TABLE events SET ({never}, cayenne_compaction_trigger_snapshot_age_ms = 0)")).await?;
    let others = || dirs[1..].iter().map(|dir| file_bytes(dir)).sum::<u64>();
    let (own, before) = (file_bytes(&dirs[0]), others());

    let identity: serde_json::Value = serde_json::from_slice(&fs::read(dirs[0].join("executor.json"))?)?;
    let id = identity["executor_id"].as_str().context("the executor has no ID")?;
    ancho.action("ancho.drain", serde_json::json!({ "executor": id }).to_string()).await?;
    let owned = format!("SELECT partitions FROM system.executors WHERE executor_id = '{id}'");
    let start = Instant::now();
    while text(ancho, &owned).await? != "0" {
        ensure!(start.elapsed() < PATIENCE, "the executor is not empty after {PATIENCE:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok((others().saturating_sub(before), own))
}

async fn text(ancho: &mut FlightSqlEngine, sql: &str) -> anyhow::Result<String> {
    texts(&ancho.run(sql).await?)?.pop().with_context(|| format!("{sql} gives no row"))
}

/// The bytes of the data files below an executor's directory.
fn file_bytes(executor: &Path) -> u64 {
    let entries = |dir: PathBuf| fs::read_dir(dir).into_iter().flatten().flatten();
    let files = entries(executor.join("partitions")).flat_map(|partition| entries(partition.path().join("files")));
    files.filter_map(|file| file.metadata().ok()).map(|found| found.len()).sum()
}

fn megabytes(bytes: u64) -> f64 {
    bytes as f64 / 1e6
}

async fn wait(what: &str, is_done: impl Fn() -> bool) -> anyhow::Result<()> {
    let start = Instant::now();
    while !is_done() {
        ensure!(start.elapsed() < PATIENCE, "{what} takes more than {PATIENCE:?}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

fn options(store: &s3::Server, limit: u64) -> String {
    format!(
        "WITH (cayenne_datalake_location = 's3://{}/events', cayenne_datalake_warm_max_bytes = {limit}, \
         cayenne_datalake_tiering_check_interval_ms = 500, {})",
        s3::Server::BUCKET,
        store.params().map(|(name, value)| format!("cayenne_datalake_{name} = '{value}'")).join(", ")
    )
}
