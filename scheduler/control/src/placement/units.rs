//! What moves as one: a partition, or the partitions of one bucket or [group](super::groups) that lie together, so
//! that joins on the bucketed column still find both sides on one executor.
use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use ancho_core::{
    ids::{ExecutorId, PartitionId, TableId},
    partition::PartitionKey,
};

use super::{
    groups::{Bucketing, grouped_tables, is_automatic},
    is_live,
    load::LEAST_WEIGHT,
    shape,
};
use crate::state::{ClusterState, Move, MovePhase, Partition, Table};

/// Tables that are spread together: all that are bucketed alike, all that are not partitioned, or a single one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Family {
    Buckets(Vec<u32>, u32),
    Table(TableId),
    Whole,
}

impl Family {
    fn in_group(table: &Table, bucketing: Option<Bucketing>) -> Self {
        bucketing.map_or_else(|| Self::of(table), |b| Self::Buckets(vec![b.count], b.hash_version))
    }

    fn of(table: &Table) -> Self {
        match shape::Shape::of(&table.partition_spec) {
            Some(shape) => Self::Buckets(shape.buckets, shape.hash_version),
            None if table.partition_spec.expressions.is_empty() => Self::Whole,
            None => Self::Table(table.id),
        }
    }
}

/// Partitions that move together.
#[derive(Debug, Clone)]
pub(super) struct Unit {
    pub(super) family: Family,
    /// Who has it, or is about to.
    pub(super) owner: ExecutorId,
    /// Bytes, but no partition weighs nothing.
    pub(super) weight: u64,
    /// What it needs on a disk.
    pub(super) disk_bytes: u64,
    /// Which, and at what epoch.
    pub(super) parts: Vec<Part>,
    /// It stays: it is on its way already, its table is being loaded, or its owner is down or cannot serve it.
    pub(super) fixed: bool,
    /// Who has other replicas of its partitions, and so cannot take it.
    pub(super) peers: Vec<ExecutorId>,
    /// The same by partition, without repeats. Co-located tables can differ in their replicas.
    pub(super) peer_sets: BTreeSet<Vec<ExecutorId>>,
    position: Position,
    /// It has a partition of an automatic layout.
    is_automatic: bool,
}

/// One partition of a unit.
#[derive(Debug, Clone)]
pub(super) struct Part {
    /// Its owner before the plan.
    pub(super) from: ExecutorId,
    pub(super) partition: PartitionId,
    pub(super) epoch: u64,
    pub(super) bytes: u64,
}

/// Partitions of a family with the same position belong together. Buckets are ordered by number.
pub(super) type Position = (Vec<(Option<u64>, Option<String>)>, Option<PartitionId>);

/// Every partition with its family and its position there.
pub(super) fn positions(state: &ClusterState) -> impl Iterator<Item = (&Table, &Partition, Family, Position)> {
    let grouped = grouped_tables(state);
    // A former layout is gone in minutes, so it moves only to empty an executor.
    let counts = move |table: &Table| {
        !table.is_former_layout() || table.partitions.owners().any(|(id, _)| is_departing(state, id))
    };
    state.tables.values().filter(move |table| counts(table)).flat_map(move |table| {
        let bucketing = grouped.get(&table.id).copied();
        let family = Family::in_group(table, bucketing);
        let place = move |partition| (&**table, partition, family.clone(), position(&family, bucketing, partition));
        table.partitions.values().map(place)
    })
}

fn position(family: &Family, bucketing: Option<Bucketing>, partition: &Partition) -> Position {
    let group = bucketing.map(|b| PartitionKey(vec![Some(b.group(&partition.key).to_string())]));
    let alone = (!matches!(family, Family::Buckets(..))).then_some(partition.id);
    (shape::sort_key(group.as_ref().unwrap_or(&partition.key)), alone)
}

/// For each move that has yet to switch, the first partition of its unit that takes the same way. New replicas and hand-overs
/// are left out, since they must not wait for each other.
pub(crate) fn moving_units(state: &ClusterState) -> BTreeMap<PartitionId, PartitionId> {
    let is_planned = |known: &Move| known.phase != MovePhase::Leaving && !known.adds && !state.is_stopping(&known.from);
    let (grouped, mut firsts) = (LazyCell::new(|| grouped_tables(state)), BTreeMap::new());
    let units = state.moves.iter().filter(|(_, known)| is_planned(known)).filter_map(|(id, known)| {
        let (table, partition) = state.find_partition(*id)?;
        let bucketing = grouped.get(&table.id).copied();
        let family = Family::in_group(table, bucketing);
        let unit = (&known.from, &known.to, position(&family, bucketing, partition), family);
        Some((*id, *firsts.entry(unit).or_insert(*id)))
    });
    units.collect()
}

