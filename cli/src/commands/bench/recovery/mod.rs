//! `ancho bench recovery`: what the loss of an executor, a snapshot and growth cost, with default settings. DuckDB judges every
//! answer; a query that fails or is wrong ends the run.
mod bulk;
mod clients;
mod cluster;
mod download;
mod failover;
mod overload;

use std::{
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    findings::Findings,
    measure::{Better, Measure},
    outln,
    runner::{FlightSqlEngine, SqlEngine, SuiteOptions},
    tpch::{DEFAULT_BUCKETS, GeneratedData, Table, schema::datasets_yaml},
};
use ancho_core::{
    clock::now_ms,
    snapshot::{SnapshotLocation, SnapshotStore},
};
use ancho_executor::RestoreLimits;
use anyhow::{Context, ensure};
use arrow::{
    array::AsArray,
    compute::cast,
    datatypes::{DataType, UInt64Type},
};

use self::cluster::Replicated;
use super::{
    Cluster, MB, cores, known_answers::Load, lose_executor, peak_memory, peers, settle::wait, with_cluster, working_dir,
};
use crate::{
    apply,
    connection::Connection,
    local::{self, ClusterFile, UpOptions},
    tpch,
    values::{duration, scale},
};

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Scale factor: 1 is 1 GB of raw data
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    scale: f64,
    /// Where snapshots go, as s3://bucket/prefix with the AWS_* variables set; they are removed at the end. A local folder by default
    #[arg(long, value_name = "URL")]
    store: Option<String>,
    /// Directory for the generated files (kept) and the clusters (removed at the end); by default in the cache folder
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Run only these parts, separated by commas
    #[arg(long, value_name = "PARTS", value_delimiter = ',')]
    only: Vec<Part>,
    /// Replicas of the tables in the parts `faults`, `overload` and `spooling`
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u64).range(2..=3))]
    replicas: u64,
    /// How long the part `overload` lasts
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = duration)]
    overload: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Part {
    Tpch,
    Faults,
    Overload,
    Spooling,
}

/// A cluster with TPC-H in it.
struct Loaded {
    url: String,
    sql: FlightSqlEngine,
    connection: Connection,
    options: UpOptions,
    findings: Findings,
}

/// Measures.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let dir = &working_dir(args.data_dir.as_deref())?;
    let runs = |part| args.only.is_empty() || args.only.contains(&part);
    // A smaller result fits into buffers, where no fault reaches it.
    let rows = ((args.scale * 5e6) as u64).max(2_000_000);
    if runs(Part::Tpch) {
        Box::pin(measure_tpch(&args, dir)).await?;
    }
    if runs(Part::Faults) {
        outln!("3 schedulers, 3 executors, {} replicas, {} cores", args.replicas, cores());
        Replicated::with(dir, args.replicas, failover::measure_waits).await?;
        Replicated::with(dir, args.replicas, async |cluster| failover::measure_long_statements(cluster, rows).await)
            .await?;
    }
    if runs(Part::Overload) {
        Replicated::with(dir, args.replicas, async |cluster| overload::measure(cluster, rows, args.overload).await)
            .await?;
    }
    if runs(Part::Spooling) {
        Box::pin(bulk::measure_cost(dir, rows, args.replicas)).await?;
    }
    Ok(())
}

