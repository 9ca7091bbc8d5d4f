//! `ancho bench`: a cluster measured, next to peers on the same data and the same cores.
mod aged;
mod beside;
mod conditions;
mod control;
mod counters;
mod dashboard;
mod engine;
mod events;
mod import;
mod known_answers;
mod load;
mod partitions;
mod parts;
mod peak_memory;
mod peers;
mod pipeline;
mod recovery;
mod refresh;
mod scale_out;
mod schema;
mod secure_cost;
mod settle;
mod short;
mod storage;
mod store;
mod suite;
mod tpcds;

use std::{
    collections::BTreeMap,
    fmt, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    dataset::Benchmark,
    findings::Findings,
    namespaces::Namespaces,
    runner::Workload,
    tpch::{AnswerKey, DEFAULT_BUCKETS, QUERIES},
};
use anyhow::{Context, ensure};
use clap::{Subcommand, ValueEnum};

use self::{
    storage::StorageArgs,
    suite::{PeerArgs, SuiteArgs, Tables, bucket_count, write_file},
    tpcds::TpcdsArgs,
};
use super::{server::stop_signal, up::report};
use crate::{
    local::{self, ClusterFile, Host, UpOptions},
    tpch,
};

const MB: f64 = 1e6;

/// What to measure.
#[derive(Debug, Subcommand)]
pub enum BenchCommand {
    /// The 22 queries of TPC-H
    Tpch(TpchArgs),
    /// The 99 queries of TPC-DS
    Tpcds(TpcdsArgs),
    /// Loads, upserts, deletes, single-row inserts and look-ups by key beside DuckDB and SQLite, and each storage feature
    Storage(StorageArgs),
    /// Loads of Parquet files and of one large CSV file: rows per second beside DuckDB, and peak memory
    Load(load::Args),
    /// Snapshots, the loss of an executor and growth under TPC-H, beside plain downloads from the same store
    Recovery(recovery::Args),
    /// Event analytics over a fact table in time order: a shop, a wide table of page views, or a log
    Events(events::Args),
    /// Speed-up of TPC-H and of loads on 1, 2, 4 and 8 executors under CPU quotas, and how tables spread
    ScaleOut(scale_out::Args),
    /// The initial copy of a PostgreSQL table beside psql, the lag of its changes, and appends with nothing new
    Refresh(refresh::Args),
    /// Look-ups and small writes over Flight SQL and ADBC, beside DuckDB and PostgreSQL
    Short(short::Args),
    /// A table of 10,000 partitions under a limit of 1,024 open files, and small statements beside it
    Partitions(partitions::Args),
    /// The cluster state, placement and heartbeats with 200 simulated executors and 100,000 partitions
    Control(control::Args),
    /// Short queries with fresh literals beside DuckDB, and beside long queries, an import and a shortage of memory
    Dashboard(dashboard::Args),
    /// Queries during scattered writes, deletes by key and updates of one column, beside DuckDB
    Aged(aged::Args),
    /// Lost disks, moves, commits, mirrors and undo with an S3 server behind a slow link
    Store(store::Args),
    /// Changes of columns in transactions, conversions with USING, and queries under a row policy
    Schema(schema::Args),
    /// JSON paths beside plain columns and ClickHouse, Kafka topics, and refreshes of views after small changes
    Pipeline(pipeline::Args),
}

/// Systems to run the same queries on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Peer {
    /// DuckDB from PyPI, on its own native file
    Duckdb,
    /// DataFusion in this process, over the cluster's Vortex files and over the Parquet files
    Datafusion,
    /// ClickHouse from PyPI (chdb), on its own MergeTree tables
    Clickhouse,
}

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct TpchArgs {
    #[command(flatten)]
    suite: SuiteArgs,
    /// Compare all rows with the right ones: stored at scale 0.01, else DuckDB's if it is a peer, else DataFusion's
    #[arg(long)]
    verify: bool,
    #[command(flatten)]
    compare: PeerArgs<Peer>,
    /// Partitions of each large table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
    /// Measure a cluster with TLS and authentication against one without, in turns
    #[arg(long, conflicts_with_all = [
        "peers", "url", "chart", "memory", "segment_cache", "restart", "cold", "writes", "growth", "reuse", "binary"
    ])]
    secure_cost: bool,
    /// Generate and append the tables in this many parts, keep no files, and run one engine at a time (Linux only)
    #[arg(
        long,
        value_name = "N",
        value_parser = clap::value_parser!(u32).range(1..=10_000),
        conflicts_with_all = ["url", "writes", "new_texts", "secure_cost"]
    )]
    parts: Option<u32>,
}

