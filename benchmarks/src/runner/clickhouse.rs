//! ClickHouse as a peer: the PyPI package `chdb` in a Python child process, over MergeTree tables.

use super::embedded::{Embedded, Program};
use super::engine::{ConcurrentRun, SqlEngine, TimedResult};
use crate::dataset::Dataset;
use crate::python::PythonEnv;
use ancho_macros::async_trait;
use anyhow::Context;
use arrow::record_batch::RecordBatch;
use std::path::{Path, PathBuf};
use std::time::Duration;

const SCRIPT: &str = concat!(
    include_str!("../../python/serve.py"),
    include_str!("../../python/clients.py"),
    include_str!("../../python/clickhouse_peer.py")
);

const REQUIREMENTS: &str = include_str!("../../python/clickhouse-requirements.txt");

/// A running ClickHouse with the tables loaded. Dropping it ends the process.
///
/// Its answers never judge Ancho's: its decimal arithmetic is not that of standard SQL.
pub struct ClickHouseEngine {
    database: Embedded,
    dir: PathBuf,
}

impl ClickHouseEngine {
    /// Installs `chdb` on first use, starts it with `threads` threads per query on the folder `database`, and loads
    /// `data` unless that has been done before. A query is interrupted after `timeout`.
    ///
    /// # Errors
    /// When the package cannot be installed or started, or the tables cannot be loaded in full.
    pub async fn start(database: &Path, data: &Dataset, threads: usize, timeout: Duration) -> anyhow::Result<Self> {
        let install = || PythonEnv::ensure_cached("python-clickhouse", REQUIREMENTS);
        let python = tokio::task::spawn_blocking(install).await.context("prepare Python")??;
        let program = Program { title: "ClickHouse", python: &python, script: SCRIPT, settings: &[] };
        let started = Embedded::start(&program, database, data, threads, Some(timeout)).await?;
        Ok(Self { database: started, dir: database.to_owned() })
    }
}

#[async_trait]
impl SqlEngine for ClickHouseEngine {
    fn name(&self) -> &str {
        "clickhouse"
    }

    async fn run(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        Ok(self.run_timed(sql).await?.batches)
    }

    async fn run_timed(&mut self, sql: &str) -> anyhow::Result<TimedResult> {
        self.database.run_timed(sql).await
    }

    async fn run_concurrently(&mut self, scripts: &[Vec<String>]) -> anyhow::Result<ConcurrentRun> {
        self.database.run_concurrently(scripts).await
    }

    /// ClickHouse reports no row count, so it is always 0.
    async fn run_update(&mut self, sql: &str) -> anyhow::Result<i64> {
        self.database.update(sql).await
    }

    async fn restart_processes(&mut self) -> anyhow::Result<()> {
        self.database.restart(&self.dir).await?;
        // Python imports modules for its first result.
        self.run("SELECT 1").await.map(drop)
    }
}
