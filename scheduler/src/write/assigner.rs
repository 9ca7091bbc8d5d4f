//! Routes for the partitions that a write touches: looked up in the state, or created through the replicated log.
use std::time::Duration;

use ancho_control::{raft::RaftNode, sessions::wait_until, state::ClusterState};
use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, TableId},
    partition::{PartitionKey, route::Route},
};
use ancho_exec::plan::{router::PartitionAssigner, write::WriteTarget};
use ancho_macros::async_trait;
use tokio::time::Instant;

use super::target::writable_route;

/// For the streams of a plan that run in this scheduler, wherever the leader is.
#[derive(Debug, Clone)]
pub struct RaftAssigner {
    node: RaftNode,
}

impl RaftAssigner {
    /// Through this node.
    #[must_use]
    pub fn new(node: RaftNode) -> Self {
        Self { node }
    }
}

#[async_trait]
impl PartitionAssigner for RaftAssigner {
    async fn ensure(&self, table: TableId, keys: &[PartitionKey]) -> Result<Vec<Route>> {
        self.node.ensure_few_partitions(table, None, keys.to_vec()).await
    }

    async fn ensure_for(&self, target: &WriteTarget, keys: &[PartitionKey]) -> Result<Vec<Route>> {
        self.node.ensure_few_partitions(target.table_id, Some(target.schema_version), keys.to_vec()).await
    }
}

/// For the only sender of a write. It reads the local state, which is no older than the statement's; the commit checks the routes.
#[derive(Debug)]
pub(super) struct LocalAssigner {
    pub(super) node: RaftNode,
    /// How long a partition that takes no writes is waited for.
    pub(super) wait: Duration,
    /// That of the write.
    pub(super) schema_version: u64,
}

/// The routes of those keys that have a partition.
fn known_routes(
    state: &ClusterState,
    table: TableId,
    schema_version: u64,
    keys: &[PartitionKey],
) -> Result<Vec<Route>> {
    let Some(table) = state.tables.get(&table) else { return Ok(Vec::new()) };
    table.check_routed_at(schema_version)?;
    keys.iter()
        .filter_map(|key| table.partition(key))
        .map(|partition| writable_route(state, table, partition))
        .collect()
}

#[async_trait]
impl PartitionAssigner for LocalAssigner {
    async fn ensure(&self, table: TableId, keys: &[PartitionKey]) -> Result<Vec<Route>> {
        let is_down = |error: &Error| error.kind == ErrorKind::Unavailable;
        let mut known = known_routes(&self.node.state(), table, self.schema_version, keys);
        if !self.wait.is_zero() && known.as_ref().is_err_and(is_down) {
            let is_settled = |state: &ClusterState| {
                known = known_routes(state, table, self.schema_version, keys);
                !known.as_ref().is_err_and(is_down)
            };
            // `known` says why the wait was in vain.
            let _ = wait_until(self.node.watch(), is_settled, Instant::now() + self.wait).await;
        }
        let known = known?;
        if known.len() == keys.len() {
            Ok(known)
        } else {
            self.node.ensure_partitions(table, Some(self.schema_version), keys.to_vec()).await
        }
    }

    async fn locate(&self, table: TableId, partition: PartitionId) -> Result<Option<Route>> {
        let state = self.node.state();
        let gone = || Error::stale_route(format!("partition {partition} is gone"));
        let table = state.tables.get(&table).ok_or_else(gone)?;
        writable_route(&state, table, table.partitions.get(&partition).ok_or_else(gone)?).map(Some)
    }
}
