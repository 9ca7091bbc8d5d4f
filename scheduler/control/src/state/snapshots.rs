//! Snapshots of tables in object stores, as far as the schedulers agree on them: who may publish, and what was published.
//!
//! The right to publish is a lease with an epoch and an end. Epochs grow over all tables and are never used twice; the head of
//! a table's snapshots in the store refuses a lower one. So the end of a lease only saves work: whoever goes on under a
//! lease that is over is refused, here and there.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::{
    error::Error,
    ids::{PartitionId, TableId},
    snapshot::{SnapshotLocation, StoredObject, policy::SnapshotPolicy},
    spec::settings::snapshot_location,
};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    apply::Applied,
    cluster::{ClusterState, Partition, Table},
    command::Outcome,
    undo::FormerReaders,
};

/// Snapshots of a table that are listed; the head in the store may list more.
pub const LISTED_SNAPSHOTS: usize = 100;
/// Longest lease in milliseconds: a day.
pub const LONGEST_LEASE_MS: u64 = 24 * 3600 * 1000;

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Snapshots {
    /// Where snapshots of tables go that name no place of their own.
    pub location: Option<SnapshotLocation>,
    /// The highest epoch that was given out.
    pub(crate) last_epoch: u64,
    /// The latest lease of each table.
    pub leases: BTreeMap<TableId, SnapshotLease>,
    /// What was published of each table, oldest first.
    pub published: BTreeMap<TableId, Vec<Arc<PublishedSnapshot>>>,
    /// Tables that are gone, and whose snapshots are not yet.
    #[serde(default)]
    pub dropped: BTreeMap<TableId, Dropped>,
}

/// The snapshots of a table that is gone. They can be restored into a new one until their time is over.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Dropped {
    /// Where they are.
    pub location: SnapshotLocation,
    /// The folder of the table there.
    pub folder: String,
    /// How long they outlive it.
    pub retention: Duration,
    /// Known once the drop is final, unless that was before cluster version 5.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub readers: Option<FormerReaders>,
}

/// The right to publish snapshots of a table.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotLease {
    /// Who has it; `None` once it was given back.
    pub holder: Option<String>,
    /// What its changes in the store are known by.
    pub epoch: u64,
    /// When it ends, milliseconds since the epoch of the leader's clock.
    pub ends_ms: u64,
    /// When it was taken or renewed last, by the same clock.
    #[serde(default)]
    pub renewed_ms: u64,
}

impl SnapshotLease {
    /// It lasts as long before its renewal as after it: a clock that is set back does not keep a dead holder's lease alive.
    pub(super) fn lasts_at(&self, now_ms: u64) -> bool {
        now_ms.abs_diff(self.renewed_ms) < self.ends_ms.saturating_sub(self.renewed_ms)
    }
}

impl Table {
    /// What its options say about its snapshots.
    ///
    /// # Errors
    /// `Invalid`, naming an option that this release does not understand.
    pub fn snapshot_policy(&self) -> Result<SnapshotPolicy, Error> {
        SnapshotPolicy::of(&self.params, self.dataset.is_some())
            .map_err(|(option, problem)| Error::invalid(format!("table {}: {option}: {problem}", self.name)))
    }
}

/// A snapshot that is in the store, complete and listed.
// `Eq` lets an `Arc` of it compare by pointer first.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedSnapshot {
    /// Its id.
    pub id: Uuid,
    /// Where it is.
    pub location: SnapshotLocation,
    /// The folder of the table there.
    pub folder: String,
    /// Its set.
    pub set: StoredObject,
    /// The epoch that it was published under.
    pub epoch: u64,
    /// The version of the table that it holds.
    pub table_version: u64,
    /// Rows.
    pub rows: u64,
    /// Bytes of its data files.
    pub bytes: u64,
    /// Bytes that had to be uploaded for it.
    pub uploaded_bytes: u64,
    /// When it was published, milliseconds since 1970.
    pub published_ms: u64,
    /// Its partitions; kept for the newest snapshot of a table only.
    pub partitions: BTreeMap<PartitionId, SnapshotPart>,
    /// One of them could not be restored, and is left out there.
    #[serde(default)]
    pub damaged: bool,
}

/// A partition in a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotPart {
    /// The version of the partition.
    pub version: u64,
    /// Its manifest.
    pub manifest: StoredObject,
}

impl Snapshots {
    /// The newest snapshot of a table.
    #[must_use]
    pub fn newest(&self, table: TableId) -> Option<&Arc<PublishedSnapshot>> {
        self.published.get(&table)?.last()
    }

