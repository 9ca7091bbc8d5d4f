//! Lines up tables whose bucket counts nest, or that have other expressions beside a bucket.
//!
//! A bucket is `hash mod count`, so buckets 3, 19, 35 and 51 of 64 hold the keys of bucket 3 of 16. Partitions whose buckets
//! are equal modulo the smaller count are a *group*, which belongs on one executor. Queries check that it is.
use std::collections::BTreeMap;

use ancho_core::{
    ids::{ExecutorId, TableId},
    partition::{PartitionKey, PartitionSpec},
};

use super::{load::LEAST_WEIGHT, shape::bucket_counts};
use crate::state::{ClusterState, Partition, Table};

/// With fewer groups, one executor could get over 1.5 times its share.
const GROUPS_PER_EXECUTOR: usize = 2;
/// Partitions of each owner that tell where a table's groups are. A write must not walk all.
const SAMPLED: usize = 256;

/// Whether placement lines up tables with these bucket counts.
#[must_use]
pub fn line_up(a: u32, b: u32, executors: usize) -> bool {
    let (few, many) = (a.min(b), a.max(b));
    a == b || (is_enough(few, executors) && many.is_multiple_of(few) && (many / few).is_power_of_two())
}

fn is_enough(groups: u32, executors: usize) -> bool {
    groups as usize >= GROUPS_PER_EXECUTOR * executors.max(1)
}

/// Those that are down count, so that a restart changes no group.
fn executors(state: &ClusterState) -> usize {
    state.executors.values().filter(|executor| !executor.draining && executor.group().is_none()).count()
}

/// The only bucket expression of a spec.
#[derive(Debug, Clone, Copy)]
pub(super) struct Bucketing {
    pub(super) count: u32,
    pub(super) hash_version: u32,
    /// The spec has other expressions too.
    pub(super) is_composite: bool,
    position: usize,
}

impl Bucketing {
    /// `None` also if the buckets are too few to spread the table.
    pub(super) fn of(state: &ClusterState, spec: &PartitionSpec) -> Option<Self> {
        let mut buckets = bucket_counts(spec).into_iter().enumerate().filter_map(|(at, count)| Some((at, count?)));
        let ((position, count), is_composite) = (buckets.next()?, spec.expressions.len() > 1);
        (buckets.next().is_none() && is_enough(count, executors(state))).then_some(Self {
            count,
            hash_version: spec.hash_version,
            is_composite,
            position,
        })
    }

    pub(super) fn nests_with(&self, other: &Self) -> bool {
        self.family() == other.family()
    }

    fn family(&self) -> (u32, u32) {
        (self.count >> self.count.trailing_zeros(), self.hash_version)
    }

    /// The same expression with the smaller of both counts.
    pub(super) fn common(self, other: &Self) -> Self {
        Self { count: self.count.min(other.count), ..self }
    }

    pub(super) fn group(&self, key: &PartitionKey) -> u32 {
        let bucket = key.0.get(self.position).and_then(|text| text.as_ref()?.parse::<u32>().ok());
        bucket.unwrap_or(0) % self.count
    }
}

/// Where the groups of an existing table are, for the keys of another.
pub(super) struct Groups<'a> {
    pub(super) table: TableId,
    asking: Bucketing,
    members: BTreeMap<u32, &'a Partition>,
}

impl<'a> Groups<'a> {
    /// Of the tables that nest with `asking` and keep their groups together, the best to follow first.
    pub(super) fn all(state: &'a ClusterState, asking: Bucketing) -> impl Iterator<Item = Self> {
        let mut tables: Vec<_> = bucketed(state).filter(|(_, own)| own.nests_with(&asking)).collect();
        tables.sort_by_key(rank);
        tables.into_iter().filter_map(move |(table, own)| Self::of(state, table, own, asking))
    }

    /// `None` if a group is scattered.
    pub(super) fn of(state: &ClusterState, table: &'a Table, own: Bucketing, asking: Bucketing) -> Option<Self> {
        let (own, mut members) = (own.common(&asking), BTreeMap::new());
        for (owner, _) in table.partitions.owners() {
            for partition in table.partitions.owned_by(owner).take(SAMPLED.max(own.count as usize)) {
                let first: &Partition = members.entry(own.group(&partition.key)).or_insert(partition);
                if !share_owner(state, first, partition) {
                    return None;
                }
            }
        }
        Some(Self { table: table.id, asking: asking.common(&own), members })
    }

    /// A partition of the key's group.
    pub(super) fn member(&self, key: &PartitionKey) -> Option<&'a Partition> {
        self.members.get(&self.asking.group(key)).copied()
    }
}

fn bucketed(state: &ClusterState) -> impl Iterator<Item = (&Table, Bucketing)> {
    let current = state.tables.values().filter(|table| !table.is_former_layout());
    current.filter_map(|table| Some((&**table, Bucketing::of(state, &table.partition_spec)?)))
}

fn rank((table, bucketing): &(&Table, Bucketing)) -> (bool, bool, bool, u32) {
    (table.is_hidden(), !is_automatic(table), bucketing.is_composite, bucketing.count)
}

pub(super) fn is_automatic(table: &Table) -> bool {
    table.partition_spec.auto_layout().is_some() && !table.is_hidden()
}

/// The owners of a partition once its move has ended.
pub(super) fn future_owners<'a>(
    state: &'a ClusterState,
    partition: &'a Partition,
) -> impl Iterator<Item = &'a ExecutorId> {
    let moving = state.moves.get(&partition.id).filter(|moving| !moving.adds);
    partition.owners.iter().map(move |owner| moving.filter(|m| m.from == *owner).map_or(owner, |m| &m.to))
}

fn share_owner(state: &ClusterState, a: &Partition, b: &Partition) -> bool {
    future_owners(state, a).any(|owner| future_owners(state, b).any(|other| owner == other))
}

/// The tables that move by group, with the count of the first table of their family. A declared layout that does not line
/// up with that table is balanced on its own.
pub(super) fn grouped_tables(state: &ClusterState) -> BTreeMap<TableId, Bucketing> {
    let mut tables: Vec<_> = bucketed(state).collect();
    tables.sort_by_key(rank);
    let (mut families, mut grouped) = (BTreeMap::new(), BTreeMap::new());
    for (table, own) in tables {
        let (first, members) = families.entry(own.family()).or_insert_with(|| {
            (own, table.partitions.values().map(|p| (own.group(&p.key), p)).collect::<BTreeMap<_, _>>())
        });
        let common = own.common(first);
        let lines_up = |p: &Partition| members.get(&common.group(&p.key)).is_none_or(|m| share_owner(state, m, p));
        if own.count >= first.count
            && (is_automatic(table) || table.partitions.values().all(lines_up))
            && !(own.is_composite && has_hot_group(table, common, executors(state)))
        {
            grouped.insert(table.id, common);
        }
    }
    grouped
}

/// Whether one group alone is over 1.5 times an executor's share.
fn has_hot_group(table: &Table, bucketing: Bucketing, executors: usize) -> bool {
    let mut weights = vec![0_u128; bucketing.count as usize];
    for partition in table.partitions.values() {
        weights[bucketing.group(&partition.key) as usize] += u128::from(partition.bytes.max(LEAST_WEIGHT));
    }
    let total: u128 = weights.iter().sum();
    weights.iter().any(|weight| 2 * weight * executors as u128 > 3 * total)
}
