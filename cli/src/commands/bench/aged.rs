//! `ancho bench aged`: keyed tables that are written to, beside DuckDB.
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    aged::{AgedBench, Table},
    findings::Findings,
    out, outln,
    runner::{DuckDbEngine, Observations, SqlEngine},
    tpch::DEFAULT_BUCKETS,
};
use anyhow::{Context, anyhow};
use clap::ValueEnum;
use tokio::time::{sleep, timeout};

use super::{
    Cluster, OutputArgs, Stopped,
    conditions::program,
    cores,
    counters::{counter, executor_urls},
    engine::ClusterEngine,
    import::import,
    peers::{empty_duckdb, quoted},
    settle::settle,
    suite::bucket_count,
    with_processes,
};
use crate::{
    local::UpOptions,
    values::{bytes, duration},
};

/// What a section may take for each 10 million rows, beyond `--settle` and the intervals of its commits.
const TIMEOUT: Duration = Duration::from_secs(3600);
/// The commits of both engines in as many rows, at most.
const COMMITS: u32 = 800;

/// Executors update their counters of compaction every 10 s.
const COUNTER_DELAY: Duration = Duration::from_secs(11);

/// The parts of a run, in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Section {
    /// Queries during and after scattered writes, and what compaction costs
    Queries,
    /// Deletes of few and of many keys
    Deletes,
    /// UPDATE and MERGE of one column of 50
    Updates,
    /// A join and a grouping on long strings
    Spills,
    /// Filtered top-k of whole rows, and the last row of each user
    Top,
}

impl Section {
    fn tables(self) -> &'static [Table] {
        match self {
            Self::Queries | Self::Deletes => &[Table::Orders],
            Self::Updates => &[Table::Wide],
            Self::Spills => &[Table::Texts],
            Self::Top => &[Table::Orders, Table::Wide],
        }
    }
}

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Sections to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "SECTION,…")]
    only: Vec<Section>,
    /// Rows of each table; that of 50 columns has a tenth
    #[arg(
        long,
        value_name = "N",
        default_value_t = 10_000_000,
        value_parser = clap::value_parser!(u64).range(5_000..=1_000_000_000)
    )]
    rows: u64,
    /// Runs of each statement after its first
    #[arg(long, value_name = "R", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=50))]
    repeat: u64,
    /// The time from one commit to the next while queries run beside them
    #[arg(long, value_name = "TIME", default_value = "500ms", value_parser = duration)]
    commit_every: Duration,
    /// The least time that compaction gets after the last write
    #[arg(long, value_name = "TIME", default_value = "6m", value_parser = duration)]
    settle: Duration,
    /// Executors of each cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=32))]
    executors: u16,
    /// The `--memory` of each executor; DuckDB gets their sum
    #[arg(long, value_name = "SIZE", default_value = "1GiB", value_parser = bytes)]
    memory: u64,
    /// Partitions of each table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = bucket_count())]
    buckets: u32,
    /// The binary of the clusters' nodes; by default this one
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Default, serde::Serialize)]
struct Figures {
    #[serde(flatten)]
    findings: Findings,
    /// The runs and processes of each section, by its name.
    sections: BTreeMap<String, Observations>,
}

/// What all sections share.
struct Setup<'a> {
    args: &'a Args,
    dir: &'a Path,
    program: PathBuf,
}

/// Measures.
///
/// # Errors
/// A section failed; the other sections have run then.
pub(super) async fn run(args: Args) -> anyhow::Result<()> {
    let (dir, program) = (args.output.dir()?, program(args.binary.as_deref())?);
    let setup = Setup { args: &args, dir: &dir, program };
    let (rows, cores, executors, mib) = (args.rows, cores(), args.executors, args.memory >> 20);
    outln!(
        "{rows} rows, {cores} cores, {executors} executors of {mib} MiB; Ancho, what it is compared with, ratio, aim"
    );
    let mut figures = Figures::default();
    for section in Section::value_variants() {
        if args.only.is_empty() || args.only.contains(section) {
            let (name, mut observed) = (format!("{section:?}").to_lowercase(), Observations::default());
            let result = Box::pin(setup.measure(*section, &mut figures.findings, &mut observed)).await;
            if result.as_ref().is_err_and(|error| error.is::<Stopped>()) {
                return result;
            }
            out!("{observed}");
            figures.findings.check(&name, result);
            figures.sections.insert(name, observed);
        }
    }
    args.output.write(&figures)?;
    figures.findings.conclude()
}

