//! DuckDB as a peer: a Python child process over its own native database file.

use super::embedded::{Embedded, Program};
use super::engine::{ConcurrentRun, SqlEngine, TimedResult};
use super::mixed::{MixedLoad, MixedRun};
use crate::dataset::{Benchmark, Dataset};
use crate::python::PythonEnv;
use ancho_macros::async_trait;
use anyhow::Context;
use arrow::record_batch::RecordBatch;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

/// The program of the child process; its protocol is described at its top.
const SCRIPT: &str = concat!(
    include_str!("../../python/serve.py"),
    include_str!("../../python/clients.py"),
    include_str!("../../python/duckdb_peer.py")
);

/// Where TPC-DS depends on the dialect, DuckDB follows Ancho: `/` truncates integers, and NULL sorts as the largest value.
const TPCDS_SETTINGS: &[&str] =
    &["SET integer_division = true", "SET default_null_order = 'nulls_last_on_asc_first_on_desc'"];

/// A running DuckDB with the tables loaded. Dropping it ends the process.
pub struct DuckDbEngine {
    database: Embedded,
    file: PathBuf,
    /// Holds `file`, if that is a copy.
    scratch: Option<TempDir>,
}

impl DuckDbEngine {
    /// Its name in reports.
    pub const NAME: &'static str = "duckdb";

    /// Starts DuckDB with `threads` threads on the database file `database`, and loads the generated
    /// Parquet files into it unless that has been done before. A query is interrupted after `timeout`.
    ///
    /// # Errors
    /// When the interpreter does not start, lacks the packages, or the loaded tables have other row
    /// counts than the generated ones.
    pub async fn start(
        python: &PythonEnv,
        database: &Path,
        data: &Dataset,
        threads: usize,
        timeout: Option<Duration>,
    ) -> anyhow::Result<Self> {
        let settings: &[&str] = match data.benchmark {
            Benchmark::Tpch | Benchmark::Events => &[],
            Benchmark::Tpcds => TPCDS_SETTINGS,
        };
        let program = Program { title: "DuckDB", python, script: SCRIPT, settings };
        let started = Embedded::start(&program, database, data, threads, timeout).await?;
        Ok(Self { database: started, file: database.to_owned(), scratch: None })
    }

    /// Restarts with a limit on memory, and with `scratch` on a temporary copy of the file, which may be written to.
    ///
    /// # Errors
    /// When the file cannot be copied or opened.
    pub async fn restart_with(&mut self, memory_bytes: Option<u64>, scratch: bool) -> anyhow::Result<()> {
        if let Some(bytes) = memory_bytes {
            self.database.add_setting(format!("SET memory_limit = '{bytes}B'"));
        }
        if scratch {
            let dir = tempfile::tempdir_in(self.file.parent().context("the database has no directory")?)?;
            let copy = self.scratch.insert(dir).path().join("scratch.duckdb");
            std::fs::copy(&self.file, &copy).with_context(|| format!("copy {}", self.file.display()))?;
            self.file = copy;
        }
        self.restart_processes().await
    }

    /// DuckDB's version.
    pub fn version(&self) -> &str {
        self.database.version()
    }
}

#[async_trait]
impl SqlEngine for DuckDbEngine {
    fn name(&self) -> &str {
        Self::NAME
    }

    fn is_independent(&self) -> bool {
        true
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

    async fn run_update(&mut self, sql: &str) -> anyhow::Result<i64> {
        self.database.update(sql).await
    }

    async fn run_mixed(&mut self, load: &MixedLoad) -> anyhow::Result<MixedRun> {
        self.database.run_mixed(load).await
    }

    async fn restart_processes(&mut self) -> anyhow::Result<()> {
        self.database.update("CHECKPOINT").await?;
        self.database.restart(&self.file).await?;
        // Python imports modules for its first result.
        self.run("SELECT 1").await.map(drop)
    }

    fn process_ids(&self) -> Vec<(String, u32)> {
        self.database.pid().map(|pid| (Self::NAME.to_owned(), pid)).into_iter().collect()
    }

    fn stored_paths(&self) -> Vec<PathBuf> {
        vec![self.file.clone()]
    }
}
