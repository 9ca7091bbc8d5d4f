//! Keeps each partition at as many replicas as its table asks for: pure functions of the state.
use std::collections::BTreeSet;

use ancho_core::ids::ExecutorId;

use super::{PlacementPolicy, by_key, failover::needed_owners, is_live, spread::Spread, units::standing, zones};
use crate::state::{ClusterState, Command, MovePhase, NewMove, Partition, Relieves, ReplicaChange, Table};

/// The next step, if one is needed: first what needs no copy (the lost go, the eligible come back, the surplus goes), then
/// copies in the place of what is still missing.
#[must_use]
pub fn repair(state: &ClusterState, policy: &PlacementPolicy, barred: &BTreeSet<ExecutorId>) -> Option<Command> {
    let changes = state.tables.values().flat_map(|table| {
        let wanted = table.replicas();
        table.partitions.values().filter_map(move |partition| change(state, table, partition, wanted, barred))
    });
    let changes: Vec<ReplicaChange> = changes.take(policy.max_placements).collect();
    if !changes.is_empty() {
        return Some(Command::ChangeReplicas { changes });
    }
    let current = state.tables.values().filter(|table| !table.is_former_layout());
    let moves = current.flat_map(|table| rebuilds(state, table, policy, barred));
    let moves: Vec<NewMove> = moves.take(policy.max_placements).collect();
    (!moves.is_empty()).then_some(Command::StartMoves { moves })
}

fn change(
    state: &ClusterState,
    table: &Table,
    partition: &Partition,
    wanted: usize,
    barred: &BTreeSet<ExecutorId>,
) -> Option<ReplicaChange> {
    if partition.owners.len() + partition.eligible.len() < 2 {
        return None;
    }
    let serves = |id: &ExecutorId| state.serving(id, partition).is_some();
    let served = partition.owners.iter().any(serves);
    let mut owners = partition.owners.clone();
    if served {
        owners.retain(|id| !is_lost(state, partition, id));
    }
    if owners.iter().all(serves) {
        // A new order alone is not worth interrupting a move, load or relayout.
        if owners.len() > wanted || (owners.len() > 2 && !standing(state, table, partition, &owners[0]).1) {
            zones::order(state, &mut owners);
        }
        owners.truncate(wanted);
    }
    for executor in partition.eligible.iter().filter_map(|id| state.executors.get(id)).filter(|e| e.group().is_none()) {
        let welcome = if served { owners.len() < wanted && executor.may_take() } else { is_live(state, &executor.id) };
        let is_needed = || owners.iter().filter(|id| !is_lost(state, partition, id)).count() < needed_owners(table);
        if welcome && (!barred.contains(&executor.id) || is_needed()) {
            owners.push(executor.id.clone());
        }
    }
    (owners != partition.owners).then_some(ReplicaChange { partition: partition.id, epoch: partition.epoch, owners })
}

/// It is down, or says that it cannot serve the partition for another reason than that it is just taking it over.
fn is_lost(state: &ClusterState, partition: &Partition, owner: &ExecutorId) -> bool {
    let arrives = state.moves.get(&partition.id).is_some_and(|m| m.phase == MovePhase::Leaving && m.to == *owner);
    let hindered = state.executors.get(owner).is_some_and(|e| e.hindered.contains_key(&partition.id));
    !is_live(state, owner) || (hindered && !arrives && state.serving(owner, partition).is_none())
}

fn rebuilds(
    state: &ClusterState,
    table: &Table,
    policy: &PlacementPolicy,
    barred: &BTreeSet<ExecutorId>,
) -> Vec<NewMove> {
    let wanted = table.replicas();
    let lacks = |partition: &Partition| {
        // An executor that is only restarted is worth waiting for, unless writes wait too.
        let may_return = |id: &&ExecutorId| {
            let is_full = barred.contains(*id) && !state.has_room(id, 0);
            state.executors.get(*id).is_some_and(|e| !e.draining) && !policy.given_up.contains(*id) && !is_full
        };
        let suspects = barred.iter().filter(|id| !partition.owners.contains(id) && !partition.eligible.contains(id));
        let awaited = partition.eligible.iter().chain(suspects).filter(may_return).count();
        partition.owners.len() < wanted
            && (partition.owners.len() + awaited < wanted || table.check_copies(partition).is_err())
            && !state.moves.contains_key(&partition.id)
            && state.serving_primary(partition).is_some()
    };
    let lacking = by_key(table.partitions.values().filter(|partition| lacks(partition)));
    if lacking.is_empty() {
        return Vec::new();
    }
    let coming = table.partitions.keys().filter_map(|id| state.moves.get(id)).filter(|m| m.adds).map(|m| (&m.to, 1));
    let owners = table.partitions.owners().chain(coming);
    let mut spread = Spread::new(state, &table.partition_spec, owners);
    let rebuild = |p: &Partition| {
        let bytes = state.local_bytes(table, p);
        let to = spread.next_without(&p.key, &p.owners, bytes, barred);
        let to = to.or_else(|| table.check_copies(p).err().and_then(|_| spread.next(&p.key, &p.owners, bytes)));
        let to = to.filter(|to| state.has_room(to, 0))?;
        Some(NewMove { partition: p.id, epoch: p.epoch, to, relieves: Relieves::Nobody })
    };
    lacking.into_iter().filter_map(rebuild).collect()
}
