//! How a table gains numbered partitions, and whether one can go back to a stored version while the others stay.
//!
//! A row of a keyless table can be in any partition. So none has to move when partitions are added, but one that has left
//! a partition may be in another now.
use std::{collections::BTreeMap, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    ids::{PartitionId, TableId},
    partition::{PartitionKey, PartitionSpec},
    release::ClusterVersion,
};
use serde::{Deserialize, Serialize};

use super::{ClusterState, NewPartition, Partition, StagedPart, Table};

/// The last versions of a partition that added and removed rows, or 0. An update does both.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastChanges {
    added: u64,
    removed: u64,
}

impl Table {
    /// Whether `spec` only adds numbered partitions to those that the table has.
    #[must_use]
    pub fn can_grow_to(&self, spec: &PartitionSpec) -> bool {
        let count = |spec: &PartitionSpec| spec.auto_layout().map_or(1, |layout| layout.count);
        self.takes_rows_anywhere() && spec.is_numbered() && count(spec) >= count(&self.partition_spec)
    }

    /// Whether no value of a row decides its partition.
    pub(crate) fn takes_rows_anywhere(&self) -> bool {
        self.primary_key.is_empty() && (self.partition_spec.expressions.is_empty() || self.partition_spec.is_numbered())
    }
}

impl ClusterState {
    pub(super) fn grow(
        &mut self,
        id: TableId,
        schema_version: u64,
        spec: PartitionSpec,
        partitions: Vec<NewPartition>,
    ) -> Result<()> {
        let table = self.existing_table(id)?;
        if !partitions.iter().all(|partition| spec.allows(&partition.key)) {
            return Err(Error::invalid(format!("table {}: a new partition does not have one number", table.name)));
        }
        if table.schema_version != schema_version
            || !table.can_grow_to(&spec)
            || self.relayout(id).is_some_and(|job| job.is_active())
        {
            return Ok(());
        }
        if let Some(table) = self.tables.get_mut(&id).map(Arc::make_mut) {
            table.partition_spec = spec;
        }
        self.ensure_partitions(id, partitions).map(drop)
    }

    /// Notes a part that is about to be committed. Numbered partitions need cluster version 3, which gates the entry.
    pub(super) fn note_changes(&mut self, table: TableId, part: &StagedPart, overwrite: bool) {
        // From cluster version 4 on, the one partition of a keyless table may become the first of several.
        let may_grow = |table: &Table| self.cluster_version() >= ClusterVersion::V4 && table.takes_rows_anywhere();
        let table = self.tables.get(&table).filter(|table| table.partition_spec.is_numbered() || may_grow(table));
        let Some(partition) = table.and_then(|table| table.partitions.get(&part.partition)) else { return };
        let mut last = self.last_changes_of(partition);
        if part.rows > 0 {
            last.added = partition.version + 1;
        }
        if part.deleted > 0 || (overwrite && partition.rows > 0) {
            last.removed = partition.version + 1;
        }
        self.last_changes.put(part.partition, last);
    }

    /// Without an entry, as after a cluster restore, any commit may have done both.
    fn last_changes_of(&self, partition: &Partition) -> LastChanges {
        let unknown = LastChanges { added: partition.version, removed: partition.version };
        self.last_changes.get(&partition.id).copied().unwrap_or(unknown)
    }

    /// Whether, since the `stored` versions, rows have left `lost` and rows have entered another partition.
    ///
    /// A partition that was recovered meanwhile began with stored rows, which are later ones unless these are the newest.
    #[must_use]
    pub fn may_duplicate_rows(
        &self,
        table: &Table,
        lost: &Partition,
        stored: &BTreeMap<PartitionKey, (PartitionId, u64)>,
        is_newest: bool,
    ) -> bool {
        let stored_version = |partition: &Partition| {
            let (id, version) = *stored.get(&partition.key)?;
            (id == partition.id && version <= partition.version).then_some(version)
        };
        let has_gained = |other: &Partition| match stored_version(other) {
            Some(version) => self.last_changes_of(other).added > version,
            None => self.last_changes_of(other).added > 0 || !is_newest,
        };
        stored.contains_key(&lost.key)
            && stored_version(lost).is_none_or(|version| self.last_changes_of(lost).removed > version)
            && table.partitions.values().any(|other| other.id != lost.id && other.rows > 0 && has_gained(other))
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::ids::WriteId;

    use super::*;
    use crate::state::{
        Command, NewTable, TableName,
        testing::{Cluster, new_table, write},
    };

    #[test]
    fn rows_must_have_left_one_partition_and_entered_another() {
        // Each write is a partition, with the rows that it gains and loses. The first partition is lost.
        for (writes, is_known, duplicates) in [
            ([(0, 1, 0), (1, 1, 0)], true, false),
            ([(0, 1, 0), (1, 1, 0)], false, true),
            ([(0, 1, 0), (1, 1, 1)], true, false),
            ([(0, 1, 1), (1, 0, 1)], true, false),
            ([(0, 0, 1), (1, 1, 0)], true, true),
            ([(1, 1, 0), (0, 1, 1)], true, true),
        ] {
            let mut cluster = Cluster::with_executors(&["a"]);
            cluster.0.cluster_version = ClusterVersion::V3;
            let partition_spec = PartitionSpec::new(vec!["auto_number(2, 8)".into()]);
            let id = cluster.create(NewTable { partition_spec, ..new_table("t", 2, &["a"]) });
            cluster.ok(write(id, WriteId::new(), vec![cluster.part(id, 0, 5), cluster.part(id, 1, 5)]));
            let stored = cluster.0.tables[&id].partitions.values().map(|p| (p.key.clone(), (p.id, 1))).collect();
            for (number, rows, deleted) in writes {
                let part = StagedPart { deleted, base: Some(1), ..cluster.part(id, number, rows) };
                cluster.ok(write(id, WriteId::new(), vec![part]));
            }
            if !is_known {
                cluster.0.last_changes.clear();
            }
            let found = cluster.0.may_duplicate_rows(&cluster.0.tables[&id], cluster.partition(id, 0), &stored, true);
            assert_eq!(found, duplicates, "{writes:?}");
            cluster.ok(Command::DropTable { name: TableName::public("t"), if_exists: false });
            assert!(cluster.0.last_changes.is_empty());
        }
    }
}
