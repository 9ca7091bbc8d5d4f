//! `ancho bench scale-out`: what further executors bring.
mod clusters;
mod curves;
mod figures;
mod tables;

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    dataset::Benchmark,
    findings::Findings,
    outln,
    runner::SuiteOptions,
    scale_out::{CpuLimit, Curve, ScaleOut, ScaleOutReport, chart, default_quota},
    tpch::{DEFAULT_BUCKETS, GeneratedData, QUERIES},
};
use anyhow::{anyhow, ensure};
use clap::ValueEnum;

use self::clusters::Clusters;
use super::{
    OutputArgs, cores,
    suite::{PeerArgs, bucket_count, query_numbers, write_file},
};
use crate::{
    commands::server::stop_signal,
    tpch,
    values::{bytes, duration, scale},
};

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Scale factor: 1 is 1 GB of raw data
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    scale: f64,
    /// Executors of each cluster to start; the first cluster's time is divided by the last one's
    #[arg(
        long,
        value_name = "N,…",
        value_delimiter = ',',
        default_value = "1,2,4,8",
        value_parser = clap::value_parser!(u16).range(1..=64)
    )]
    executors: Vec<u16>,
    /// Numbers of the queries to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "N,…")]
    queries: Vec<usize>,
    /// Runs per query before the timed ones
    #[arg(long, value_name = "W", default_value_t = 1, value_parser = clap::value_parser!(u16).range(0..=1000))]
    warmup: u16,
    /// Timed runs per query
    #[arg(long, value_name = "R", default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=1000))]
    repeat: u16,
    /// Longest time for one run of a query; then the benchmark fails
    #[arg(long, value_name = "TIME", default_value = "600s", value_parser = duration)]
    timeout: Duration,
    /// Partitions of each large table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
    /// Streams per task of each executor, the same in every cluster
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    streams: u32,
    /// What to measure
    #[arg(long, value_name = "LIST", value_enum, value_delimiter = ',', default_value = "bucketed")]
    measure: Vec<Section>,
    /// Cores of each executor, from 0.01; the scheduler gets twice that. By default the largest cluster gets three
    /// quarters of the machine, up to one core per executor
    #[arg(long, value_name = "CORES", value_parser = quota)]
    quota: Option<f64>,
    /// The cgroup in which to create the nodes' groups; by default that of this process
    #[arg(long, value_name = "DIR")]
    cgroup: Option<PathBuf>,
    /// Pin each executor to a core instead, and model the clusters that have more executors than there are cores
    #[arg(long, conflicts_with_all = ["quota", "cgroup"])]
    no_quota: bool,
    /// Run each node in its own network namespace, and limit what it sends to this many Mbit/s; needs root and iproute2
    #[arg(
        long,
        value_name = "MBIT",
        conflicts_with_all = ["reuse", "peers"],
        value_parser = clap::value_parser!(u32).range(1..=400_000)
    )]
    bandwidth: Option<u32>,
    /// Memory of all executors of a cluster together; by default half of the machine's
    #[arg(long, value_name = "SIZE", value_parser = bytes)]
    total_memory: Option<u64>,
    #[command(flatten)]
    compare: PeerArgs<Peer>,
    /// Keep the loaded clusters in the data directory, and use those that an earlier run kept
    #[arg(long)]
    reuse: bool,
    /// The binary of the clusters' nodes; by default this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// Draw speed-up against executors as SVG into this file
    #[arg(long, value_name = "FILE")]
    chart: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Section {
    /// TPC-H on tables that are bucketed by hand
    Bucketed,
    /// TPC-H with primary keys and no PARTITION BY, loaded on one executor before the others join
    Keyed,
    /// Weak scaling: the last cluster against the first one with the same data per executor
    Weak,
    /// A load of lineitem from an S3 server
    Load,
    /// The busiest of 4 executors' share of a scan, after a plain import
    Share,
    /// TPC-H from plain imports on 4 executors without quotas, beside DuckDB
    Import,
    /// Bytes exchanged by one GROUP BY on the last cluster, at 32 streams and at 2
    Exchange,
    /// The longest write on the last cluster while its table is repartitioned
    Repartition,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Peer {
    /// Trino from conda-forge with a worker for each executor, on the Parquet files; needs micromamba
    Trino,
}

fn quota(text: &str) -> Result<f64, String> {
    let cores = text.parse::<f64>().ok().filter(|cores| (0.01..=1024.0).contains(cores));
    cores.ok_or_else(|| format!("`{text}` is not a quota: write a number of cores from 0.01 to 1024"))
}

impl Args {
    fn sizes(&self) -> impl Iterator<Item = usize> {
        self.executors.iter().copied().map(usize::from)
    }

    fn first_and_last(&self) -> (usize, usize) {
        (self.sizes().next().unwrap_or(1), self.sizes().last().unwrap_or(1))
    }

    /// The first cluster's scale in weak scaling. Rounded, because it names directories.
    fn weak_scale(&self) -> f64 {
        let (first, last) = self.first_and_last();
        (self.scale * first as f64 / last as f64 * 1e9).round() / 1e9
    }

    fn wants(&self, sections: &[Section]) -> bool {
        sections.iter().any(|section| self.measure.contains(section))
    }

    fn check(&self) -> anyhow::Result<()> {
        use Section::{Bucketed, Keyed, Load, Weak};
        ensure!(
            self.bandwidth.is_none() || !self.wants(&[Load]),
            "--bandwidth is not supported with `load`: the S3 server listens on the loopback address"
        );
        ensure!(
            self.chart.is_none() || self.wants(&[Bucketed, Keyed, Load]),
            "--chart needs `bucketed`, `keyed` or `load` in --measure"
        );
        ensure!(
            self.compare.peers.is_empty() || self.wants(&[Bucketed, Keyed]),
            "--peers needs `bucketed` or `keyed` in --measure"
        );
        ensure!(
            self.scale >= 0.01 || !self.wants(&[Keyed]),
            "`keyed` needs --scale 0.01 or more: below that, the generator repeats keys of partsupp"
        );
        if self.wants(&[Weak]) {
            scale(&self.weak_scale().to_string()).map_err(|why| anyhow!("`weak` on the first cluster: {why}"))?;
        }
        Ok(())
    }

    /// Quotas, or else pinning. Quotas that were asked for by a flag have no fallback.
    fn limit(&self, findings: &mut Findings) -> anyhow::Result<CpuLimit> {
        if self.no_quota {
            return Ok(CpuLimit::pinned());
        }
        let largest = self.sizes().max().unwrap_or(1);
        let quota = self.quota.unwrap_or_else(|| default_quota(cores(), largest));
        if quota * largest as f64 > cores() as f64 {
            findings.note(format!("{largest} quotas of {quota} exceed the machine's {} cores", cores()));
        }
        match CpuLimit::quota(self.cgroup.as_deref(), quota) {
            Err(error) if self.quota.is_none() && self.cgroup.is_none() => {
                findings.note(format!("CPU quotas are not available (see --cgroup): {error:#}"));
                Ok(CpuLimit::pinned())
            }
            limit => limit,
        }
    }
}

/// A run. Its sections are in [`curves`] and [`figures`].
struct Bench<'a> {
    args: &'a Args,
    dir: &'a Path,
    data: &'a GeneratedData,
    limit: &'a CpuLimit,
    options: SuiteOptions,
    /// Shared by all layouts, so that they must give the same rows.
    queries: ScaleOut,
    clusters: Clusters,
    cpu: ScaleOutReport,
    curves: Vec<Curve>,
    findings: Findings,
}

