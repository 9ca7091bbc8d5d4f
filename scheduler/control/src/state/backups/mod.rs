//! Asynchronous journals: what the object store has of tables whose writes do not wait for it.
//!
//! A *backup* is a table at one commit, with only the partitions that were ever written. Each has a journal that leads
//! to exactly its version. A live partition shares that journal until its next write.
mod coverage;
mod due;
mod fallback;
#[cfg(test)]
mod tests;

use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    durability::{DURABILITY, Durability},
    error::Error,
    ids::{PartitionId, TableId},
    release::ClusterVersion,
    snapshot::SnapshotLocation,
};
use serde::{Deserialize, Serialize};

pub use self::coverage::{Coverage, JournalMode, Restores};
use super::{
    apply::Applied,
    cluster::{ClusterState, Partition, Table},
    command::Outcome,
};

/// The backups of all tables.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Backups {
    pub(super) stored: StoredBackups,
    progress: BTreeMap<TableId, BackupProgress>,
    /// The revision of the latest commit, and its tables.
    last_commit: Option<(u64, Vec<TableId>)>,
}

/// The part that is in the stored catalog.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct StoredBackups {
    pub(super) tables: BTreeMap<TableId, Arc<Table>>,
    /// The positions of change streams that belong to those rows.
    pub(super) positions: BTreeMap<TableId, String>,
    pub(super) shared: Vec<SharedCommit>,
}

/// The latest commit to two tables, while their backups lack it. They are backed up and restored together.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct SharedCommit {
    tables: [TableId; 2],
    revision: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
struct BackupProgress {
    /// When the table was as its backup is.
    taken_ms: u64,
    /// The stored catalog has every commit before this time; `None` if no later one is known.
    behind_since_ms: Option<u64>,
    saved: Option<Arc<SavedBackup>>,
}

/// The newest backup that the stored catalog is known to have.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct SavedBackup {
    location: SnapshotLocation,
    version: u64,
    rows: u64,
}

/// A step of the leader in keeping backups.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum BackupChange {
    /// These were uploaded. All are recorded, or none.
    Record(Vec<NewBackup>),
    /// The catalog at this location has the backups of these tables at these versions.
    Saved { location: Box<SnapshotLocation>, versions: Vec<(TableId, u64)> },
    /// Forgets the backups that are no longer needed.
    Prune,
}

/// What leads from a table's backup to the next.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NewBackup {
    /// Of the state that it was taken from.
    revision: u64,
    taken_ms: u64,
    /// The version of the backup that it builds on.
    base: Option<u64>,
    /// With only the partitions that changed.
    table: Table,
    removed: Vec<PartitionId>,
    position: Option<String>,
}

