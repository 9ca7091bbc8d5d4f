//! The partitions of a table, with the indexes that spare a walk over all of them.
use std::{
    fmt,
    ops::{Deref, DerefMut},
    sync::{Arc, OnceLock},
};

use ancho_core::{
    ids::{ExecutorId, PartitionId},
    partition::PartitionKey,
};
use arrow::datatypes::Schema;
use serde::{Deserialize, Serialize};

use super::{
    cluster::{ColumnSummary, Partition},
    shared_map::SharedMap,
    statistics::{Statistics, empty_columns},
};

type ById = SharedMap<PartitionId, Partition, Statistics>;
type Ids = SharedMap<PartitionId, ()>;

/// Partitions by id. Its own methods keep the indexes current; a change through the map drops them until their next use.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Partitions {
    by_id: ById,
    #[serde(skip)]
    indexes: OnceLock<Indexes>,
}

#[derive(Clone, Default)]
struct Indexes {
    by_key: SharedMap<PartitionKey, PartitionId>,
    by_owner: SharedMap<ExecutorId, Ids>,
    unowned: Ids,
    with_eligible: Ids,
    rows: u64,
    bytes: u64,
}

impl Indexes {
    fn replace(&mut self, id: PartitionId, before: Option<&Partition>, after: Option<&Partition>) {
        let change = |of: fn(&Partition) -> u64| after.map_or(0, of).wrapping_sub(before.map_or(0, of));
        self.rows = self.rows.wrapping_add(change(|p| p.rows));
        self.bytes = self.bytes.wrapping_add(change(|p| p.bytes));
        if before.map(|p| &p.key) != after.map(|p| &p.key) {
            if let Some(before) = before.filter(|p| self.by_key.get(&p.key) == Some(&id)) {
                self.by_key.remove(&before.key);
            }
            // A transaction sees a partition that was given up beside its empty successor, and must not read that one.
            if let Some(after) = after.filter(|p| self.by_key.get(&p.key).is_none_or(|older| id < *older)) {
                self.by_key.insert(after.key.clone(), id);
            }
        }
        if before.map(|p| &p.owners) != after.map(|p| &p.owners) {
            for owner in before.into_iter().flat_map(|p| &p.owners) {
                self.set_owned(owner, id, false);
            }
            for owner in after.into_iter().flat_map(|p| &p.owners) {
                self.set_owned(owner, id, true);
            }
        }
        set(&mut self.unowned, id, after.is_some_and(|p| p.owners.is_empty()));
        set(&mut self.with_eligible, id, after.is_some_and(|p| !p.eligible.is_empty()));
    }

    fn set_owned(&mut self, owner: &ExecutorId, id: PartitionId, owned: bool) {
        let ids = self.by_owner.get_or_insert_with(owner.clone(), Ids::new);
        set(ids, id, owned);
        if ids.is_empty() {
            self.by_owner.remove(owner);
        }
    }
}

fn set(ids: &mut Ids, id: PartitionId, member: bool) {
    if member {
        ids.insert(id, ());
    } else {
        ids.remove(&id);
    }
}

impl Partitions {
    /// None.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds or replaces a partition, and returns the former one.
    pub fn insert(&mut self, id: PartitionId, partition: Partition) -> Option<Partition> {
        self.put(id, partition).map(Arc::unwrap_or_clone)
    }

    fn put(&mut self, id: PartitionId, partition: Partition) -> Option<Arc<Partition>> {
        let former = self.by_id.put(id, partition);
        if let Some(indexes) = self.indexes.get_mut() {
            indexes.replace(id, former.as_deref(), self.by_id.get(&id));
        }
        former
    }

    /// Removes a partition, and returns it.
    pub fn remove(&mut self, id: &PartitionId) -> Option<Partition> {
        let former = self.by_id.remove(id);
        if let Some(indexes) = self.indexes.get_mut() {
            indexes.replace(*id, former.as_ref(), None);
        }
        former
    }

    /// Changes a partition, if it is there.
    pub(super) fn update<T>(&mut self, id: PartitionId, change: impl FnOnce(&mut Partition) -> T) -> Option<T> {
        // Built here, they pass to all later states. A reader would build them for its own only.
        self.indexes();
        let mut partition = self.by_id.get(&id)?.clone();
        let result = change(&mut partition);
        self.put(id, partition);
        Some(result)
    }

