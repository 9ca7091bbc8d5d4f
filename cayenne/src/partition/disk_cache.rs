//! The disk as a cache of an object store, for all partitions of a process: how remote files are reached, and which of their
//! blocks are kept. Whoever owns it measures the partitions, and [evicts](Partition::evict) and [fills](Partition::fill) files.

use std::collections::HashSet;
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ancho_macros::async_trait;
use bytes::Bytes;
use tokio::sync::{Mutex, MutexGuard, watch};
use uuid::Uuid;

use super::Partition;
use crate::file::data_file::DataFile;
use crate::file::heat::decayed;
use crate::file::remote::StoreFolder;
use crate::file::tail::LARGEST_TAIL_FILE;
use crate::format::layout;
use crate::keys::division::LastUse;

/// The last tenth of the cache, up to these bytes, is for blocks that are read again.
const MAX_MARGIN: u64 = 1 << 30;
/// Filling takes the link again once queries have not used it for so long.
const QUIET_AFTER: Duration = Duration::from_millis(20);
/// Writing a file counts as reading this fraction of it.
const WRITE_HEAT: f64 = 1.0 / 8.0;

/// Who reads from a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadPriority {
    /// Somebody waits.
    Foreground,
    /// Its rate may be limited.
    Background,
}

/// The data files of journals and snapshots. What it gives is verified. A missing object is [`io::ErrorKind::NotFound`], and
/// one that ends before the range [`io::ErrorKind::UnexpectedEof`].
#[async_trait]
pub trait FileStore: Debug + Send + Sync {
    /// A range of a data file.
    async fn read(&self, at: &StoreFolder, file: Uuid, range: Range<u64>, priority: ReadPriority) -> io::Result<Bytes>;

    /// So many bytes from the start of its [metadata](Partition::stored_metadata), or all.
    async fn read_metadata(&self, at: &StoreFolder, file: Uuid, bytes: Option<u64>) -> io::Result<Bytes>;
}

/// See the module.
#[derive(Debug)]
pub struct DiskCache {
    pub(crate) store: Arc<dyn FileStore>,
    used: AtomicU64,
    limit: AtomicU64,
    /// Foreground reads that wait for the store.
    waiting: watch::Sender<usize>,
    /// When the last of them ended.
    last_read: parking_lot::Mutex<Option<Instant>>,
    /// One request of filling goes on beside them, or a stream of queries would keep its own files from being filled.
    beside_queries: Mutex<()>,
    /// The folders and files whose objects were missing or corrupt when they were read. A copy verifies these first.
    pub(crate) suspects: parking_lot::Mutex<HashSet<(String, Uuid)>>,
}

/// Counts a foreground read until it is dropped.
pub(super) struct Waiting<'a>(&'a DiskCache);

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        *self.0.last_read.lock() = Some(Instant::now());
        self.0.waiting.send_modify(|count| *count -= 1);
    }
}

impl DiskCache {
    /// It keeps nothing until it has a limit.
    pub fn new(store: Arc<dyn FileStore>) -> Arc<Self> {
        Arc::new(Self {
            store,
            used: AtomicU64::new(0),
            limit: AtomicU64::new(0),
            waiting: watch::Sender::new(0),
            last_read: parking_lot::Mutex::default(),
            beside_queries: Mutex::default(),
            suspects: parking_lot::Mutex::default(),
        })
    }

    /// Says how many bytes it has, and may have.
    pub fn set_usage(&self, used: u64, limit: u64) {
        self.used.store(used, Relaxed);
        self.limit.store(limit, Relaxed);
    }

    /// The part of a limit that filling and first reads may use. So neither causes an eviction.
    pub fn fill_limit(limit: u64) -> u64 {
        limit - MAX_MARGIN.min(limit / 10)
    }

    /// Counts these bytes if they fit.
    pub(crate) fn admit(&self, bytes: u64, is_repeated: bool) -> bool {
        let limit = self.limit.load(Relaxed);
        let limit = if is_repeated { limit } else { Self::fill_limit(limit) };
        self.used.try_update(Relaxed, Relaxed, |used| used.checked_add(bytes).filter(|used| *used <= limit)).is_ok()
    }

    /// To be kept during a foreground request.
    pub(super) fn waiting(&self) -> Waiting<'_> {
        self.waiting.send_modify(|count| *count += 1);
        Waiting(self)
    }

    /// To be awaited before a request that fills a file, and kept during it.
    pub(super) async fn turn_to_fill(&self) -> Option<MutexGuard<'_, ()>> {
        let mut waiting = self.waiting.subscribe();
        let quiet = async {
            loop {
                let _ = waiting.wait_for(|count| *count == 0).await;
                let idle = self.last_read.lock().map_or(QUIET_AFTER, |at| at.elapsed());
                if idle >= QUIET_AFTER {
                    break;
                }
                tokio::time::sleep(QUIET_AFTER.saturating_sub(idle)).await;
            }
        };
        tokio::select! {
            biased;
            () = quiet => None,
            one = self.beside_queries.lock() => Some(one),
        }
    }
}