/// Measures.
///
/// # Errors
/// The cluster or a peer cannot be started, or a query failed.
pub async fn run(command: BenchCommand) -> anyhow::Result<()> {
    warn_if_unoptimised();
    match command {
        BenchCommand::Tpch(args) => tpch(args).await,
        BenchCommand::Tpcds(args) => tpcds::run(args).await,
        BenchCommand::Events(args) => events::run(args).await,
        BenchCommand::ScaleOut(args) => Box::pin(scale_out::run(args)).await,
        BenchCommand::Load(args) => load::run(args).await,
        BenchCommand::Recovery(args) => recovery::run(args).await,
        BenchCommand::Refresh(args) => Box::pin(refresh::run(args)).await,
        BenchCommand::Short(args) => Box::pin(short::run(args)).await,
        BenchCommand::Partitions(args) => Box::pin(partitions::run(args)).await,
        BenchCommand::Control(args) => control::run(args).await,
        BenchCommand::Dashboard(args) => Box::pin(dashboard::run(args)).await,
        BenchCommand::Aged(args) => Box::pin(aged::run(args)).await,
        BenchCommand::Store(args) => Box::pin(store::run(args)).await,
        BenchCommand::Schema(args) => Box::pin(schema::run(args)).await,
        BenchCommand::Pipeline(args) => Box::pin(pipeline::run(args)).await,
        BenchCommand::Storage(args) => {
            let dir = args.output.dir()?;
            Box::pin(storage::run(args, &dir)).await
        }
    }
}

fn warn_if_unoptimised() {
    if cfg!(debug_assertions) {
        eprintln!(
            "note: this binary is not optimised, so the times mean little; `make release` builds the one to measure"
        );
    }
}

async fn tpch(args: TpchArgs) -> anyhow::Result<()> {
    let scales = args.suite.options(Benchmark::Tpch, 1..=QUERIES.len(), args.verify)?;
    let other_peers = args.compare.peers.iter().any(|peer| *peer != Peer::Duckdb);
    args.suite.check_peers(other_peers)?;
    ensure!(args.parts.is_none() || !other_peers, "--parts is not supported with other peers than DuckDB");
    let dir = working_dir(args.suite.data_dir.as_deref())?;
    let mut wanted = args.compare.peers.clone();
    if args.suite.chart.is_some() || (args.verify && args.suite.conditions.only_for_duckdb().is_some()) {
        wanted.push(Peer::Duckdb);
    }
    // Where no answers are stored, another engine's are the measure.
    let stored = scales.iter().all(|options| AnswerKey::for_scale(options.scale).is_some());
    if args.verify && !stored && !wanted.contains(&Peer::Duckdb) {
        wanted.push(Peer::Datafusion);
    }
    let mut outcomes = Vec::new();
    for options in &scales {
        if let Some(count) = args.parts {
            let duckdb = wanted.contains(&Peer::Duckdb) || (args.verify && !stored);
            outcomes.push(Box::pin(parts::measure(&args.suite, &dir, count, args.buckets, duckdb, options)).await?);
            continue;
        }
        let data = tpch::generate(&dir.join(format!("tpch-{}", options.scale)), options.scale).await?;
        let tables = data.dataset();
        if args.secure_cost {
            return Box::pin(secure_cost::run(&args.suite, &dir, &tables, args.buckets, options)).await;
        }
        let start_peers = async |executor_dirs: Vec<PathBuf>| {
            peers::start(&args.suite, &wanted, &data, &executor_dirs, options).await
        };
        outcomes.push(
            args.suite
                .measure(&dir, Tables::Files(&tables), args.buckets, Workload::Tpch, options, start_peers)
                .await?,
        );
    }
    args.suite.conclude(Benchmark::Tpch, &outcomes)
}

/// Where a benchmark writes.
#[derive(Debug, clap::Args)]
struct OutputArgs {
    /// Write the figures as JSON to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Directory for the generated files (kept) and the clusters (removed); by default in the cache directory
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
}

impl OutputArgs {
    fn dir(&self) -> anyhow::Result<PathBuf> {
        working_dir(self.data_dir.as_deref())
    }

    fn write(&self, figures: &impl serde::Serialize) -> anyhow::Result<()> {
        let Some(file) = &self.json else { return Ok(()) };
        write_file(file, &(serde_json::to_string_pretty(figures)? + "\n"))
    }

    /// Writes the figures, and fails if a section did.
    fn conclude(&self, findings: &Findings) -> anyhow::Result<()> {
        self.write(findings)?;
        findings.conclude()
    }
}

fn working_dir(wanted: Option<&Path>) -> anyhow::Result<PathBuf> {
    let dir = match wanted {
        Some(dir) => dir.to_owned(),
        None => default_dir()?,
    };
    fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
    fs::canonicalize(&dir).with_context(|| format!("find {}", dir.display()))
}

/// A cluster of processes to measure.
struct Cluster<'a> {
    /// Where its directory is made.
    dir: &'a Path,
    executors: usize,
    /// Streams per task of each executor; `None` divides the cores among them.
    streams: Option<u32>,
    /// Leave its directory in place.
    keep: bool,
}

impl Cluster<'_> {
    fn options(&self) -> UpOptions {
        let streams = u32::try_from(cores().div_ceil(self.executors)).unwrap_or(1);
        UpOptions {
            data_dir: self.dir.join(format!("cluster-{}", std::process::id())),
            schedulers: 1,
            executors: self.executors,
            base_port: None,
            streams: Some(self.streams.unwrap_or(streams)),
            timeout: Duration::from_secs(60),
            program: None,
        }
    }
}