impl Setup<'_> {
    /// Measures a new cluster and a new DuckDB file.
    async fn measure(
        &self,
        section: Section,
        findings: &mut Findings,
        observed: &mut Observations,
    ) -> anyhow::Result<()> {
        let (args, executors) = (self.args, usize::from(self.args.executors));
        let up = UpOptions {
            // A section that fails leaves its directory in place.
            data_dir: self.dir.join(format!("cluster-{}", uuid::Uuid::new_v4().simple())),
            program: Some(self.program.clone()),
            ..Cluster { dir: self.dir, executors, streams: None, keep: false }.options()
        };
        let flags = ["--memory".to_owned(), args.memory.to_string(), "--metrics-port=0".to_owned()];
        let limit = TIMEOUT.saturating_add(args.commit_every.saturating_mul(COMMITS));
        let limit = limit.saturating_mul(u32::try_from(args.rows.div_ceil(10_000_000))?).saturating_add(args.settle);
        let measure = async |url: String, _: Vec<PathBuf>| -> anyhow::Result<()> {
            let scratch = tempfile::tempdir_in(self.dir).context("create a directory for DuckDB")?;
            let mut duckdb = empty_duckdb(scratch.path(), None).await?;
            let mut ancho = ClusterEngine::connect(&up, &flags, &url).await?;
            for table in section.tables() {
                self.load(*table, scratch.path(), &mut duckdb, &mut ancho, &url).await?;
            }
            settle(&url, &ancho.pids()).await?;
            // The load must not warm a cache, nor count in peak memory or compacted rows.
            ancho.restart_processes().await?;
            duckdb.restart_with(Some(args.memory.saturating_mul(u64::from(args.executors))), false).await?;
            let (rows, repeat, pids) = (args.rows, args.repeat, ancho.pids());
            let mut bench = AgedBench { findings, observed, ancho: &mut ancho, duckdb: &mut duckdb, rows, repeat };
            let measuring = Box::pin(self.on_tables(section, &mut bench, &up, &url, &pids));
            timeout(limit, measuring).await.unwrap_or_else(|_| Err(anyhow!("no end within {limit:?}")))
        };
        with_processes(&up, false, &[], &flags, measure).await
    }

    /// DuckDB computes the rows, and the cluster imports them from a file in `scratch`.
    async fn load(
        &self,
        table: Table,
        scratch: &Path,
        duckdb: &mut DuckDbEngine,
        ancho: &mut ClusterEngine,
        url: &str,
    ) -> anyhow::Result<()> {
        let (name, create, rows) = (table.name(), table.create(self.args.rows), table.first_rows(self.args.rows));
        let dir = scratch.join(name);
        fs::create_dir(&dir).with_context(|| format!("create {}", dir.display()))?;
        let file = quoted(&dir.join("rows.parquet"));
        let script = format!("COPY ({rows}) TO {file}; {create}; INSERT INTO {name} FROM read_parquet({file})");
        duckdb.run_update(&script).await?;
        ancho.run_update(&format!("{create} PARTITION BY (bucket({}, id))", self.args.buckets)).await?;
        import(&self.program, url, scratch, name, &[]).await?;
        fs::remove_dir_all(&dir).with_context(|| format!("remove {}", dir.display()))
    }

    async fn on_tables(
        &self,
        section: Section,
        bench: &mut AgedBench<'_>,
        up: &UpOptions,
        url: &str,
        pids: &[u32],
    ) -> anyhow::Result<()> {
        match section {
            Section::Queries => {
                let changed = bench.scattered_writes(self.args.commit_every).await?;
                sleep(self.args.settle).await;
                settle(url, pids).await?;
                sleep(COUNTER_DELAY).await;
                let urls = executor_urls(&up.data_dir, up.executors)?;
                let compacted = counter(&urls, "cayenne_compaction_rows_total").await?;
                bench.settled(&changed, compacted).await
            }
            Section::Deletes => bench.deletes().await,
            Section::Updates => bench.updates().await,
            Section::Spills => bench.spills().await,
            Section::Top => bench.top_rows().await,
        }
    }
}
