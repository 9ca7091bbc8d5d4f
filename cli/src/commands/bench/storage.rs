//! `ancho bench storage`: writes, look-ups and scans beside DuckDB and SQLite, and what each storage feature gains or costs.
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_benchmarks::{
    storage::{self, BenchOptions, ClusterShape, Host, Loader, SECTIONS, StorageBench},
    tpch::{DEFAULT_BUCKETS, GeneratedData},
};
use ancho_macros::async_trait;
use anyhow::{Context, anyhow};
use clap::builder::{PossibleValue, PossibleValuesParser};

use super::{Cluster, OutputArgs, conditions::program, cores, stop_cluster, suite::write_file};
use crate::{
    apply,
    commands::{server::stop_signal, up::report},
    connection::Connection,
    local, tpch,
    values::{duration, scale},
};

/// How to measure.
#[derive(Debug, clap::Args)]
pub struct StorageArgs {
    /// Sections to run; by default all
    #[arg(long, value_delimiter = ',', value_name = "SECTION,…", value_parser = section_names())]
    only: Vec<String>,
    /// Scale factor of all tables: at 1, `lineitem` has 6 million rows
    #[arg(long, value_name = "S", default_value = "0.1", value_parser = scale)]
    pub(super) scale: f64,
    /// Executors of the cluster to start
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u16).range(1..=64))]
    executors: u16,
    /// Partitions of each table
    #[arg(long, value_name = "N", default_value_t = DEFAULT_BUCKETS, value_parser = clap::value_parser!(u32).range(1..=1024))]
    buckets: u32,
    /// How long clients insert single rows
    #[arg(long, value_name = "SECONDS", default_value_t = 5, value_parser = clap::value_parser!(u64).range(1..=600))]
    insert_seconds: u64,
    /// How long each other rate is measured
    #[arg(long, value_name = "TIME", default_value = "6s", value_parser = duration)]
    duration: Duration,
    /// The binary of an earlier release, built with the same profile, that the section `keys` compares with
    #[arg(long, value_name = "FILE")]
    baseline: Option<PathBuf>,
    #[command(flatten)]
    pub(super) output: OutputArgs,
    /// Leave the cluster's directory in place
    #[arg(long)]
    keep: bool,
}

fn section_names() -> PossibleValuesParser {
    PossibleValuesParser::new(SECTIONS.iter().map(|section| PossibleValue::new(section.name).help(section.about)))
}

/// Measures.
///
/// # Errors
/// A section failed; the other sections have run then.
pub(super) async fn run(args: StorageArgs, dir: &Path) -> anyhow::Result<()> {
    let work_dir = dir.join(format!("storage-{}", std::process::id()));
    let executors = usize::from(args.executors);
    let options = BenchOptions {
        scale: args.scale,
        executors,
        cores: cores(),
        buckets: args.buckets,
        duration: args.duration,
        insert_seconds: args.insert_seconds,
        baseline: args.baseline.as_deref().map(|file| program(Some(file))).transpose()?,
        work_dir: work_dir.clone(),
    };
    let host = Processes { dir: dir.to_owned(), executors, keep: args.keep, started: 0, running: Vec::new() };
    let mut bench = StorageBench::new(options, Box::new(host));
    let sections = async {
        for section in SECTIONS {
            if args.only.is_empty() || args.only.iter().any(|name| name == section.name) {
                bench.run(section).await;
            }
        }
    };
    let ended: anyhow::Result<()> = tokio::select! {
        () = sections => Ok(()),
        signal = stop_signal() => signal.and_then(|signal| Err(anyhow!("stopped by {signal} before the end"))),
    };
    let stopped = bench.stop(true).await;
    if !args.keep && work_dir.exists() {
        fs::remove_dir_all(&work_dir).with_context(|| format!("remove {}", work_dir.display()))?;
    }
    ended.and(stopped)?;
    if let Some(file) = &args.output.json {
        write_file(file, &(bench.to_json()? + "\n"))?;
    }
    bench.findings.conclude()
}

/// Starts the sections' clusters as local processes.
struct Processes {
    dir: PathBuf,
    executors: usize,
    keep: bool,
    started: usize,
    /// The directories of the clusters to stop.
    running: Vec<PathBuf>,
}

#[async_trait(?Send)]
impl Host for Processes {
    async fn start(&mut self, shape: &ClusterShape) -> anyhow::Result<storage::Cluster> {
        let executors = shape.executors.unwrap_or(self.executors);
        let mut options = Cluster { dir: &self.dir, executors, streams: None, keep: self.keep }.options();
        options.program.clone_from(&shape.program);
        self.started += 1;
        if self.started > 1 {
            options.data_dir.as_mut_os_string().push(format!("-{}", self.started));
        }
        self.running.push(options.data_dir.clone());
        let up = local::up(&options, false, &shape.scheduler_flags, &shape.executor_flags, &|_| {}).await;
        let cluster = up.map_err(report)?.cluster;
        let url = cluster.flight_urls.first().cloned().context("the cluster has no scheduler")?;
        let executor_dirs = cluster.executors.iter().map(|executor| options.data_dir.join(&executor.name)).collect();
        let loader = Box::new(Applying(Connection::open(&url).await?));
        Ok(storage::Cluster { url, executor_dirs, loader })
    }

    async fn stop(&mut self, failed: bool) -> anyhow::Result<()> {
        let mut result = Ok(());
        while let Some(dir) = self.running.last() {
            result = result.and(stop_cluster(dir, self.keep || failed).await);
            self.running.pop();
        }
        result
    }

    async fn tpch(&mut self, scale: f64) -> anyhow::Result<GeneratedData> {
        tpch::generate(&self.dir.join(format!("tpch-{scale}")), scale).await
    }
}

struct Applying(Connection);

#[async_trait]
impl Loader for Applying {
    async fn apply(&mut self, yaml: &str) -> anyhow::Result<u64> {
        let reply = apply::send(&mut self.0, yaml).await?;
        if let Some(failure) = reply.failures().next() {
            return Err(failure.into());
        }
        Ok(reply.changes.iter().filter_map(|change| change.rows).sum())
    }
}
