//! What the leader has to do to bring the backups up to date. Pure.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    ids::{PartitionId, TableId},
    snapshot::{SnapshotLocation, StoredObject},
};

use super::{BackupChange, NewBackup, is_same_commit};
use crate::state::{Checkpoint, ClusterState, Journal, Partition, Table};

/// All partitions of a backup are at one location.
fn is_at(backup: &Table, location: &SnapshotLocation) -> bool {
    backup.partitions.values().next().is_none_or(|partition| partition.journal_at(location).is_some())
}

impl ClusterState {
    /// A table and those that share a commit with it which their backups lack, directly or through others.
    #[must_use]
    pub fn backup_group(&self, id: TableId) -> BTreeSet<TableId> {
        let (mut group, mut open) = (BTreeSet::from([id]), vec![id]);
        while let Some(id) = open.pop() {
            for shared in self.backups.stored.shared.iter().filter(|shared| shared.tables.contains(&id)) {
                open.extend(shared.tables.into_iter().filter(|other| group.insert(*other)));
            }
        }
        group
    }

    /// The groups in which a backup is out of date.
    #[must_use]
    pub fn due_backups(&self) -> BTreeSet<BTreeSet<TableId>> {
        let Some(location) = self.backup_location() else { return BTreeSet::new() };
        let is_current = |table: &Table| {
            self.backup(table.id).is_some_and(|backup| {
                backup.version == table.version && backup.params == table.params && is_at(backup, location)
            })
        };
        let due = self.tables.values().filter(|table| !is_current(table) && self.journals_async(table));
        due.map(|table| self.backup_group(table.id)).collect()
    }

    /// Whether the backup of a table has a checkpoint of a partition as it is now.
    #[must_use]
    pub fn is_backed_up(&self, table: TableId, partition: &Partition, location: &SnapshotLocation) -> bool {
        let stored = self.backup(table).and_then(|backup| backup.partitions.get(&partition.id));
        let journal = stored.filter(|stored| is_same_commit(stored, partition)).and_then(|p| p.journal_at(location));
        journal.is_some_and(|journal| journal.entries.is_empty())
    }

    /// The backup of a table as it is now, given the manifests of all partitions that were not backed up.
    #[must_use]
    pub fn new_backup(
        &self,
        table: &Table,
        location: &SnapshotLocation,
        manifests: BTreeMap<PartitionId, StoredObject>,
        taken_ms: u64,
    ) -> NewBackup {
        let changed = manifests.into_iter().filter_map(|(id, manifest)| {
            let mut partition = table.partitions.get(&id)?.clone();
            // Epoch 0, so that a checkpoint which a later write brings for the same version supersedes it.
            // The revision orders the checkpoints that backups have of one version.
            let checkpoint = Checkpoint { version: partition.version, epoch: 0, generation: self.revision, manifest };
            let journal = Journal { location: location.clone(), checkpoint, entries: Vec::new(), former: None };
            partition.journal = Some(Arc::new(journal));
            partition.commits = partition.commits.last().copied().into_iter().collect();
            Some((id, partition))
        });
        let former = self.backup(table.id);
        let stored = former.into_iter().flat_map(|backup| backup.partitions.keys().copied());
        NewBackup {
            revision: self.revision,
            taken_ms,
            base: former.map(|backup| backup.version),
            table: Table { partitions: changed.collect(), alterations: Vec::new(), ..table.clone() },
            removed: stored.filter(|id| !table.partitions.contains_key(id)).collect(),
            position: self.positions.get(&table.id).cloned(),
        }
    }

    /// An upload from an earlier state, fitted to the backup of this one. If that is newer, it only gets the checkpoints of
    /// the partitions that have not changed since.
    #[must_use]
    pub fn rebase_backup(&self, mut new: NewBackup) -> NewBackup {
        let Some(backup) = self.backup(new.table.id) else { return new };
        new.base = Some(backup.version);
        if backup.version > new.table.version {
            let is_unchanged = |p: &&Partition| {
                let stored = backup.partitions.get(&p.id).filter(|stored| is_same_commit(stored, p));
                stored.zip(p.journal.as_ref()).is_some_and(|(stored, own)| stored.journal_at(&own.location).is_some())
            };
            let partitions = new.table.partitions.values().filter(is_unchanged).map(|p| (p.id, p.clone())).collect();
            new.table = Table { partitions, ..Table::clone(backup) };
            new.position = self.backups.stored.positions.get(&backup.id).cloned();
            new.taken_ms = self.backups.progress.get(&backup.id).map_or(new.taken_ms, |progress| progress.taken_ms);
        }
        new
    }

    /// What to propose once the catalog of this state is saved, if that has new backups.
    #[must_use]
    pub fn unsaved_backups(&self) -> Option<BackupChange> {
        let location = self.backup_location()?;
        let is_saved = |backup: &Table| self.saved_backup(backup.id).is_some_and(|s| s.version == backup.version);
        let unsaved = self.backups().filter(|backup| !is_saved(backup) && is_at(backup, location));
        let versions: Vec<_> = unsaved.map(|backup| (backup.id, backup.version)).collect();
        (!versions.is_empty()).then(|| BackupChange::Saved { location: Box::new(location.clone()), versions })
    }

    /// Whether [`BackupChange::Prune`] would forget anything.
    #[must_use]
    pub fn has_needless_backups(&self) -> bool {
        self.backups.stored.tables.keys().chain(self.backups.progress.keys()).any(|id| !self.needs_backup(*id))
    }
}
