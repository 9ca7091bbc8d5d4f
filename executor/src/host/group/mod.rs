//! An executor of a compute group owns nothing. It caches the versions that queries read (docs/compute-groups.md).
//!
//! * `load` – a version comes from its owner and the object store
//! * `release` – what nobody reads any more is removed
mod load;
mod release;

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Weak, atomic::AtomicU64},
    time::{Duration, Instant},
};

use ancho_core::{
    compute_group::PartitionSource,
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, WriteId},
    node_calls,
};
use ancho_exec::plan::host::ScanPartition;
use bytes::Bytes;
use cayenne::{Partition, PinnedVersion, StoreFolder, transfer::CachedPartition};
use futures::future::{BoxFuture, try_join_all};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::PartitionHost;

/// The directory of the cached partitions, in the data directory. It is emptied at each start.
pub(super) const DIRECTORY: &str = "group";
/// Partitions that are loaded at a time.
const MAX_LOADS: usize = 16;
/// Versions of a partition that are kept, for queries that a commit has overtaken.
const MAX_VERSIONS: usize = 8;
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// What the host of a member keeps.
#[derive(Debug)]
pub(super) struct Member {
    host: Weak<PartitionHost>,
    dir: PathBuf,
    entries: Mutex<HashMap<PartitionId, Arc<Entry>>>,
    /// Those that were released, and that a query may still be reading.
    released: Mutex<Vec<Arc<CachedPartition>>>,
    /// Numbers the directories.
    created: AtomicU64,
    loads: Semaphore,
}

/// One partition.
#[derive(Debug, Default)]
struct Entry {
    /// Held during a load, so that queries of the same version make one.
    loading: tokio::sync::Mutex<()>,
    state: Mutex<EntryState>,
}

#[derive(Debug, Default)]
struct EntryState {
    cached: Option<Arc<CachedPartition>>,
    /// The least recently read first.
    versions: Vec<Version>,
    /// With the time at which a scheduler said so.
    source: Option<(Arc<PartitionSource>, Instant)>,
    /// Where its large files may stay.
    journal: Option<StoreFolder>,
    /// An object was corrupt or missing, so all files come from the owner.
    avoids_store: bool,
    read_at: Option<Instant>,
}

#[derive(Debug)]
struct Version {
    pin: PinnedVersion,
    /// A restored cluster uses version numbers again.
    write: Option<WriteId>,
    read_at: Instant,
}

impl EntryState {
    fn find(&mut self, wanted: &ScanPartition) -> Option<PinnedVersion> {
        let is_wanted = |known: &Version| known.pin.version() == wanted.version && known.write == wanted.write_id;
        let at = self.versions.iter().rposition(is_wanted)?;
        let pin = self.versions.remove(at).pin;
        self.keep(wanted, pin.clone());
        Some(pin)
    }

    fn keep(&mut self, wanted: &ScanPartition, pin: PinnedVersion) {
        if self.versions.len() >= MAX_VERSIONS {
            self.versions.remove(0);
        }
        let read_at = Instant::now();
        self.versions.push(Version { pin, write: wanted.write_id, read_at });
        self.read_at = Some(read_at);
    }

    fn take_cached(&mut self) -> Option<Arc<CachedPartition>> {
        self.versions.clear();
        self.cached.take()
    }
}

impl PartitionHost {
    /// Makes this the host of a member. To be called before it serves.
    pub(crate) fn join_group(self: &Arc<Self>, data_dir: &std::path::Path) {
        self.member.get_or_init(|| {
            Arc::new(Member {
                host: Arc::downgrade(self),
                dir: data_dir.join(DIRECTORY),
                entries: Mutex::default(),
                released: Mutex::default(),
                created: AtomicU64::new(0),
                loads: Semaphore::new(MAX_LOADS),
            })
        });
    }

    /// On a member, loads the versions of a scan concurrently.
    pub(super) async fn load_for_scan(&self, partitions: &[ScanPartition]) -> Result<()> {
        let Some(member) = self.member.get() else { return Ok(()) };
        let loads: Vec<_> = partitions.iter().map(|wanted| member.pin(*wanted)).collect();
        try_join_all(loads).await.map(drop)
    }

    /// The partitions that a member caches, each with the journal to which its files may be evicted.
    pub(super) fn cached_partitions(&self) -> Vec<(Partition, Option<StoreFolder>)> {
        let entries = self.member.get().map(|member| member.all_entries()).unwrap_or_default();
        let cached = |(_, entry): (PartitionId, Arc<Entry>)| {
            let state = entry.state.lock();
            Some((state.cached.as_ref()?.partition().clone(), state.journal.clone()))
        };
        entries.into_iter().filter_map(cached).collect()
    }

    /// The files that a member may read from a store, now or after their eviction.
    pub(super) fn cached_files_in_stores(&self) -> Vec<(uuid::Uuid, StoreFolder)> {
        let mut files = Vec::new();
        for (partition, journal) in self.cached_partitions() {
            // Before the remote ones: a file may be evicted and superseded in between.
            if let Some(journal) = journal {
                files.extend(partition.evictable_files().into_iter().map(|file| (file, journal.clone())));
            }
            files.extend(partition.held_objects());
        }
        if let Some(member) = self.member.get() {
            files.extend(member.released.lock().iter().flat_map(|cached| cached.partition().held_objects()));
        }
        files
    }

    /// Calls the first scheduler that answers.
    pub(super) async fn ask_scheduler(&self, call: &str, body: Bytes) -> Result<Bytes> {
        let mut last = Error::unavailable("no scheduler is known");
        for url in self.cluster.schedulers() {
            match node_calls::call(self.copies.channels().get(&url)?, call, body.clone(), CALL_TIMEOUT).await {
                Err(error) if matches!(error.kind, ErrorKind::Unavailable | ErrorKind::Deadline) => last = error,
                answer => return answer,
            }
        }
        Err(Error::unavailable(last.message))
    }
}

impl Member {
    /// Pins a committed version, which is loaded first if it is not here.
    pub(super) fn pin(self: &Arc<Self>, wanted: ScanPartition) -> BoxFuture<'_, Result<PinnedVersion>> {
        Box::pin(async move {
            if wanted.staged.is_some() {
                return Err(Error::internal("a compute group cannot read what a transaction has written"));
            }
            let entry = Arc::clone(self.entries.lock().entry(wanted.partition).or_default());
            let found = entry.state.lock().find(&wanted);
            if let Some(pin) = found {
                return Ok(pin);
            }
            // On its own task, so that a query that is cancelled leaves no load half done.
            let loading = tokio::spawn(Arc::clone(self).load(entry, wanted));
            loading.await.map_err(|error| Error::internal(format!("loading a partition stopped: {error}")))?
        })
    }

    fn all_entries(&self) -> Vec<(PartitionId, Arc<Entry>)> {
        self.entries.lock().iter().map(|(id, entry)| (*id, Arc::clone(entry))).collect()
    }
}