/// All replicas of all partitions, as units in a fixed order.
pub(super) fn units(state: &ClusterState) -> Vec<Unit> {
    let automatic: BTreeSet<TableId> = state.tables.values().filter(|t| is_automatic(t)).map(|t| t.id).collect();
    let (mut units, mut waiting) = (BTreeMap::new(), BTreeSet::new());
    for (table, partition, family, position) in positions(state) {
        if matches!(family, Family::Buckets(..)) && state.is_in_relayout(table) {
            waiting.insert(family.clone());
        }
        for holder in &partition.owners {
            let (owner, fixed) = standing(state, table, partition, holder);
            let key = (family.clone(), position.0.clone(), owner, fixed, position.1);
            let unit = units.entry(key).or_insert_with(|| Unit {
                family: family.clone(),
                owner: owner.clone(),
                weight: 0,
                disk_bytes: 0,
                parts: Vec::new(),
                fixed,
                peers: Vec::new(),
                peer_sets: BTreeSet::new(),
                position: position.clone(),
                is_automatic: false,
            });
            unit.is_automatic |= automatic.contains(&table.id);
            let peers: Vec<ExecutorId> = partition.owners.iter().filter(|peer| *peer != holder).cloned().collect();
            for peer in &peers {
                if !unit.peers.contains(peer) {
                    unit.peers.push(peer.clone());
                }
            }
            if !peers.is_empty() {
                unit.peer_sets.insert(peers);
            }
            unit.weight = unit.weight.saturating_add(partition.bytes.max(LEAST_WEIGHT));
            unit.disk_bytes = unit.disk_bytes.saturating_add(state.local_bytes(table, partition));
            unit.parts.push(Part {
                from: owner.clone(),
                partition: partition.id,
                epoch: partition.epoch,
                bytes: partition.bytes,
            });
        }
    }
    let mut units: Vec<Unit> = units.into_values().collect();
    // Balancing around a table that cannot move would push its partners away from it.
    for unit in units.iter_mut().filter(|unit| waiting.contains(&unit.family)) {
        unit.fixed |= !is_departing(state, &unit.owner) && state.has_room(&unit.owner, 0);
    }
    units
}

/// Merges the units of each group of automatic layouts at the owner of the heaviest, since a table may get its layout
/// while the others move. Replicas stay. Returns the disk space that this takes on each executor.
pub(super) fn reunite(state: &ClusterState, units: &mut Vec<Unit>) -> BTreeMap<ExecutorId, u64> {
    let mut received: BTreeMap<ExecutorId, u64> = BTreeMap::new();
    for group in units.chunk_by_mut(|a, b| a.family == b.family && a.position == b.position) {
        let mut strays: Vec<&mut Unit> =
            group.iter_mut().filter(|u| u.is_automatic && !u.fixed && u.peers.is_empty()).collect();
        let may_take = |unit: &Unit| state.executors.get(&unit.owner).is_some_and(|e| e.may_take());
        strays.sort_by_key(|unit| (may_take(unit), unit.weight));
        let Some(home) = strays.pop().filter(|unit| may_take(unit)) else { continue };
        for stray in strays {
            let bytes = stray.disk_bytes.saturating_add(received.get(&home.owner).copied().unwrap_or_default());
            if state.has_room(&home.owner, bytes) {
                received.insert(home.owner.clone(), bytes);
                home.weight = home.weight.saturating_add(stray.weight);
                home.disk_bytes = home.disk_bytes.saturating_add(stray.disk_bytes);
                home.parts.append(&mut stray.parts);
            }
        }
    }
    units.retain(|unit| !unit.parts.is_empty());
    received
}

/// Keeps all of a group in place while a part of it moves. Planned in parts, it could end up on several executors.
pub(super) fn fix_moving_groups(state: &ClusterState, units: &mut [Unit]) {
    for group in units.chunk_by_mut(|a, b| a.family == b.family && a.position == b.position) {
        let is_moving = group.iter().flat_map(|unit| &unit.parts).any(|part| state.moves.contains_key(&part.partition));
        for unit in group {
            unit.fixed |= is_moving;
        }
    }
}

pub(super) fn is_draining(state: &ClusterState, id: &ExecutorId) -> bool {
    state.executors.get(id).is_some_and(|executor| executor.draining)
}

fn is_departing(state: &ClusterState, id: &ExecutorId) -> bool {
    is_draining(state, id) || state.is_stopping(id)
}

/// Who has an owner's replica of a partition or is about to, and whether that is settled.
pub(super) fn standing<'a>(
    state: &'a ClusterState,
    table: &Table,
    partition: &Partition,
    owner: &'a ExecutorId,
) -> (&'a ExecutorId, bool) {
    match state.moves.get(&partition.id) {
        Some(moving) if moving.from == *owner && !moving.adds => (&moving.to, true),
        Some(_) => (owner, true),
        None => {
            let hindered = state.executors.get(owner).is_some_and(|e| e.hindered.contains_key(&partition.id));
            // A new owner would lack the versions that a relayout compares, or that are read from a former layout.
            let stays = (state.is_in_relayout(table) || table.is_former_layout()) && !is_departing(state, owner);
            (owner, table.load.is_some() || stays || hindered || !is_live(state, owner))
        }
    }
}
