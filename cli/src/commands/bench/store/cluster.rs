//! A cluster with default settings and a prefix of its own in the store.
use std::time::{Duration, Instant};

use ancho_benchmarks::{clients::expect_integers, runner::FlightSqlEngine, s3::Server};
use anyhow::{Context, ensure};
use serde_json::{Value, json};
use uuid::Uuid;

use super::Setup;
use crate::{
    apply,
    cluster_status::{ClusterStatus, ExecutorStatus},
    commands::{
        bench::{
            Cluster,
            conditions::program,
            counters::{counter, executor_urls},
            nodes,
            settle::{PATIENCE, settle, wait},
            with_processes,
        },
        up::report,
    },
    connection::Connection,
    local::{self, ClusterFile, UpOptions},
};

/// Polling takes CPU time from what is measured.
pub(super) const PAUSE: Duration = Duration::from_millis(50);
const STORE_ONLY_BYTES: &str = "ancho_store_only_bytes";

pub(super) struct Running {
    pub(super) url: String,
    pub(super) sql: FlightSqlEngine,
    pub(super) connection: Connection,
    pub(super) options: UpOptions,
    /// Its prefix, whether or not it uses the store.
    pub(super) location: String,
    executor_flags: Vec<String>,
}

/// Whether a cluster has `runtime.state.location`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Store {
    With,
    Without,
    /// It has one, and runs the binary of `--baseline`.
    OfBaseline,
}

impl Setup<'_> {
    /// Starts a cluster of two executors, and stops it whatever happens.
    pub(super) async fn with_cluster<T>(
        &self,
        store: Store,
        measure: impl AsyncFnOnce(&mut Running) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        self.with_flags(store, &[], measure).await
    }

    /// The same with further flags for the executors.
    pub(super) async fn with_flags<T>(
        &self,
        store: Store,
        flags: &[&str],
        measure: impl AsyncFnOnce(&mut Running) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let flags: Vec<String> = flags.iter().copied().chain(["--metrics-port=0"]).map(str::to_owned).collect();
        let name = format!("cluster-{}", Uuid::new_v4().simple());
        let baseline = self.args.baseline.as_deref().filter(|_| store == Store::OfBaseline);
        let baseline = baseline.map(|binary| program(Some(binary))).transpose()?;
        let options = UpOptions {
            data_dir: self.dir.join(&name),
            program: Some(baseline.unwrap_or_else(|| self.program.clone())),
            ..Cluster { dir: self.dir, executors: 2, streams: None, keep: false }.options()
        };
        let measure = async |url: String, _| {
            let mut cluster = Running {
                sql: FlightSqlEngine::connect("ancho", &url).await?,
                connection: Connection::open(&url).await?,
                url,
                options: options.clone(),
                location: format!("s3://{}/{name}", Server::BUCKET),
                executor_flags: flags.clone(),
            };
            if store != Store::Without {
                let state = json!({ "location": cluster.location, "params": self.params() });
                cluster.apply(&json!({ "runtime": { "state": state } })).await?;
            }
            Box::pin(measure(&mut cluster)).await
        };
        Box::pin(with_processes(&options, false, &[], &flags, measure)).await
    }
}

impl Running {
    pub(super) async fn apply(&mut self, spec: &Value) -> anyhow::Result<()> {
        let reply = apply::send(&mut self.connection, &spec.to_string()).await?;
        reply.failures().next().map_or(Ok(()), |failure| Err(failure.into()))
    }

    /// Creates a table of [`select_rows`] with a primary key.
    pub(super) async fn create(&mut self, table: &str, rows: i64) -> anyhow::Result<()> {
        self.sql.update(&format!("CREATE TABLE {table} (k BIGINT PRIMARY KEY, v BIGINT, token TEXT)")).await?;
        let inserted = self.sql.update(&format!("INSERT INTO {table} {}", select_rows(rows))).await?;
        ensure!(inserted == rows, "{inserted} of {rows} rows were inserted");
        Ok(())
    }

    /// Waits until tables have spread and compaction has ended.
    pub(super) async fn settle(&self) -> anyhow::Result<()> {
        let pids: Vec<u32> = nodes(&self.options.data_dir)?.into_iter().map(|(_, pid)| pid).collect();
        settle(&self.url, &pids).await
    }

