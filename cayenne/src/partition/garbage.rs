//! Dropping versions that nobody needs, and their files. Runs only when it is called.

use std::sync::Arc;
use std::time::{Duration, SystemTime};

use uuid::Uuid;

use crate::error::Result;
use crate::failpoint::Step;
use crate::file::data_file::DataFile;
use crate::format::deletion_vector::DeletionVector;
use crate::metastore::Expired;
use crate::options::metastore::MetastoreTuning;
use crate::options::{Retention, to_ms};
use crate::partition::{Inner, Partition};

/// By default, the log of the metastore is cut if it has more than this share of the data files' bytes …
const LOG_ONE_IN: u64 = 32;
/// … and more than these.
const SHORT_LOG_BYTES: u64 = 256 << 10;

/// What a garbage collection removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct GarbageReport {
    /// Versions that can no longer be pinned.
    pub versions: u64,
    /// Deletion vectors struck of files that stay; newer ones took their place.
    pub vectors: u64,
    /// Files removed.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl Partition {
    /// Drops the versions that the retention lets go at `now` and that nobody has pinned, and removes the files
    /// that only they needed, or that were replaced and are not pinned. Readers of other versions are not disturbed.
    /// Sees to the log of the metastore, too. An idle one is opened only if a version or a file goes.
    ///
    /// # Errors
    /// [`Error::ReadOnly`](crate::Error::ReadOnly), and of the disk; what is then left behind goes at the next start.
    pub async fn collect_garbage(&self, now: SystemTime) -> Result<GarbageReport> {
        self.inner.check_writable()?;
        let now_ms = to_ms(now);
        if self.inner.metastore.try_lock().is_some_and(|metastore| metastore.is_idle())
            && !self.inner.state.lock().has_garbage(keeps(self.inner.options.retention, now_ms))
        {
            return Ok(GarbageReport::default());
        }
        self.blocking("collecting garbage", move |inner| {
            let tuning = inner.tuning().metastore;
            let report = match collect(inner, now_ms) {
                // The commit needs room in the log, and emptying the log makes some.
                Err(error) if error.is_disk_full() => {
                    inner.metastore.lock().drain_log(&MetastoreTuning { truncate_bytes: 0, ..tuning })?;
                    collect(inner, now_ms)?
                }
                other => other?,
            };
            let vacuum = *inner.vacuum.read();
            // It needs room in the log, which a full disk may lack.
            if let Err(error) = inner.metastore.lock().vacuum(vacuum) {
                tracing::warn!(partition = %inner.place, %error, "the metastore keeps its free pages for now");
            }
            // Commits would wait for this, so it is left until the last superseded version has gone.
            let is_quiet = report != GarbageReport::default() && !inner.state.lock().has_garbage(|_, _| false);
            if is_quiet && let Err(error) = inner.metastore.lock().erase_expired(vacuum, &tuning) {
                tracing::warn!(partition = %inner.place, %error, "the metastore keeps the bytes of expired files for now");
            }
            let truncate_bytes = longest_log(inner, tuning.truncate_bytes);
            inner.metastore.lock().drain_log(&MetastoreTuning { truncate_bytes, ..tuning })?;
            Ok(report)
        })
        .await
    }

    /// Ends the grace period of the superseded versions that have a file, and of those before them. Answers whether the file
    /// is gone: the current version or a pin keeps it.
    ///
    /// # Errors
    /// Those of [`collect_garbage`](Self::collect_garbage).
    pub async fn expire_versions_with(&self, file: Uuid) -> Result<bool> {
        let superseded = self.inner.state.lock().superseded_ms(file);
        let superseded = superseded.map(|ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms));
        if let Some(end) = superseded.and_then(|at| at.checked_add(self.inner.options.retention.grace)) {
            self.collect_garbage(end).await?;
        }
        Ok(self.inner.known_file(file).is_none())
    }

    /// Evicts the cache entries of replaced files. Otherwise frequent small writes fill both caches with files that nobody
    /// reads again.
    pub(crate) fn evict_cached(&self, files: &[Arc<DataFile>]) {
        let cache = &self.inner.options.cache;
        let ids: Vec<Uuid> = files.iter().map(|file| file.id).collect();
        cache.footers().evict(&ids);
        cache.segments().evict(&ids);
    }
}

impl Inner {
    /// The deletion vector that a generation added to a file, unless it has expired.
    pub(crate) fn known_vector(&self, file: Uuid, added: u64) -> Option<Arc<DeletionVector>> {
        self.state.lock().vector_added_in(file, added).map(|(vector, _)| vector)
    }
}

/// A log keeps the size that it had at its checkpoint, which is more than a small partition's data.
fn longest_log(inner: &Inner, truncate_bytes: u64) -> u64 {
    if truncate_bytes != MetastoreTuning::default().truncate_bytes {
        return truncate_bytes;
    }
    let data_bytes = inner.state.lock().current().summary.bytes;
    (data_bytes / LOG_ONE_IN).clamp(SHORT_LOG_BYTES, truncate_bytes)
}

/// Whether a version stays, by its age and the time at which it was superseded. The current version has age 0, the one it
/// superseded age 1.
fn keeps(retention: Retention, now_ms: u64) -> impl Fn(u64, u64) -> bool {
    let grace_ms = u64::try_from(retention.grace.as_millis()).unwrap_or(u64::MAX);
    move |age, superseded_ms| age <= retention.versions || now_ms < superseded_ms.saturating_add(grace_ms)
}

pub(crate) fn collect(inner: &Inner, now_ms: u64) -> Result<GarbageReport> {
    let mut metastore = inner.metastore.lock();
    // First, so that versions stay readable if the metastore cannot be opened.
    metastore.connection()?;
    let expendable = inner.state.lock().expire(keeps(inner.options.retention, now_ms));
    inner.step(Step::Expire)?;
    if expendable.is_empty() {
        return Ok(GarbageReport::default());
    }
    let expired = Expired {
        versions: &expendable.versions,
        files: expendable.files.iter().map(|file| file.name.as_str()).collect(),
        vectors: expendable.vectors.iter().map(|(file, added)| (file.name.as_str(), *added)).collect(),
    };
    metastore.expire(&expired, &|file, added| inner.known_vector(file, added))?;
    inner.state.lock().finish_expiry();
    drop(metastore);
    let removed = remove_files(inner, &expendable.files);
    inner.state.lock().finish_removal(&expendable.files);
    removed?;
    Ok(GarbageReport {
        versions: expendable.versions.len() as u64,
        vectors: expendable.vectors.len() as u64,
        files: expendable.files.len() as u64,
        bytes: expendable.files.iter().map(|file| file.summary.bytes).sum(),
    })
}

fn remove_files(inner: &Inner, files: &[Arc<DataFile>]) -> Result<()> {
    for file in files {
        inner.step(Step::RemoveFile)?;
        inner.remove_data_file(file)?;
    }
    inner.remove_runs(files.iter().map(|file| &file.id))?;
    if !files.is_empty() {
        inner.sync_files()?;
    }
    Ok(())
}
