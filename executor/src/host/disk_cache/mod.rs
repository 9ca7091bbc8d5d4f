//! The disk as a cache of the object store: it is filled with the files that restores and moves have left there, and when it is
//! short, files that a journal has are evicted (docs/object-store.md).
//!
//! * `plan` – which files, also for cold tiers; pure
//! * `work` – the background work
//! * `borrowed` – partitions that are not filled, since they may go back
//! * `report` – what others are told: tables that depend on the store, and hot files
mod borrowed;
pub mod plan;
mod report;
mod work;

use std::collections::HashMap;

use ancho_core::ids::PartitionId;
use cayenne::StoreFolder;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Assignment, PartitionHost};

/// What the host keeps for it.
#[derive(Debug, Default)]
pub(super) struct CacheState {
    /// `--disk-cache`.
    limit: Mutex<Option<u64>>,
    /// A partition with remote files has come, or the limit has changed.
    pub(super) changed: Notify,
    /// Partitions that may go back to the executor that handed them over, and their versions then.
    borrowed: Mutex<HashMap<PartitionId, u64>>,
}

impl PartitionHost {
    /// Bounds the bytes of large data files that are on disk although a store has them. By default only the disk does.
    pub(crate) fn limit_disk_cache(&self, bytes: Option<u64>) {
        *self.disk_cache.limit.lock() = bytes;
        self.disk_cache.changed.notify_one();
    }

    /// A cold tier keeps the disk free by itself.
    fn may_evict(&self, assignment: &Assignment) -> bool {
        assignment.tuning.memory_bound.is_none() && self.cold_tier(assignment.table_id).is_none()
    }
}

/// Whether a restore or a copy of a partition may leave files in the store.
pub(super) fn may_open_early(assignment: &Assignment) -> bool {
    assignment.tuning.memory_bound.is_none()
}

/// The folder of a partition's journal.
pub(super) fn journal_folder(assignment: &Assignment) -> Option<StoreFolder> {
    stored_folder(assignment).filter(|_| assignment.snapshot.as_ref().is_some_and(|stored| stored.journaled))
}

/// That, or else the folder of its table's snapshots.
fn stored_folder(assignment: &Assignment) -> Option<StoreFolder> {
    let stored = assignment.snapshot.as_ref()?;
    Some(StoreFolder { location: stored.location.clone(), folder: stored.folder.clone() })
}
