//! What `ancho bench tpch`, `tpcds` and `events` share: their flags, the loaded cluster and the end of a run.
use std::{
    fs,
    io::{self, Write},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    dataset::{Benchmark, Dataset},
    runner::{
        DuckDbEngine, FlightSqlEngine, Report, SqlEngine, SuiteOptions, Workload, chart, run_clients, run_workload,
    },
};
use anyhow::{Context, bail};
use clap::{
    ValueEnum,
    builder::{EnumValueParser, RangedI64ValueParser},
};

use super::{Cluster, cores, with_cluster};
use crate::{
    commands::connect_args::LoginArgs,
    connection::{Access, Connection},
    output::{Reported, grouped, time},
    tpch::load_through,
    values::{duration, scale},
};

/// How to run the queries of a benchmark.
#[derive(Debug, clap::Args)]
pub(super) struct SuiteArgs {
    /// Scale factor: 1 is 1 GB of raw TPC data, or 10 million events
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    pub(super) scale: f64,
    /// Executors of the cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    executors: u16,
    /// Numbers of the queries to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "N,…")]
    queries: Vec<usize>,
    /// Runs per query before the timed ones
    #[arg(long, value_name = "W", default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=1000))]
    warmup: u16,
    /// Timed runs per query
    #[arg(long, value_name = "R", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=1000))]
    repeat: u16,
    /// Longest time for one run of a query; then the query fails and the next one starts
    #[arg(long, value_name = "TIME", default_value = "600s", value_parser = duration)]
    timeout: Duration,
    /// Afterwards, run the queries from this many concurrent clients on every engine
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=256))]
    clients: Option<u16>,
    /// Draw each query's time divided by DuckDB's as SVG into this file, which makes DuckDB a peer
    #[arg(long, value_name = "FILE")]
    pub(super) chart: Option<PathBuf>,
    /// Write the figures as JSON to this file
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Measure the cluster at this Flight SQL address instead of starting one; it loads the tables from this machine's
    /// files, so its executors must see them
    #[arg(long, value_name = "URL")]
    url: Option<String>,
    #[command(flatten)]
    login: LoginArgs,
    /// Directory for the generated files (kept) and the cluster (removed at the end); by default in the cache folder
    #[arg(long, value_name = "DIR")]
    pub(super) data_dir: Option<PathBuf>,
    /// Streams per task of each executor; by default the cores divided among the executors
    #[arg(long, value_name = "N")]
    streams: Option<u32>,
    /// Leave the cluster's directory in place
    #[arg(long)]
    keep: bool,
}

/// What to compare with; each benchmark has its own list of systems.
#[derive(Debug, clap::Args)]
pub(super) struct PeerArgs<P: ValueEnum + Send + Sync + 'static> {
    /// Systems to compare with, in the same call on the same data
    #[arg(long, value_parser = EnumValueParser::<P>::new(), value_delimiter = ',', value_name = "PEER,…")]
    pub(super) peers: Vec<P>,
}

/// The values of `--buckets`, whose default and help differ by benchmark.
pub(super) fn bucket_count() -> RangedI64ValueParser<u32> {
    clap::value_parser!(u32).range(1..=1024)
}

/// The queries to run of a benchmark that has `count`: those `wanted`, or else all.
pub(super) fn query_numbers(benchmark: Benchmark, wanted: &[usize], count: usize) -> anyhow::Result<Vec<usize>> {
    if let Some(number) = wanted.iter().find(|number| !(1..=count).contains(*number)) {
        bail!("there is no {} query {number}: the numbers go from 1 to {count}", benchmark.title());
    }
    Ok(if wanted.is_empty() { (1..=count).collect() } else { wanted.to_vec() })
}

pub(super) fn write_file(file: &Path, text: &str) -> anyhow::Result<()> {
    fs::write(file, text).with_context(|| format!("write {}", file.display()))
}

/// Loads the tables into a cluster, and gives the cluster as an engine.
pub(super) async fn loaded_engine(
    name: &str,
    access: Access,
    data: &Dataset,
    buckets: u32,
) -> anyhow::Result<Box<dyn SqlEngine>> {
    let mut connection = Connection::open_with(access).await?;
    let started = Instant::now();
    load_through(&mut connection, data, buckets).await?;
    eprintln!("loaded {} rows in {}", grouped(data.total_rows()), time(started.elapsed()));
    let (channel, token) = connection.channel_and_token();
    let mut engine = FlightSqlEngine::from_channel(name, channel);
    if let Some(token) = token {
        engine.set_token(token);
    }
    Ok(Box::new(engine))
}

impl SuiteArgs {
    /// The suite's options for a benchmark of `count` queries.
    pub(super) fn options(&self, benchmark: Benchmark, count: usize, verify: bool) -> anyhow::Result<SuiteOptions> {
        Ok(SuiteOptions {
            warmup: usize::from(self.warmup),
            repeat: usize::from(self.repeat),
            verify,
            queries: query_numbers(benchmark, &self.queries, count)?,
            timeout: self.timeout,
            ..SuiteOptions::new(self.scale, cores())
        })
    }

    /// Loads the cluster at `--url`, or one that is started in `dir`, and runs the workload on it and on the peers.
    /// `start_peers` gets the data directories of its executors, where they are known.
    pub(super) async fn measure(
        &self,
        dir: &Path,
        data: &Dataset,
        buckets: u32,
        workload: Workload<'_>,
        options: &SuiteOptions,
        start_peers: impl AsyncFnOnce(Vec<PathBuf>) -> anyhow::Result<Vec<Box<dyn SqlEngine>>>,
    ) -> anyhow::Result<()> {
        let measured = async move |access: Access, executor_dirs: Vec<PathBuf>| -> anyhow::Result<()> {
            let mut engines = vec![loaded_engine("ancho", access, data, buckets).await?];
            engines.extend(start_peers(executor_dirs).await?);
            self.run(data.benchmark, workload, &mut engines, options).await.map(drop)
        };
        if let Some(url) = &self.url {
            return measured(self.login.access(url)?, Vec::new()).await;
        }
        let started =
            async move |url: String, executor_dirs: Vec<PathBuf>| measured(Access::at(&url), executor_dirs).await;
        with_cluster(&self.cluster(dir), started).await
    }

    pub(super) fn cluster<'a>(&self, dir: &'a Path) -> Cluster<'a> {
        Cluster { dir, executors: usize::from(self.executors), streams: self.streams, keep: self.keep }
    }

    pub(super) async fn run(
        &self,
        benchmark: Benchmark,
        workload: Workload<'_>,
        engines: &mut [Box<dyn SqlEngine>],
        options: &SuiteOptions,
    ) -> anyhow::Result<Report> {
        let mut out = io::stdout();
        let report = run_workload(workload, engines, options, &mut out).await?;
        let mut concurrent = None;
        if let Some(clients) = self.clients {
            let measured = run_clients(workload, engines, &report, usize::from(clients), options.timeout).await?;
            write!(out, "\n{measured}")?;
            concurrent = Some(measured);
        }
        if let Some(file) = &self.json {
            write_file(file, &(report.to_json_with(concurrent.as_ref())? + "\n"))?;
        }
        if let Some(file) = &self.chart {
            write_file(file, &chart(&report, benchmark, DuckDbEngine::NAME)?)?;
        }
        out.flush()?;
        // The reports say what failed.
        let failed = report.failed() > 0 || concurrent.is_some_and(|clients| !clients.passed());
        if failed { Err(Reported.into()) } else { Ok(report) }
    }
}