/// Starts a cluster of processes, measures it by its Flight SQL address and the executors' directories, and stops it
/// whatever happens.
async fn with_cluster<T>(
    cluster: &Cluster<'_>,
    measure: impl AsyncFnOnce(String, Vec<PathBuf>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    with_processes(&cluster.options(), cluster.keep, &[], &[], measure).await
}

/// As [`with_cluster`], for any options and with further flags for the processes.
async fn with_processes<T>(
    options: &UpOptions,
    keep: bool,
    scheduler_flags: &[String],
    executor_flags: &[String],
    measure: impl AsyncFnOnce(String, Vec<PathBuf>) -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    let cluster_dir = options.data_dir.clone();
    let started = local::up(options, false, scheduler_flags, executor_flags, &|_| {}).await.map_err(report)?;
    let url = started.cluster.flight_urls.first().cloned().context("the cluster has no scheduler")?;
    let executor_dirs: Vec<PathBuf> = started.cluster.executors.iter().map(|e| cluster_dir.join(&e.name)).collect();
    let result = until_signal(measure(url, executor_dirs)).await;
    let stopped = stop_cluster(&cluster_dir, keep || result.is_err()).await;
    result.and_then(|measured| stopped.map(|()| measured))
}

/// Adds a figure that should be at most `target`.
fn at_most(findings: &mut Findings, name: &str, unit: &'static str, figure: f64, target: f64) {
    findings.cost(name, unit, figure, ("the target", target), Some(1.0));
}

/// The process was told to stop, by this signal.
#[derive(Debug)]
struct Stopped(&'static str);

impl fmt::Display for Stopped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "stopped by {} before the end", self.0)
    }
}

impl std::error::Error for Stopped {}

/// Ends a measurement with an error when the process is told to stop.
async fn until_signal<T>(measure: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
    tokio::select! {
        result = Box::pin(measure) => result,
        signal = stop_signal() => signal.and_then(|signal| Err(Stopped(signal).into())),
    }
}

/// One host of the network for each node, the schedulers first. Without a network, the nodes are on loopback.
fn hosts(network: Option<&Namespaces>, options: &UpOptions, program: &Path) -> BTreeMap<String, Host> {
    let Some(network) = network else { return BTreeMap::new() };
    let schedulers = (1..=options.schedulers).map(|number| format!("scheduler-{number}"));
    let names = schedulers.chain((1..=options.executors).map(|number| format!("executor-{number}")));
    let host = |host| Host { address: network.address(host).into(), command: command_on(network, host, program) };
    names.enumerate().map(|(index, name)| (name, host(index))).collect()
}

/// The words that run a program on a host.
fn command_on(network: &Namespaces, host: usize, program: &Path) -> Vec<String> {
    // A namespace's address is not loopback. A released binary would refuse the flag, but ignores its variable.
    let first = ["env", "ANCHO_ALLOW_INSECURE=true", "ip"].map(str::to_owned);
    [first.to_vec(), network.launching(host, program)].concat()
}

/// Stops a cluster, and removes its directory unless it is to be kept.
async fn stop_cluster(cluster_dir: &Path, keep: bool) -> anyhow::Result<()> {
    let stopped = local::down(cluster_dir, false).await;
    if keep {
        eprintln!("the cluster's directory and logs are kept in {}", cluster_dir.display());
    } else {
        fs::remove_dir_all(cluster_dir).with_context(|| format!("remove {}", cluster_dir.display()))?;
    }
    stopped.map(drop)
}

/// Ends the second executor by SIGKILL, and deletes its directory.
async fn lose_executor(cluster_dir: &Path) -> anyhow::Result<()> {
    const NAME: &str = "executor-2";
    local::down_some(cluster_dir, Some(&[NAME]), true).await?;
    fs::remove_dir_all(cluster_dir.join(NAME)).with_context(|| format!("remove {NAME}"))
}

/// The names and process ids of a cluster's nodes, the schedulers first.
fn nodes(cluster_dir: &Path) -> anyhow::Result<Vec<(String, u32)>> {
    let mut cluster = ClusterFile::read(cluster_dir)?.context("the cluster has no cluster.json")?;
    let nodes = cluster.processes_mut().map(|(name, process)| Some((name.to_owned(), process.pid?)));
    let mut nodes = nodes.collect::<Option<Vec<_>>>().context("a node of the cluster has stopped")?;
    nodes.sort_by_key(|(name, _)| name.starts_with("executor"));
    Ok(nodes)
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// `$XDG_CACHE_HOME/ancho/bench`, or the same under `~/.cache`.
fn default_dir() -> anyhow::Result<PathBuf> {
    let set = |name: &str| std::env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let cache = set("XDG_CACHE_HOME").or_else(|| set("HOME").map(|home| home.join(".cache")));
    Ok(cache.context("no cache folder: set HOME, or give --data-dir")?.join("ancho").join("bench"))
}
