//! Which member of a compute group reads a partition: a pure function of the state.
//!
//! Rendezvous hashing lets a member keep most of its partitions when others come and go. Bucketed tables are hashed by
//! bucket, so that their joins stay local.
use std::{cmp::Reverse, collections::BTreeSet};

use xxhash_rust::xxh64::xxh64;

use super::shape::bucket_counts;
use crate::state::{ClusterState, Executor, Partition, Table};

/// Up to so many keys, no member gets more than its share. More spread evenly by chance.
const MAX_BALANCED_KEYS: usize = 256;
/// Bucket counts are halved down to about so many keys, and two for each member. Counts that nest then have the same keys.
const MIN_BUCKET_KEYS: usize = 8;

/// The members that take queries: they are up, are not drained and have `plan_key`. Those at the URLs in `avoid` are left
/// out unless there is no other.
#[must_use]
pub fn members<'a>(
    state: &'a ClusterState,
    group: &str,
    plan_key: &str,
    avoid: &BTreeSet<String>,
) -> Vec<&'a Executor> {
    let fit = state.live_executors().filter(|e| e.group() == Some(group) && !e.draining && e.plan_key == plan_key);
    let (avoided, healthy): (Vec<&Executor>, Vec<&Executor>) = fit.partition(|e| avoid.contains(&e.url));
    if healthy.is_empty() { avoided } else { healthy }
}

/// The readers of one table's partitions.
#[derive(Debug)]
pub struct GroupReaders<'a> {
    members: Vec<&'a Executor>,
    /// The position of the bucket in a partition's key, and the number of keys. Without it, a partition's ID is its key.
    buckets: Option<(usize, u64)>,
    /// Keys in ascending order, each with the position of its member.
    balanced: Vec<(u64, usize)>,
}

impl<'a> GroupReaders<'a> {
    /// Spreads a table over these members.
    #[must_use]
    pub fn new(members: Vec<&'a Executor>, table: &Table) -> Self {
        let buckets = bucket_keys(table, members.len());
        let mut keys: Vec<u64> = match buckets {
            Some((_, count)) if count <= MAX_BALANCED_KEYS as u64 => (0..count).collect(),
            None if table.partitions.len() <= MAX_BALANCED_KEYS => table.partitions.values().map(|p| p.id.0).collect(),
            _ => Vec::new(),
        };
        keys.sort_unstable();
        let ids: Vec<&str> = members.iter().map(|member| member.id.0.as_str()).collect();
        let balanced = balance(&ids, &keys);
        Self { members, buckets, balanced }
    }

    /// `None` if there is no member.
    #[must_use]
    pub fn reader(&self, partition: &Partition) -> Option<&'a Executor> {
        let key = self.buckets.map_or(partition.id.0, |(position, count)| {
            let bucket = partition.key.0.get(position).and_then(|text| text.as_ref()?.parse::<u64>().ok());
            bucket.unwrap_or(0) % count
        });
        match self.balanced.binary_search_by_key(&key, |(key, _)| *key) {
            Ok(at) => Some(self.members[self.balanced[at].1]),
            Err(_) => self.members.iter().copied().max_by_key(|member| score(&member.id.0, key)),
        }
    }
}

/// `None` also if the buckets would leave members idle that the table's other expressions can occupy.
fn bucket_keys(table: &Table, members: usize) -> Option<(usize, u64)> {
    let counts = bucket_counts(&table.partition_spec);
    let is_composite = counts.len() > 1;
    let (position, count) = counts.into_iter().enumerate().find_map(|(at, count)| Some((at, count? as usize)))?;
    (count > 0 && (count >= members || !is_composite)).then(|| (position, halved(count, members) as u64))
}

fn halved(mut count: usize, members: usize) -> usize {
    while count.is_multiple_of(2) && count / 2 >= MIN_BUCKET_KEYS.max(2 * members) {
        count /= 2;
    }
    count
}

fn score(member: &str, key: u64) -> u64 {
    xxh64(member.as_bytes(), key)
}

/// Gives each key to its best member that has room, the pairs with the highest scores first.
fn balance(members: &[&str], keys: &[u64]) -> Vec<(u64, usize)> {
    let mut pairs = Vec::with_capacity(members.len() * keys.len());
    for (at, key) in keys.iter().enumerate() {
        pairs.extend(members.iter().enumerate().map(|(member, id)| (Reverse(score(id, *key)), at, member)));
    }
    pairs.sort_unstable();
    let mut room = vec![keys.len().div_ceil(members.len().max(1)); members.len()];
    let mut chosen: Vec<Option<usize>> = vec![None; keys.len()];
    for (_, at, member) in pairs {
        if chosen[at].is_none() && room[member] > 0 {
            chosen[at] = Some(member);
            room[member] -= 1;
        }
    }
    keys.iter().zip(chosen).filter_map(|(key, member)| Some((*key, member?))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_get_equal_shares_and_keep_most_when_one_joins() {
        let keys: Vec<u64> = (0..120).collect();
        let (three, four) = (balance(&["a", "b", "c"], &keys), balance(&["a", "b", "c", "d"], &keys));
        for member in 0..4 {
            assert_eq!(four.iter().filter(|(_, own)| *own == member).count(), 30);
        }
        let moved = three.iter().zip(&four).filter(|(before, after)| before != after).count();
        assert!((30..60).contains(&moved), "{moved}");
        assert!(balance(&[], &keys).is_empty());
    }

    #[test]
    fn bucket_counts_that_nest_have_the_same_keys() {
        assert_eq!([4, 8, 16, 256, 12, 48].map(|count| halved(count, 3)), [4, 8, 8, 8, 12, 12]);
        assert_eq!([32, 256].map(|count| halved(count, 10)), [32, 32]);
    }
}
