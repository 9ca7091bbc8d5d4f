//! Which nodes of `cluster.json` the cluster does not admit: removed schedulers, and executors that wait for a restore.
use std::fmt;

use super::file::ClusterFile;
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

/// The first status that a majority confirms.
async fn confirmed_status(cluster: &ClusterFile) -> Option<ClusterStatus> {
    for scheduler in cluster.schedulers.iter().filter(|s| s.process.is_alive()) {
        if let Ok(mut connection) = cluster.connect(&cluster.flight_url(scheduler)).await
            && let Ok(status) = connection.cluster_status().await
            && status.has_leader()
        {
            return Some(status);
        }
    }
    None
}

/// Names of the schedulers that are no longer members; `None` while no majority answers.
pub(super) async fn removed_schedulers(cluster: &ClusterFile) -> Option<Vec<String>> {
    let status = confirmed_status(cluster).await?;
    let removed = cluster.schedulers.iter().filter(|s| status.schedulers.iter().all(|m| m.node_id != s.node_id));
    Some(removed.map(|s| s.name.clone()).collect())
}

/// The cluster without these schedulers. Not to be written: `down` must still find their processes.
pub(super) fn without(cluster: &ClusterFile, removed: &[String]) -> ClusterFile {
    let members = cluster.schedulers.iter().filter(|s| !removed.contains(&s.name));
    ClusterFile::new(members.cloned().collect(), cluster.executors.clone()).with_secrets(cluster.secrets().cloned())
}
