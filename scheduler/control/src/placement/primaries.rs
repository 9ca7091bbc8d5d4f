//! Evens out primaries, which take the writes. An executor that returns after a failover has only followers.
use std::collections::BTreeMap;

use ancho_core::ids::ExecutorId;

use super::{
    PlacementPolicy,
    units::{Family, Position, positions, standing},
    zones,
};
use crate::state::{ClusterState, Command, Partition, ReplicaChange};

/// A demoted primary that has just compacted is copied anew. With fewer replicas, writes would wait for that.
const MIN_REPLICAS: usize = 3;

/// Partitions that keep one primary, and the executors that serve all of them.
struct Set<'a> {
    partitions: Vec<&'a Partition>,
    candidates: Vec<&'a ExecutorId>,
}

/// Promotes followers in each family of tables whose primaries are uneven. No file is copied.
#[must_use]
pub fn even_out(state: &ClusterState, policy: &PlacementPolicy) -> Option<Command> {
    let has_followers = state.tables.values().any(|table| table.replicas() >= MIN_REPLICAS);
    if !has_followers || !state.moves.is_empty() {
        return None;
    }
    let mut families: BTreeMap<Family, BTreeMap<(Position, &ExecutorId), Set<'_>>> = BTreeMap::new();
    for (table, partition, family, position) in positions(state) {
        let Some(primary) = partition.owners.first() else { continue };
        let set = families.entry(family).or_default().entry((position, primary));
        let set = set.or_insert_with(|| Set { partitions: Vec::new(), candidates: partition.owners.iter().collect() });
        let is_ready =
            |id: &ExecutorId| state.serving(id, partition).is_some() && !standing(state, table, partition, id).1;
        let is_whole =
            partition.owners.len() == table.replicas().max(MIN_REPLICAS) && partition.owners.iter().all(is_ready);
        set.candidates.retain(|id| is_whole && partition.owners.contains(id));
        set.partitions.push(partition);
    }
    let mut changes = Vec::new();
    for sets in families.values() {
        let mut counts: BTreeMap<&ExecutorId, usize> =
            state.executors.values().filter(|e| e.may_take()).map(|e| (&e.id, 0)).collect();
        for (_, primary) in sets.keys() {
            counts.entry(primary).and_modify(|count| *count += 1);
        }
        // A new epoch fails open transactions, so a small difference stays.
        if counts.values().min().map(|least| 2 * least) >= counts.values().max().copied() {
            continue;
        }
        for ((_, primary), set) in sets {
            let lightest = set.candidates.iter().filter_map(|id| Some((*counts.get(id)?, *id))).min();
            let (Some((least, next)), Some(&own)) = (lightest, counts.get(primary)) else { continue };
            if own > least + 1 && changes.len() < policy.max_placements {
                counts.extend([(*primary, own - 1), (next, least + 1)]);
                changes.extend(set.partitions.iter().map(|partition| promote(state, partition, next)));
            }
        }
    }
    (!changes.is_empty()).then_some(Command::ChangeReplicas { changes })
}

fn promote(state: &ClusterState, partition: &Partition, primary: &ExecutorId) -> ReplicaChange {
    let mut owners = partition.owners.clone();
    owners.sort_by_key(|owner| owner != primary);
    zones::order(state, &mut owners);
    ReplicaChange { partition: partition.id, epoch: partition.epoch, owners }
}
