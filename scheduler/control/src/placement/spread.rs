//! Where the next replica of a partition goes: to another zone; then to where the same bucket of other tables is; then to the
//! executor that has least of the table.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::{
    ids::ExecutorId,
    partition::{PartitionKey, PartitionSpec},
};

use super::shape::Shape;
use crate::state::{ClusterState, Executor};

/// Gives out replicas of one table.
pub(super) struct Spread<'a> {
    state: &'a ClusterState,
    /// Replicas of the table, by executor.
    held: BTreeMap<ExecutorId, usize>,
    /// Who holds each bucket of tables that are bucketed alike.
    alike: BTreeSet<(&'a PartitionKey, &'a ExecutorId)>,
}

impl<'a> Spread<'a> {
    /// For a table whose partitions have these owners so far.
    pub(super) fn new<'o>(
        state: &'a ClusterState,
        spec: &PartitionSpec,
        owners: impl Iterator<Item = &'o ExecutorId>,
    ) -> Self {
        let mut held: BTreeMap<ExecutorId, usize> = BTreeMap::new();
        for owner in owners {
            *held.entry(owner.clone()).or_default() += 1;
        }
        let partitions = Shape::tables_like(state, spec).flat_map(|table| table.partitions.values());
        let alike = partitions.flat_map(|p| p.owners.iter().map(move |owner| (&p.key, owner))).collect();
        Self { state, held, alike }
    }

    /// One more executor for a partition; `None` if it has no owner, or all that may take it have it.
    pub(super) fn next(&mut self, key: &PartitionKey, owners: &[ExecutorId]) -> Option<ExecutorId> {
        let primary = owners.first()?;
        let rank = |e: &&Executor| {
            let held = self.held.get(&e.id).copied().unwrap_or_default();
            // Among equals the one after the primary, so that followers go round as primaries do.
            (neighbours(self.state, &e.id, owners), !self.alike.contains(&(key, &e.id)), held, e.id < *primary)
        };
        let free = self.state.executors.values().filter(|e| e.may_take() && !owners.contains(&e.id));
        let chosen = free.min_by_key(rank)?.id.clone();
        *self.held.entry(chosen.clone()).or_default() += 1;
        Some(chosen)
    }

    /// Adds owners until there are `wanted`, or nobody is left.
    pub(super) fn fill(&mut self, key: &PartitionKey, owners: &mut Vec<ExecutorId>, wanted: usize) {
        while owners.len() < wanted
            && let Some(next) = self.next(key, owners)
        {
            owners.push(next);
        }
    }
}

/// How many of `others` are in the zone of an executor. One that names no zone is alone in its own.
pub(super) fn neighbours(state: &ClusterState, executor: &ExecutorId, others: &[ExecutorId]) -> usize {
    let zone = |id: &ExecutorId| state.executors.get(id).map(|e| e.zone.as_str()).filter(|zone| !zone.is_empty());
    zone(executor).map_or(0, |own| others.iter().filter(|other| zone(other) == Some(own)).count())
}
