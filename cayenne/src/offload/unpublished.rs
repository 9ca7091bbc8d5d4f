//! Keeps a write that is larger than the disk from filling it: while the unpublished files of a table exceed their limit,
//! each writer that finishes a file uploads the oldest of them, whichever write they belong to.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::future::BoxFuture;

use super::offload;
use crate::file::data_file::DataFile;
use crate::format::local_file;
use crate::partition::Partition;
use crate::partition::cold::ColdTier;

/// After a failed upload, writers keep their files local for this long.
const PAUSE: Duration = Duration::from_secs(10);

/// A write that finishes fewer bytes never waits for the store, unless files are meant to be that small.
const SMALL_BYTES: u64 = 1 << 20;

impl Partition {
    /// Counts finished files of a write towards the limit, and uploads up to twice their size if it is exceeded. A failure
    /// does not fail the write, which goes on for as long as the disk has room.
    pub(crate) fn limit_unpublished(&self, files: &[Arc<DataFile>]) -> Option<BoxFuture<'static, ()>> {
        let tier = self.inner.cold_tier()?;
        let mut added = 0;
        for file in files.iter().filter(|file| !file.in_tail && file.is_local()) {
            tier.unpublished.lock().push_back((Arc::downgrade(&self.inner), Arc::downgrade(file)));
            added += file.summary.bytes;
        }
        let is_paused = tier.failed_at.lock().is_some_and(|at| at.elapsed() < PAUSE);
        if is_paused || added < SMALL_BYTES.min(self.inner.tuning().target_file_bytes / 4).max(1) {
            return None;
        }
        Some(async move { tier.upload_excess(added.saturating_mul(2)).await }.boxed())
    }
}

impl ColdTier {
    /// Uploads the oldest unpublished files while they exceed the limit. Writers of large files do this themselves; a call
    /// from time to time covers those of small ones.
    pub async fn offload_unpublished(&self) {
        self.upload_excess(u64::MAX).await;
    }

    async fn upload_excess(&self, mut most_bytes: u64) {
        while most_bytes > 0 {
            let Some((partition, file)) = self.take_excess() else { return };
            let Ok(pin) = partition.pin(None) else { continue };
            match offload(&pin, self, &file).await {
                Ok(()) => most_bytes = most_bytes.saturating_sub(file.summary.bytes),
                // Its write was given up.
                Err(_) if !local_file::exists(&file.path) || partition.inner.check_writable().is_err() => {}
                Err(error) => {
                    tracing::warn!(%error, "a write keeps its files on disk for now");
                    *self.failed_at.lock() = Some(Instant::now());
                    self.unpublished.lock().push_front((Arc::downgrade(&partition.inner), Arc::downgrade(&file)));
                    return;
                }
            }
        }
    }

    /// The oldest unpublished file, if they exceed the limit. The newest always stays.
    fn take_excess(&self) -> Option<(Partition, Arc<DataFile>)> {
        let mut queue = self.unpublished.lock();
        let mut bytes = 0;
        queue.retain(|(_, file)| {
            let file = file.upgrade().filter(|file| !file.is_published() && file.cold().is_none());
            bytes += file.as_ref().map_or(0, |file| file.summary.bytes);
            file.is_some()
        });
        while bytes > self.local_bytes && queue.len() > 1 {
            let (inner, file) = queue.pop_front()?;
            if let (Some(file), Some(inner)) = (file.upgrade(), inner.upgrade()) {
                return Some((Partition { inner }, file));
            }
        }
        None
    }
}
