//! A run of the storage benchmark: what its sections are given.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener},
    path::PathBuf,
    time::Duration,
};

use ancho_macros::async_trait;
use anyhow::Context;
use serde::Serialize;

use super::{cluster::Loader, sections::Section};
use crate::{
    findings::Findings,
    postgres::{Server, programs},
    runner::FlightSqlEngine,
    tpch::GeneratedData,
};

/// What only the command line tool can do for a run.
#[async_trait(?Send)]
pub trait Host {
    /// Starts a cluster of processes without tables.
    async fn start(&mut self, shape: &ClusterShape) -> anyhow::Result<Cluster>;

    /// Stops all clusters that it has started. After a failure their directories are kept.
    async fn stop(&mut self, failed: bool) -> anyhow::Result<()>;

    /// The files of TPC-H, generated unless they are there.
    async fn tpch(&mut self, scale: f64) -> anyhow::Result<GeneratedData>;
}

/// How a cluster differs from the run's default.
#[derive(Debug, Clone, Default)]
pub struct ClusterShape {
    /// In place of `--executors`.
    pub executors: Option<usize>,
    /// The binary of its nodes, in place of this one.
    pub program: Option<PathBuf>,
    pub scheduler_flags: Vec<String>,
    pub executor_flags: Vec<String>,
}

/// A running cluster. It is stopped when its section ends.
pub struct Cluster {
    /// Its Flight SQL address.
    pub url: String,
    pub executor_dirs: Vec<PathBuf>,
    /// Applies specs.
    pub loader: Box<dyn Loader>,
}

impl Cluster {
    /// Opens a session.
    ///
    /// # Errors
    /// The cluster is not reached.
    pub async fn connect(&self) -> anyhow::Result<FlightSqlEngine> {
        FlightSqlEngine::connect("ancho", &self.url).await
    }
}

/// The flags of a run.
#[derive(Debug, Clone)]
pub struct BenchOptions {
    /// TPC-H's scale factor, which the sizes of all tables follow.
    pub scale: f64,
    pub executors: usize,
    pub cores: usize,
    /// Partitions of each table.
    pub buckets: u32,
    /// How long each rate is measured, except that of single-row inserts.
    pub duration: Duration,
    pub insert_seconds: u64,
    /// The binary of an earlier release.
    pub baseline: Option<PathBuf>,
    /// A directory on the clusters' disk, which the caller removes.
    pub work_dir: PathBuf,
}

/// A run.
pub struct StorageBench {
    pub findings: Findings,
    pub options: BenchOptions,
    host: Box<dyn Host>,
}

impl StorageBench {
    pub fn new(options: BenchOptions, host: Box<dyn Host>) -> Self {
        Self { findings: Findings::default(), options, host }
    }

    /// Runs a section and stops its clusters. A failure goes into the findings.
    pub async fn run(&mut self, section: &Section) {
        let result = (section.run)(self).await;
        let stopped = self.stop(result.is_err()).await;
        self.findings.check(section.name, result.and(stopped));
    }

    /// Stops the clusters that are running.
    ///
    /// # Errors
    /// One does not stop, or its directory cannot be removed.
    pub async fn stop(&mut self, failed: bool) -> anyhow::Result<()> {
        self.host.stop(failed).await
    }

    /// Starts a cluster with the default settings.
    ///
    /// # Errors
    /// It does not start.
    pub async fn cluster(&mut self) -> anyhow::Result<Cluster> {
        self.cluster_with(&ClusterShape::default()).await
    }

    /// Starts a cluster. Several may run side by side.
    ///
    /// # Errors
    /// It does not start.
    pub async fn cluster_with(&mut self, shape: &ClusterShape) -> anyhow::Result<Cluster> {
        self.host.start(shape).await
    }

    /// The files of TPC-H at the run's scale.
    ///
    /// # Errors
    /// They cannot be written.
    pub async fn tpch(&mut self) -> anyhow::Result<GeneratedData> {
        self.host.tpch(self.options.scale).await
    }

    /// The rows of a table that has `at_scale_1` rows at scale 1; at least 1,000.
    pub fn rows(&self, at_scale_1: i64) -> i64 {
        ((at_scale_1 as f64 * self.options.scale).round() as i64).max(1_000)
    }

    /// A directory to work in, which is removed after the run.
    ///
    /// # Errors
    /// It cannot be made.
    pub fn dir(&self, name: &str) -> anyhow::Result<PathBuf> {
        let dir = self.options.work_dir.join(name);
        fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
        Ok(dir)
    }

    /// Starts PostgreSQL with further lines for `postgresql.conf`. `None`, and a note, if it is not installed.
    ///
    /// # Errors
    /// It does not start.
    pub async fn postgres(&mut self, settings: &'static str) -> anyhow::Result<Option<Server>> {
        let programs = match programs() {
            Ok(programs) => programs,
            Err(error) => {
                self.findings.note(format!("{error:#}"));
                return Ok(None);
            }
        };
        let port = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?.local_addr()?.port();
        let mut server = tokio::task::spawn_blocking(move || Server::create(programs, port, settings)).await??;
        server.restart().await?;
        Ok(Some(server))
    }

    /// The run's size and its findings.
    ///
    /// # Errors
    /// None that is expected.
    pub fn to_json(&self) -> anyhow::Result<String> {
        #[derive(Serialize)]
        struct Report<'a> {
            scale: f64,
            cores: usize,
            executors: usize,
            #[serde(flatten)]
            findings: &'a Findings,
        }
        let BenchOptions { scale, cores, executors, .. } = self.options;
        Ok(serde_json::to_string_pretty(&Report { scale, cores, executors, findings: &self.findings })?)
    }
}
