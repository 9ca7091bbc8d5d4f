//! `durability: object_store`: before its commit a write's files and manifest go into the partition's journal. With them the
//! schedulers get a checkpoint, the manifest of a version from which the write can be replayed.
//!
//! A checkpoint serves many writes. A write waits for a new one only if it deletes rows of a file that compaction has made since;
//! otherwise the next is made in the background when the journal has grown.
use std::{
    collections::{BTreeSet, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_common::{
    error::{Error, Result},
    ids::WriteId,
    snapshot::{SnapshotStore, StoredObject, names},
};
use ancho_proto::v1 as proto;
use cayenne::{FileSource, ManifestFile, Partition, StagedManifest};
use futures::future::try_join3;
use parking_lot::Mutex;
use uuid::Uuid;

use super::upload::{files_of, upload_files};
use crate::{metric, storage::from_storage};

/// After so many versions the next checkpoint is made: a restore replays about as many.
const CHECKPOINT_EVERY: u64 = 32;
/// For so long an upload is taken to be there although no commit may name it. Far less than the day after which the schedulers
/// remove such objects.
const TRUSTED_FOR: Duration = Duration::from_secs(3600);

/// What the primary knows of a partition's journal, under one epoch.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// By location.
    known: Mutex<HashMap<String, Known>>,
    /// Held while a checkpoint is made.
    making: Arc<tokio::sync::Mutex<()>>,
}

#[derive(Debug, Default)]
struct Known {
    checkpoint: Option<Arc<Checkpoint>>,
    /// Files that writes have brought, and when. Replaying brings them back.
    written: HashMap<Uuid, Instant>,
}

#[derive(Debug)]
struct Checkpoint {
    manifest: StoredObject,
    version: u64,
    generation: u64,
    files: BTreeSet<Uuid>,
    begun: Instant,
}

impl Checkpoint {
    fn is_old_at(&self, version: u64) -> bool {
        version >= self.version + CHECKPOINT_EVERY
    }
}

impl Known {
    /// The checkpoint, if replaying from it brings all files whose rows the write deletes.
    fn suiting(&self, write: &StagedManifest, least_version: u64) -> Option<Arc<Checkpoint>> {
        let checkpoint =
            self.checkpoint.clone().filter(|c| c.version >= least_version && c.begun.elapsed() < TRUSTED_FOR)?;
        let own = |id: &Uuid| write.files.iter().any(|file| file.id == *id);
        let comes = |id: &Uuid| checkpoint.files.contains(id) || self.written.contains_key(id) || own(id);
        write.deletes.iter().all(|vector| comes(&vector.file)).then_some(checkpoint)
    }
}

/// A partition on its way into its journal.
pub(crate) struct Uploader {
    pub(crate) journal: Arc<Journal>,
    pub(crate) partition: Partition,
    pub(crate) store: SnapshotStore,
    pub(crate) location: String,
    pub(crate) folder: String,
    /// The checkpoint that the schedulers have: its files are there for good.
    pub(crate) committed: Option<StoredObject>,
}

impl Uploader {
    /// Uploads a sealed write, and a checkpoint from which it can be replayed.
    pub(crate) async fn append(
        self,
        write: WriteId,
        manifest: &StagedManifest,
        files: &dyn FileSource,
        least_version: u64,
    ) -> Result<proto::JournalReply> {
        let (checkpoint, object, ()) = try_join3(
            self.checkpoint_for(manifest, least_version),
            self.put(names::journal_write(&self.folder, write), manifest.encode().map_err(not_exported)?),
            self.put_files(files, manifest.files.iter().collect()),
        )
        .await?;
        self.known(|known| known.written.extend(manifest.files.iter().map(|file| (file.id, Instant::now()))));
        if checkpoint.is_old_at(manifest.version) {
            self.checkpoint_soon(manifest.version);
        }
        Ok(proto::JournalReply {
            checkpoint: Some((&checkpoint.manifest).into()),
            version: checkpoint.version,
            generation: checkpoint.generation,
            write: Some((&object).into()),
        })
    }

    fn known<T>(&self, look: impl FnOnce(&mut Known) -> T) -> T {
        look(self.journal.known.lock().entry(self.location.clone()).or_default())
    }

    async fn checkpoint_for(&self, write: &StagedManifest, least_version: u64) -> Result<Arc<Checkpoint>> {
        let suiting = || self.known(|known| known.suiting(write, least_version));
        if let Some(checkpoint) = suiting() {
            return Ok(checkpoint);
        }
        let _one = self.journal.making.lock().await;
        match suiting() {
            Some(made_meanwhile) => Ok(made_meanwhile),
            None => self.checkpoint().await,
        }
    }

    fn checkpoint_soon(self, version: u64) {
        let Ok(one) = Arc::clone(&self.journal.making).try_lock_owned() else { return };
        // The one that an earlier write asked for may have been finished during this write's upload.
        if self.known(|known| known.checkpoint.as_ref().is_some_and(|newest| !newest.is_old_at(version))) {
            return;
        }
        tokio::spawn(async move {
            if let Err(error) = self.checkpoint().await {
                tracing::warn!(folder = self.folder, %error, "a journal grows until a checkpoint can be made");
            }
            drop(one);
        });
    }

    /// Uploads the current version. To be called with the lock for that held.
    async fn checkpoint(&self) -> Result<Arc<Checkpoint>> {
        let begun = Instant::now();
        let pin = self.partition.pin(None).map_err(not_exported)?;
        let manifest = pin.export().await.map_err(not_exported)?.without_cold_files();
        let files: BTreeSet<Uuid> = manifest.files.iter().map(|file| file.id).collect();
        let mut there = match &self.committed {
            Some(committed) => files_of(&self.store, committed).await,
            None => BTreeSet::new(),
        };
        self.known(|known| {
            // What is older than the former checkpoint and not in this one was rewritten, or never committed.
            let since = known.checkpoint.as_ref().map(|former| former.begun);
            known.written.retain(|id, at| at.elapsed() < TRUSTED_FOR && (files.contains(id) || Some(*at) > since));
            there.extend(known.written.keys());
        });
        self.put_files(&pin, manifest.files.iter().filter(|file| !there.contains(&file.id)).collect()).await?;
        let object =
            self.put(names::checkpoint(&self.folder, Uuid::now_v7()), manifest.encode().map_err(not_exported)?).await?;
        let made = Arc::new(Checkpoint {
            manifest: object,
            version: manifest.version,
            generation: manifest.generation,
            files,
            begun,
        });
        self.known(|known| known.checkpoint = Some(Arc::clone(&made)));
        Ok(made)
    }

    async fn put(&self, key: String, json: Vec<u8>) -> Result<StoredObject> {
        let object = StoredObject::of(key, &json);
        self.store.write(&object.key, json.into()).await?;
        metrics::counter!(metric::JOURNAL_BYTES).increment(object.bytes);
        Ok(object)
    }

    async fn put_files(&self, source: &dyn FileSource, files: Vec<&ManifestFile>) -> Result<()> {
        upload_files((&self.store, &self.folder), (source, self.partition.dir()), &files).await?;
        metrics::counter!(metric::JOURNAL_BYTES).increment(files.iter().map(|file| file.bytes).sum());
        Ok(())
    }
}

fn not_exported(error: cayenne::Error) -> Error {
    from_storage("writing a journal", error)
}