/// A data file of the current version that may be remote.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CachedFile {
    /// Its identity.
    pub id: Uuid,
    /// Its length.
    pub bytes: u64,
    /// It is not whole on disk.
    pub is_remote: bool,
    /// Those of its bytes that are on disk.
    pub local_bytes: u64,
    /// Bytes that were read of it, halved every five minutes.
    pub heat: f64,
    /// Bytes that were fetched again and found no room, since this was last asked.
    pub demand: u64,
}

/// Whether a file can be remote.
pub(crate) fn is_large(file: &DataFile) -> bool {
    file.summary.bytes > LARGEST_TAIL_FILE && !file.in_tail && file.cold().is_none()
}

fn with_folder(file: &DataFile) -> Option<(Uuid, StoreFolder)> {
    Some((file.id, file.remote()?.folder.lock().clone()))
}

impl Partition {
    /// Gives the partition the way to its remote files. It is not stored: without it, reading one is a retryable error.
    pub fn set_disk_cache(&self, cache: &Arc<DiskCache>) {
        self.inner.disk_cache.get_or_init(|| Arc::clone(cache));
    }

    /// The files of the current version that may be remote, oldest first.
    pub fn cached_files(&self) -> Vec<CachedFile> {
        let (files, now_ms) = (Arc::clone(&self.inner.state.lock().current().files), self.inner.options.clock.now_ms());
        let describe = |file: &DataFile| {
            let (bytes, remote) = (file.summary.bytes, file.remote());
            let age = Duration::from_millis(now_ms.saturating_sub(layout::written_ms(file.id)));
            let local_bytes = remote.as_ref().map_or(bytes, |remote| remote.cached_bytes());
            CachedFile {
                id: file.id,
                bytes,
                is_remote: remote.is_some(),
                local_bytes,
                heat: file.heat.bytes() + decayed(local_bytes as f64 * WRITE_HEAT, age),
                demand: remote.map_or(0, |remote| remote.demand.swap(0, Relaxed).min(bytes - local_bytes.min(bytes))),
            }
        };
        files.iter().filter(|entry| is_large(&entry.file)).map(|entry| describe(&entry.file)).collect()
    }

    /// The bytes of the current version's remote files.
    pub fn remote_bytes(&self) -> u64 {
        let files = Arc::clone(&self.inner.state.lock().current().files);
        files.iter().filter(|entry| entry.file.remote().is_some()).map(|entry| entry.file.summary.bytes).sum()
    }

    /// The current version's remote files, with the folders that have their objects.
    pub fn remote_files(&self) -> Vec<(Uuid, StoreFolder)> {
        let files = Arc::clone(&self.inner.state.lock().current().files);
        files.iter().filter_map(|entry| with_folder(&entry.file)).collect()
    }

    /// The files whose objects must not be deleted: the remote ones of all versions and staged writes, and those that are
    /// being evicted. One of the latter may have no object.
    pub fn held_objects(&self) -> Vec<(Uuid, StoreFolder)> {
        // First, since an eviction may end in between.
        let mut found: Vec<(Uuid, StoreFolder)> =
            self.inner.evicting.lock().iter().filter_map(Weak::upgrade).map(Arc::unwrap_or_clone).collect();
        let files = self.inner.state.lock().all_files();
        found.extend(files.iter().filter_map(|file| with_folder(file)));
        found
    }

    /// The files that may become remote here or in a copy: those of the current version and of staged writes. Their objects
    /// in the partition's journal must not be deleted either.
    pub fn evictable_files(&self) -> Vec<Uuid> {
        self.inner.state.lock().living_files().filter(|file| is_large(file)).map(|file| file.id).collect()
    }

    /// The files that a copy should have on disk before it serves, the most read first. While the primary key is in use, that
    /// is all of them: its index is built from local files.
    pub fn hot_files(&self) -> Vec<Uuid> {
        let view = self.inner.state.lock().current().clone();
        let last_use = self.inner.unique_key().map(|keyed| keyed.demand.last_use(view.version, Instant::now()));
        let is_hot = |file: &DataFile| is_large(file) && (last_use == Some(LastUse::Recent) || file.heat.is_recent());
        let hot = view.files.iter().map(|entry| &entry.file).filter(|file| is_hot(file));
        let mut hot: Vec<(f64, Uuid)> =
            hot.map(|file| (file.heat.bytes() / file.summary.bytes as f64, file.id)).collect();
        hot.sort_by(|a, b| b.0.total_cmp(&a.0));
        hot.into_iter().map(|(_, id)| id).collect()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    #[derive(Debug)]
    struct Empty;

    #[async_trait]
    impl FileStore for Empty {
        async fn read(&self, _: &StoreFolder, _: Uuid, _: Range<u64>, _: ReadPriority) -> io::Result<Bytes> {
            Err(io::ErrorKind::NotFound.into())
        }

        async fn read_metadata(&self, _: &StoreFolder, _: Uuid, _: Option<u64>) -> io::Result<Bytes> {
            Err(io::ErrorKind::NotFound.into())
        }
    }

    #[tokio::test]
    async fn filling_sends_one_request_at_a_time_beside_queries() {
        let cache = DiskCache::new(Arc::new(Empty));
        assert!(cache.turn_to_fill().await.is_none());
        let query = cache.waiting();
        let first = cache.turn_to_fill().await;
        assert!(first.is_some() && cache.turn_to_fill().now_or_never().is_none());
        drop(query);
        assert!(cache.turn_to_fill().await.is_none());
    }
}
