//! Which nodes of `cluster.json` the cluster does not admit: removed ones, and executors that wait for a restore.
use std::{fmt, fs, path::Path};

use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;

use super::file::{ClusterFile, ExecutorEntry};
use crate::{cluster_status::ClusterStatus, output::program};

/// The nodes run, but serve nothing until the cluster is restored. Holds the flags that lead a client to it.
#[derive(Debug)]
pub(super) struct NeedsRestore(pub(super) String);

impl fmt::Display for NeedsRestore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the executors have seen a cluster state that the schedulers do not have; the nodes are left running: run \
             `{} cluster restore {}`, adding `--from LOCATION` if the schedulers' directories were lost",
            program(),
            self.0
        )
    }
}

impl std::error::Error for NeedsRestore {}

/// A status, and the state that it shows.
#[derive(Deserialize)]
struct Confirmed {
    #[serde(flatten)]
    status: ClusterStatus,
    /// `ancho upgrade` also asks release 0.1.0, which does not report it.
    #[serde(default)]
    revision: u64,
    /// Nobody removed these.
    #[serde(default)]
    expired_executors: Vec<String>,
}

/// What an executor's directory says of the cluster that it has joined.
pub(super) struct Joined {
    executor_id: String,
    cluster_id: String,
    revision: u64,
}

impl Joined {
    /// `None` for an executor that runs or is new.
    pub(super) fn of_stopped(dir: &Path, executor: &ExecutorEntry) -> Option<Self> {
        if executor.process.is_alive() {
            return None;
        }
        let read = |file| serde_json::from_slice::<Value>(&fs::read(dir.join(&executor.name).join(file)).ok()?).ok();
        let identity = read("executor.json")?;
        Some(Self {
            executor_id: identity["executor_id"].as_str()?.to_owned(),
            cluster_id: identity["cluster_id"].as_str()?.to_owned(),
            revision: read("seen.json")?["seen"]["revision"].as_u64()?,
        })
    }

    /// New schedulers and those from a backup do not list it either, but a restore needs it.
    fn is_removed(&self, Confirmed { status, revision, expired_executors }: &Confirmed) -> bool {
        status.cluster_id == self.cluster_id
            && *revision > self.revision
            && !expired_executors.contains(&self.executor_id)
            && status.executors.iter().all(|member| member.id != self.executor_id)
    }
}

/// The first status of a running scheduler that is accepted, read as `T`.
pub(super) async fn first_status<T: DeserializeOwned>(
    cluster: &ClusterFile,
    accept: fn(&ClusterStatus) -> bool,
) -> Option<T> {
    for scheduler in cluster.schedulers.iter().filter(|s| s.process.is_alive()) {
        if let Ok(mut connection) = cluster.connect(&cluster.flight_url(scheduler)).await
            && let Ok(reply) = connection.act("ancho.cluster_status", Vec::new()).await
            && serde_json::from_slice::<ClusterStatus>(&reply).is_ok_and(|status| accept(&status))
        {
            return serde_json::from_slice(&reply).ok();
        }
    }
    None
}

/// Names of the schedulers that are no longer members; `None` while no majority answers.
pub(super) async fn removed_schedulers(cluster: &ClusterFile) -> Option<Vec<String>> {
    let status: ClusterStatus = first_status(cluster, ClusterStatus::has_leader).await?;
    Some(unlisted_schedulers(cluster, &status))
}

/// Names of the schedulers that the status does not list.
pub(super) fn unlisted_schedulers(cluster: &ClusterFile, status: &ClusterStatus) -> Vec<String> {
    let removed = cluster.schedulers.iter().filter(|s| status.schedulers.iter().all(|m| m.node_id != s.node_id));
    removed.map(|s| s.name.clone()).collect()
}

/// Names of the executors that `ancho cluster remove` has retired; `None` while no majority answers.
pub(super) async fn removed_executors(dir: &Path, cluster: &ClusterFile) -> Option<Vec<String>> {
    let confirmed: Confirmed = first_status(cluster, ClusterStatus::has_leader).await?;
    let is_removed =
        |e: &&ExecutorEntry| Joined::of_stopped(dir, e).is_some_and(|joined| joined.is_removed(&confirmed));
    Some(cluster.executors.iter().filter(is_removed).map(|e| e.name.clone()).collect())
}

/// The cluster without these nodes. Not to be written: `down` must still find their processes.
pub(super) fn without(cluster: &ClusterFile, removed: &[String]) -> ClusterFile {
    let members = cluster.schedulers.iter().filter(|s| !removed.contains(&s.name));
    let executors = cluster.executors.iter().filter(|e| !removed.contains(&e.name));
    let mut rest = ClusterFile::new(members.cloned().collect(), executors.cloned().collect());
    rest.postgres_ports.clone_from(&cluster.postgres_ports);
    rest.with_secrets(cluster.secrets().cloned())
}