#[derive(serde::Serialize)]
struct Json<'a> {
    #[serde(flatten)]
    cpu: serde_json::Value,
    cpu_limit: &'a CpuLimit,
    bandwidth_mbit: Option<u32>,
    curves: &'a [Curve],
    #[serde(flatten)]
    findings: &'a Findings,
}

/// Measures.
///
/// # Errors
/// A cluster cannot be started or loaded, a query failed, or two clusters gave different rows.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    args.check()?;
    let options = SuiteOptions {
        warmup: usize::from(args.warmup),
        repeat: usize::from(args.repeat),
        queries: query_numbers(Benchmark::Tpch, &args.queries, 1..=QUERIES.len())?,
        timeout: args.timeout,
        ..SuiteOptions::new(args.scale, cores())
    };
    let mut findings = Findings::default();
    let (dir, limit) = (args.output.dir()?, args.limit(&mut findings)?);
    let network = args.bandwidth.map_or_else(|| "loopback".to_owned(), |mbit| format!("{mbit} Mbit/s"));
    let conditions = format!("TPC-H at scale {}; {limit}; {network}", args.scale);
    outln!("{conditions}");
    let data = generate(&dir, args.scale).await?;
    let mut bench = Bench {
        args: &args,
        dir: &dir,
        data: &data,
        limit: &limit,
        queries: ScaleOut::new(options.clone()),
        clusters: Clusters::new(&args, &dir)?,
        cpu: ScaleOutReport { scale: args.scale, repeat: options.repeat, clusters: Vec::new() },
        options,
        curves: Vec::new(),
        findings,
    };
    let ended = tokio::select! {
        biased;
        signal = stop_signal() => signal.and_then(|signal| Err(anyhow!("stopped by {signal} before the end"))),
        () = Box::pin(bench.sections()) => Ok(()),
    };
    bench.end("scale-out", ended).await;

    let cpu = serde_json::from_str(&bench.cpu.to_json()?)?;
    let (curves, findings) = (&bench.curves, &bench.findings);
    args.output.write(&Json { cpu, cpu_limit: &limit, bandwidth_mbit: args.bandwidth, curves, findings })?;
    if let Some(file) = args.chart.as_ref().filter(|_| !curves.is_empty()) {
        write_file(file, &chart(curves, &conditions)?)?;
    }
    findings.conclude()
}

async fn generate(dir: &Path, scale: f64) -> anyhow::Result<GeneratedData> {
    tpch::generate(&dir.join(format!("tpch-{scale}")), scale).await
}

impl Bench<'_> {
    async fn sections(&mut self) {
        let args = self.args;
        for section in Section::value_variants().iter().filter(|section| args.measure.contains(section)) {
            let result = match section {
                Section::Bucketed => Box::pin(self.bucketed()).await,
                Section::Keyed => Box::pin(self.keyed()).await,
                Section::Weak => Box::pin(self.weak()).await,
                Section::Load => Box::pin(self.load()).await,
                Section::Share => Box::pin(self.share()).await,
                Section::Import => Box::pin(self.import()).await,
                Section::Exchange => Box::pin(self.exchange()).await,
                Section::Repartition => Box::pin(self.repartition()).await,
            };
            self.end(&format!("{section:?}").to_lowercase(), result).await;
        }
        if args.compare.peers.contains(&Peer::Trino) {
            let result = Box::pin(self.trino()).await;
            self.end("trino", result).await;
        }
    }

    /// Stops a section's cluster. After a failure its logs are kept.
    async fn end(&mut self, section: &str, result: anyhow::Result<()>) {
        let stopped = self.clusters.end(result.is_err()).await;
        self.findings.check(section, result.and(stopped));
    }
}
