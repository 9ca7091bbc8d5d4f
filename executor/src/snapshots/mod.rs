//! Partitions go into an object store, and come back from it.
//!
//! * `upload` – a partition at a version becomes a manifest and data files in the store
//! * `bucket` – a store as Cayenne uploads to it, also that of a cold tier
//! * `journal` – each write goes there before its commit, where the table promises that; `replay`: and comes back
//! * `stores` – the open stores, and reads of remote files; `source`: the files of one, for an installation
//! * `restore` – the installation of a partition whose rows are not on this disk; `turns`: in which order
//! * `spares` – other copies of the files that a restore finds missing or corrupt
//! * `difference` – what a partition lacks of a snapshot, as a staged write
//! * `read` – the rows of a snapshot for a statement; `stored`: whether they are what it says
mod bucket;
mod difference;
mod journal;
mod read;
mod replay;
mod restore;
mod source;
mod spares;
mod stored;
mod stores;
mod turns;
mod upload;

use std::{
    collections::{BTreeMap, HashSet},
    path::PathBuf,
    sync::Arc,
};

use ancho_core::{
    error::{Error, Result},
    ids::PartitionId,
    snapshot::{SnapshotStore, StoredObject},
};
use ancho_proto::v1 as proto;
use cayenne::{DiskCache, InstallLimit, InstallOptions, StoreFolder, transfer::RemoteSource};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use self::{
    bucket::Bucket,
    journal::{Background, Journal, Packer, Prepared, Uploader},
    restore::{Restore, Wanted, newest_version},
    spares::{FindSpares, Spare},
    stores::as_io,
    upload::{arrived, files_of, objects_of, upload_files, upload_missing_metadata, upload_runs},
};
use self::{source::StoredFiles, spares::Spares, stores::Stores, turns::Turns};
use crate::{fetch::Throttle, options::RestoreLimits};

/// Partitions that are uploaded at a time. Small ones mostly wait for the store's answers.
const LARGE_UPLOADS: usize = 2;
const SMALL_UPLOADS: usize = 16;
/// Most bytes of a small one.
const SMALL_BYTES: u64 = 4 << 20;

/// Partitions of snapshots that are opened for reading at a time.
const READS: usize = 4;

/// What uploads and restores of an executor share.
#[derive(Debug)]
pub(crate) struct Snapshots {
    stores: Arc<Stores>,
    /// Of the partitions that are held and copied.
    pub(crate) disk_cache: Arc<DiskCache>,
    /// Separate, so that a bulk load does not hold up the journals of other tables.
    small_uploads: Semaphore,
    large_uploads: Semaphore,
    turns: Turns,
    /// Keys of manifests that could not be restored.
    damaged: Mutex<HashSet<String>>,
    reads: Arc<Semaphore>,
    /// Where partitions are that statements read.
    scratch: PathBuf,
    memory: InstallLimit,
    /// Restores that are under way.
    pub(crate) running: Mutex<BTreeMap<PartitionId, Restore>>,
}

impl Snapshots {
    /// Partitions that statements read go below `scratch`; what is left there is removed.
    pub(crate) fn new(scratch: PathBuf, limits: RestoreLimits, throttle: Arc<Throttle>) -> Self {
        read::fresh(&scratch);
        let stores = Stores::new(throttle);
        Self {
            reads: Arc::new(Semaphore::new(READS)),
            scratch,
            disk_cache: DiskCache::new(Arc::clone(&stores) as _),
            stores,
            small_uploads: Semaphore::new(SMALL_UPLOADS),
            large_uploads: Semaphore::new(LARGE_UPLOADS),
            turns: Turns::new(limits.partitions),
            damaged: Mutex::default(),
            memory: InstallLimit::bytes(limits.memory_bytes),
            running: Mutex::default(),
        }
    }

    /// Waits until so many bytes of a partition may be uploaded.
    pub(crate) async fn upload_turn(&self, bytes: u64) -> Result<SemaphorePermit<'_>> {
        let uploads = if bytes <= SMALL_BYTES { &self.small_uploads } else { &self.large_uploads };
        uploads.acquire().await.map_err(|e| Error::internal(e.to_string()))
    }

    /// A query waits for these partitions.
    pub(crate) fn demand(&self, partitions: &[PartitionId]) {
        self.turns.demand(partitions);
    }

    /// A manifest whose files an upload may count on: not one that could not be restored.
    pub(crate) fn trusted(&self, manifest: Option<&proto::StoredObject>) -> Option<StoredObject> {
        manifest.filter(|manifest| !self.damaged.lock().contains(&manifest.key)).map(Into::into)
    }

    fn install_options(&self) -> InstallOptions {
        InstallOptions { limit: Some(self.memory.clone()), ..InstallOptions::default() }
    }

    /// The data files in a folder of a store. With a `cache`, an installation leaves the large ones there. What the folder
    /// lacks is read from `spares`.
    fn files_through(
        &self,
        location: &str,
        folder: &str,
        cache: Option<&Arc<DiskCache>>,
        spares: Option<&Arc<Spares>>,
    ) -> Result<Arc<StoredFiles>> {
        let at = StoreFolder { location: location.to_owned(), folder: folder.to_owned() };
        Ok(Arc::new(StoredFiles {
            store: self.store(location)?,
            folder: folder.to_owned(),
            packed: Mutex::default(),
            throttle: Arc::clone(&self.stores.throttle),
            remote: cache.map(|cache| RemoteSource { cache: Arc::clone(cache), folder: at }),
            spares: spares.cloned(),
        }))
    }

    /// The same, to be fetched whole.
    fn files(&self, location: &str, folder: &str) -> Result<Arc<StoredFiles>> {
        self.files_through(location, folder, None, None)
    }

    /// The store that a JSON text names.
    pub(crate) fn store(&self, location: &str) -> Result<SnapshotStore> {
        self.stores.get(location)
    }
}
