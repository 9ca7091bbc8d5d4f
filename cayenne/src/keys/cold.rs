//! The key filters of cold files. They stand in for files whose keys the index has not read, since that would download them.

use std::collections::{HashMap, HashSet};

use uuid::Uuid;
use xxhash_rust::xxh64::xxh64;

use super::bloom::BloomFilter;
use super::encoder::Key;
use super::memory::KeyMemory;

/// The hash of a key in stored filters. Unlike [`Key::hash`], it is part of the format.
pub(crate) fn stored_hash(key: Key<'_>) -> u64 {
    match key {
        Key::Int64(value) => xxh64(&value.to_le_bytes(), 0),
        Key::Bytes(bytes) => xxh64(bytes, 0),
    }
}

/// Filters by file, halved as often as their budget demands.
#[derive(Debug)]
pub(crate) struct ColdFilters {
    filters: HashMap<Uuid, BloomFilter>,
    account: KeyMemory,
}

impl ColdFilters {
    pub(crate) fn new(account: KeyMemory) -> Self {
        Self { filters: HashMap::new(), account }
    }

    /// Applies from the next filter on.
    pub(crate) fn set_budget(&mut self, budget: usize) {
        self.account.set_budget(budget);
    }

    pub(crate) fn insert(&mut self, file: Uuid, filter: BloomFilter) {
        self.filters.insert(file, filter);
        while !self.account.hold(self.memory()) {
            if !self.filters.values_mut().max_by_key(|filter| filter.memory()).is_some_and(BloomFilter::fold) {
                break;
            }
        }
        self.account.note(self.memory());
    }

    pub(crate) fn remove(&mut self, file: Uuid) {
        self.filters.remove(&file);
        self.account.note(self.memory());
    }

    pub(crate) fn keep_only(&mut self, files: &HashSet<Uuid>) {
        if !self.filters.is_empty() {
            self.filters.retain(|file, _| files.contains(file));
            self.account.note(self.memory());
        }
    }

    /// Tests [`stored_hash`]es against a file. One without a filter may hold any key.
    pub(crate) fn of(&self, file: Uuid) -> impl Fn(u64) -> bool + '_ {
        let filter = self.filters.get(&file);
        move |hash| filter.is_none_or(|filter| filter.may_contain(hash))
    }

    fn memory(&self) -> usize {
        self.filters.values().map(BloomFilter::memory).sum()
    }
}
