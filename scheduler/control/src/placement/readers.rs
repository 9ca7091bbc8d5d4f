//! Which replica of each partition a query reads: a pure function of the state.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::ids::{ExecutorId, PartitionId};

use super::{groups::Bucketing, in_key_order, shape::Shape};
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
///
/// `others` are the tables of the query. Executors that have `plan_key` are preferred, unless primaries are asked for.
#[must_use]
pub fn readers<'a>(
    state: &'a ClusterState,
    table: &Table,
    others: &[Arc<Table>],
    preference: &ReadPreference,
    plan_key: Option<&str>,
) -> BTreeMap<PartitionId, &'a Executor> {
    let plan_key = plan_key.filter(|_| !preference.primaries);
    let (shape, mut bucketing) = (Shape::of(&table.partition_spec), Bucketing::of(state, &table.partition_spec));
    let mut shared = usize::MAX;
    for other in others.iter().map(|other| &**other).chain([table]) {
        let nested = bucketing.zip(Bucketing::of(state, &other.partition_spec)).filter(|(a, b)| a.nests_with(b));
        bucketing = nested.map(|(own, other)| own.common(&other)).or(bucketing);
        if nested.is_some() || (shape.is_some() && Shape::of(&other.partition_spec) == shape) {
            // Further replicas have no partner in the table with the fewest.
            shared = shared.min(other.replicas());
        }
    }
    let shared = if preference.primaries { 1 } else { shared };
    let mut given: BTreeMap<&ExecutorId, usize> = BTreeMap::new();
    let mut readers = BTreeMap::new();
    let mut partitions: Vec<_> = in_key_order(table).map(|p| (bucketing.map(|b| b.group(&p.key)), p)).collect();
    partitions.sort_by_key(|(group, _)| *group);
    let mut of_group: BTreeMap<(u32, &[ExecutorId]), &ExecutorId> = BTreeMap::new();
    for (group, partition) in partitions {
        let choices = partition.owners.len().min(shared);
        let group = group.map(|group| (group, &partition.owners[..choices]));
        let known = group.and_then(|group| of_group.get(&group)).filter(|id| partition.owners.contains(id));
        if let Some(reader) = known.and_then(|id| state.serving(id, partition)) {
            readers.insert(partition.id, reader);
            continue;
        }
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
            of_group.extend(group.map(|group| (group, &chosen.id)));
            readers.insert(partition.id, chosen);
        }
    }
    readers
}
