//! `ancho bench dashboard`: short queries beside DuckDB, and beside other work on the same cluster.
use std::{
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    dashboard::{self, DashboardBench, ORDERS, Reference, STAR, Target},
    dataset::Dataset,
    events::{self, Suite},
    findings::Findings,
    outln,
    python::PythonEnv,
    runner::{Conditions, DuckDbEngine, SqlEngine, SuiteOptions, Workload, run_under},
    short::{DEFAULT_ROWS, ShortBench, ShortOptions},
};
use anyhow::{Context, anyhow, ensure};
use clap::ValueEnum;

use super::{
    Cluster, OutputArgs, Stopped, conditions::program, cores, engine::ClusterEngine, import::import, nodes,
    peers::start_duckdb, suite::bucket_count, with_processes,
};
use crate::{
    connection::Connection,
    local::{ClusterFile, UpOptions},
    tpch::check_rows,
    values::{bytes, duration, scale},
};

/// What a section may take beyond its timed runs, up to scale 1.
const TIMEOUT: Duration = Duration::from_secs(1800);

/// The parts of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Section {
    /// Eight shapes with fresh literals, beside DuckDB
    Dashboard,
    /// Two days by three groups, beside DuckDB
    TwoDays,
    /// Joins on twice the executors
    Joins,
    /// Web analytics, beside DuckDB
    Web,
    /// Short statements beside 4 long queries
    Long,
    /// Short statements beside an import
    Import,
    /// Short statements beside 8 queries that want all memory
    Memory,
    /// Long queries alone, beside DuckDB
    Alone,
    /// Prepared look-ups and inserts, beside PostgreSQL
    Prepared,
}

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Sections to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "SECTION,…")]
    only: Vec<Section>,
    /// Scale factor: 1 is 5 million sales, 10 million orders, 5 million page views and 1 million rows to look up
    #[arg(long, value_name = "S", default_value = "1", value_parser = scale)]
    scale: f64,
    /// How long each figure is measured
    #[arg(long, value_name = "TIME", default_value = "15s", value_parser = duration)]
    duration: Duration,
    /// Numbers of the dashboard's concurrent clients
    #[arg(
        long,
        value_name = "N,…",
        value_delimiter = ',',
        default_value = "1,16,128",
        value_parser = clap::value_parser!(u16).range(1..=256)
    )]
    clients: Vec<u16>,
    /// Executors of each cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=32))]
    executors: u16,
    /// The `--memory` of each executor; DuckDB gets their sum
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = bytes)]
    memory: u64,
    /// Partitions of each fact table; by default the import decides
    #[arg(long, value_name = "N", value_parser = bucket_count())]
    buckets: Option<u32>,
    /// The binary of the clusters' nodes; by default this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

/// What all sections share.
struct Setup<'a> {
    args: &'a Args,
    dir: &'a Path,
    program: PathBuf,
    python: PythonEnv,
}

/// Measures.
///
/// # Errors
/// A section failed; the other sections have run then.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let (dir, program) = (args.output.dir()?, program(args.binary.as_deref())?);
    let python = tokio::task::spawn_blocking(|| PythonEnv::ensure(None)).await??;
    let setup = Setup { args: &args, dir: &dir, program, python };
    let (scale, cores, executors, mib) = (args.scale, cores(), args.executors, args.memory >> 20);
    outln!(
        "scale {scale}, {cores} cores, {executors} executors of {mib} MiB; Ancho, what it is compared with, ratio, aim"
    );
    let mut findings = Findings::default();
    for section in Section::value_variants() {
        if args.only.is_empty() || args.only.contains(section) {
            let result = Box::pin(setup.measure(*section, &mut findings)).await;
            if result.as_ref().is_err_and(|error| error.is::<Stopped>()) {
                return result;
            }
            findings.check(&format!("{section:?}").to_lowercase(), result);
        }
    }
    args.output.conclude(&findings)
}

