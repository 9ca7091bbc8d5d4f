//! In a restore, a table whose latest commits are neither in the store nor on a disk goes back to its backup.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_core::{
    ids::{PartitionId, TableId},
    recovery::Inventory,
};

use crate::state::{ClusterState, Partition, Partitions, RestoreReport, Table, writes::merged_columns};

impl ClusterState {
    /// A table of which an executor has anything is left alone: going back would discard newer rows that still exist.
    pub(in crate::state) fn fall_back_to_backups(&mut self, inventories: &[Inventory], report: &mut RestoreReport) {
        let replicas = inventories.iter().flat_map(|disk| &disk.replicas);
        let on_disks: BTreeSet<PartitionId> = replicas.filter(|r| r.version > 0).map(|r| r.partition).collect();
        let is_on_disk = |table: &Table| table.partitions.keys().any(|id| on_disks.contains(id));
        let is_stored =
            |table: &Table| table.partitions.values().all(|p| p.version == 0 || self.is_restorable(table, p));
        let can_go_back = |table: &Table| self.backup(table.id).is_some() && !is_on_disk(table);
        let lost = self.tables.values().filter(|table| can_go_back(table) && !is_stored(table));
        let groups: BTreeMap<BTreeSet<TableId>, &Arc<Table>> = lost.map(|t| (self.backup_group(t.id), t)).collect();
        let mut earlier = Vec::new();
        for (group, lost) in groups {
            for table in group.iter().filter_map(|id| self.tables.get(id)) {
                if let Some(backup) = self.backup(table.id).filter(|_| can_go_back(table)) {
                    report.notes.push(format!(
                        "table {} is restored with the {} rows of its version {}; the commits up to version {} had \
                         not reached the object store",
                        table.name,
                        backup.rows(),
                        backup.version,
                        table.version
                    ));
                    earlier.push(self.as_backed_up(table, backup));
                } else if is_on_disk(table) || is_stored(table) {
                    report.losses.push(format!(
                        "table {} keeps its part of a transaction that the journal of table {} lacks",
                        table.name, lost.name
                    ));
                }
            }
        }
        for table in earlier {
            self.put_back(table);
        }
    }

    /// The rows and definition of the backup, under the table's present name and owners.
    fn as_backed_up(&self, table: &Table, backup: &Table) -> Table {
        let mut partitions = Partitions::new();
        for stored in backup.partitions.values() {
            let placed = table.partitions.get(&stored.id).unwrap_or(stored);
            let (epoch, owners) = (placed.epoch, self.known_owners(placed.owners.clone()));
            let partition =
                Partition { epoch, owners, eligible: Vec::new(), joined_at: BTreeMap::new(), ..stored.clone() };
            partitions.insert(stored.id, partition);
        }
        let has_same_layout =
            backup.version >= self.layout_since(table.id) && backup.partition_spec == table.partition_spec;
        for later in
            table.partitions.values().filter(|partition| has_same_layout && backup.partition(&partition.key).is_none())
        {
            let empty = Partition::empty(later.id, later.key.clone(), later.owners.clone(), &backup.schema);
            partitions.insert(later.id, Partition { epoch: later.epoch, ..empty });
        }
        // Snapshots may name the versions in between.
        let mut earlier = Table { name: table.name.clone(), version: table.version + 1, partitions, ..backup.clone() };
        earlier.alterations = table.alterations.iter().filter(|a| a.version <= backup.version).cloned().collect();
        earlier.columns = merged_columns(&earlier);
        earlier
    }

    fn put_back(&mut self, table: Table) {
        let id = table.id;
        for former in self.former_layouts(id) {
            // It is the table's layout again, so no purge may remove its journals.
            if former.partitions.keys().any(|partition| table.partitions.contains_key(partition)) {
                self.undo.dropped.remove(&former.id);
            }
        }
        if let Some(snapshot) = self.snapshots.newest(id).cloned() {
            for (partition, part) in &snapshot.partitions {
                if table.partitions.get(partition).is_none_or(|own| own.version < part.version) {
                    self.snapshots.distrust(*partition);
                }
            }
        }
        self.positions.remove(&id);
        self.positions.extend(self.backups.stored.positions.get(&id).map(|position| (id, position.clone())));
        self.backups.stored.shared.retain(|shared| !shared.tables.contains(&id));
        self.tables.insert(id, Arc::new(table));
    }
}