async fn measure_tpch(args: &Args, dir: &Path) -> anyhow::Result<()> {
    let data = &tpch::generate(&dir.join(format!("tpch-{}", args.scale)), args.scale).await?;
    let suite = SuiteOptions::new(args.scale, cores());
    let load = &Load::judged_by(&mut peers::start_duckdb(&data.dataset(), &suite).await?).await?;
    let folder = tempfile::tempdir_in(dir)?;
    let url = args.store.clone().unwrap_or_else(|| format!("file://{}", folder.path().display()));
    let run = format!("recovery-{}", now_ms());
    let location = SnapshotLocation::parse(&url, &Default::default()).map_err(anyhow::Error::msg)?.below(&run);
    let store = &location.open()?;
    outln!("TPC-H at scale {}, {} cores; Ancho, what it is compared with, ratio, aim", args.scale, cores());

    let snapshots = format!("snapshots: enabled\n      snapshots_location: {location}");
    let measured = with_tpch(dir, data, 2, &snapshots, async |mut cluster| {
        cluster.restore(load, store).await?;
        cluster.increments().await
    })
    .await;
    store.remove_where("v1", |_| true).await?;
    measured?;
    with_tpch(dir, data, 2, "replicas: 2", async |mut cluster| {
        let url = cluster.url.clone();
        let queries = load
            .beside(&url, async {
                tokio::time::sleep(Duration::from_secs(2)).await;
                cluster.lose_executor().await.map(drop)
            })
            .await?
            .len();
        outln!("loss of an executor with 2 replicas: {queries} queries, none failed, none wrong");
        Ok(())
    })
    .await?;
    with_tpch(dir, data, 1, "replicas: 1", async |mut cluster| {
        let url = cluster.url.clone();
        let queries = load
            .beside(&url, async {
                cluster.double().await?;
                cluster.double().await
            })
            .await?
            .len();
        outln!("1 → 2 → 4 executors: {queries} queries, none failed, none wrong");
        Ok(())
    })
    .await
}

/// `acceleration` is added to that of each dataset.
async fn with_tpch(
    dir: &Path,
    data: &GeneratedData,
    executors: usize,
    acceleration: &str,
    measure: impl AsyncFnOnce(Loaded) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let cluster = Cluster { dir, executors, streams: None, keep: false };
    with_cluster(&cluster, async |url: String, _| {
        let mut connection = Connection::open(&url).await?;
        let yaml =
            crate::tpch::writable(&datasets_yaml(&data.dir, DEFAULT_BUCKETS)).replace("enabled: true", acceleration);
        if let Some(failure) = apply::send(&mut connection, &yaml).await?.failures().next() {
            return Err(failure.into());
        }
        measure(Loaded {
            sql: FlightSqlEngine::connect("ancho", &url).await?,
            url,
            connection,
            options: cluster.options(),
            findings: Findings::default(),
        })
        .await
    })
    .await
}

impl Loaded {
    /// One of two executors is lost, and the other one restores what it had.
    async fn restore(&mut self, load: &Load, store: &SnapshotStore) -> anyhow::Result<()> {
        for table in Table::ALL {
            self.sql.update(&format!("CREATE SNAPSHOT OF {table}")).await?;
        }
        load.everything.check(&mut self.sql).await?;
        let file = ClusterFile::read(&self.options.data_dir)?.context("the cluster's file")?;
        let (survivor, victim) =
            (file.executors[0].process.pid.context("a running executor")?, file.executors[1].address);
        let owned = "SELECT partition_id FROM system.partitions JOIN system.executors ON owners = executor_id";
        let lost = numbers(&mut self.sql, &format!("{owned} WHERE url = 'http://{victim}'")).await?;
        let (bytes, copy) =
            download::download(store, &download::objects_of(store, &lost).await?, &self.options.data_dir).await?;

        let killed = self.lose_executor().await?;
        let detected = killed.elapsed();
        let before = peak_memory::reset(survivor)?;
        // Polling takes CPU time from the restore, which cannot beat the plain download.
        tokio::time::sleep(copy).await;
        wait(&mut self.connection, Duration::from_millis(10), "all partitions serve", |status| {
            status.unassigned() == 0
        })
        .await?;
        let (restore, grown) = (killed.elapsed() - detected, peak_memory::bytes(survivor)?.saturating_sub(before));
        load.everything.check(&mut self.sql).await?;
        let answered = killed.elapsed().as_secs_f64();

        let (size, aim) = (bytes as f64 / MB, detected + copy.mul_f64(1.3));
        outln!("lost: {} partitions of {size:.1} MB", lost.len());
        self.findings.cost("death noticed after", "s", detected.as_secs_f64(), ("ten seconds", 10.0), Some(1.0));
        self.findings.cost(
            "first right answer from all partitions",
            "s",
            answered,
            ("detection + 1.3 × copy", aim.as_secs_f64()),
            Some(1.0),
        );
        let (ancho, peer_figure) = (size / restore.as_secs_f64(), size / copy.as_secs_f64());
        outln!(
            "{}",
            Measure {
                name: "bootstrap, from detection to serving".into(),
                unit: "MB/s",
                better: Better::Higher,
                ancho,
                peer: "plain download",
                peer_figure,
                aim: Some(0.8)
            }
            .line()
        );
        self.findings.cost(
            "growth of peak memory meanwhile",
            "MB",
            grown as f64 / MB,
            ("--restore-memory", RestoreLimits::default().memory_bytes as f64 / MB),
            Some(1.0),
        );
        Ok(())
    }

