//! A local cluster as an engine that can be restarted, and whose processes and files are known.
use std::{path::PathBuf, time::Duration};

use ancho_benchmarks::runner::{ConcurrentRun, FlightSqlEngine, MixedLoad, MixedRun, SqlEngine};
use ancho_macros::async_trait;
use arrow::record_batch::RecordBatch;

use super::nodes;
use crate::{
    commands::up::report,
    connection,
    local::{self, UpOptions},
};

pub(super) const NAME: &str = "ancho";

pub(super) struct ClusterEngine {
    options: UpOptions,
    executor_flags: Vec<String>,
    url: String,
    sql: FlightSqlEngine,
}

impl ClusterEngine {
    /// Connects to the cluster that was started with these options and flags.
    pub(super) async fn connect(options: &UpOptions, executor_flags: &[String], url: &str) -> anyhow::Result<Self> {
        let sql = FlightSqlEngine::from_channel(NAME, connection::channel(url).await?);
        Ok(Self { options: options.clone(), executor_flags: executor_flags.to_vec(), url: url.to_owned(), sql })
    }

    /// The IDs of its processes, the scheduler first.
    pub(super) fn pids(&self) -> Vec<u32> {
        self.process_ids().into_iter().map(|(_, pid)| pid).collect()
    }
}

#[async_trait]
impl SqlEngine for ClusterEngine {
    fn name(&self) -> &str {
        NAME
    }

    async fn run(&mut self, sql: &str) -> anyhow::Result<Vec<RecordBatch>> {
        self.sql.run(sql).await
    }

    async fn planning(&mut self, sql: &str) -> anyhow::Result<Option<Duration>> {
        self.sql.planning(sql).await
    }

    async fn run_concurrently(&mut self, scripts: &[Vec<String>]) -> anyhow::Result<ConcurrentRun> {
        self.sql.run_concurrently(scripts).await
    }

    async fn run_update(&mut self, sql: &str) -> anyhow::Result<i64> {
        self.sql.update(sql).await
    }

    async fn run_mixed(&mut self, load: &MixedLoad) -> anyhow::Result<MixedRun> {
        let mut writer = Self::connect(&self.options, &self.executor_flags, &self.url).await?;
        load.run(&mut self.sql, &mut writer).await
    }

    async fn restart_processes(&mut self) -> anyhow::Result<()> {
        local::down(&self.options.data_dir, false).await?;
        local::up(&self.options, false, &[], &self.executor_flags, &|_: &str| {}).await.map_err(report)?;
        self.sql = FlightSqlEngine::from_channel(NAME, connection::channel(&self.url).await?);
        self.sql.run("SELECT 1").await.map(drop)
    }

    fn process_ids(&self) -> Vec<(String, u32)> {
        nodes(&self.options.data_dir).unwrap_or_default()
    }

    fn stored_paths(&self) -> Vec<PathBuf> {
        (1..=self.options.executors).map(|number| self.options.data_dir.join(format!("executor-{number}"))).collect()
    }
}
