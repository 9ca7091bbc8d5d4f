//! On a full disk, superseded versions go before their retention ends, so that deleting rows frees space.
use std::time::{Duration, SystemTime};

use tracing::warn;

use super::PartitionHost;

/// Enough for a statement that is being planned to pin its version.
const FULL_DISK_RETENTION: Duration = Duration::from_secs(10);

impl PartitionHost {
    /// Removes the files of superseded versions that nobody has pinned.
    pub(crate) async fn reclaim_space(&self) {
        let early = SystemTime::now() + self.options.partitions.retention.grace.saturating_sub(FULL_DISK_RETENTION);
        let mut bytes = 0_u64;
        for slot in self.all_slots() {
            if slot.assignment().is_some()
                && let Ok(partition) = slot.partition()
            {
                match partition.collect_garbage(early).await {
                    Ok(removed) => bytes += removed.bytes,
                    Err(error) => warn!(place = %slot.place(), %error, "cannot remove superseded versions"),
                }
            }
        }
        if bytes > 0 {
            warn!(bytes, "the disk was full, so superseded versions were removed early");
        }
    }
}
