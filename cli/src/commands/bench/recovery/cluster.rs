//! Three schedulers and three executors with default settings, which can be killed, frozen and cut off.
use std::{
    path::Path,
    time::{Duration, Instant},
};

use ancho_benchmarks::{namespaces::Namespaces, runner::FlightSqlEngine};
use anyhow::{Context, anyhow, ensure};
use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use super::numbers;
use crate::{
    commands::bench::{Cluster, counters::counter, hosts, nodes, report, settle::PATIENCE, stop_cluster, until_signal},
    connection::Connection,
    local::{self, ClusterFile, UpOptions},
};

/// A node is known by its index, the schedulers first.
const NODES: usize = 6;
pub(super) const EXECUTORS: [usize; 3] = [3, 4, 5];
pub(super) const FAILOVERS: &str = "ancho_failovers_total";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fault {
    Kill,
    Freeze,
    CutOff,
}

pub(super) struct Replicated {
    options: UpOptions,
    replicas: u64,
    /// Without it, the nodes are on loopback.
    pub(super) network: anyhow::Result<Namespaces>,
}

impl Replicated {
    /// Starts a cluster, and stops it whatever happens.
    pub(super) async fn with(
        dir: &Path,
        replicas: u64,
        measure: impl AsyncFnOnce(&Self) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let options = Cluster { dir, executors: EXECUTORS.len(), streams: None, keep: false }.options();
        let options = UpOptions { schedulers: 3, streams: None, ..options };
        let cluster = Self { options, replicas, network: Namespaces::new(NODES) };
        cluster.start().await?;
        let measured = until_signal(measure(&cluster)).await;
        // A frozen node would not answer SIGTERM.
        local::down(cluster.dir(), true).await?;
        let removed = stop_cluster(cluster.dir(), measured.is_err()).await;
        measured.and(removed)
    }

    pub(super) fn dir(&self) -> &Path {
        &self.options.data_dir
    }

    /// Starts the nodes that do not run.
    async fn start(&self) -> anyhow::Result<()> {
        let hosts = hosts(self.network.as_ref().ok(), &self.options, &std::env::current_exe()?);
        local::up_on(&hosts, &self.options, false, &[], &[], &|_| {}).await.map(drop).map_err(report)
    }

    fn file(&self) -> anyhow::Result<ClusterFile> {
        ClusterFile::read(self.dir())?.context("the cluster has no cluster.json")
    }

    /// The leader, and its term.
    pub(super) async fn leader(&self) -> anyhow::Result<(usize, u64)> {
        let status = Connection::open(&self.file()?.flight_urls[0]).await?.cluster_status().await?;
        let leaders = status
            .schedulers
            .iter()
            .filter(|s| s.role.as_deref().is_some_and(|role| role.eq_ignore_ascii_case("leader")));
        let leader = leaders.max_by_key(|s| s.term).context("the cluster has no leader")?;
        Ok((leader.node_id as usize - 1, leader.term.context("the leader has no term")?))
    }

    /// The URL of a scheduler that does not lead.
    pub(super) async fn follower(&self) -> anyhow::Result<String> {
        let urls = self.file()?.flight_urls;
        Ok(urls[(self.leader().await?.0 + 1) % urls.len()].clone())
    }

    pub(super) async fn create(&self, sql: &mut FlightSqlEngine, table: &str, columns: &str) -> anyhow::Result<()> {
        create(sql, table, columns, self.replicas).await
    }

    pub(super) fn inject(&self, fault: Fault, node: usize) -> anyhow::Result<()> {
        match fault {
            Fault::Kill => self.signal(node, Signal::SIGKILL),
            Fault::Freeze => self.signal(node, Signal::SIGSTOP),
            Fault::CutOff => {
                let network = self.network.as_ref().map_err(|error| anyhow!("{error:#}"))?;
                let mut others = (0..NODES).filter(|other| *other != node);
                others.try_for_each(|other| network.cut(node, other).and_then(|()| network.cut(other, node)))
            }
        }
    }

    fn signal(&self, node: usize, signal: Signal) -> anyhow::Result<()> {
        Ok(kill(Pid::from_raw(nodes(self.dir())?[node].1.try_into()?), signal)?)
    }

    /// Ends a fault, and waits until all partitions have their replicas.
    pub(super) async fn heal(&self, fault: Fault, node: usize) -> anyhow::Result<()> {
        match fault {
            Fault::Kill => {}
            Fault::Freeze => self.signal(node, Signal::SIGCONT)?,
            Fault::CutOff => self.network.iter().try_for_each(Namespaces::heal)?,
        }
        self.start().await?;
        let mut sql = FlightSqlEngine::connect("ancho", &self.follower().await?).await?;
        let begun = Instant::now();
        while numbers(&mut sql, "SELECT min(replicas) FROM system.partitions").await?[0] < self.replicas {
            ensure!(begun.elapsed() < PATIENCE, "partitions lack replicas after {PATIENCE:?}");
            tokio::time::sleep(Duration::from_millis(250)).await;
        }
        Ok(())
    }

    /// The sum of a counter over its labels and the schedulers.
    pub(super) async fn counter(&self, name: &str) -> anyhow::Result<u64> {
        let urls: Vec<String> =
            self.file()?.schedulers.iter().map(|scheduler| format!("http://{}/metrics", scheduler.metrics)).collect();
        counter(&urls, name).await
    }
}

/// Replaces a table by an empty one, of which each executor leads partitions. It needs a column `k`.
pub(super) async fn create(sql: &mut FlightSqlEngine, table: &str, columns: &str, replicas: u64) -> anyhow::Result<()> {
    sql.update(&format!("DROP TABLE IF EXISTS {table}")).await?;
    let layout = format!("WITH (replicas = {replicas}) PARTITION BY (bucket(6, k))");
    sql.update(&format!("CREATE TABLE {table} ({columns}) {layout}")).await.map(drop)
}
