//! What `ancho bench tpch`, `tpcds` and `events` share: their flags, the loaded cluster and the end of a run.
use std::{
    fs,
    io::{self, Write},
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use ancho_benchmarks::{
    dataset::{Benchmark, Dataset},
    runner::{
        ClientsReport, DuckDbEngine, FlightSqlEngine, Growth, Measurement, Observations, SqlEngine, SuiteOptions,
        Workload, chart, run_clients, run_under,
    },
};
use anyhow::{Context, bail, ensure};
use clap::{
    ValueEnum,
    builder::{EnumValueParser, RangedI64ValueParser},
};

use super::{
    Cluster,
    conditions::{ConditionArgs, program},
    cores,
    engine::{ClusterEngine, NAME},
    parts::Parts,
    with_processes,
};
use crate::{
    commands::connect_args::LoginArgs,
    connection::{Access, Connection},
    local::{ClusterFile, UpOptions},
    output::{Reported, grouped, time},
    tpch::{check_rows, load_through},
    values::{duration, scale},
};

/// In a cluster's directory: the version of the data, once all of it is loaded.
pub(super) const LOADED: &str = "loaded";

/// How to run the queries of a benchmark.
#[derive(Debug, clap::Args)]
pub(super) struct SuiteArgs {
    /// Scale factor: 1 is 1 GB of raw TPC data, 10 million events of the shop, or 5 million page views or requests
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    scale: f64,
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
    #[command(flatten)]
    pub(super) conditions: ConditionArgs,
}

/// Where the rows of a cluster come from.
#[derive(Clone, Copy)]
pub(super) enum Tables<'a> {
    Files(&'a Dataset),
    /// Not for `--url`.
    Parts(&'a Parts),
}

/// The run at one scale.
pub(super) struct Outcome {
    pub(super) measured: Measurement,
    concurrent: Option<ClientsReport>,
    /// The peak memory up to the end of the concurrent clients.
    with_clients: Option<Observations>,
    /// Rows of the largest table.
    rows: u64,
}

impl Outcome {
    fn passed(&self) -> bool {
        self.measured.report.failed() == 0 && self.concurrent.as_ref().is_none_or(ClientsReport::passed)
    }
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

/// The queries to run: those `wanted`, or else `all`.
pub(super) fn query_numbers(
    benchmark: Benchmark,
    wanted: &[usize],
    all: RangeInclusive<usize>,
) -> anyhow::Result<Vec<usize>> {
    if let Some(number) = wanted.iter().find(|number| !all.contains(*number)) {
        bail!("there is no {} query {number}: the numbers go from {} to {}", benchmark.title(), all.start(), all.end());
    }
    Ok(if wanted.is_empty() { all.collect() } else { wanted.to_vec() })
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
    Ok(Box::new(engine_of(name, &connection)))
}

/// An engine with the channel and the credentials of a connection.
pub(super) fn engine_of(name: &str, connection: &Connection) -> FlightSqlEngine {
    let (channel, token) = connection.channel_and_token();
    let mut engine = FlightSqlEngine::from_channel(name, channel);
    if let Some(token) = token {
        engine.set_token(token);
    }
    engine
}

/// Whether an earlier run has loaded `data` into the cluster in `dir`. A cluster that holds anything else is removed.
pub(super) fn is_loaded(dir: &Path, data: &Dataset) -> anyhow::Result<bool> {
    let Some(cluster) = ClusterFile::read(dir)? else { return Ok(false) };
    let shown = dir.display();
    ensure!(
        cluster.running().is_empty(),
        "the cluster to reuse is running: stop it with `ancho down --data-dir {shown}`"
    );
    let loaded = fs::read_to_string(dir.join(LOADED)).is_ok_and(|version| version == data.version);
    if !loaded {
        fs::remove_dir_all(dir).with_context(|| format!("remove {shown}"))?;
    }
    Ok(loaded)
}

impl SuiteArgs {
    /// The suite's options at each scale to run, for a benchmark with these query numbers.
    pub(super) fn options(
        &self,
        benchmark: Benchmark,
        numbers: RangeInclusive<usize>,
        verify: bool,
    ) -> anyhow::Result<Vec<SuiteOptions>> {
        let options = SuiteOptions {
            warmup: usize::from(self.warmup),
            repeat: usize::from(self.repeat),
            verify,
            queries: query_numbers(benchmark, &self.queries, numbers)?,
            timeout: self.timeout,
            ..SuiteOptions::new(self.scale, cores())
        };
        // Rounded, because it names directories.
        let larger = SuiteOptions { scale: (self.scale * 1e10).round() / 1e9, ..options.clone() };
        Ok(if self.conditions.growth { vec![options, larger] } else { vec![options] })
    }

    /// Refuses conditions that `other_peers` than DuckDB would not share.
    pub(super) fn check_peers(&self, other_peers: bool) -> anyhow::Result<()> {
        match self.conditions.only_for_duckdb() {
            Some(flag) if other_peers => bail!("{flag} is not supported with other peers than DuckDB"),
            _ => Ok(()),
        }
    }

    /// The `--memory` of all executors together.
    pub(super) fn total_memory(&self) -> Option<u64> {
        self.conditions.memory.map(|bytes| bytes.saturating_mul(u64::from(self.executors)))
    }

    /// Loads the cluster at `--url`, or one that is started in `dir`, and runs the workload on it and on the peers.
    /// `start_peers` gets the data directories of its executors, where they are known.
    pub(super) async fn measure(
        &self,
        dir: &Path,
        tables: Tables<'_>,
        buckets: u32,
        workload: Workload<'_>,
        options: &SuiteOptions,
        start_peers: impl AsyncFnOnce(Vec<PathBuf>) -> anyhow::Result<Vec<Box<dyn SqlEngine>>>,
    ) -> anyhow::Result<Outcome> {
        let data = match tables {
            Tables::Files(data) => data,
            Tables::Parts(parts) => &parts.data,
        };
        if let Some(url) = &self.url {
            let mut engines = vec![loaded_engine(NAME, self.login.access(url)?, data, buckets).await?];
            engines.extend(start_peers(Vec::new()).await?);
            return self.run(data, workload, &mut engines, options).await;
        }
        let (reuse, flags) = (self.conditions.reuse, self.conditions.executor_flags());
        let program = program(self.conditions.binary.as_deref())?;
        let mut up = UpOptions { program: Some(program.clone()), ..self.cluster(dir).options() };
        if reuse {
            up.data_dir = data.dir.with_added_extension(format!("cluster-{}x{buckets}", self.executors));
        }
        let loaded = reuse && is_loaded(&up.data_dir, data)?;
        let mut failed = None;
        let measure = async |url: String, executor_dirs: Vec<PathBuf>| -> anyhow::Result<Outcome> {
            let mut cluster = ClusterEngine::connect(&up, &flags, &url).await?;
            if loaded {
                // Only their load knew the row counts of parts.
                if matches!(tables, Tables::Files(_)) {
                    check_rows(&mut Connection::open(&url).await?, data).await?;
                }
                cluster.run("SELECT 1").await?;
            } else {
                if let Tables::Parts(parts) = tables {
                    parts.append(&mut cluster, &program, &url, buckets).await?;
                } else {
                    loaded_engine(NAME, Access::at(&url), data, buckets).await?;
                }
                write_file(&up.data_dir.join(LOADED), &data.version)?;
                // The load must not count in peak memory, nor warm a cache for the first runs.
                cluster.restart_processes().await?;
            }
            let mut engines: Vec<Box<dyn SqlEngine>> = vec![Box::new(cluster)];
            engines.extend(start_peers(executor_dirs).await?);
            let outcome = self.run(data, workload, &mut engines, options).await?;
            if outcome.passed() {
                return Ok(outcome);
            }
            // An error keeps the cluster's logs.
            failed = Some(outcome);
            Err(Reported.into())
        };
        let result = with_processes(&up, self.keep || reuse, &[], &flags, measure).await;
        failed.map_or(result, Ok)
    }

    pub(super) fn cluster<'a>(&self, dir: &'a Path) -> Cluster<'a> {
        Cluster { dir, executors: usize::from(self.executors), streams: self.streams, keep: self.keep }
    }

    pub(super) async fn run(
        &self,
        data: &Dataset,
        workload: Workload<'_>,
        engines: &mut [Box<dyn SqlEngine>],
        options: &SuiteOptions,
    ) -> anyhow::Result<Outcome> {
        let mut out = io::stdout();
        let conditions = self.conditions.begin(data, engines).await?;
        let measured = run_under(&conditions, workload, engines, options, &mut out).await?;
        let (mut concurrent, mut with_clients) = (None, None);
        if let Some(clients) = self.clients {
            let report =
                run_clients(workload, engines, &measured.report, usize::from(clients), options.timeout).await?;
            let mut peaks = Observations::default();
            for engine in engines.iter() {
                peaks.add_peaks(engine.as_ref());
            }
            write!(out, "\nwith concurrent clients:\n{peaks}{report}")?;
            concurrent = Some(report);
            with_clients = Some(peaks);
        }
        let rows = data.tables.iter().map(|table| table.rows).max().unwrap_or(0);
        Ok(Outcome { measured, concurrent, with_clients, rows })
    }

    /// Reports the growth between two outcomes, writes the files of the last one, and fails if a query did.
    pub(super) fn conclude(&self, benchmark: Benchmark, outcomes: &[Outcome]) -> anyhow::Result<()> {
        #[derive(serde::Serialize)]
        struct Json<'a> {
            #[serde(flatten)]
            report: serde_json::Value,
            #[serde(flatten)]
            measured: &'a Measurement,
            #[serde(skip_serializing_if = "Option::is_none")]
            growth: Option<Growth>,
            #[serde(skip_serializing_if = "Option::is_none")]
            with_clients: Option<&'a Observations>,
        }
        let (last, earlier) = outcomes.split_last().context("nothing was measured")?;
        let report = &last.measured.report;
        let growth = earlier.first().map(|first| Growth::new(first.measured.report.clone(), report, first.rows));
        if let Some(growth) = &growth {
            write!(io::stdout(), "\n{growth}")?;
        }
        if let Some(file) = &self.json {
            let report = serde_json::from_str(&report.to_json(last.concurrent.as_ref())?)?;
            let json = Json { report, measured: &last.measured, growth, with_clients: last.with_clients.as_ref() };
            write_file(file, &(serde_json::to_string_pretty(&json)? + "\n"))?;
        }
        if let Some(file) = &self.chart {
            write_file(file, &chart(report, benchmark, DuckDbEngine::NAME)?)?;
        }
        // The reports say what failed.
        if outcomes.iter().all(Outcome::passed) { Ok(()) } else { Err(Reported.into()) }
    }
}
