//! A whole cluster in this process, over loopback with the real protocols.
use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use ancho_executor::{Executor, ExecutorHandle, ExecutorOptions};
use ancho_scheduler::{Scheduler, SchedulerHandle, SchedulerOptions};
use anyhow::Context;
use futures::future::try_join_all;
use tempfile::TempDir;

use super::{options::ClusterOptions, wait_serving};
use crate::{client::Client, ports::free_port};

/// What a cluster is made of.
#[derive(Debug, Clone)]
pub struct ClusterBuilder {
    options: ClusterOptions,
    transaction_idle: Duration,
    version_retention: Option<Duration>,
    memory_bytes: u64,
    disk_reserve_bytes: Option<u64>,
    fixes_streams: bool,
    spread_rows: Option<u64>,
}

impl Default for ClusterBuilder {
    fn default() -> Self {
        Self {
            // A debug build on a busy machine may pause for long.
            options: ClusterOptions { session_ttl: Duration::from_secs(30), ..ClusterOptions::default() },
            transaction_idle: Duration::from_secs(300),
            version_retention: None,
            memory_bytes: 0,
            disk_reserve_bytes: None,
            fixes_streams: true,
            spread_rows: None,
        }
    }
}

impl ClusterBuilder {
    /// As the schedulers' `--spread-rows`.
    #[must_use]
    pub fn spread_rows(mut self, rows: u64) -> Self {
        self.spread_rows = Some(rows);
        self
    }

    /// Number of schedulers: 1, 3 or 5.
    #[must_use]
    pub fn schedulers(mut self, n: usize) -> Self {
        self.options.schedulers = n;
        self
    }

    /// Number of executors.
    #[must_use]
    pub fn executors(mut self, n: usize) -> Self {
        self.options.executors = n;
        self
    }

    /// Streams of each executor, of which a query gets as many as it needs.
    #[must_use]
    pub fn executor_streams(self, n: usize) -> Self {
        Self { fixes_streams: false, ..self.streams(n) }
    }

    /// Streams per task of every query.
    #[must_use]
    pub fn streams(mut self, n: usize) -> Self {
        self.options.streams = n;
        self
    }

    /// Memory of each executor in bytes; 0 for the default.
    #[must_use]
    pub fn memory(mut self, bytes: u64) -> Self {
        self.memory_bytes = bytes;
        self
    }

    /// Free bytes of the disk below which executors take no rows.
    #[must_use]
    pub fn disk_reserve(mut self, bytes: u64) -> Self {
        self.disk_reserve_bytes = Some(bytes);
        self
    }

    /// How long a query waits for a partition that nobody serves.
    #[must_use]
    pub fn partition_wait(mut self, wait: Duration) -> Self {
        self.options.partition_wait = wait;
        self
    }

    /// When an open transaction is rolled back that nobody goes on with.
    #[must_use]
    pub fn transaction_idle(mut self, limit: Duration) -> Self {
        self.transaction_idle = limit;
        self
    }

    /// How long executors keep a superseded version that nobody reads.
    #[must_use]
    pub fn version_retention(mut self, time: Duration) -> Self {
        self.version_retention = Some(time);
        self
    }

    /// Starts it and waits until every scheduler sees every executor.
    ///
    /// # Errors
    /// A node does not start, or the cluster is not ready in time.
    pub async fn start(self) -> anyhow::Result<Cluster> {
        let dir = tempfile::Builder::new().prefix("ancho-").tempdir().context("make a folder for the cluster")?;
        let mut options = self.scheduler_options(dir.path())?;
        for options in &mut options {
            options.postgres.address = Some((Ipv4Addr::LOCALHOST, 0).into());
            options.growth.rows = self.spread_rows.unwrap_or(options.growth.rows);
        }
        let schedulers = start_schedulers(&options).await?;
        let urls: Vec<String> = options.iter().map(|o| format!("http://{}", o.internal)).collect();
        let template = ExecutorOptions {
            streams: u32::try_from(self.options.streams)?,
            memory_bytes: self.memory_bytes,
            disk_reserve_bytes: self.disk_reserve_bytes,
            ..ExecutorOptions::new(dir.path(), urls)
        };
        let version_retention = self.version_retention;
        let mut cluster =
            Cluster { options, schedulers, executors: Vec::new(), template, version_retention, started: 0, dir };
        for _ in 0..self.options.executors {
            cluster.start_executor().await?;
        }
        cluster.wait_ready().await?;
        Ok(cluster)
    }

    fn scheduler_options(&self, dir: &Path) -> anyhow::Result<Vec<SchedulerOptions>> {
        let internal = (0..self.options.schedulers).map(|_| loopback()).collect::<anyhow::Result<Vec<_>>>()?;
        let peers: BTreeMap<u64, String> = (1..).zip(internal.iter().map(|a| format!("http://{a}"))).collect();
        (1_u64..)
            .zip(internal)
            .map(|(id, internal)| {
                Ok(SchedulerOptions {
                    data_dir: dir.join(format!("scheduler-{id}")),
                    node_id: Some(id),
                    internal,
                    flight: loopback()?,
                    http: Some(loopback()?),
                    metrics: None,
                    advertise_url: None,
                    peers: peers.clone(),
                    session_ttl: self.options.session_ttl,
                    partition_wait: self.options.partition_wait,
                    failover_after: self.options.failover_after,
                    local_files: vec![dir.join("files")],
                    transaction_idle: self.transaction_idle,
                    streams: self.fixes_streams.then_some(self.options.streams),
                    ..SchedulerOptions::new(dir)
                })
            })
            .collect()
    }
}