    /// Where a partition of a table can be restored from, unless the table's options forbid that: the newest snapshot and its
    /// part.
    #[must_use]
    pub fn part_of(&self, table: &Table, partition: PartitionId) -> Option<(&PublishedSnapshot, &SnapshotPart)> {
        let newest = self.newest(table.id)?;
        let part = newest.partitions.get(&partition)?;
        table.snapshot_policy().is_ok_and(|policy| policy.restores).then_some((newest.as_ref(), part))
    }

    /// The snapshots in a folder that partitions would be restored from: also of a table that has another name by now.
    #[must_use]
    pub fn needed(&self, folder: &str) -> Vec<Uuid> {
        self.published
            .values()
            .filter_map(|all| all.last())
            .filter(|newest| newest.folder == folder)
            .map(|newest| newest.id)
            .collect()
    }

    /// Where snapshots and journals go of a table with these options, which have been checked.
    #[must_use]
    pub fn location_for(&self, params: &BTreeMap<String, String>) -> Option<SnapshotLocation> {
        snapshot_location(params).ok()?.or_else(|| self.location.clone())
    }

    /// What the newest snapshot has of a partition is not offered again, and not shared with the next one.
    pub(super) fn distrust(&mut self, partition: PartitionId) {
        let mut newest = self.published.values_mut().filter_map(|published| published.last_mut());
        if let Some(newest) = newest.find(|newest| newest.partitions.contains_key(&partition)) {
            let newest = Arc::make_mut(newest);
            newest.partitions.remove(&partition);
            newest.damaged = true;
        }
    }

    /// Unlists these snapshots, except the newest, from which partitions are restored.
    pub(super) fn expire(&mut self, table: TableId, expired: &[Uuid]) {
        if let Some(published) = self.published.get_mut(&table) {
            let newest = published.last().map(|newest| newest.id);
            published.retain(|snapshot| Some(snapshot.id) == newest || !expired.contains(&snapshot.id));
        }
    }

    /// A table is gone, and what was published of it is nobody's here.
    pub(super) fn forget(&mut self, table: &Table) {
        self.leases.remove(&table.id);
        if let Some(newest) = self.published.remove(&table.id).and_then(|mut published| published.pop())
            && let Ok(policy) = table.snapshot_policy()
        {
            let (location, folder) = (newest.location.clone(), newest.folder.clone());
            self.dropped.insert(table.id, Dropped { location, folder, retention: policy.retention, readers: None });
        }
    }

    /// Every broken invariant.
    ///
    /// | id | invariant |
    /// |---|---|
    /// | SN-1 | an epoch was given to one table and holder only, and none is above the last that was given out |
    /// | SN-2 | published snapshots grow in version and epoch, and hold nothing that is not committed |
    pub(super) fn violations(&self, tables: &BTreeMap<TableId, Arc<Table>>, found: &mut Vec<String>) {
        let mut epochs = BTreeMap::new();
        for (table, lease) in &self.leases {
            if let Some(other) = epochs.insert(lease.epoch, table) {
                found.push(format!("SN-1: tables {other} and {table} both have the lease of epoch {}", lease.epoch));
            }
            if lease.epoch == 0 || lease.epoch > self.last_epoch {
                found.push(format!("SN-1: epoch {} of table {table} was never given out", lease.epoch));
            }
        }
        for (id, snapshots) in &self.published {
            let Some(table) = tables.get(id) else {
                found.push(format!("SN-2: snapshots of table {id}, which does not exist"));
                continue;
            };
            let newest = self.leases.get(id).map_or(0, |lease| lease.epoch);
            let grow = snapshots
                .windows(2)
                .all(|pair| pair[0].table_version <= pair[1].table_version && pair[0].epoch < pair[1].epoch);
            let committed = snapshots.iter().all(|s| s.table_version <= table.version && s.epoch <= newest);
            let parts = snapshots.last().into_iter().flat_map(|s| &s.partitions);
            let known = parts.into_iter().all(|(id, part)| {
                table.partitions.get(id).is_some_and(|p| part.version > 0 && part.version <= p.version)
            });
            if !grow || !committed || !known {
                found.push(format!("SN-2: the snapshots of table {} are not of its past", table.name));
            }
        }
    }
}