    /// Those that an executor owns, as the primary or a follower, by id.
    pub fn owned_by<'a>(&'a self, executor: &ExecutorId) -> impl Iterator<Item = &'a Partition> + use<'a> {
        let ids = self.indexes().by_owner.get(executor);
        ids.into_iter().flat_map(move |ids| self.among(ids))
    }

    /// How many an executor owns.
    #[must_use]
    pub fn count_owned_by(&self, executor: &ExecutorId) -> usize {
        self.indexes().by_owner.get(executor).map_or(0, Ids::len)
    }

    /// Every owner, with the number of its partitions.
    pub fn owners(&self) -> impl Iterator<Item = (&ExecutorId, usize)> {
        self.indexes().by_owner.iter().map(|(owner, ids)| (owner, ids.len()))
    }

    /// Those without an owner.
    pub fn unowned(&self) -> impl Iterator<Item = &Partition> {
        self.among(&self.indexes().unowned)
    }

    /// Those that a former owner may come back to.
    pub fn with_eligible(&self) -> impl Iterator<Item = &Partition> {
        self.among(&self.indexes().with_eligible)
    }

    pub(super) fn with_key(&self, key: &PartitionKey) -> Option<&Partition> {
        self.by_id.get(self.indexes().by_key.get(key)?)
    }

    pub(super) fn rows(&self) -> u64 {
        self.indexes().rows
    }

    pub(super) fn bytes(&self) -> u64 {
        self.indexes().bytes
    }

    /// The statistics of all together. Partial results stay cached, which holds because a change of the columns' types
    /// changes every partition.
    pub(super) fn columns(&self, schema: &Schema) -> Vec<ColumnSummary> {
        let all = self.by_id.summary(
            &|| Statistics::empty(schema),
            &|all: Statistics, partition: &Partition| all.merge(partition.rows, &partition.columns, schema),
            &|all: Statistics, more: &Statistics| all.merge(more.rows, &more.columns, schema),
        );
        all.filter(|all| all.rows > 0).map_or_else(|| empty_columns(schema), |all| all.columns.clone())
    }

    fn among<'a>(&'a self, ids: &'a Ids) -> impl Iterator<Item = &'a Partition> {
        ids.keys().filter_map(move |id| self.by_id.get(id))
    }

    fn indexes(&self) -> &Indexes {
        self.indexes.get_or_init(|| {
            let mut indexes = Indexes::default();
            for (id, partition) in &self.by_id {
                indexes.replace(*id, None, Some(partition));
            }
            indexes
        })
    }
}

impl Deref for Partitions {
    type Target = ById;

    fn deref(&self) -> &ById {
        &self.by_id
    }
}

impl DerefMut for Partitions {
    fn deref_mut(&mut self) -> &mut ById {
        self.indexes.take();
        &mut self.by_id
    }
}

impl PartialEq for Partitions {
    fn eq(&self, other: &Self) -> bool {
        self.by_id == other.by_id
    }
}

impl fmt::Debug for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.by_id, f)
    }
}

impl<'a> IntoIterator for &'a Partitions {
    type Item = (&'a PartitionId, &'a Partition);
    type IntoIter = <&'a ById as IntoIterator>::IntoIter;

    fn into_iter(self) -> Self::IntoIter {
        self.by_id.iter()
    }
}

impl Extend<(PartitionId, Partition)> for Partitions {
    fn extend<I: IntoIterator<Item = (PartitionId, Partition)>>(&mut self, partitions: I) {
        for (id, partition) in partitions {
            self.put(id, partition);
        }
    }
}

impl FromIterator<(PartitionId, Partition)> for Partitions {
    fn from_iter<I: IntoIterator<Item = (PartitionId, Partition)>>(partitions: I) -> Self {
        Self { by_id: partitions.into_iter().collect(), indexes: OnceLock::new() }
    }
}

impl<const N: usize> From<[(PartitionId, Partition); N]> for Partitions {
    fn from(partitions: [(PartitionId, Partition); N]) -> Self {
        partitions.into_iter().collect()
    }
}