/// A running cluster. Its folder goes with it.
pub struct Cluster {
    options: Vec<SchedulerOptions>,
    schedulers: Vec<SchedulerHandle>,
    executors: Vec<ExecutorHandle>,
    template: ExecutorOptions,
    version_retention: Option<Duration>,
    /// Executors that were ever started.
    started: usize,
    dir: TempDir,
}

impl Cluster {
    /// Where the first scheduler serves Flight SQL.
    #[must_use]
    pub fn flight_url(&self) -> String {
        flight_url(&self.options[0])
    }

    /// Where the first scheduler serves HTTP.
    #[must_use]
    pub fn http_address(&self) -> Option<String> {
        self.schedulers.first()?.http_addr().map(|address| address.to_string())
    }

    /// Where the first scheduler serves PostgreSQL clients.
    #[must_use]
    pub fn postgres_url(&self) -> String {
        self.postgres_urls().into_iter().next().unwrap_or_default()
    }

    /// The same for each scheduler.
    #[must_use]
    pub fn postgres_urls(&self) -> Vec<String> {
        let addresses = self.schedulers.iter().filter_map(SchedulerHandle::postgres_addr);
        addresses.map(|address| format!("postgresql://ancho@{address}/ancho")).collect()
    }

    /// A client of the first scheduler.
    ///
    /// # Errors
    /// Never, with the URLs of a cluster.
    pub fn client(&self) -> anyhow::Result<Client> {
        Ok(Client::new(&self.flight_url())?)
    }

    /// A client of each scheduler.
    ///
    /// # Errors
    /// Never, with the URLs of a cluster.
    pub fn clients(&self) -> anyhow::Result<Vec<Client>> {
        self.options.iter().map(|o| Ok(Client::new(&flight_url(o))?)).collect()
    }

    /// Its folder, with the data of every node.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    #[must_use]
    pub fn schedulers(&self) -> &[SchedulerHandle] {
        &self.schedulers
    }

    /// The executors.
    #[must_use]
    pub fn executors(&self) -> &[ExecutorHandle] {
        &self.executors
    }

    /// Adds an executor and waits until every scheduler sees it.
    ///
    /// # Errors
    /// As [`ClusterBuilder::start`].
    pub async fn add_executor(&mut self) -> anyhow::Result<()> {
        self.start_executor().await?;
        self.wait_ready().await
    }

    /// Stops an executor, which the schedulers are told, and forgets it.
    pub async fn stop_executor(&mut self, position: usize) {
        self.executors.remove(position).shutdown().await;
    }

    /// Executors that start from now on copy no more bytes than this in a second.
    pub fn limit_copies(&mut self, rate: Option<u64>) {
        self.template.copy_bytes_per_second = rate;
    }

    async fn start_executor(&mut self) -> anyhow::Result<()> {
        self.started += 1;
        let data_dir = self.dir.path().join(format!("executor-{}", self.started));
        let mut host = ancho_executor::HostOptions::default();
        host.partitions.retention.grace = self.version_retention.unwrap_or(host.partitions.retention.grace);
        let options = ExecutorOptions { data_dir: data_dir.clone(), ..self.template.clone() };
        let started = Executor::start_with(options, host).await;
        self.executors.push(started.with_context(|| format!("start the executor in {}", data_dir.display()))?);
        Ok(())
    }

    /// Stops the schedulers and starts them again on the same data, planning with another number of streams.
    ///
    /// # Errors
    /// As [`ClusterBuilder::start`].
    pub async fn restart_schedulers(&mut self, streams: usize) -> anyhow::Result<()> {
        for scheduler in self.schedulers.drain(..) {
            scheduler.shutdown().await;
        }
        for options in &mut self.options {
            options.streams = Some(streams);
        }
        self.schedulers = start_schedulers(&self.options).await?;
        self.wait_ready().await
    }

    /// Stops all nodes in order.
    ///
    /// # Errors
    /// None at present; a node that cannot stop is told here.
    pub async fn stop(self) -> anyhow::Result<()> {
        for executor in &self.executors {
            executor.shutdown().await;
        }
        for scheduler in self.schedulers {
            scheduler.shutdown().await;
        }
        Ok(())
    }

    async fn wait_ready(&self) -> anyhow::Result<()> {
        for client in self.clients()? {
            wait_serving(&client, self.executors.len()).await?;
        }
        Ok(())
    }
}

fn flight_url(options: &SchedulerOptions) -> String {
    format!("grpc://{}", options.flight)
}

/// Together: the members of a group that forms wait for one another.
async fn start_schedulers(options: &[SchedulerOptions]) -> anyhow::Result<Vec<SchedulerHandle>> {
    let starts = options.iter().map(|options| async {
        let started = Scheduler::start(options.clone()).await;
        started.with_context(|| format!("start scheduler {:?}", options.node_id))
    });
    try_join_all(starts).await
}

fn loopback() -> anyhow::Result<SocketAddr> {
    Ok((Ipv4Addr::LOCALHOST, free_port()?).into())
}
