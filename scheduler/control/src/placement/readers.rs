//! Which replica of each partition a query reads: a pure function of the state.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::ids::{ExecutorId, PartitionId};

use super::{in_key_order, shape::Shape};
use crate::state::{ClusterState, Executor, Table};

/// What makes one query choose other replicas than the next.
#[derive(Debug, Clone, Default)]
pub struct ReadPreference {
    /// Decides among replicas that are equally good; another one for each query.
    pub turn: usize,
    /// Primaries are read wherever they answer.
    pub primaries: bool,
    /// URLs of executors that did not answer lately, although the state has them up.
    pub avoid: BTreeSet<String>,
}

/// A serving owner for each partition of a table that has one, such that executors read about as many each. Tables that are
/// bucketed alike and have the same owners get the same answer, so that their joins stay local.
#[must_use]
pub fn readers<'a>(
    state: &'a ClusterState,
    table: &Table,
    preference: &ReadPreference,
) -> BTreeMap<PartitionId, &'a Executor> {
    readers_for(state, table, preference, None)
}

/// As [`readers`], preferring executors that have `plan_key`, unless primaries are asked for.
#[must_use]
pub fn readers_for<'a>(
    state: &'a ClusterState,
    table: &Table,
    preference: &ReadPreference,
    plan_key: Option<&str>,
) -> BTreeMap<PartitionId, &'a Executor> {
    let plan_key = plan_key.filter(|_| !preference.primaries);
    // Further replicas have no partner in the table with the fewest.
    let shared = Shape::tables_like(state, &table.partition_spec).map(Table::replicas).min().unwrap_or(usize::MAX);
    let shared = if preference.primaries { 1 } else { shared };
    let mut given: BTreeMap<&ExecutorId, usize> = BTreeMap::new();
    let mut readers = BTreeMap::new();
    for partition in in_key_order(table) {
        let choices = partition.owners.len().min(shared);
        let rank = |&(place, e): &(usize, &Executor)| {
            let busy = given.get(&e.id).copied().unwrap_or_default();
            let other_release = plan_key.is_some_and(|key| e.plan_key != key);
            let turn = place.wrapping_add(preference.turn) % choices;
            (preference.avoid.contains(&e.url), other_release, place >= shared, busy, turn)
        };
        let owners = partition.owners.iter().enumerate();
        let serving = owners.filter_map(|(place, id)| Some((place, state.serving(id, partition)?)));
        if let Some((_, chosen)) = serving.min_by_key(rank) {
            *given.entry(&chosen.id).or_default() += 1;
            readers.insert(partition.id, chosen);
        }
    }
    readers
}
