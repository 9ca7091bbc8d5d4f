//! Rolls a running local cluster to another binary, one node at a time.
//!
//! A node's new binary is recorded only once the cluster is healthy with it. So a failed step and an interrupted run have
//! one remedy: start what is down or unproved on its recorded binary.
use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use ancho_core::release::ClusterVersion;
use anyhow::{Context, bail, ensure};
use serde::Deserialize;

use super::{
    DirectoryLock, How, StartFailure,
    file::ClusterFile,
    health::{connect, wait_healthy, wait_known_down},
    launch::{Binary, Launches},
    membership, ready,
    start::{spawn_all, spawn_one},
    stop,
};
use crate::version::BinaryVersion;

/// The part of the reply to `ancho.upgrade_status` that matters here.
#[derive(Deserialize)]
struct UpgradeStatus {
    cluster_version: ClusterVersion,
}

/// What an upgrade did.
pub(crate) struct Upgraded {
    /// Number of nodes that were restarted on the binary.
    pub(crate) restarted: usize,
    /// Unchanged by the upgrade.
    pub(crate) cluster_version: ClusterVersion,
    /// The newest cluster version that the binary supports.
    pub(crate) supported: ClusterVersion,
    /// The flags that lead a client command to the cluster.
    pub(crate) client_flags: String,
}

/// Restarts every node that does not run `binary` yet: executors, then followers, then the leader. `timeout` limits each wait.
pub(crate) async fn upgrade(
    dir: &Path,
    binary: &Path,
    timeout: Duration,
    tell: &(dyn Fn(&str) + Sync),
) -> anyhow::Result<Upgraded> {
    let version = BinaryVersion::of(binary).await?;
    let target = Binary::at(binary);
    let dir = fs::canonicalize(dir).with_context(|| format!("find {}", dir.display()))?;
    let _lock = DirectoryLock::take(&dir)?;
    let cluster =
        ClusterFile::read(&dir)?.with_context(|| format!("{} holds no cluster of `ancho up`", dir.display()))?;
    let mut removed = ready::removed_schedulers(&cluster).await;
    removed.extend(membership::removed_executors(&dir, &cluster).await.unwrap_or_default());
    let mut roll = Roll { launches: Launches::read(&dir)?, dir, cluster, removed, timeout, tell };
    roll.check_can_roll(binary)?;
    for lost in roll.launches.save_replaced_binaries(&roll.dir) {
        tell(&format!("warning: {} was replaced and cannot be saved; a failed node cannot go back", lost.display()));
    }
    roll.launches.write(&roll.dir)?;
    roll.restore().await?;

    let mut connection = connect(&roll.members()).await?;
    let reply = connection.act("ancho.upgrade_status", Vec::new()).await?;
    let UpgradeStatus { cluster_version } = serde_json::from_slice(&reply).context("read the upgrade status")?;
    let client_flags = roll.cluster.client_flags(connection.url());
    drop(connection);
    ensure!(
        cluster_version >= version.cluster_versions.min.min(ClusterVersion::V4),
        "the cluster is at version {cluster_version}, from which it cannot be rolled to {binary}: stop it once with \
         `ancho down --data-dir {dir}`, then start it with `ancho up --data-dir {dir} --binary {binary}` and its former \
         flags, which raises the version for good",
        dir = roll.dir.display(),
        binary = binary.display(),
    );
    version.cluster_versions.check(&binary.display().to_string(), cluster_version)?;

    roll.launches.pinned = true;
    // Removed nodes are not restarted, and a later `up` must not need their former binary.
    for name in &roll.removed {
        if let Some(launch) = roll.launches.nodes.get_mut(name) {
            launch.binary = target.clone();
        }
    }
    roll.launches.write(&roll.dir)?;
    let mut restarted = 0;
    while let Some(name) = roll.next(&target).await? {
        tell(&format!("restarting {name}"));
        if let Err(error) = roll.step(&name, &target).await {
            return Err(roll.go_back(&name, error).await);
        }
        restarted += 1;
    }
    Ok(Upgraded { restarted, cluster_version, supported: version.cluster_versions.max, client_flags })
}

struct Roll<'a> {
    dir: PathBuf,
    cluster: ClusterFile,
    /// Names of the nodes that are no longer members.
    removed: Vec<String>,
    launches: Launches,
    timeout: Duration,
    tell: &'a (dyn Fn(&str) + Sync),
}

