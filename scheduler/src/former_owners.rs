//! Ends a move as soon as nothing needs its former owner, without waiting for the grace period.
//!
//! Only work that was planned before the switch goes there, and only to read. Writes are fenced by the new epoch, and
//! each statement of a transaction goes to the current owners.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, MoveAction, MovePhase, MoveStep},
};
use ancho_core::{
    clock::now_ms,
    duty::Wakeups,
    error::{ErrorKind, Result},
    ids::PartitionId,
    node_calls::{NodeCalls, decode, encode},
};
use futures::StreamExt;

use crate::{peers::Peers, version_pins::VersionPins};

/// Takes partitions with their new epochs, and answers those that a statement may still read under an older one.
const FORMER_READS_CALL: &str = "FormerReads";
const TIMEOUT: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Answers the leader.
pub(crate) fn serve(node: RaftNode, readers: Arc<VersionPins>, calls: &NodeCalls) {
    calls.serve(FORMER_READS_CALL, move |body| {
        let asked = decode::<Vec<(PartitionId, u64)>>(&body);
        let answer = asked.and_then(|epochs| encode(&readers.planned_before(node.state(), &epochs)));
        Box::pin(std::future::ready(answer))
    });
}

/// The leader's duty.
pub(crate) async fn release(node: RaftNode, peers: Peers, readers: Arc<VersionPins>) {
    let mut wakeups = Wakeups::new(node.watch(), LOOK_EVERY);
    loop {
        let state = wakeups.next().await;
        wakeups.again_if(state.moves.values().any(|known| known.phase == MovePhase::Leaving));
        let epochs = arrived(&state);
        if !epochs.is_empty()
            && let Err(error) = finish_unread(&node, &peers, &readers, epochs).await
        {
            tracing::debug!(%error, "former owners of partitions could not be released yet");
        }
    }
}

/// The moved partitions that their new owners serve and no snapshot is being taken of, with their epochs.
fn arrived(state: &ClusterState) -> Vec<(PartitionId, u64)> {
    let leaving = state.moves.iter().filter(|(_, known)| known.phase == MovePhase::Leaving);
    let arrived = leaving.filter_map(|(id, known)| {
        let (table, partition) = state.find_partition(*id)?;
        let lease = state.snapshots.leases.get(&table.id);
        let is_uploaded = lease.is_some_and(|lease| lease.holder.is_some() && lease.ends_ms > now_ms());
        (state.serving(&known.to, partition).is_some() && !is_uploaded).then_some((*id, known.epoch))
    });
    arrived.collect()
}

async fn finish_unread(
    node: &RaftNode,
    peers: &Peers,
    readers: &VersionPins,
    epochs: Vec<(PartitionId, u64)>,
) -> Result<()> {
    let mut read = readers.planned_before(node.state(), &epochs);
    let mut answers = peers.call_others(FORMER_READS_CALL, &encode(&epochs)?, TIMEOUT);
    while let Some((_, answer)) = answers.next().await {
        match answer.and_then(|body| decode::<Vec<PartitionId>>(&body)) {
            Ok(theirs) => read.extend(theirs),
            // It is down or still starting, and its statements have ended with its process.
            Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Unsupported) => {}
            Err(error) => return Err(error),
        }
    }
    let mut unread = BTreeMap::from_iter(epochs);
    for partition in read {
        unread.remove(&partition);
    }
    let steps: Vec<MoveStep> = unread
        .into_iter()
        .map(|(partition, epoch)| MoveStep { partition, epoch, action: MoveAction::Finish })
        .collect();
    if !steps.is_empty() {
        propose(node, Command::AdvanceMoves { steps }).await?;
    }
    Ok(())
}
