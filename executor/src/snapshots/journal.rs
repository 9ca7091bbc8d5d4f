//! `durability: object_store`: before its commit a write's files and manifest go into the partition's journal. With them the
//! schedulers get a checkpoint, the manifest of a version from which the write can be replayed.
//!
//! A checkpoint serves many writes. A write waits for a new one only if it deletes rows of a file that compaction has made since;
//! otherwise the next is made when the journal has grown, or when the leader asks for one that is due.
//!
//! * `known` – what the store has, and when a checkpoint is due; pure
//! * `prepare` – a partition's share of a pack; `packer`: the pack
//! * `repair` – finds a file in the packs of a journal
mod known;
mod packer;
mod prepare;
mod repair;

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Instant,
};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    snapshot::{
        SnapshotStore, StoredObject,
        pack::{self, Addresses},
    },
};
use bytes::Bytes;
use cayenne::{FileSource, ManifestFile, Partition, PartitionManifest, PinnedVersion, StagedManifest};
use parking_lot::Mutex;
use uuid::Uuid;

use self::known::{Contents, Known};
pub(crate) use self::{
    packer::{Packer, Prepared},
    prepare::Background,
};
use super::{
    Snapshots,
    upload::{objects_of, upload_files},
};
use crate::{metric, storage::from_storage};

/// What the primary knows of a partition's journal, under one epoch.
#[derive(Debug, Default)]
pub(crate) struct Journal {
    /// By location.
    known: Mutex<HashMap<String, Known>>,
    /// Held while the files of a checkpoint are uploaded, so that concurrent ones share them.
    uploading: tokio::sync::Mutex<()>,
}

impl Journal {
    fn at<T>(&self, location: &str, look: impl FnOnce(&mut Known) -> T) -> T {
        look(self.known.lock().entry(location.to_owned()).or_default())
    }

    /// Whether the pinned files need a checkpoint that no write has brought.
    pub(crate) fn is_due(&self, location: &str, pin: &PinnedVersion) -> bool {
        let files = || pin.data_files().into_iter().map(|file| (file.id, file.stored.bytes)).collect();
        self.at(location, |known| known.is_due((pin.version(), pin.generation()), files, Instant::now()))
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
    fn known<T>(&self, look: impl FnOnce(&mut Known) -> T) -> T {
        self.journal.at(&self.location, look)
    }

    /// Learns what the committed checkpoint names. If that is damaged, all files are uploaded again.
    async fn read_recorded(&self) -> Result<()> {
        let contents = match &self.committed {
            Some(object) if self.known(|known| known.recognize(&object.key)) => return Ok(()),
            Some(object) => self.read(object).await?.and_then(|(json, packed)| {
                PartitionManifest::decode(&json).ok().map(|manifest| contents_of(object, &manifest, &packed))
            }),
            None => None,
        };
        self.known(|known| known.set_recorded(contents));
        Ok(())
    }

    /// Learns which files came with writes from before this primary, so that they are not uploaded again.
    async fn read_writes(&self, pin: &PinnedVersion, writes: &[StoredObject]) -> Result<()> {
        if self.known(|known| known.has_checkpoint()) {
            return Ok(());
        }
        let mut unknown: BTreeSet<Uuid> = pin.data_files().into_iter().map(|file| file.id).collect();
        self.known(|known| unknown.retain(|id| !known.is_restored(*id)));
        for object in writes.iter().rev() {
            if unknown.is_empty() {
                break;
            }
            let Some((json, packed)) = self.read(object).await? else { continue };
            let ids = StagedManifest::decode(&json).into_iter().flat_map(|manifest| manifest.files).map(|file| file.id);
            let ids: Vec<Uuid> = ids.filter(|id| unknown.remove(id)).collect();
            self.known(|known| {
                known.add_written(ids.iter().copied());
                known.add_objects(ids.into_iter().filter(|id| !packed.contains_key(id)));
            });
        }
        Ok(())
    }

    /// `None` for a manifest that is damaged.
    async fn read(&self, manifest: &StoredObject) -> Result<Option<(Bytes, Addresses)>> {
        let read = self.store.read_checked(manifest).await;
        match read.and_then(|json| pack::addresses(&manifest.key, &json).map(|packed| (json, packed))) {
            Err(error) if error.kind == ErrorKind::Corrupt => {
                tracing::warn!(%error, "a manifest of a journal is damaged; its files are uploaded again");
                Ok(None)
            }
            read => read.map(Some),
        }
    }

    /// Uploads those of a checkpoint's files that the journal's folder lacks. In the `background`, they wait for their turn.
    async fn put_missing(
        &self,
        source: &dyn FileSource,
        mut files: Vec<&ManifestFile>,
        background: Option<&Snapshots>,
    ) -> Result<()> {
        self.known(|known| files.retain(|file| !known.has_object(file.id)));
        if files.is_empty() {
            return Ok(());
        }
        let bytes: u64 = files.iter().map(|file| file.bytes).sum();
        // Before the lock, which a write may wait for.
        let _turn = match background {
            Some(snapshots) => Some(snapshots.upload_turn(bytes).await?),
            None => None,
        };
        let _one = self.journal.uploading.lock().await;
        self.known(|known| files.retain(|file| !known.has_object(file.id)));
        self.put_files(source, files).await
    }

    async fn put_files(&self, source: &dyn FileSource, files: Vec<&ManifestFile>) -> Result<()> {
        upload_files((&self.store, &self.folder), (source, &self.partition), &files).await?;
        self.known(|known| known.add_objects(files.iter().map(|file| file.id)));
        metrics::counter!(metric::JOURNAL_BYTES).increment(files.iter().map(|file| file.bytes).sum());
        Ok(())
    }
}

fn contents_of(object: &StoredObject, manifest: &PartitionManifest, packed: &Addresses) -> Contents {
    let files: BTreeMap<Uuid, u64> = manifest.files.iter().map(|file| (file.id, file.bytes)).collect();
    let objects = objects_of(manifest).filter(|id| !packed.contains_key(id)).collect();
    Contents { key: object.key.clone(), version: manifest.version, rows: manifest.rows, files, objects }
}

fn not_exported(error: cayenne::Error) -> Error {
    from_storage("writing a journal", error)
}