impl Backups {
    pub(super) fn of(stored: StoredBackups) -> Self {
        Self { stored, ..Self::default() }
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl StoredBackups {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn insert(&mut self, table: Table, position: Option<String>) {
        match position {
            Some(position) => self.positions.insert(table.id, position),
            None => self.positions.remove(&table.id),
        };
        self.tables.insert(table.id, Arc::new(table));
    }
}

impl Table {
    /// Whether every partition that was ever written has a journal.
    #[must_use]
    pub fn is_journaled(&self) -> bool {
        self.partitions.values().all(|partition| partition.version == 0 || partition.journal.is_some())
    }

    /// Whether its options name this durability, as opposed to leaving it to the default.
    fn asks_for(&self, durability: Durability) -> bool {
        self.params.get(DURABILITY).is_some_and(|given| given.trim() == durability.as_str())
    }
}

/// A restore may count the same versions again, so the write is compared too.
fn is_same_commit(a: &Partition, b: &Partition) -> bool {
    let write = |partition: &Partition| partition.commits.last().map(|commit| commit.write_id);
    a.version == b.version && write(a) == write(b)
}

/// Whether a backup has a checkpoint of the same commit that was begun no earlier. A purge may have removed the other.
fn is_overtaken(uploaded: &Partition, recorded: &Partition) -> bool {
    let Some(new) = uploaded.journal.as_ref().filter(|_| is_same_commit(uploaded, recorded)) else { return false };
    recorded.journal_at(&new.location).is_some_and(|old| {
        old.entries.is_empty() && old.checkpoint.epoch == 0 && old.checkpoint.generation >= new.checkpoint.generation
    })
}

impl ClusterState {
    /// Where backups go, if the cluster keeps any.
    #[must_use]
    pub fn backup_location(&self) -> Option<&SnapshotLocation> {
        self.snapshots.location.as_ref().filter(|_| self.cluster_version() >= ClusterVersion::V3)
    }

    /// Whether a table's journal follows its commits.
    #[must_use]
    pub fn journals_async(&self, table: &Table) -> bool {
        // An outbox or a copy spells out the durability that its table has by default.
        let owner = table.name.outbox_owner().or_else(|| table.layout_owner());
        let table = owner.and_then(|id| self.tables.get(&id)).map_or(table, |owner| &**owner);
        self.backup_location().is_some()
            && !table.asks_for(Durability::ObjectStore)
            && !table.asks_for(Durability::Local)
            && table.load.is_none()
            && !table.name.is_temporary()
            && !table.name.is_pinned_copy()
            && !table.is_in_memory()
            && (table.is_streamed() || !table.is_reloadable())
    }

    /// The backup of a table.
    #[must_use]
    pub fn backup(&self, table: TableId) -> Option<&Arc<Table>> {
        self.backups.stored.tables.get(&table)
    }

    /// The backups of all tables.
    pub fn backups(&self) -> impl Iterator<Item = &Arc<Table>> {
        self.backups.stored.tables.values()
    }

    fn has_async_journal(&self, id: TableId) -> bool {
        self.tables.get(&id).is_some_and(|table| self.journals_async(table))
    }

    /// A table that was changed to `object_store` needs it until its own journals are complete.
    fn needs_backup(&self, id: TableId) -> bool {
        let is_changing = |table: &Arc<Table>| table.asks_for(Durability::ObjectStore) && !table.is_journaled();
        self.has_async_journal(id)
            || self.tables.get(&id).is_some_and(is_changing)
            || self
                .backup(id)
                .and_then(|backup| self.backup_of_copy(backup.layout_owner()?))
                .is_some_and(|of| of.id == id)
    }

    /// The backup that a table's partitions had before their swap, until the table's own has built on it.
    #[must_use]
    pub fn backup_of_copy(&self, table: TableId) -> Option<&Arc<Table>> {
        let is_behind = self.backup(table).is_some_and(|backup| backup.version < self.layout_since(table));
        self.backup(self.relayout(table)?.copy?).filter(|_| is_behind)
    }

    fn binds_backups(&self, shared: &SharedCommit) -> bool {
        shared.tables.iter().any(|id| self.has_async_journal(*id))
    }

    /// Notes a commit that the backup of a table lacks.
    pub(super) fn outdate_backup(&mut self, id: TableId, at_ms: u64) {
        if self.backup_location().is_none() {
            return;
        }
        let is_noted = self.backups.progress.get(&id).is_some_and(|progress| progress.behind_since_ms.is_some());
        if !is_noted && self.has_async_journal(id) {
            self.backups.progress.entry(id).or_default().behind_since_ms = Some(at_ms);
        }
        let revision = self.revision;
        let (_, mut tables) = self.backups.last_commit.take().filter(|(at, _)| *at == revision).unwrap_or_default();
        // The first table with a backup is enough to connect all later ones.
        let hub = tables.iter().copied().find(|other| self.has_async_journal(*other));
        for other in tables.iter().copied().filter(|other| *other != id && hub.is_none_or(|hub| hub == *other)) {
            let shared = SharedCommit { tables: [other.min(id), other.max(id)], revision };
            if self.binds_backups(&shared) {
                self.backups.stored.shared.retain(|known| known.tables != shared.tables);
                self.backups.stored.shared.push(shared);
            }
        }
        tables.push(id);
        self.backups.last_commit = Some((revision, tables));
    }

    /// Keeps the journals of a table that is no longer `object_store` as its backup, since its next write ends them.
    pub(super) fn keep_journals_as_backup(&mut self, id: TableId) {
        let Some(table) = self.tables.get(&id) else { return };
        if self.backup(id).is_none() && self.journals_async(table) && table.is_journaled() {
            let written = table.partitions.values().filter(|partition| partition.version > 0);
            let backup = Table { partitions: written.map(|p| (p.id, p.clone())).collect(), ..Table::clone(table) };
            self.backups.stored.insert(backup, self.positions.get(&id).cloned());
        }
    }

    pub(super) fn change_backups(&mut self, change: BackupChange) -> Applied {
        match change {
            BackupChange::Record(mut backups) => {
                backups.retain(|new| self.has_async_journal(new.table.id));
                let is_stale = |new: &&NewBackup| {
                    new.revision < self.history().restored_at
                        || self.backup(new.table.id).map(|backup| backup.version) != new.base
                };
                if let Some(stale) = backups.iter().find(is_stale) {
                    return Err(Error::conflict(format!("the backup of table {} changed meanwhile", stale.table.name)));
                }
                for new in backups {
                    self.record_backup(new);
                }
            }
            BackupChange::Saved { location, versions } => {
                for (id, version) in versions {
                    self.note_saved_backup(&location, id, version);
                }
            }
            BackupChange::Prune => {
                let mut backups = std::mem::take(&mut self.backups);
                backups.stored.tables.retain(|id, _| self.needs_backup(*id));
                backups.stored.positions.retain(|id, _| self.needs_backup(*id));
                backups.stored.shared.retain(|shared| self.binds_backups(shared));
                backups.progress.retain(|id, _| self.needs_backup(*id));
                self.backups = backups;
            }
        }
        Ok(Outcome::Done)
    }

    fn record_backup(&mut self, new: NewBackup) {
        let NewBackup { revision, taken_ms, mut table, removed, position, .. } = new;
        let id = table.id;
        let former = self.backup(id).map(|backup| backup.partitions.clone()).unwrap_or_default();
        for (&partition, stored) in &std::mem::replace(&mut table.partitions, former) {
            if table.partitions.get(&partition).is_some_and(|recorded| is_overtaken(stored, recorded)) {
                continue;
            }
            if let Some(live) = self.tables.get_mut(&id)
                && live.partitions.get(&partition).is_some_and(|own| is_same_commit(own, stored))
            {
                Arc::make_mut(live).partitions.update(partition, |own| own.journal.clone_from(&stored.journal));
            }
            table.partitions.insert(partition, stored.clone());
        }
        for partition in &removed {
            table.partitions.remove(partition);
        }
        self.backups.stored.insert(table, position);
        self.backups.stored.shared.retain(|shared| shared.revision > revision || !shared.tables.contains(&id));
        self.backups.progress.entry(id).or_default().taken_ms = taken_ms;
    }

    fn note_saved_backup(&mut self, location: &SnapshotLocation, id: TableId, version: u64) {
        let Some(rows) = self.backup(id).filter(|backup| backup.version == version).map(|backup| backup.rows()) else {
            return;
        };
        let is_behind = self.tables.get(&id).is_some_and(|table| table.version > version);
        let progress = self.backups.progress.entry(id).or_default();
        progress.saved = Some(Arc::new(SavedBackup { location: location.clone(), version, rows }));
        let taken_ms = progress.taken_ms;
        progress.behind_since_ms = progress.behind_since_ms.filter(|_| is_behind).map(|since| since.max(taken_ms));
    }

    fn saved_backup(&self, id: TableId) -> Option<&SavedBackup> {
        let saved = self.backups.progress.get(&id)?.saved.as_deref();
        saved.filter(|saved| self.backup_location() == Some(&saved.location))
    }
}