    async fn increments(&mut self) -> anyhow::Result<()> {
        self.sql.update("UPDATE lineitem SET l_quantity = l_quantity + 1 WHERE l_partkey % 100 = 0").await?;
        let newest = "FROM system.snapshots WHERE table_name = 'lineitem' ORDER BY epoch DESC";
        self.sql.update("CREATE SNAPSHOT OF lineitem").await?;
        let (uploads, bytes) = (
            numbers(&mut self.sql, &format!("SELECT uploaded_bytes {newest}")).await?,
            numbers(&mut self.sql, &format!("SELECT bytes {newest}")).await?,
        );
        self.findings.cost(
            "snapshot after 1 % of lineitem changed",
            "MB",
            uploads[0] as f64 / MB,
            ("the table", bytes[0] as f64 / MB),
            Some(0.05),
        );
        self.sql.update("CREATE SNAPSHOT OF lineitem").await?;
        ensure!(
            numbers(&mut self.sql, &format!("SELECT uploaded_bytes {newest}")).await? == uploads,
            "a snapshot without a change has uploaded something"
        );
        outln!("snapshot without a change: nothing uploaded");
        Ok(())
    }

    /// Starts as many executors as there are, and waits until they have their share.
    async fn double(&mut self) -> anyhow::Result<()> {
        // Each move of a partition raises its epoch.
        let travelled = "SELECT sum(bytes * epoch) FROM system.partitions";
        let before = numbers(&mut self.sql, travelled).await?[0];
        self.options.executors *= 2;
        local::up(&self.options, false, &[], &[], &|_| {}).await?;
        wait(&mut self.connection, Duration::from_millis(500), "all executors have their share", |status| {
            status.moves.is_empty() && status.up_executors().all(|e| e.partitions > 0)
        })
        .await?;
        let (moved, all) = (
            numbers(&mut self.sql, travelled).await?[0] - before,
            numbers(&mut self.sql, "SELECT sum(bytes) FROM system.partitions").await?[0],
        );
        let rows = numbers(&mut self.sql, "SELECT \"rows\" FROM system.executors").await?;
        let even = rows.iter().sum::<u64>() as f64 / rows.len() as f64;
        let off = rows.iter().map(|rows| (*rows as f64 - even).abs()).fold(0.0, f64::max);
        self.findings.cost(
            &format!("to {} executors: moved", rows.len()),
            "MB",
            moved as f64 / MB,
            ("half of all", all as f64 / 2.0 / MB),
            Some(1.1),
        );
        self.findings.cost("  farthest from even", "rows", off, ("an even share", even), Some(0.1));
        Ok(())
    }

    /// Kills the second executor and deletes its directory. Answers when that was, once the cluster knows.
    async fn lose_executor(&mut self) -> anyhow::Result<Instant> {
        let killed = Instant::now();
        lose_executor(&self.options.data_dir).await?;
        wait(&mut self.connection, Duration::from_millis(10), "the loss is noticed", |status| {
            status.up_executors().count() == 1
        })
        .await?;
        Ok(killed)
    }
}

/// The first column of an answer that has rows.
async fn numbers(engine: &mut FlightSqlEngine, sql: &str) -> anyhow::Result<Vec<u64>> {
    let mut numbers = Vec::new();
    for batch in engine.run(sql).await? {
        numbers.extend(cast(batch.column(0), &DataType::UInt64)?.as_primitive::<UInt64Type>().iter().flatten());
    }
    ensure!(!numbers.is_empty(), "no rows from {sql}");
    Ok(numbers)
}
