//! The cold tiers of the tables that have partitions here. Primaries upload files; followers learn of that when they align.
//!
//! * `tiering` – the background work
//! * `usage` – which objects must not be deleted
mod tiering;
mod usage;

use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    cold_tier::{self, ColdSettings},
    ids::TableId,
    table_options::TableOptions,
};
use cayenne::{ColdTier, Partition};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::{Assignment, PartitionHost};
use crate::snapshots::Bucket;

/// A partition's share of the limit holds about this many files, so that the newest rows can stay when old ones go.
const FILES_PER_SHARE: u64 = 4;

const SMALLEST_FILE: u64 = 256 << 10;

/// By table, with a signal for each new one.
#[derive(Debug, Default)]
pub(super) struct ColdTiers(Mutex<HashMap<TableId, Arc<TableTier>>>, Notify);

#[derive(Debug)]
struct TableTier {
    /// What it was made from.
    options: Arc<TableOptions>,
    settings: ColdSettings,
    tier: Arc<ColdTier>,
}

impl ColdTiers {
    /// Forgets all other tables. Their open partitions can still be read.
    pub(super) fn retain(&self, is_held: impl Fn(TableId) -> bool) {
        self.0.lock().retain(|table, _| is_held(*table));
    }
}

impl PartitionHost {
    /// The cold tier of a table, if it has one.
    pub(super) fn cold_tier(&self, table: TableId) -> Option<Arc<ColdTier>> {
        self.table_tier(table).map(|known| Arc::clone(&known.tier))
    }

    /// Lets a partition reach its cold and remote files, which publishing a write may need.
    pub(super) fn attach_stores(&self, partition: &Partition, assignment: &Assignment) {
        partition.set_disk_cache(&self.snapshots.disk_cache);
        if let Some(tier) = self.cold_tier(assignment.table_id) {
            partition.set_cold_tier(tier);
        }
    }

    /// The default size of a table's files, of which several must fit into a partition's share of the local limit.
    pub(super) fn default_file_bytes(&self, table: TableId, partitions: usize) -> u64 {
        let limit = self.table_tier(table).and_then(|known| known.settings.local_bytes);
        file_bytes(self.options.partitions.target_file_bytes, limit, partitions)
    }

    fn table_tier(&self, table: TableId) -> Option<Arc<TableTier>> {
        let options = self.settings.options(table);
        let mut tiers = self.cold_tiers.0.lock();
        if let Some(known) = tiers.get(&table).filter(|known| Arc::ptr_eq(&known.options, &options)) {
            return Some(Arc::clone(known));
        }
        // The schedulers have checked the options.
        let settings = ColdSettings::of(&options).ok()??;
        let folder = cold_tier::folder(&self.cluster.id()?, table);
        let tier =
            ColdTier::new(Arc::new(Bucket::of_cold_tier(&settings.location)), folder, settings.unpublished_bytes());
        let made = Arc::new(TableTier { options, settings, tier });
        tiers.insert(table, Arc::clone(&made));
        self.cold_tiers.1.notify_one();
        Some(made)
    }
}

/// The size of local files, where `usual` holds without a limit. A limit of 0 keeps no file, whatever its size.
fn file_bytes(usual: u64, limit: Option<u64>, partitions: usize) -> u64 {
    match limit {
        None | Some(0) => usual,
        Some(limit) => (limit / partitions.max(1) as u64 / FILES_PER_SHARE).max(SMALLEST_FILE).min(usual),
    }
}

#[cfg(test)]
mod tests {
    use super::file_bytes;

    #[test]
    fn several_files_fit_into_a_partitions_share_of_the_limit() {
        let sizes =
            [None, Some(0), Some(1), Some(64 << 20), Some(1 << 40)].map(|limit| file_bytes(256 << 20, limit, 2));
        assert_eq!(sizes.map(|bytes| bytes >> 10), [256 << 10, 256 << 10, 256, 8 << 10, 256 << 10]);
    }
}