impl Roll<'_> {
    fn members(&self) -> ClusterFile {
        membership::without(&self.cluster, &self.removed)
    }

    fn check_can_roll(&mut self, binary: &Path) -> anyhow::Result<()> {
        let (dir, binary) = (self.dir.display(), binary.display());
        let up = format!("`ancho up --data-dir {dir} --binary {binary}`");
        ensure!(!self.cluster.running().is_empty(), "nothing runs in {dir}: start the cluster with {up}");
        for (name, mark) in self.cluster.processes_mut() {
            // A run that was interrupted may have written `cluster.json` but not yet the record.
            let launch = self.launches.nodes.get(name);
            let recorded = launch.is_some_and(|l| l.on_trial || l.process == *mark || !mark.is_alive());
            ensure!(
                recorded,
                "{name} was started by a release without rolling upgrades: stop the cluster once with \
                 `ancho down --data-dir {dir}`, then start it with {up} and its former flags"
            );
        }
        Ok(())
    }

    /// Brings every node up on its recorded binary, and waits for health.
    async fn restore(&mut self) -> anyhow::Result<()> {
        let unproved: Vec<String> =
            self.launches.nodes.iter().filter(|(_, launch)| launch.on_trial).map(|(name, _)| name.clone()).collect();
        for name in &unproved {
            self.stop(name).await?;
        }
        let down = self.cluster.processes_mut().filter(|(_, mark)| !mark.is_alive());
        let down: Vec<String> =
            down.map(|(name, _)| name.to_owned()).filter(|name| !self.removed.contains(name)).collect();
        for name in &down {
            (self.tell)(&format!("starting {name} on its former binary"));
        }
        let mut spawned = Vec::new();
        spawn_all(&self.dir, &down, &mut self.cluster, &mut self.launches, &mut spawned)?;
        wait_healthy(&self.members(), &spawned, self.timeout).await
    }

    /// The next node to restart. The leader comes last, so that leadership moves once.
    async fn next(&self, target: &Binary) -> anyhow::Result<Option<String>> {
        let is_due = |name: &str| self.launches.nodes.get(name).is_some_and(|launch| launch.binary != *target);
        if let Some(executor) = self.cluster.executors.iter().find(|e| is_due(&e.name)) {
            return Ok(Some(executor.name.clone()));
        }
        let status = connect(&self.members()).await?.cluster_status().await?;
        let leader = status.schedulers.iter().find(|s| s.role.as_deref() == Some("leader")).map(|s| s.node_id);
        let due = self.cluster.schedulers.iter().filter(|s| is_due(&s.name));
        Ok(due.min_by_key(|s| Some(s.node_id) == leader).map(|s| s.name.clone()))
    }

    async fn step(&mut self, name: &str, target: &Binary) -> anyhow::Result<()> {
        // Before the signal: a later run must not take a process that is stopping for a healthy one.
        if let Some(launch) = self.launches.nodes.get_mut(name) {
            launch.on_trial = true;
        }
        self.launches.write(&self.dir)?;
        self.stop(name).await?;
        wait_known_down(&self.members(), name, self.timeout).await?;
        let spawned = spawn_one(&self.dir, name, Some(&target.path), &mut self.cluster, &mut self.launches)?;
        wait_healthy(&self.members(), &[spawned], self.timeout).await?;
        if let Some(launch) = self.launches.nodes.get_mut(name) {
            launch.binary = target.clone();
            launch.on_trial = false;
        }
        self.launches.write(&self.dir)
    }

    /// Undoes a failed step, and adds the outcome to its error.
    async fn go_back(&mut self, name: &str, error: anyhow::Error) -> anyhow::Error {
        let outcome = match self.restore().await {
            Ok(()) => format!("{name} runs its former binary again"),
            Err(again) => format!("going back to its former binary failed too ({again:#})"),
        };
        let StartFailure { summary, log } = error
            .downcast::<StartFailure>()
            .unwrap_or_else(|other| StartFailure { summary: format!("{other:#}"), log: None });
        StartFailure { summary: format!("the upgrade stopped at {name}: {summary}; {outcome}"), log }.into()
    }

    async fn stop(&mut self, name: &str) -> anyhow::Result<()> {
        let stopped = stop::stop(&mut self.cluster, Some(&[name]), false).await;
        self.cluster.write(&self.dir)?;
        match stopped.first().map(|process| &process.how) {
            Some(How::Not(reason)) => bail!("{name} cannot be stopped: {reason}"),
            Some(How::KilledAfterWaiting) => {
                (self.tell)(&format!("warning: {name} did not stop in time and was killed"))
            }
            _ => {}
        }
        Ok(())
    }
}
