//! Checkpoints that come without a write. Compaction makes no version, so its files would otherwise wait for the next one.
use std::sync::Arc;

use ancho_core::{
    durability::Durability,
    ids::{PartitionId, TableId},
    snapshot::SnapshotLocation,
};
use serde::{Deserialize, Serialize};

use super::{Checkpoint, ClusterState, Journal, Partition, Table};

/// A checkpoint that a primary has uploaded.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct NewCheckpoint {
    pub partition: PartitionId,
    pub checkpoint: Checkpoint,
    /// The key of the checkpoint that the journal had when the upload began.
    pub follows: String,
}

impl ClusterState {
    /// Where the journals of a table get checkpoints without a write, if they do.
    #[must_use]
    pub fn checkpoint_location(&self, table: &Table) -> Option<SnapshotLocation> {
        if table.is_dropped() || table.is_former_layout() {
            None
        } else if self.journals_async(table) {
            self.backup_location().cloned()
        } else {
            self.journal_location(&table.params).ok().flatten()
        }
    }

    /// Whether [`Command::RecordCheckpoints`](super::Command::RecordCheckpoints) would record a checkpoint.
    #[must_use]
    pub fn takes_checkpoint(&self, table: TableId, location: &SnapshotLocation, new: &NewCheckpoint) -> bool {
        self.journal_with(table, location, new).is_some()
    }

    fn journal_with(&self, table: TableId, location: &SnapshotLocation, new: &NewCheckpoint) -> Option<Journal> {
        let (table, checkpoint) = (self.tables.get(&table)?, new.checkpoint.clone());
        let partition = table.partitions.get(&new.partition).filter(|own| own.epoch == checkpoint.epoch)?;
        let journal = partition.journal_at(location).filter(|_| checkpoint.version <= partition.version)?;
        if table.durability() == Durability::ObjectStore {
            let mut journal = journal.clone();
            return journal.advance(checkpoint).then_some(journal);
        }
        let old = &journal.checkpoint;
        // The checkpoints of backups are ordered by the revision of their round. This one takes the place of one.
        let generation = if old.epoch == 0 { old.generation } else { 0 };
        (old.manifest.key == new.follows && checkpoint.version == partition.version).then(|| Journal {
            location: location.clone(),
            checkpoint: Checkpoint { epoch: 0, generation, ..checkpoint },
            entries: Vec::new(),
            former: None,
        })
    }

    /// Skips those that were overtaken.
    pub(super) fn record_checkpoints(&mut self, id: TableId, location: &SnapshotLocation, uploaded: &[NewCheckpoint]) {
        for new in uploaded {
            let Some(journal) = self.journal_with(id, location, new).map(Arc::new) else { continue };
            let Some(table) = self.tables.get_mut(&id) else { return };
            let replace = |partition: &mut Partition| partition.journal.replace(Arc::clone(&journal));
            let former = Arc::make_mut(table).partitions.update(new.partition, replace).flatten();
            if let Some(backup) = self.backups.stored.tables.get_mut(&id)
                && backup.partitions.get(&new.partition).is_some_and(|stored| stored.journal == former)
            {
                Arc::make_mut(backup).partitions.update(new.partition, replace);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use ancho_core::{
        ids::{RequestId, WriteId},
        release::ClusterVersion,
        snapshot::StoredObject,
    };

    use super::*;
    use crate::state::{
        BackupChange, Command, NewTable, Request,
        testing::{Cluster, new_table, write},
        violations,
    };

    fn location() -> SnapshotLocation {
        SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap()
    }

    fn manifest(key: &str) -> StoredObject {
        StoredObject::of(key.to_owned(), b"{}")
    }

    fn cluster_with(params: &[(&str, &str)]) -> (Cluster, TableId) {
        let mut cluster = Cluster::with_executors(&["a"]);
        cluster.ok(Command::InitCluster { cluster_id: "one".into() });
        cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V4 });
        let params = params.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        cluster.ok(Command::SetSnapshotLocation { location: location() });
        let table = cluster.create(NewTable { params, ..new_table("t", 1, &["a"]) });
        (cluster, table)
    }

    /// Returns the key of the checkpoint that the partition has afterwards.
    fn record(cluster: &mut Cluster, table: TableId, order: (u64, u64, u64), key: &str, follows: &str) -> String {
        let (version, epoch, generation) = order;
        let checkpoint = Checkpoint { version, epoch, generation, manifest: manifest(key) };
        let new = NewCheckpoint { partition: cluster.partition(table, 0).id, checkpoint, follows: follows.into() };
        let command = Command::RecordCheckpoints { table, location: Box::new(location()), checkpoints: vec![new] };
        cluster.0.apply(Request { id: RequestId::new(), now_ms: 0, command }).outcome.unwrap();
        assert_eq!(violations(&cluster.0), Vec::<String>::new());
        cluster.partition(table, 0).journal.as_ref().unwrap().checkpoint.manifest.key.clone()
    }

    #[test]
    fn a_journal_takes_only_a_newer_checkpoint_of_its_primary() {
        let (mut cluster, table) = cluster_with(&[("durability", "object_store")]);
        for _ in 0..3 {
            cluster.ok(cluster.journaled(table, &location(), 0, &manifest("first")));
        }
        assert_eq!(record(&mut cluster, table, (2, 1, 5), "second", "first"), "second");
        assert_eq!(cluster.partition(table, 0).journal.as_ref().unwrap().entries.len(), 1);
        for refused in [(2, 1, 5), (1, 1, 9), (3, 2, 9), (4, 1, 9)] {
            assert_eq!(record(&mut cluster, table, refused, "other", "second"), "second", "{refused:?}");
        }
        assert_eq!(record(&mut cluster, table, (2, 1, 6), "third", "first"), "third");
    }

    #[test]
    fn a_backup_takes_a_checkpoint_only_in_place_of_the_one_that_it_follows() {
        let (mut cluster, table) = cluster_with(&[]);
        cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
        let id = cluster.partition(table, 0).id;
        let backup = cluster.0.new_backup(&cluster.0.tables[&table], &location(), [(id, manifest("first"))].into(), 0);
        cluster.ok(Command::Backups(Box::new(BackupChange::Record(vec![backup]))));
        assert_eq!(record(&mut cluster, table, (1, 1, 5), "second", "other"), "first");
        assert_eq!(record(&mut cluster, table, (1, 1, 5), "second", "first"), "second");
        let stored = cluster.0.backup(table).unwrap().partitions.get(&id).unwrap();
        assert_eq!(stored.journal, cluster.partition(table, 0).journal);
    }
}
