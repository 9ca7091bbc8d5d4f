//! Executors that leave without an operator: what a stopping one has handed over, and which ones were forgotten.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::ids::{ExecutorId, PartitionId};
use serde::{Deserialize, Serialize};

use super::{
    apply::Applied,
    cluster::{ClusterState, Liveness},
    command::Outcome,
    moves::NewMove,
};

/// Expired executors that are remembered.
const MAX_EXPIRED: usize = 100;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Departures {
    hand_overs: BTreeMap<ExecutorId, HandOver>,
    /// Oldest first. They keep their names.
    expired: Vec<ExecutorId>,
}

/// It lasts from an executor's stop until it is back or given up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HandOver {
    /// Of the process that stops.
    pub(crate) incarnation: String,
    /// What it gets back.
    pub(crate) partitions: BTreeSet<PartitionId>,
}

/// A step in the departure of an executor.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DepartureChange {
    /// This process is stopping. No partition is moved to it, and those that are moved away are remembered.
    Stop { executor: ExecutorId, incarnation: String },
    /// Ends the hand-over of that process, and begins the moves that undo it.
    GiveBack { executor: ExecutorId, incarnation: String, moves: Vec<NewMove> },
    /// Forgets an executor that is down and owns nothing. Unlike one that was removed, it may be expected back.
    Expire { executor: ExecutorId },
}

impl Departures {
    pub(super) fn is_empty(&self) -> bool {
        self.hand_overs.is_empty() && self.expired.is_empty()
    }
}

impl ClusterState {
    pub(super) fn change_departures(&mut self, change: DepartureChange, now_ms: u64) -> Applied {
        match change {
            DepartureChange::Stop { executor, incarnation } => {
                if self.runs(&executor, &incarnation) {
                    // What an earlier process has not got back yet stays on the list.
                    let hand_overs = &mut Arc::make_mut(&mut self.departures).hand_overs;
                    hand_overs.entry(executor).or_default().incarnation = incarnation;
                }
            }
            DepartureChange::GiveBack { executor, incarnation, moves } => {
                if self.departures.hand_overs.get(&executor).is_some_and(|known| known.incarnation == incarnation) {
                    Arc::make_mut(&mut self.departures).hand_overs.remove(&executor);
                    return self.start_moves(moves, now_ms);
                }
            }
            DepartureChange::Expire { executor } => {
                self.check_removable(&executor)?;
                self.executors.remove(&executor);
                let expired = &mut Arc::make_mut(&mut self.departures).expired;
                expired.push(executor);
                if expired.len() > MAX_EXPIRED {
                    self.executor_names.remove(&expired.remove(0));
                }
            }
        }
        Ok(Outcome::Done)
    }

    fn runs(&self, executor: &ExecutorId, incarnation: &str) -> bool {
        self.executors.get(executor).is_some_and(|e| e.liveness == Liveness::Up && e.incarnation == incarnation)
    }

    /// Whether an executor still serves, and has said that it is about to stop.
    #[must_use]
    pub fn is_stopping(&self, executor: &ExecutorId) -> bool {
        self.departures.hand_overs.get(executor).is_some_and(|known| self.runs(executor, &known.incarnation))
    }

    pub(crate) fn hand_overs(&self) -> &BTreeMap<ExecutorId, HandOver> {
        &self.departures.hand_overs
    }

    /// Remembers a partition that leaves a stopping executor, unless that only keeps it for another one.
    pub(super) fn note_handed_over(&mut self, from: &ExecutorId, partition: PartitionId) {
        if self.is_stopping(from)
            && self.hand_overs().values().all(|known| !known.partitions.contains(&partition))
            && let Some(own) = Arc::make_mut(&mut self.departures).hand_overs.get_mut(from)
        {
            own.partitions.insert(partition);
        }
    }

    /// The executors that were forgotten automatically of late, and have not come back.
    #[must_use]
    pub fn expired_executors(&self) -> &[ExecutorId] {
        &self.departures.expired
    }

    /// Takes an executor off that list. Returns whether it was there.
    pub(super) fn unlist_expired(&mut self, executor: &ExecutorId) -> bool {
        let is_listed = self.departures.expired.contains(executor);
        if is_listed {
            Arc::make_mut(&mut self.departures).expired.retain(|other| other != executor);
        }
        is_listed
    }
}