impl ClusterState {
    /// Gives the lease of a table to a holder, unless another one has it and it has not ended. Each time it is given it has
    /// another epoch.
    pub(super) fn take_snapshot_lease(&mut self, id: TableId, holder: String, length_ms: u64, now_ms: u64) -> Applied {
        let table = self.existing_table(id)?;
        if let Some(lease) = self.snapshots.leases.get(&id)
            && let Some(other) = lease.holder.as_ref().filter(|other| **other != holder)
            && lease.lasts_at(now_ms)
        {
            return Err(Error::conflict(format!(
                "{other} is making a snapshot of table {}; another takes over if it is silent for {} s more",
                table.name,
                (lease.ends_ms - now_ms).div_ceil(1000)
            )));
        }
        self.snapshots.last_epoch += 1;
        let epoch = self.snapshots.last_epoch;
        let ends_ms = now_ms.saturating_add(length_ms.min(LONGEST_LEASE_MS));
        self.snapshots.leases.insert(id, SnapshotLease { holder: Some(holder), epoch, ends_ms, renewed_ms: now_ms });
        Ok(Outcome::Lease { epoch })
    }

    /// Puts the end of a lease off.
    pub(super) fn renew_snapshot_lease(&mut self, id: TableId, epoch: u64, length_ms: u64, now_ms: u64) -> Applied {
        self.check_lease(id, epoch)?;
        if let Some(lease) = self.snapshots.leases.get_mut(&id) {
            (lease.renewed_ms, lease.ends_ms) = (now_ms, now_ms.saturating_add(length_ms.min(LONGEST_LEASE_MS)));
        }
        Ok(Outcome::Done)
    }

    /// Gives a lease back. One that was taken over since stays.
    pub(super) fn release_snapshot_lease(&mut self, id: TableId, epoch: u64) -> Applied {
        if let Some(lease) = self.snapshots.leases.get_mut(&id)
            && lease.epoch == epoch
        {
            lease.holder = None;
        }
        Ok(Outcome::Done)
    }

    /// Notes a snapshot that is in the store.
    pub(super) fn record_snapshot(&mut self, id: TableId, snapshot: PublishedSnapshot) -> Applied {
        let table = self.existing_table(id)?;
        if self.snapshots.newest(id).is_some_and(|newest| newest.id == snapshot.id) {
            return Ok(Outcome::Done);
        }
        self.check_lease(id, snapshot.epoch)?;
        let fits = |partition: &Partition, part: &SnapshotPart| part.version > 0 && part.version <= partition.version;
        let known = |(id, part): (&PartitionId, &SnapshotPart)| table.partitions.get(id).is_some_and(|p| fits(p, part));
        if snapshot.table_version > table.version || !snapshot.partitions.iter().all(known) {
            return Err(Error::invalid(format!(
                "snapshot {} holds versions of table {} that were never committed",
                snapshot.id, table.name
            )));
        }
        let published = self.snapshots.published.entry(id).or_default();
        if published.last().is_some_and(|newest| newest.table_version > snapshot.table_version) {
            return Err(Error::conflict(format!(
                "a snapshot of a later version than {} is published",
                snapshot.table_version
            )));
        }
        if let Some(newest) = published.last_mut() {
            Arc::make_mut(newest).partitions.clear();
        }
        // This table's retention sees to whatever its namesakes have left there.
        self.snapshots
            .dropped
            .retain(|_, left| (&left.location, &left.folder) != (&snapshot.location, &snapshot.folder));
        published.push(Arc::new(snapshot));
        let surplus = published.len().saturating_sub(LISTED_SNAPSHOTS);
        published.drain(..surplus);
        Ok(Outcome::Done)
    }

    /// Whether the object store has all rows of a partition: in its journal, or in the newest snapshot of its table if nothing
    /// was committed since but changes of columns, which need none.
    pub fn is_restorable(&self, table: &Table, partition: &Partition) -> bool {
        if partition.journal.is_some() {
            return true;
        }
        let Some((_, part)) = self.snapshots.part_of(table, partition.id) else { return false };
        let since = partition.commits.iter().filter(|commit| commit.version > part.version);
        let (count, needs_no_rows) = since
            .fold((0, true), |(count, all), commit| (count + 1, all && table.alteration(commit.write_id).is_some()));
        needs_no_rows && part.version + count == partition.version
    }

    /// Whether a lease is the table's. A snapshot is made of a state in which it is, so that a later epoch never has an older version.
    ///
    /// # Errors
    /// `Conflict`.
    pub fn check_lease(&self, id: TableId, epoch: u64) -> Result<(), Error> {
        match self.snapshots.leases.get(&id) {
            Some(lease) if lease.epoch == epoch && lease.holder.is_some() => Ok(()),
            _ => Err(Error::conflict(format!("the lease of epoch {epoch} for snapshots of table {id} is over"))),
        }
    }
}