impl Setup<'_> {
    async fn measure(&self, section: Section, findings: &mut Findings) -> anyhow::Result<()> {
        let (scale, executors) = (self.args.scale, usize::from(self.args.executors));
        match section {
            Section::Web => return Box::pin(self.web(findings)).await,
            Section::Prepared => return Box::pin(self.prepared(findings)).await,
            _ => {}
        }
        let directory = self.dir.join(format!("dashboard-{scale}"));
        let data = tokio::task::spawn_blocking(move || dashboard::generate(&directory, scale)).await??;
        let loaded = if section == Section::TwoDays { only(&data, &[ORDERS]) } else { only(&data, &STAR) };
        let reference = Reference::new(self.duckdb(&data).await?);
        let measure = async |target: Target, _: ClusterEngine| -> anyhow::Result<()> {
            let mut bench = DashboardBench { findings, reference, target, duration: self.args.duration };
            Box::pin(self.on_sales(section, &mut bench, &data)).await
        };
        Box::pin(self.with_tables(executors, Some(&loaded), measure)).await
    }

    async fn on_sales(&self, section: Section, bench: &mut DashboardBench<'_>, data: &Dataset) -> anyhow::Result<()> {
        match section {
            Section::Dashboard => {
                let clients: Vec<usize> = self.args.clients.iter().copied().map(usize::from).collect();
                bench.dashboard(&self.python, &clients).await
            }
            Section::TwoDays => bench.two_days(&self.python).await,
            Section::Joins => {
                let (executors, star) = (2 * usize::from(self.args.executors), only(data, &STAR));
                let measure = async |doubled: Target, _: ClusterEngine| bench.joins(&doubled).await;
                Box::pin(self.with_tables(executors, Some(&star), measure)).await
            }
            Section::Long => bench.beside_long_queries().await,
            Section::Import => {
                let url = bench.target.flight_url.clone();
                let step = async |_: usize| import(&self.program, &url, &data.dir, ORDERS, &["--replace"]).await;
                bench.beside_import(step).await?;
                check_rows(&mut Connection::open(&url).await?, data).await
            }
            Section::Memory => bench.beside_large_queries().await,
            Section::Alone => bench.long_alone().await,
            Section::Web | Section::Prepared => Err(anyhow!("{section:?} does not read the sales")),
        }
    }

    /// The suite of `ancho bench events --suite web`.
    async fn web(&self, findings: &mut Findings) -> anyhow::Result<()> {
        let (scale, executors) = (self.args.scale, usize::from(self.args.executors));
        let directory = self.dir.join(format!("events-web-{scale}"));
        let data = tokio::task::spawn_blocking(move || events::generate(Suite::Web, &directory, scale)).await??;
        let queries = Suite::Web.queries().iter().map(|query| query.number).collect();
        let options = SuiteOptions { queries, ..SuiteOptions::new(scale, cores()) };
        let duckdb = self.duckdb(&data).await?;
        let measure = async |_: Target, cluster: ClusterEngine| -> anyhow::Result<()> {
            let mut engines: Vec<Box<dyn SqlEngine>> = vec![Box::new(cluster), Box::new(duckdb)];
            let measured =
                run_under(&Conditions::default(), Workload::Events, &mut engines, &options, &mut io::stderr()).await?;
            ensure!(measured.report.failed() == 0, "{} queries failed", measured.report.failed());
            for ((of, mean), aim) in measured.geometric_means().into_iter().zip([0.8, 1.0]) {
                findings.cost(&format!("web analytics, {of}"), "×", mean, (DuckDbEngine::NAME, 1.0), Some(aim));
            }
            Ok(())
        };
        Box::pin(self.with_tables(executors, Some(&data), measure)).await
    }

    /// The prepared statements of `ancho bench short`.
    async fn prepared(&self, findings: &mut Findings) -> anyhow::Result<()> {
        let rows = (DEFAULT_ROWS as f64 * self.args.scale) as i64;
        let measure = async |target: Target, _: ClusterEngine| -> anyhow::Result<()> {
            let (url, work_dir) = (target.flight_url, self.dir.to_owned());
            let options = ShortOptions { url, work_dir, cores: cores(), rows, duration: self.args.duration };
            let mut bench = ShortBench::connect(options, Ok(self.python.clone())).await?;
            let result = bench.prepared_through_port(&target.postgres_url).await;
            findings.append(bench.findings);
            result
        };
        Box::pin(self.with_tables(usize::from(self.args.executors), None, measure)).await
    }

    fn total_memory(&self) -> u64 {
        self.args.memory.saturating_mul(u64::from(self.args.executors))
    }

    /// Restarted after its load, as the clusters are.
    async fn duckdb(&self, data: &Dataset) -> anyhow::Result<DuckDbEngine> {
        let mut duckdb = start_duckdb(data, &SuiteOptions::new(self.args.scale, cores())).await?;
        duckdb.restart_with(Some(self.total_memory()), false).await?;
        Ok(duckdb)
    }

    /// Measures a new cluster, whose executors share the cores and the memory.
    async fn with_tables(
        &self,
        executors: usize,
        data: Option<&Dataset>,
        measure: impl AsyncFnOnce(Target, ClusterEngine) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let up = UpOptions {
            // A section that fails leaves its directory in place.
            data_dir: self.dir.join(format!("cluster-{}", uuid::Uuid::new_v4().simple())),
            program: Some(self.program.clone()),
            ..Cluster { dir: self.dir, executors, streams: None, keep: false }.options()
        };
        let flags = ["--memory".to_owned(), (self.total_memory() / executors as u64).to_string()];
        let limit = TIMEOUT.mul_f64(self.args.scale.max(1.0)) + self.args.duration * 100;
        let loaded = async |flight_url: String, _: Vec<PathBuf>| -> anyhow::Result<()> {
            let mut engine = ClusterEngine::connect(&up, &flags, &flight_url).await?;
            if let Some(data) = data {
                self.load(&flight_url, data).await?;
                // The load must not warm a cache for the first runs.
                engine.restart_processes().await?;
            }
            let cluster = ClusterFile::read(&up.data_dir)?.context("the cluster has no cluster.json")?;
            let port = cluster.schedulers.first().and_then(|scheduler| cluster.postgres_url(scheduler));
            let postgres_url = port.context("the cluster has no PostgreSQL port")?;
            let pids = nodes(&up.data_dir)?.into_iter().map(|(_, pid)| pid).collect();
            let measuring = Box::pin(measure(Target { flight_url, postgres_url, pids }, engine));
            tokio::time::timeout(limit, measuring).await.unwrap_or_else(|_| Err(anyhow!("no end within {limit:?}")))
        };
        with_processes(&up, false, &[], &flags, loaded).await
    }

    async fn load(&self, url: &str, data: &Dataset) -> anyhow::Result<()> {
        for table in &data.tables {
            let buckets = self.args.buckets.zip(table.bucket_column);
            let partitioning = buckets.map(|(count, column)| format!("--partition-by=bucket({count}, {column})"));
            import(&self.program, url, &data.dir, &table.name, partitioning.as_deref().as_slice()).await?;
        }
        check_rows(&mut Connection::open(url).await?, data).await
    }
}

/// The tables of these names.
fn only(data: &Dataset, names: &[&str]) -> Dataset {
    let tables = data.tables.iter().filter(|table| names.contains(&table.name.as_str())).cloned().collect();
    Dataset { tables, ..data.clone() }
}
