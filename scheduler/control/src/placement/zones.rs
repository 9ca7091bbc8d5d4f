//! Keeps the replicas of a partition in different zones. An executor that names no zone is alone in its own.
//!
//! Each move planned here lowers a partition's number of replica pairs that share a zone. Balancing never raises that
//! number, so neither undoes the other.
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use ancho_core::ids::ExecutorId;

use super::{
    load::LEAST_WEIGHT,
    moves::PlannedMove,
    units::{Family, Position, positions, standing},
};
use crate::state::{ClusterState, Partition, Table};

/// The zones that hold every replica of a written partition of the table, in order.
#[must_use]
pub fn critical<'a>(state: &'a ClusterState, table: &Table) -> Vec<&'a str> {
    let only_zone = |partition: &Partition| {
        let zone = zone_of(state, partition.owners.first()?)?;
        partition.owners.iter().all(|id| zone_of(state, id) == Some(zone)).then_some(zone)
    };
    if state.executors.values().all(|e| e.zone.is_empty()) {
        return Vec::new();
    }
    let zones: BTreeSet<&str> = table.partitions.values().filter(|p| p.version > 0).filter_map(only_zone).collect();
    zones.into_iter().collect()
}

pub(super) fn zone_of<'a>(state: &'a ClusterState, executor: &ExecutorId) -> Option<&'a str> {
    state.executors.get(executor).map(|e| e.zone.as_str()).filter(|zone| !zone.is_empty())
}

/// How many of `others` are in the zone of an executor.
pub(super) fn neighbours(state: &ClusterState, executor: &ExecutorId, others: &[ExecutorId]) -> usize {
    zone_of(state, executor).map_or(0, |own| others.iter().filter(|other| zone_of(state, other) == Some(own)).count())
}

/// Puts followers that repeat a zone last. The first owners are those that stay when `replicas` is lowered, and those
/// that a join with a table of fewer replicas reads.
pub(super) fn order(state: &ClusterState, owners: &mut [ExecutorId]) {
    for next in 1..owners.len().saturating_sub(1) {
        let best = (next..owners.len()).min_by_key(|at| neighbours(state, &owners[*at], &owners[..next]));
        owners[next..=best.unwrap_or(next)].rotate_right(1);
    }
}

/// Co-located partitions.
type Group<'a> = Vec<(&'a Table, &'a Partition)>;

/// Moves of followers to zones with fewer replicas, at most one per partition.
pub(super) fn separate(state: &ClusterState) -> Vec<PlannedMove> {
    // While zones are being rolled out, an executor without one may turn out to be in the same zone.
    let targets: Vec<&ExecutorId> =
        state.executors.values().filter(|e| e.may_take() && !e.zone.is_empty()).map(|e| &e.id).collect();
    let has_choice = targets.windows(2).any(|pair| zone_of(state, pair[0]) != zone_of(state, pair[1]));
    let mut partitions = state.tables.values().flat_map(|table| table.partitions.values());
    if !has_choice || partitions.all(|partition| crowded(state, &partition.owners).next().is_none()) {
        return Vec::new();
    }
    let mut families: BTreeMap<Family, BTreeMap<Position, Group<'_>>> = BTreeMap::new();
    for (table, partition, family, position) in positions(state) {
        families.entry(family).or_default().entry(position).or_default().push((table, partition));
    }
    let mut planner = Planner { state, targets, weights: BTreeMap::new(), received: BTreeMap::new() };
    let mut moves = Vec::new();
    for groups in families.into_values() {
        planner.weights.clear();
        for (_, partition) in groups.values().flatten() {
            for owner in &partition.owners {
                add(&mut planner.weights, owner, partition.bytes.max(LEAST_WEIGHT));
            }
        }
        moves.extend(groups.into_values().flat_map(|group| planner.separate(group)));
    }
    moves
}

/// The indexes of owners that share a zone with an earlier one.
fn crowded(state: &ClusterState, owners: &[ExecutorId]) -> impl Iterator<Item = usize> {
    (1..owners.len()).filter(move |at| neighbours(state, &owners[*at], &owners[..*at]) > 0)
}

/// Whether no repair, drain, move, load or relayout has to finish first.
fn is_settled(state: &ClusterState, table: &Table, partition: &Partition) -> bool {
    let is_ready = |id: &ExecutorId| {
        state.serving(id, partition).is_some_and(|e| !e.draining) && !standing(state, table, partition, id).1
    };
    partition.owners.len() == table.replicas() && partition.owners.iter().all(is_ready)
}

fn add(sums: &mut BTreeMap<ExecutorId, u64>, executor: &ExecutorId, bytes: u64) {
    let sum = sums.entry(executor.clone()).or_default();
    *sum = sum.saturating_add(bytes);
}

struct Planner<'a> {
    state: &'a ClusterState,
    targets: Vec<&'a ExecutorId>,
    /// What each executor has of the current family.
    weights: BTreeMap<ExecutorId, u64>,
    /// The disk space that the plan takes on each executor.
    received: BTreeMap<ExecutorId, u64>,
}

impl<'a> Planner<'a> {
    fn separate(&mut self, mut group: Group<'a>) -> Vec<PlannedMove> {
        let state = self.state;
        // Partitions with more replicas have fewer targets, so they choose and the others follow.
        group.sort_by_key(|&(_, partition)| (Reverse(partition.owners.len()), &partition.owners));
        let mut holders: BTreeSet<(usize, &ExecutorId)> =
            group.iter().flat_map(|&(_, partition)| partition.owners.iter().enumerate()).collect();
        let mut moves = Vec::new();
        for (table, partition) in group.into_iter().filter(|(table, p)| is_settled(state, table, p)) {
            let (owners, disk_bytes) = (&partition.owners, state.local_bytes(table, partition));
            let found =
                crowded(state, owners).find_map(|at| Some((at, self.target(owners, at, disk_bytes, &holders)?)));
            let Some((at, to)) = found else { continue };
            holders.insert((at, to));
            add(&mut self.received, to, disk_bytes);
            let (from, to) = (owners[at].clone(), to.clone());
            moves.push(PlannedMove {
                partition: partition.id,
                epoch: partition.epoch,
                from,
                to,
                bytes: partition.bytes,
            });
        }
        // Only now, so that all partitions of the group choose by the same weights.
        for planned in &moves {
            let weight = planned.bytes.max(LEAST_WEIGHT);
            add(&mut self.weights, &planned.to, weight);
            self.weights.entry(planned.from.clone()).and_modify(|sum| *sum = sum.saturating_sub(weight));
        }
        moves
    }

    /// A better executor for `owners[at]`. `holders` has the group's executors, each with its index among the owners.
    fn target(
        &self,
        owners: &[ExecutorId],
        at: usize,
        disk_bytes: u64,
        holders: &BTreeSet<(usize, &ExecutorId)>,
    ) -> Option<&'a ExecutorId> {
        let near = |id: &ExecutorId| neighbours(self.state, id, owners);
        let received = |id: &ExecutorId| self.received.get(id).copied().unwrap_or_default();
        let now = near(&owners[at]) - 1;
        let better = self.targets.iter().copied().filter(|id| {
            near(id) < now && !owners.contains(id) && self.state.has_room(id, received(id).saturating_add(disk_bytes))
        });
        better.min_by_key(|&id| {
            let partner = holders.iter().find(|(_, holder)| *holder == id).map_or(usize::MAX, |(index, _)| *index);
            (near(id), partner, self.weights.get(id).copied().unwrap_or_default())
        })
    }
}
