//! The clusters of a run, one at a time, with their CPU limits and their network.
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use ancho_benchmarks::{
    namespaces::Namespaces,
    runner::FlightSqlEngine,
    scale_out::{CpuLimit, Limited, cpu_seconds},
};
use ancho_core::machine::DefaultMemory;
use anyhow::{Context, ensure};

use super::Args;
use crate::{
    commands::{
        bench::{Cluster, command_on, conditions::program, engine::NAME, hosts, nodes, settle::settle, stop_cluster},
        up::report,
    },
    local::{self, ClusterFile, UpOptions},
};

/// Executors of the cluster with plain imports.
pub(super) const IMPORT_EXECUTORS: usize = 4;

pub(super) struct Clusters {
    pub(super) program: PathBuf,
    pub(super) total_memory: u64,
    parent: PathBuf,
    /// With each host's kilobits per second. Host 0 is the scheduler's.
    network: Option<(Namespaces, u32)>,
    /// The current cluster's directory, and whether it stays for other runs.
    current: Option<(PathBuf, bool)>,
    temporary: usize,
    url: String,
    /// The scheduler first.
    pids: Vec<u32>,
    limited: Limited,
}

impl Clusters {
    pub(super) fn new(args: &Args, dir: &Path) -> anyhow::Result<Self> {
        let hosts = 1 + args.sizes().fold(IMPORT_EXECUTORS, usize::max);
        let network = args.bandwidth.map(|mbit| Namespaces::new(hosts).map(|network| (network, mbit * 1000)));
        Ok(Self {
            program: program(args.binary.as_deref())?,
            total_memory: args.total_memory.unwrap_or_else(|| DefaultMemory::shared_by(1, 1).executor),
            parent: dir.to_owned(),
            network: network.transpose().context("--bandwidth needs network namespaces")?,
            current: None,
            temporary: 0,
            url: String::new(),
            pids: Vec::new(),
            limited: Limited::default(),
        })
    }

    /// Ends the current cluster, and chooses the next one's directory: `kept`, or else a temporary one.
    pub(super) async fn select(&mut self, kept: Option<PathBuf>) -> anyhow::Result<PathBuf> {
        self.end(false).await?;
        self.temporary += 1;
        let keep = kept.is_some();
        let dir =
            kept.unwrap_or_else(|| self.parent.join(format!("cluster-{}-{}", std::process::id(), self.temporary)));
        fs::create_dir_all(&dir).with_context(|| format!("create {}", dir.display()))?;
        self.current = Some((dir.clone(), keep));
        Ok(dir)
    }

    /// Starts or restarts the current cluster, without limits.
    pub(super) async fn start(&mut self, executors: usize, streams: u32) -> anyhow::Result<()> {
        self.start_with(executors, streams, &[]).await
    }

    pub(super) async fn start_with(
        &mut self,
        executors: usize,
        streams: u32,
        scheduler_flags: &[String],
    ) -> anyhow::Result<()> {
        self.stop().await?;
        let cluster = Cluster { dir: &self.parent, executors, streams: Some(streams), keep: false };
        let up =
            UpOptions { data_dir: self.dir()?.to_owned(), program: Some(self.program.clone()), ..cluster.options() };
        let memory = ["--memory".to_owned(), (self.total_memory / executors as u64).to_string()];
        let hosts = hosts(self.network.as_ref().map(|(network, _)| network), &up, &self.program);
        let started = local::up_on(&hosts, &up, false, scheduler_flags, &memory, &|_| {}).await.map_err(report)?;
        self.url = started.cluster.flight_urls.first().cloned().context("the cluster has no scheduler")?;
        self.pids = nodes(&up.data_dir)?.into_iter().map(|(_, pid)| pid).collect();
        Ok(())
    }

    async fn stop(&mut self) -> anyhow::Result<()> {
        let lifted = self.enforce(false);
        if let Some((dir, _)) = &self.current {
            local::down(dir, false).await?;
        }
        self.limited = Limited::default();
        lifted
    }

    /// Stops the current cluster. A temporary one is removed, unless it `failed`.
    pub(super) async fn end(&mut self, failed: bool) -> anyhow::Result<()> {
        self.stop().await?;
        match self.current.take() {
            Some((dir, keep)) if failed || !keep => stop_cluster(&dir, failed).await,
            _ => Ok(()),
        }
    }

    pub(super) fn url(&self) -> &str {
        &self.url
    }

    pub(super) async fn sql(&self) -> anyhow::Result<FlightSqlEngine> {
        FlightSqlEngine::connect(NAME, &self.url).await
    }

    /// Prepares the CPU limits, and returns whether the executors still share cores.
    pub(super) fn attach(&mut self, limit: &CpuLimit) -> anyhow::Result<bool> {
        self.limited.attach(limit, &self.pids)?;
        Ok(self.limited.shared)
    }

    /// Enforces or lifts the attached quotas and the bandwidth.
    pub(super) fn enforce(&self, on: bool) -> anyhow::Result<()> {
        match &self.network {
            Some((network, rate)) if on => (0..self.pids.len()).try_for_each(|host| network.slow_down(host, *rate))?,
            Some((network, _)) => network.heal()?,
            None => {}
        }
        self.limited.enforce(on)
    }

    pub(super) fn clocks(&self) -> anyhow::Result<Vec<f64>> {
        self.pids.iter().copied().map(cpu_seconds).collect()
    }

    /// The CPU seconds that each node has used since it had these clocks.
    pub(super) fn used_since(&self, before: &[f64]) -> anyhow::Result<Vec<f64>> {
        Ok(self.clocks()?.iter().zip(before).map(|(after, before)| after - before).collect())
    }

    /// Waits until tables have spread, partitions have moved and compaction has ended.
    pub(super) async fn settle(&self) -> anyhow::Result<()> {
        settle(&self.url, &self.pids).await
    }

    /// The bytes that executors have sent on the open connections to their ports, as the kernel counts them.
    pub(super) fn reply_bytes(&self) -> anyhow::Result<u64> {
        let cluster = ClusterFile::read(self.dir()?)?.context("the cluster has no cluster.json")?;
        let mut bytes = 0;
        for (host, executor) in (1..).zip(&cluster.executors) {
            let (words, address) = (self.command(host, Path::new("ss")), executor.address.to_string());
            let output = Command::new(&words[0]).args(&words[1..]).args(["-Htin", "src", &address]).output();
            let output = output.context("run ss, of the package iproute2")?;
            ensure!(output.status.success(), "ss: {}", String::from_utf8_lossy(&output.stderr));
            let text = String::from_utf8_lossy(&output.stdout);
            let sum = |key: &str| -> u64 {
                text.split_whitespace().filter_map(|word| word.strip_prefix(key)?.parse::<u64>().ok()).sum()
            };
            bytes += sum("bytes_sent:").saturating_sub(sum("bytes_retrans:"));
        }
        Ok(bytes)
    }

    fn dir(&self) -> anyhow::Result<&Path> {
        Ok(&self.current.as_ref().context("no cluster is selected")?.0)
    }

    /// The words that run a program on a host.
    fn command(&self, host: usize, program: &Path) -> Vec<String> {
        match &self.network {
            Some((network, _)) => command_on(network, host, program),
            None => vec![program.display().to_string()],
        }
    }
}
