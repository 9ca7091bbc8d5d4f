//! The leader's duty that removes emptied partitions by value, so that a sliding window never reaches their limit.
use std::time::Duration;

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Table},
};
use ancho_core::{clock::now_ms, error::Result, ids::PartitionId, snapshot::names};

use super::Segment;
use crate::write::Writer;

const EVERY: Duration = Duration::from_secs(60);
/// By then the hourly clean-up has removed the history that had expired.
const CLEANUP_LAG: Duration = Duration::from_secs(2 * 3600);
/// Partitions of a table that go in one round.
const PER_ROUND: usize = 500;

pub(crate) async fn run(node: RaftNode, writer: Writer) {
    loop {
        tokio::time::sleep(EVERY).await;
        let state = node.state();
        for table in state.tables.values() {
            if let Err(error) = Box::pin(remove(&node, &writer, &state, table)).await {
                tracing::warn!(table = %table.name, %error, "emptied partitions stay for now");
            }
        }
    }
}

async fn remove(node: &RaftNode, writer: &Writer, state: &ClusterState, table: &Table) -> Result<()> {
    if state.emptied(table, now_ms(), Duration::ZERO).is_none() || !writer.is_partitioned_by_value(table)? {
        return Ok(());
    }
    let partitions = removable(state, table, now_ms()).await?;
    if !partitions.is_empty() {
        tracing::info!(table = %table.name, partitions = partitions.len(), "removing emptied partitions");
        propose(node, Command::DropEmptyPartitions { table: table.id, partitions }).await?;
    }
    Ok(())
}

/// A longer retention brings back what the store still has, so the witness's expired history must be gone from there too.
pub(super) async fn removable(state: &ClusterState, table: &Table, now_ms: u64) -> Result<Vec<PartitionId>> {
    let lag = if state.keeps_history(table) { CLEANUP_LAG } else { Duration::ZERO };
    let Some(emptied) = state.emptied(table, now_ms, lag) else { return Ok(Vec::new()) };
    let mut runs = state.queued_history(emptied.witness).to_vec();
    if let Some(location) = state.history_location(table.id, emptied.witness) {
        let store = location.open()?;
        let segments = Segment::list(&store, &names::journal(&state.cluster_id, emptied.witness)).await?;
        if let Some(oldest) = segments.first() {
            runs = oldest.read(&store).await?;
        }
    }
    let kept_from = runs.first().and_then(|run| run.spans.first()).map_or(u64::MAX, |span| span.from.version);
    let partitions = emptied.partitions.into_iter().filter(|(_, last)| *last <= kept_from);
    Ok(partitions.map(|(id, _)| id).take(PER_ROUND).collect())
}
