//! What follows when an executor stops, returns or stays away: pure functions of the state.
//!
//! A stopping executor hands over the partitions that only it holds and that have a journal, since their copies take
//! little but a manifest. It gets them back if it returns before it is given up.
use std::collections::BTreeSet;

use ancho_core::ids::{ExecutorId, PartitionId};

use super::{
    PlacementPolicy,
    moves::{MovePlan, moves_of, place_leaving},
    units::units,
};
use crate::state::{ClusterState, DepartureChange, Liveness, NewMove, Partition, Relieves, Table};

fn is_handed_over(state: &ClusterState, table: &Table, partition: &Partition) -> bool {
    partition.owners.len() == 1 && state.has_journals(table)
}

/// Whether the cluster has to know that an executor stops: it may hand partitions over, or be chosen to take some.
#[must_use]
pub fn stop_matters(state: &ClusterState, executor: &ExecutorId) -> bool {
    state.live_owners().any(|other| other.id != *executor)
        && state.tables.values().any(|table| state.has_journals(table))
}

/// Whether a stopping executor has something to hand over, and another one stays to take it.
#[must_use]
pub fn may_hand_over(state: &ClusterState, executor: &ExecutorId) -> bool {
    let has_taker = state.executors.values().any(|other| other.may_take() && !state.is_stopping(&other.id));
    let owns_any = || state.owned_by(executor).any(|(table, partition)| is_handed_over(state, table, partition));
    has_taker && state.is_stopping(executor) && (owns_any() || is_handing_over(state, executor))
}

/// Whether a move is under way that a stopping executor has to wait for.
#[must_use]
pub fn is_handing_over(state: &ClusterState, executor: &ExecutorId) -> bool {
    let mut moving = state.moves_of(executor).filter_map(|(id, _)| state.find_partition(id));
    moving.any(|(table, partition)| is_handed_over(state, table, partition))
}

/// The moves off a stopping executor that have yet to begin.
#[must_use]
pub fn hand_over(state: &ClusterState, executor: &ExecutorId, policy: &PlacementPolicy) -> MovePlan {
    let waiting: BTreeSet<PartitionId> = state
        .owned_by(executor)
        .filter(|(table, partition)| is_handed_over(state, table, partition))
        .map(|(_, partition)| partition.id)
        .filter(|id| !state.moves.contains_key(id))
        .collect();
    if waiting.is_empty() {
        return MovePlan::default();
    }
    let mut units = units(state);
    for unit in units.iter_mut().filter(|unit| unit.owner == *executor) {
        unit.parts.retain(|part| waiting.contains(&part.partition));
        // Those are the replicas of co-located partitions, which stay.
        unit.peers.clear();
        unit.peer_sets.clear();
    }
    units.retain(|unit| !unit.parts.is_empty());
    place_leaving(state, &mut units);
    let own = units.iter().flat_map(moves_of).filter(|planned| planned.from == *executor);
    MovePlan { moves: own.take(policy.max_placements).collect() }
}

/// Whether a partition that was handed over may still go back, or is on its way. Its owner need not fill its disk with it.
#[must_use]
pub fn is_borrowed(state: &ClusterState, partition: PartitionId) -> bool {
    state.hand_overs().values().any(|known| known.partitions.contains(&partition))
        || state.moves.get(&partition).is_some_and(|known| !known.adds)
}

/// Ends the hand-overs of executors that are back or `given_up`.
#[must_use]
pub fn give_back(state: &ClusterState, given_up: &BTreeSet<ExecutorId>) -> Vec<DepartureChange> {
    let mut changes = Vec::new();
    for (id, known) in state.hand_overs() {
        let executor = state.executors.get(id);
        let is_awaited = executor.is_some_and(|e| e.liveness == Liveness::Down) && !given_up.contains(id);
        if is_awaited || state.is_stopping(id) {
            continue;
        }
        let mut moves = Vec::new();
        if executor.is_some_and(|e| e.may_take()) {
            if known.partitions.iter().any(|partition| state.moves.contains_key(partition)) {
                continue;
            }
            for (_, partition) in known.partitions.iter().filter_map(|partition| state.find_partition(*partition)) {
                let (epoch, to) = (partition.epoch, id.clone());
                moves.push(NewMove { partition: partition.id, epoch, to, relieves: Relieves::Primary });
            }
        }
        changes.push(DepartureChange::GiveBack { executor: id.clone(), incarnation: known.incarnation.clone(), moves });
    }
    changes
}

/// Forgets those of the `absent` executors that hold nothing of use.
#[must_use]
pub fn expire(state: &ClusterState, absent: &BTreeSet<ExecutorId>) -> Vec<DepartureChange> {
    if !state.waiting().is_empty() {
        return Vec::new();
    }
    let is_needless = |id: &&ExecutorId| {
        // One that is known only from a restored catalog has no process whose absence could be timed.
        let has_run = state.executors.get(*id).is_some_and(|executor| !executor.incarnation.is_empty());
        let is_eligible = |table: &Table| table.partitions.with_eligible().any(|p| p.eligible.contains(*id));
        has_run && state.check_removable(id).is_ok() && !state.tables.values().any(|table| is_eligible(table))
    };
    absent.iter().filter(is_needless).map(|id| DepartureChange::Expire { executor: id.clone() }).collect()
}
