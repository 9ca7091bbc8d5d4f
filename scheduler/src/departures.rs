//! Carries out what [`ancho_control::placement::departures`] decides: hand-overs, their end, and the expiry of executors.
use std::time::Duration;

use ancho_control::{
    placement::{PlacementPolicy, departures},
    raft::{RaftNode, submit::propose},
    sessions::absence::Absence,
    state::{Command, DepartureChange},
};
use ancho_core::{
    duty::Wakeups,
    error::{Error, Result},
    ids::{ExecutorId, PartitionId},
    node_calls::{NodeCalls, decode, encode},
    probe::{BORROWED_CALL, HAND_OVER_CALL},
};
use bytes::Bytes;
use tokio::time::Instant;

/// How long an executor that owns nothing may be down before it is forgotten.
const EXPIRY: Duration = Duration::from_secs(600);
const LOOK_EVERY: Duration = Duration::from_millis(200);

/// Answers [`HAND_OVER_CALL`] and [`BORROWED_CALL`].
pub(crate) fn serve(node: RaftNode, policy: PlacementPolicy, calls: &NodeCalls) {
    let same = node.clone();
    calls.serve(BORROWED_CALL, move |body| {
        let node = same.clone();
        Box::pin(async move { encode(&borrowed(node, body).await?) })
    });
    calls.serve(HAND_OVER_CALL, move |body| {
        let (node, policy) = (node.clone(), policy.clone());
        Box::pin(async move { encode(&hand_over(node, policy, body).await?) })
    });
}

async fn borrowed(node: RaftNode, body: Bytes) -> Result<Vec<PartitionId>> {
    let mut partitions = decode::<Vec<PartitionId>>(&body)?;
    // A follower may not know of the hand-over yet.
    let state = node.linearizable().await?;
    partitions.retain(|partition| departures::is_borrowed(&state, *partition));
    Ok(partitions)
}

/// Returns whether the executor should ask again before it stops.
async fn hand_over(node: RaftNode, policy: PlacementPolicy, body: Bytes) -> Result<bool> {
    let (executor, incarnation, may_move): (ExecutorId, String, bool) = decode(&body)?;
    if !departures::stop_matters(&node.state(), &executor) {
        return Ok(false);
    }
    let mut state = node.linearizable().await?;
    if !state.is_stopping(&executor) {
        change(&node, DepartureChange::Stop { executor: executor.clone(), incarnation }).await?;
        state = node.state();
    }
    let is_needed = departures::may_hand_over(&state, &executor);
    if !is_needed || !may_move {
        return Ok(is_needed);
    }
    let is_under_way = departures::is_handing_over(&state, &executor);
    let stopping = executor.clone();
    let planning = tokio::task::spawn_blocking(move || departures::hand_over(&state, &stopping, &policy));
    let plan = planning.await.map_err(|e| Error::internal(format!("planning a hand-over: {e}")))?;
    if plan.is_empty() {
        return Ok(is_under_way);
    }
    tracing::info!(%executor, %plan, "handing over the partitions of a stopping executor");
    propose(&node, plan.into_command()).await.map(|_| true)
}

/// The leader's duty. `restarts` decides when a stopped executor no longer gets its partitions back.
pub(crate) async fn run(node: RaftNode, mut restarts: Absence) {
    let (mut wakeups, mut absence) = (Wakeups::new(node.watch(), LOOK_EVERY), Absence::new(EXPIRY, EXPIRY));
    loop {
        let state = wakeups.next().await;
        let (given_up, next_given_up) = restarts.look(&state, Instant::now());
        let (absent, next_absent) = absence.look(&state, Instant::now());
        wakeups.at(next_given_up);
        wakeups.at(next_absent);
        for due in [departures::give_back(&state, &given_up), departures::expire(&state, &absent)].concat() {
            match &due {
                DepartureChange::GiveBack { executor, moves, .. } if !moves.is_empty() => {
                    tracing::info!(%executor, partitions = moves.len(), "giving partitions back to an executor");
                }
                DepartureChange::Expire { executor } => {
                    tracing::info!(%executor, "forgetting an executor that is down and owns nothing");
                }
                _ => {}
            }
            if let Err(error) = change(&node, due).await {
                tracing::debug!(%error, "the departure of an executor could not be recorded yet");
                wakeups.again_if(true);
            }
        }
    }
}

async fn change(node: &RaftNode, change: DepartureChange) -> Result<()> {
    propose(node, Command::Departures(change)).await.map(drop)
}
