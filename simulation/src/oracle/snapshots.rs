//! The checks `PUBLISH`, `SNAPSHOT` and `RESTORE`: what goes into the store, and what comes back.
use ancho_control::{
    sessions::assignments::assignments,
    state::{Partition, PublishedSnapshot},
};
use ancho_core::{
    ids::{PartitionId, TableId},
    snapshot::Head,
};

use super::Oracle;
use crate::{disk::Version, store::Store};

impl Oracle {
    /// A conditional write puts one head in the place of another.
    pub fn head_written(&mut self, table: TableId, before: Option<&Head>, head: &Head, pins: bool) {
        let newest = |head: &Head| head.newest().map(|entry| entry.epoch);
        let grows = head
            .snapshots
            .windows(2)
            .all(|pair| pair[0].epoch < pair[1].epoch && pair[0].table_version <= pair[1].table_version);
        let noted = self.state.snapshots.newest(table).map(|noted| noted.id);
        let rules = [
            (grows, "lists a snapshot twice, or behind its successor"),
            (before.is_none_or(|before| before.epoch <= head.epoch && newest(before) <= newest(head)), "goes back"),
            (pins || before.and_then(|before| before.pinned) == head.pinned, "loses its pin"),
            (head.current == head.pinned.or(head.newest().map(|entry| entry.id)), "has the wrong current snapshot"),
            (noted.iter().chain(&head.current).all(|id| head.entry(*id).is_some()), "lacks a snapshot that is needed"),
        ];
        if let Some((_, what)) = rules.iter().find(|(holds, _)| !holds) {
            self.fail("PUBLISH", format!("the head of table {table} {what}"));
        }
    }

    pub(super) fn recorded(&mut self, table: TableId, snapshot: &PublishedSnapshot, store: &Store) {
        self.counts.snapshots += 1;
        if store.heads.get(&table).and_then(Head::newest).is_none_or(|newest| newest.id != snapshot.id) {
            self.fail("PUBLISH", format!("snapshot {} is noted as the newest, and is not", snapshot.id));
        }
        let versions = snapshot.partitions.iter().map(|(id, part)| (*id, part.version)).collect();
        let whole = snapshot
            .partitions
            .iter()
            .all(|(id, part)| self.are_committed(*id, part.version, &store.versions(&part.manifest.key)));
        if !whole || self.cuts.get(&(table, snapshot.table_version)) != Some(&versions) {
            self.fail("SNAPSHOT", format!("snapshot {} is not table {table} at one commit", snapshot.id));
        }
    }

    /// A partition with rows was given to one that does not have them.
    pub(super) fn failed_over(&mut self, partition: &Partition, store: &Store) {
        let told = assignments(&self.state, &partition.owners[0])
            .partitions
            .into_iter()
            .find(|told| told.partition_id == partition.id.0);
        let stored = told.and_then(|told| told.snapshot).unwrap_or_default();
        if !std::iter::once(&stored)
            .chain(&stored.fallbacks)
            .all(|start| self.are_committed(partition.id, partition.version, &store.replayed(start)))
        {
            self.fail(
                "RESTORE",
                format!("partition {} is given away, and the store lacks version {}", partition.id, partition.version),
            );
        }
    }

    fn are_committed(&self, partition: PartitionId, version: u64, versions: &[Version]) -> bool {
        let writes: Vec<_> = versions.iter().map(|version| version.write).collect();
        writes.len() as u64 == version
            && self.commits.get(&partition).is_some_and(|commits| commits.starts_with(&writes))
    }
}
