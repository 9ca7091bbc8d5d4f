//! The history of journals: the versions that partitions had, kept in the object store for their table's undo retention.
//!
//! * `segment` – the stored form
//! * `read` – a table at a point
//! * `purge` – removal before the retention is over; `purge_packs`: of packs
//! * `emptied` – removal of the empty partitions whose history has expired
//!
//! The leader moves the queues of the cluster state into segments, and makes drops final when their time is over.
pub(crate) mod emptied;
mod purge;
mod purge_packs;
mod read;
mod segment;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{
        ClusterState, Command,
        undo::{Queue, UndoChange},
    },
};
use ancho_core::{
    clock::now_ms,
    error::Result,
    ids::{PartitionId, TableId},
    snapshot::{SnapshotStore, names},
};
use futures::{StreamExt, stream};

pub(crate) use self::{
    purge::{make_drops_final, purge_history, remove_journals, stored_checkpoints},
    purge_packs::StoredPacks,
};
pub(super) use self::{read::table_at, segment::Segment};
use super::journals::{AT_ONCE, Stores};

/// Time between two segments of a partition that keeps changing.
const ARCHIVE_EVERY: Duration = Duration::from_secs(10);
/// Each segment is a request, so a table waits for another round for each so many partitions that have changed.
const SEGMENTS_PER_ROUND: u32 = 4;
/// The most rounds that it waits.
const MAX_SKIPPED_ROUNDS: u32 = 5;

/// The leader's duty.
pub(crate) async fn run(node: RaftNode) {
    loop {
        tokio::time::sleep(ARCHIVE_EVERY).await;
        let state = node.state();
        let has_expired = state.dropped_tables().any(|dropped| dropped.expires_ms() <= now_ms());
        if has_expired && let Err(error) = Box::pin(propose(&node, Command::Undo(UndoChange::Expire))).await {
            tracing::warn!(%error, "expired dropped tables stay for now");
        }
        if let Err(error) = Box::pin(archive(&node, &state, None)).await {
            tracing::warn!(%error, "the history of journals stays in the cluster state for now");
        }
    }
}

/// The tables whose queues go to the store now.
fn due_tables(state: &ClusterState, now_ms: u64) -> BTreeSet<TableId> {
    // Their number, and the age of the oldest version in them.
    let mut queues: BTreeMap<TableId, (u32, u64)> = BTreeMap::new();
    for (_, queue) in state.history_queues() {
        let oldest = queue.runs.first().and_then(|run| run.spans.first());
        let (count, age_ms) = queues.entry(queue.table).or_default();
        *count += 1;
        *age_ms = oldest.map_or(u64::MAX, |span| now_ms.abs_diff(span.until.at_ms)).max(*age_ms);
    }
    queues.retain(|_, (count, age_ms)| {
        let skipped = ((*count - 1) / SEGMENTS_PER_ROUND).min(MAX_SKIPPED_ROUNDS);
        Duration::from_millis(*age_ms) >= ARCHIVE_EVERY * skipped
    });
    queues.into_keys().collect()
}

/// Moves the queues of one table, or of those that are due, to the store.
async fn archive(node: &RaftNode, state: &ClusterState, table: Option<TableId>) -> Result<()> {
    if state.history_queues().next().is_none() || (table.is_none() && due_tables(state, now_ms()).is_empty()) {
        return Ok(());
    }
    // A cluster that is restored from the store must find no history beyond its catalog.
    node.save_catalog().await?;
    let outcomes = write_segments(state, table).await;
    let through: Vec<(PartitionId, u64)> = outcomes.iter().flatten().copied().collect();
    if !through.is_empty() {
        propose(node, Command::Undo(UndoChange::Archived { through })).await?;
    }
    outcomes.into_iter().try_for_each(|outcome| outcome.map(drop))
}

/// Returns the version of its table that each queue ended at.
pub(super) async fn write_segments(state: &ClusterState, table: Option<TableId>) -> Vec<Result<(PartitionId, u64)>> {
    let (mut stores, mut work) = (Stores::default(), Vec::new());
    let tables = table.map_or_else(|| due_tables(state, now_ms()), |table| BTreeSet::from([table]));
    for (id, queue) in state.history_queues() {
        if tables.contains(&queue.table) {
            let store = state.history_location(queue.table, id).map(|location| stores.open(&location));
            work.push(write_segment(store, names::journal(&state.cluster_id, id), id, queue.clone()));
        }
    }
    stream::iter(work).buffer_unordered(AT_ONCE).collect().await
}

/// Without a store, the table is gone and its queue is discarded.
async fn write_segment(
    store: Option<Result<SnapshotStore>>,
    folder: String,
    id: PartitionId,
    queue: Queue,
) -> Result<(PartitionId, u64)> {
    let segment = Segment::new(&folder, &queue.runs);
    if let Some(store) = store.transpose()? {
        segment.write(&store, queue.runs).await?;
    }
    Ok((id, segment.until.version))
}
