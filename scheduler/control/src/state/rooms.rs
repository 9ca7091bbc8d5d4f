//! How much more each executor's disk can take, for placement.
//!
//! Only executors that could not hold all stored data are listed, and only large changes are written, so free space
//! causes no log entries while disks are ample.
use std::collections::BTreeMap;

use ancho_core::{
    disk::Disk,
    ids::ExecutorId,
    release::ClusterVersion,
    table_options::{INDEXES, parse_indexes},
};

use super::{
    cluster::{ClusterState, Partition, Table},
    cold::has_cold_tier,
    command::Command,
};

/// Placement leaves as much again as the reserve, at most this, so that what it places can still be written to.
const MAX_HEADROOM: u64 = 1 << 30;
/// What is never evicted: a partition's metastore and small files, each row of an index, and the filter of a key.
const SMALL_FILE_BYTES: u64 = 16 << 20;
const INDEX_ROW_BYTES: u64 = 12;
const FILTER_ROW_BYTES: u64 = 8;
/// A key filter is at most this part of its file.
const FILTER_SHARE: u64 = 8;

impl ClusterState {
    /// Whether an executor can take a further partition of this size.
    #[must_use]
    pub fn has_room(&self, executor: &ExecutorId, bytes: u64) -> bool {
        self.rooms.get(executor).is_none_or(|room| *room > bytes)
    }

    /// Whether the large files of a table need not be on its owners' disks.
    pub(crate) fn may_evict(&self, table: &Table) -> bool {
        self.cluster_version >= ClusterVersion::V4 && self.has_journals(table)
    }

    /// The disk space that a copy of a partition cannot do without. It is an estimate from the committed size: what an
    /// owner has on disk changes with each eviction, and plans would change with it.
    pub(crate) fn local_bytes(&self, table: &Table, partition: &Partition) -> u64 {
        let whole = table.disk_bytes(partition);
        if whole <= SMALL_FILE_BYTES || !self.may_evict(table) {
            return whole;
        }
        let indexes = table.params.get(INDEXES).and_then(|list| parse_indexes(list).ok()).map_or(0, |all| all.len());
        let runs = partition.rows.saturating_mul(INDEX_ROW_BYTES * indexes as u64);
        let keys = if table.primary_key.is_empty() { 0 } else { partition.rows };
        let filters = keys.saturating_mul(FILTER_ROW_BYTES).min(whole / FILTER_SHARE);
        whole.min(runs.saturating_add(filters + SMALL_FILE_BYTES))
    }

    /// The bytes of a disk that placement may use.
    #[must_use]
    pub fn room_on(disk: &Disk) -> u64 {
        disk.usable_bytes().saturating_sub(disk.reserve_bytes.min(MAX_HEADROOM))
    }

    /// The command that records these measurements, if they matter. Executors without one keep their entry.
    #[must_use]
    pub fn room_update(&self, disks: &BTreeMap<ExecutorId, Disk>) -> Option<Command> {
        let stored = self.tables.values().map(|table| table.bytes()).fold(0, u64::saturating_add);
        let mut rooms = self.rooms.clone();
        for (executor, disk) in disks {
            let room = Self::room_on(disk);
            if rooms.get(executor).is_some_and(|known| known.abs_diff(room) <= known / 8) {
                continue;
            }
            match room > stored {
                true => rooms.remove(executor),
                false => rooms.insert(executor.clone(), room),
            };
        }
        rooms.retain(|executor, _| self.executors.contains_key(executor));
        (rooms != self.rooms).then_some(Command::SetRooms { rooms })
    }
}

impl Table {
    /// The most disk space that a copy of a partition needs. Deleted and replaced rows still count, so this must not
    /// keep a lost replica from being rebuilt, or an executor from being drained.
    pub(crate) fn disk_bytes(&self, partition: &Partition) -> u64 {
        if self.is_in_memory() || has_cold_tier(&self.params) { 0 } else { partition.bytes }
    }
}
