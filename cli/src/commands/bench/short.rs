//! `ancho bench short`: look-ups and small writes, beside DuckDB and PostgreSQL.
use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    outln,
    python::PythonEnv,
    short::{DEFAULT_ROWS, ShortBench, ShortOptions},
    tpch::DEFAULT_BUCKETS,
};
use anyhow::{Context, anyhow};
use clap::ValueEnum;

use super::{Cluster, OutputArgs, cores, with_cluster};
use crate::{
    local::ClusterFile,
    tpch,
    values::{duration, scale},
};

/// What a section may take beyond its timed runs.
const PATIENCE: Duration = Duration::from_secs(600);

/// The parts of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Section {
    /// Look-ups by key per second, beside DuckDB
    Lookups,
    /// The time of a look-up through ADBC, in empty Flight calls
    Adbc,
    /// Single-row inserts per second, beside DuckDB
    Inserts,
    /// Bound rows through ADBC, beside their bulk ingestion
    Executemany,
    /// pgbench and COPY, beside PostgreSQL
    Postgres,
    /// The latency of look-ups while TPC-H runs
    Analytics,
    /// Look-ups by key list and by index, without short paths, and beside writers
    Variants,
}

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Sections to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "SECTION,…")]
    only: Vec<Section>,
    /// How long each figure is measured; the whole run takes about 30 times as long
    #[arg(long, value_name = "TIME", default_value = "4s", value_parser = duration)]
    duration: Duration,
    /// Rows of the table of the look-ups
    #[arg(long, value_name = "N", default_value_t = DEFAULT_ROWS, value_parser = clap::value_parser!(i64).range(100..=1_000_000_000))]
    rows: i64,
    /// Scale factor of the TPC-H queries that run beside look-ups: 1 is 1 GB of raw data
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    scale: f64,
    /// Executors of the cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    executors: u16,
    #[command(flatten)]
    output: OutputArgs,
    /// Leave the cluster's directory in place
    #[arg(long)]
    keep: bool,
}

/// Measures.
///
/// # Errors
/// The cluster does not start, or a section failed; the other sections have run then.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let dir = args.output.dir()?;
    let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await?;
    let work_dir = tempfile::tempdir_in(&dir)?;
    let cluster = Cluster { dir: &dir, executors: usize::from(args.executors), streams: None, keep: args.keep };
    let (rows, cores, executors) = (args.rows, cores(), args.executors);
    with_cluster(&cluster, async |url: String, executor_dirs: Vec<PathBuf>| {
        let cluster_dir = executor_dirs.first().and_then(|dir| dir.parent()).context("the cluster has no executor")?;
        let work_dir = work_dir.path().to_owned();
        let options = ShortOptions { url: url.clone(), work_dir, cores, rows, duration: args.duration };
        let mut bench = ShortBench::connect(options, python).await?;
        outln!("{rows} rows, {cores} cores, {executors} executors; Ancho, what it is compared with, ratio, aim");
        let limit = PATIENCE + args.duration * 20;
        for section in Section::value_variants() {
            if args.only.is_empty() || args.only.contains(section) {
                let measuring = Box::pin(measure(&mut bench, *section, &url, cluster_dir, &dir, args.scale));
                let result = tokio::time::timeout(limit, measuring).await;
                let result = result.unwrap_or_else(|_| Err(anyhow!("no end within {limit:?}")));
                bench.findings.check(&format!("{section:?}").to_lowercase(), result);
            }
        }
        args.output.conclude(&bench.findings)
    })
    .await
}

async fn measure(
    bench: &mut ShortBench,
    section: Section,
    url: &str,
    cluster_dir: &Path,
    dir: &Path,
    scale: f64,
) -> anyhow::Result<()> {
    match section {
        Section::Lookups => bench.lookups().await,
        Section::Adbc => bench.adbc_lookups().await,
        Section::Inserts => bench.inserts().await,
        Section::Executemany => bench.executemany().await,
        Section::Postgres => {
            let cluster = ClusterFile::read(cluster_dir)?.context("the cluster has no cluster.json")?;
            let port = cluster.schedulers.first().and_then(|scheduler| cluster.postgres_url(scheduler));
            bench.postgres_and_port(&port.context("the cluster has no PostgreSQL port")?).await
        }
        Section::Analytics => {
            let data = tpch::generate(&dir.join(format!("tpch-{scale}")), scale).await?;
            tpch::load(url, &data, DEFAULT_BUCKETS).await?;
            bench.beside_analytics().await
        }
        Section::Variants => bench.variants().await,
    }
}
