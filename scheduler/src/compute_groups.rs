//! Answers the members of compute groups, which get no assignments.
use ancho_control::{raft::RaftNode, sessions::assignments::partition_source};
use ancho_core::{
    compute_group::{DROPPED_CALL, SOURCE_CALL},
    error::Result,
    ids::PartitionId,
    node_calls::{NodeCalls, decode, encode},
};
use bytes::Bytes;

/// Answers [`SOURCE_CALL`] and [`DROPPED_CALL`].
pub(crate) fn serve(node: RaftNode, calls: &NodeCalls) {
    let asked = node.clone();
    calls.serve(SOURCE_CALL, move |body| Box::pin(source(asked.clone(), body)));
    calls.serve(DROPPED_CALL, move |body| Box::pin(dropped(node.clone(), body)));
}

async fn source(node: RaftNode, body: Bytes) -> Result<Bytes> {
    let partition: PartitionId = decode(&body)?;
    let state = node.linearizable().await?;
    encode(&partition_source(&state, partition)?)
}

async fn dropped(node: RaftNode, body: Bytes) -> Result<Bytes> {
    let mut partitions: Vec<PartitionId> = decode(&body)?;
    let state = node.linearizable().await?;
    partitions.retain(|id| state.find_partition(*id).is_none());
    encode(&partitions)
}
