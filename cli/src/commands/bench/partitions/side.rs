//! One of the two clusters, and the operations on its partitioned table.
use std::{path::Path, time::Duration};

use ancho_benchmarks::{clients::expect_integers, runner::FlightSqlEngine};
use anyhow::{Context, ensure};

use crate::{
    cluster_status::ClusterStatus,
    connection::Connection,
    local::{self, UpOptions},
};

/// A status takes time from what is measured, and more with more partitions.
const POLL: Duration = Duration::from_millis(500);
/// In a row. A scheduler that is busy with thousands of partitions may miss one.
const MAX_FAILED_POLLS: u32 = 10;

/// What is done with the table. A restart and a move end with the first right answer from all partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Load,
    FirstQuery,
    WarmQuery,
    Snapshot,
    Restart,
    Move,
}

impl Operation {
    pub(super) const ALL: [Self; 6] =
        [Self::Load, Self::FirstQuery, Self::WarmQuery, Self::Snapshot, Self::Restart, Self::Move];

    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Load => "load",
            Self::FirstQuery => "full query, first run",
            Self::WarmQuery => "full query, second run",
            Self::Snapshot => "snapshot",
            Self::Restart => "restart of all nodes",
            Self::Move => "move of one executor's partitions",
        }
    }
}

pub(super) struct Side {
    pub(super) sql: FlightSqlEngine,
    pub(super) partitions: u32,
    rows: i64,
    options: UpOptions,
    url: String,
}

impl Side {
    pub(super) async fn connect(options: &UpOptions, url: String, partitions: u32, rows: i64) -> anyhow::Result<Self> {
        let sql = FlightSqlEngine::connect("ancho", &url).await?;
        Ok(Self { sql, partitions, rows, options: options.clone(), url })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.options.data_dir
    }

    pub(super) async fn run(&mut self, operation: Operation) -> anyhow::Result<()> {
        match operation {
            Operation::Load => self.load().await,
            Operation::FirstQuery | Operation::WarmQuery => self.query().await,
            Operation::Snapshot => {
                self.sql.update("CREATE SNAPSHOT OF wide").await?;
                expect_integers(&mut self.sql, "SELECT count(*) FROM system.snapshots WHERE table_name = 'wide'", &[1])
                    .await
            }
            Operation::Restart => {
                local::down(&self.options.data_dir, false).await?;
                local::up(&self.options, false, &[], &[], &|_| {}).await?;
                self.sql = FlightSqlEngine::connect("ancho", &self.url).await?;
                wait(&self.url, |status| status.unassigned() == 0).await?;
                self.query().await
            }
            Operation::Move => {
                let mut connection = Connection::open(&self.url).await?;
                let status = connection.cluster_status().await?;
                let drained = status.executors.first().context("no executor")?.id.clone();
                connection.act("ancho.drain", serde_json::json!({ "executor": drained }).to_string()).await?;
                let is_empty =
                    |status: &ClusterStatus| status.executors.iter().any(|e| e.id == drained && e.partitions == 0);
                wait(&self.url, |status| is_empty(status) && status.moves.is_empty()).await?;
                self.query().await
            }
        }
    }

    async fn load(&mut self) -> anyhow::Result<()> {
        let store = self.dir().join("snapshots").display().to_string().replace('\'', "''");
        let options = format!("WITH (durability = 'local', snapshots_location = 'file://{store}')");
        let layout = format!("PARTITION BY (bucket({}, k))", self.partitions);
        self.sql.update(&format!("CREATE TABLE wide (k BIGINT, v BIGINT) {options} {layout}")).await?;
        let rows =
            self.sql.update(&format!("INSERT INTO wide SELECT value, value * 7 FROM range(0, {})", self.rows)).await?;
        ensure!(rows == self.rows, "{rows} rows were loaded instead of {}", self.rows);
        let partitions = "SELECT count(*) FROM system.partitions WHERE table_name = 'wide'";
        expect_integers(&mut self.sql, partitions, &[i64::from(self.partitions)]).await
    }

    async fn query(&mut self) -> anyhow::Result<()> {
        let keys = self.rows * (self.rows - 1) / 2;
        expect_integers(
            &mut self.sql,
            "SELECT count(*), CAST(sum(k) AS BIGINT), CAST(sum(v) AS BIGINT) FROM wide",
            &[self.rows, keys, keys * 7],
        )
        .await
    }
}

async fn wait(url: &str, is_there: impl Fn(&ClusterStatus) -> bool) -> anyhow::Result<()> {
    let mut connection = Connection::open(url).await?;
    let mut failures = 0;
    loop {
        match connection.cluster_status().await {
            Ok(status) if is_there(&status) => return Ok(()),
            Ok(_) => failures = 0,
            Err(_) if failures < MAX_FAILED_POLLS => failures += 1,
            Err(error) => return Err(error.into()),
        }
        tokio::time::sleep(POLL).await;
    }
}
