//! Where the next replica of a partition goes: to a disk with room; then to another zone; then to where the same bucket of
//! other tables is; then to the executor that has least of the table.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::{
    ids::ExecutorId,
    partition::{PartitionKey, PartitionSpec},
};

use super::{
    groups::{Bucketing, Groups, future_owners},
    shape::Shape,
};
use crate::state::{ClusterState, Executor, Table};

/// Gives out replicas of one table.
pub(super) struct Spread<'a> {
    state: &'a ClusterState,
    /// Who may take one, with the replicas of the table that each has.
    held: Vec<(&'a Executor, usize)>,
    /// The tables that are bucketed alike.
    alike: Vec<&'a Table>,
    /// The first table whose buckets nest with its own.
    nesting: Option<Groups<'a>>,
    bucketing: Option<Bucketing>,
    /// Who was given a replica of each bucket.
    given: BTreeSet<(u32, &'a ExecutorId)>,
}

impl<'a> Spread<'a> {
    /// For a table of which these executors have so many replicas so far. An executor may be named more than once.
    pub(super) fn new<'o>(
        state: &'a ClusterState,
        spec: &PartitionSpec,
        owners: impl Iterator<Item = (&'o ExecutorId, usize)>,
    ) -> Self {
        let mut counts: BTreeMap<&ExecutorId, usize> = BTreeMap::new();
        for (owner, count) in owners {
            *counts.entry(owner).or_default() += count;
        }
        let takers = state.executors.values().filter(|e| e.may_take());
        let held = takers.map(|e| (e, counts.get(&e.id).copied().unwrap_or_default())).collect();
        let bucketing = Bucketing::of(state, spec);
        let nesting = bucketing.and_then(|bucketing| Groups::all(state, bucketing).next());
        Self {
            state,
            held,
            alike: Shape::tables_like(state, spec).collect(),
            nesting,
            bucketing,
            given: BTreeSet::new(),
        }
    }

    /// One more executor for a partition of `bytes`; `None` if it has no owner, or all that may take it have it.
    pub(super) fn next(&mut self, key: &PartitionKey, owners: &[ExecutorId], bytes: u64) -> Option<ExecutorId> {
        self.next_without(key, owners, bytes, &BTreeSet::new())
    }

    pub(super) fn next_without(
        &mut self,
        key: &PartitionKey,
        owners: &[ExecutorId],
        bytes: u64,
        barred: &BTreeSet<ExecutorId>,
    ) -> Option<ExecutorId> {
        let state = self.state;
        let primary = owners.first()?;
        let nested = self.nesting.as_ref().and_then(|groups| groups.member(key));
        let partners = self.alike.iter().filter_map(|table| table.partition(key)).chain(nested);
        let alike: BTreeSet<&ExecutorId> = partners.flat_map(|p| future_owners(state, p)).collect();
        let bucket = self.bucketing.map(|bucketing| bucketing.group(key));
        let zones = owners.iter().filter_map(|id| self.state.executors.get(id)).map(|e| e.zone.as_str());
        let zones: Vec<&str> = zones.filter(|zone| !zone.is_empty()).collect();
        let free = self.held.iter_mut().filter(|(e, _)| !owners.contains(&e.id) && !barred.contains(&e.id));
        let (chosen, held) = free.min_by_key(|(e, held)| {
            let near = zones.iter().filter(|zone| **zone == e.zone.as_str()).count();
            // Among equals the one after the primary, so that followers go round as primaries do.
            (
                !state.has_room(&e.id, 0),
                near,
                !state.has_room(&e.id, bytes),
                !alike.contains(&e.id) && !bucket.is_some_and(|bucket| self.given.contains(&(bucket, &e.id))),
                *held,
                e.id < *primary,
            )
        })?;
        *held += 1;
        let chosen: &'a Executor = chosen;
        self.given.extend(bucket.map(|bucket| (bucket, &chosen.id)));
        Some(chosen.id.clone())
    }

    /// Adds owners until there are `wanted`, or nobody is left.
    pub(super) fn fill(&mut self, key: &PartitionKey, owners: &mut Vec<ExecutorId>, wanted: usize) {
        while owners.len() < wanted
            && let Some(next) = self.next(key, owners, 0)
        {
            owners.push(next);
        }
    }
}
