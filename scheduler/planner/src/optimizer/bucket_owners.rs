//! Which executor reads each bucket of some scans.
//!
//! A bucket is `hash mod count`, so the buckets of a count are unions of those of any multiple of it.
use std::collections::BTreeMap;

use ancho_exec::plan::scan::{ScanSource, Slot};

#[derive(Debug, Clone)]
pub(super) struct BucketOwners {
    count: u32,
    pub(super) hash_version: u32,
    /// Without the buckets that are empty or pruned.
    owners: BTreeMap<u32, String>,
}

impl BucketOwners {
    /// `None` if the table has no buckets, or the partitions of one are read on several executors.
    pub(super) fn of(source: &ScanSource) -> Option<Self> {
        let layout = source.layout.as_ref()?;
        let empty = Self { count: layout.buckets, hash_version: layout.hash_version, owners: BTreeMap::new() };
        source.partitions.iter().try_fold(empty, |all, p| all.with(p.bucket?, &p.owner.executor))
    }

    /// The buckets that both have in common; `None` unless equal values are on one executor.
    pub(super) fn merged(&self, other: &Self) -> Option<Self> {
        if self.hash_version != other.hash_version {
            return None;
        }
        let empty =
            Self { count: gcd(self.count, other.count), hash_version: self.hash_version, owners: BTreeMap::new() };
        self.owners.iter().chain(&other.owners).try_fold(empty, |all, (bucket, owner)| all.with(*bucket, owner))
    }

    fn with(mut self, bucket: u32, owner: &str) -> Option<Self> {
        let agrees = self.owners.entry(bucket.checked_rem(self.count)?).or_insert_with(|| owner.to_owned()) == owner;
        agrees.then_some(self)
    }

    /// The buckets that are read.
    pub(super) fn occupied(&self) -> usize {
        self.owners.len()
    }

    fn by_owner(&self) -> impl Iterator<Item = Vec<u32>> {
        let mut buckets: BTreeMap<&str, Vec<u32>> = BTreeMap::new();
        for (bucket, owner) in &self.owners {
            buckets.entry(owner).or_default().push(*bucket);
        }
        buckets.into_values()
    }

    /// The stream of each bucket: every executor assigns its own in turn.
    pub(super) fn streams(&self, streams: usize) -> Vec<usize> {
        let mut assigned = vec![0; self.count as usize];
        for (rank, bucket) in self.by_owner().flat_map(|own| own.into_iter().enumerate()) {
            assigned[bucket as usize] = rank % streams;
        }
        assigned
    }

    /// Whether whole buckets leave over a third of the busiest executor's streams idle, and splitting them would help.
    pub(super) fn are_too_few_for(&self, streams: usize) -> bool {
        let most = self.by_owner().map(|own| own.len()).max().unwrap_or(0);
        // Otherwise the key has only a few values.
        let has_many_keys = 2 * self.occupied() > self.count as usize;
        has_many_keys && 2 * most.next_multiple_of(streams) > 3 * most
    }

    /// The task of each bucket. Those that nobody reads are spread over all.
    pub(super) fn tasks(&self, slots: &[Slot]) -> Option<Vec<u32>> {
        let task = |bucket: u32| match self.owners.get(&bucket) {
            Some(owner) => slots.iter().position(|slot| slot.executor == *owner).map(|task| task as u32),
            None => bucket.checked_rem(slots.len() as u32),
        };
        (0..self.count).map(task).collect()
    }
}

fn gcd(a: u32, b: u32) -> u32 {
    if b == 0 { a } else { gcd(b, a % b) }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One letter for the owner of each bucket, or a dash.
    fn placed(owners: &str) -> BucketOwners {
        let read = (0..).zip(owners.chars()).filter(|(_, owner)| *owner != '-');
        BucketOwners { count: owners.len() as u32, hash_version: 1, owners: read.map(|(b, o)| (b, o.into())).collect() }
    }

    #[test]
    fn counts_meet_only_if_their_common_buckets_have_one_owner() {
        for (left, right, common) in [
            ("abba", "abbaabba", Some(4)),
            ("abba", "abbaabab", None),
            ("a-b-", "-c--ac-d", Some(4)),
            ("abab", "ababab", Some(2)),
            ("abab", "aba", None),
        ] {
            assert_eq!(placed(left).merged(&placed(right)).map(|all| all.count), common, "{left} {right}");
        }
    }

    #[test]
    fn streams_are_even_wherever_the_buckets_are() {
        assert_eq!(placed("cdcdcdcdabababab").streams(4), [0, 0, 1, 1, 2, 2, 3, 3, 0, 0, 1, 1, 2, 2, 3, 3]);
        assert_eq!(
            [2, 3, 4, 8].map(|streams| placed("abababab").are_too_few_for(streams)),
            [false, false, false, true]
        );
        assert!(!placed("--a-----").are_too_few_for(32));
    }
}
