//! What the query path asks of the replicated log: changes, and partitions that a write meets for the first time.
use ancho_common::{
    error::Result,
    ids::TableId,
    partition::PartitionKey,
    plan::router::{PartitionAssigner, Route},
};
use ancho_control::raft::RaftNode;
use async_trait::async_trait;

/// Through this scheduler, wherever the leader is.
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
        self.node.ensure_partitions(table, keys.to_vec()).await
    }
}
