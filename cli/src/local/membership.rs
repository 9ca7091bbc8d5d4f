//! Which nodes of `cluster.json` the cluster does not admit: removed schedulers, and executors that wait for a restore.
use std::{fmt, fs, path::Path};

use serde_json::Value;

use super::file::{ClusterFile, ExecutorEntry};
use crate::{cluster_status::ClusterStatus, connection::Connection, output::program};

/// The nodes run, but serve nothing until the cluster is restored through this URL.
#[derive(Debug)]
pub(super) struct NeedsRestore(String);

impl fmt::Display for NeedsRestore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the executors have seen a cluster state that the schedulers do not have; the nodes are left running: run \
             `{} cluster restore --url {}`",
            program(),
            self.0
        )
    }
}

impl std::error::Error for NeedsRestore {}

/// The first status that a majority confirms, and the URL that gave it.
async fn confirmed_status(cluster: &ClusterFile) -> Option<(ClusterStatus, String)> {
    for scheduler in cluster.schedulers.iter().filter(|s| s.process.is_alive()) {
        let url = format!("grpc://{}", scheduler.flight);
        if let Ok(mut connection) = Connection::open(&url).await
            && let Ok(status) = connection.cluster_status().await
            && status.has_leader()
        {
            return Some((status, url));
        }
    }
    None
}

/// Names of the schedulers that are no longer members; `None` while no majority answers.
pub(super) async fn removed_schedulers(cluster: &ClusterFile) -> Option<Vec<String>> {
    let (status, _) = confirmed_status(cluster).await?;
    let removed = cluster.schedulers.iter().filter(|s| status.schedulers.iter().all(|m| m.node_id != s.node_id));
    Some(removed.map(|s| s.name.clone()).collect())
}

/// The cluster without these schedulers. Not to be written: `down` must still find their processes.
pub(super) fn without(cluster: &ClusterFile, removed: &[String]) -> ClusterFile {
    let members = cluster.schedulers.iter().filter(|s| !removed.contains(&s.name));
    ClusterFile::new(members.cloned().collect(), cluster.executors.clone())
}

/// Whether executors wait for `ancho cluster restore`.
pub(super) async fn needs_restore(dir: &Path, cluster: &ClusterFile) -> Option<NeedsRestore> {
    let (status, url) = confirmed_status(cluster).await?;
    let behind = status.unserved.iter().any(|partition| partition.why.contains("`ancho cluster restore`"));
    // The status of schedulers that start empty does not list the executors that they keep out.
    let lost = status.tables.is_empty() && cluster.executors.iter().any(|e| is_of_another_cluster(dir, e, &status));
    (behind || lost).then_some(NeedsRestore(url))
}

fn is_of_another_cluster(dir: &Path, executor: &ExecutorEntry, status: &ClusterStatus) -> bool {
    let Ok(bytes) = fs::read(dir.join(&executor.name).join("executor.json")) else { return false };
    let identity: Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let known = status.executors.iter().any(|e| identity["executor_id"].as_str() == Some(e.id.as_str()));
    let other = identity["cluster_id"].as_str().is_some_and(|id| id != status.cluster_id);
    other && !known && !status.cluster_id.is_empty()
}