    /// Starts further executors, and waits until each has half of an even share by `weight` and no copy is under way.
    pub(super) async fn grow_to(&mut self, executors: usize, weight: fn(&ExecutorStatus) -> u64) -> anyhow::Result<()> {
        self.options.executors = executors;
        local::up(&self.options, false, &[], &self.executor_flags, &|_| {}).await.map_err(report)?;
        self.wait("all executors have their share", |status| {
            let all: u64 = status.up_executors().map(weight).sum();
            let partitions: u64 = status.tables.iter().map(|table| table.partitions).sum();
            // Executors count the partitions of a table's next layout too, before it has the rows.
            partitions >= executors as u64
                && status.up_executors().filter(|own| 2 * weight(own) * executors as u64 >= all).count() == executors
                && status.moves.iter().all(|moving| moving.phase == "leaving")
        })
        .await
    }

    /// The ID of an executor, counted from 1.
    pub(super) async fn executor_id(&mut self, number: usize) -> anyhow::Result<String> {
        let file = ClusterFile::read(&self.options.data_dir)?.context("the cluster has no cluster.json")?;
        let url = format!("http://{}", file.executors[number - 1].address);
        let status = self.connection.cluster_status().await?;
        let found = status.up_executors().find(|executor| executor.url == url);
        Ok(found.with_context(|| format!("executor-{number} is not up"))?.id.clone())
    }

    /// A counter of the executor that was started last.
    pub(super) async fn counter_of_last(&self, name: &str) -> anyhow::Result<u64> {
        let last = executor_urls(&self.options.data_dir, self.options.executors)?.pop();
        counter(last.as_slice(), name).await
    }

    /// The bytes of the data files that are not whole on the disks of the first `executors`.
    pub(super) async fn store_only_bytes(&self, executors: usize) -> anyhow::Result<u64> {
        counter(&executor_urls(&self.options.data_dir, executors)?, STORE_ONLY_BYTES).await
    }

    /// Waits until the first `executors` have all their data files on disk.
    pub(super) async fn until_filled(&self, executors: usize) -> anyhow::Result<()> {
        self.wait_for_disks("the disks are filled", executors, |bytes| bytes == 0).await
    }

    /// Waits until at least half of all bytes are only in the store, and the cluster has settled.
    pub(super) async fn until_evicted(&mut self) -> anyhow::Result<()> {
        self.settle().await?;
        let all = self.table_bytes().await?;
        self.wait_for_disks("files are evicted", self.options.executors, |bytes| bytes >= all / 2).await?;
        self.settle().await
    }

    async fn wait_for_disks(&self, what: &str, executors: usize, is_there: impl Fn(u64) -> bool) -> anyhow::Result<()> {
        let begun = Instant::now();
        while !is_there(self.store_only_bytes(executors).await?) {
            ensure!(begun.elapsed() < PATIENCE, "waited {PATIENCE:?} in vain until {what}");
            tokio::time::sleep(PAUSE).await;
        }
        Ok(())
    }

    pub(super) async fn table_bytes(&mut self) -> anyhow::Result<u64> {
        Ok(self.connection.cluster_status().await?.tables.iter().map(|table| table.bytes).sum())
    }

    pub(super) async fn wait(&mut self, what: &str, is_there: impl Fn(&ClusterStatus) -> bool) -> anyhow::Result<()> {
        wait(&mut self.connection, PAUSE, what, is_there).await
    }
}

/// The keys `0..rows`, which are stored in about 25 bytes a row.
pub(super) fn select_rows(rows: i64) -> String {
    format!("SELECT value AS k, 2 * value AS v, md5(CAST(value AS TEXT)) AS token FROM range(0, {rows}) AS r(value)")
}

/// Reads every partition of a table of [`select_rows`], and checks the answer.
pub(super) async fn check_all(sql: &mut FlightSqlEngine, table: &str, rows: i64) -> anyhow::Result<()> {
    let query = format!("SELECT count(*), CAST(sum(v) AS BIGINT) FROM {table} WHERE v = 2 * k");
    expect_integers(sql, &query, &[rows, rows * (rows - 1)]).await
}
