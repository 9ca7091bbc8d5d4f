//! Data files of a store, for an installation.
use std::{io, ops::Range, sync::Arc};

use ancho_core::{
    error::{Error, Result},
    snapshot::{SnapshotStore, StoredObject, names, pack},
};
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{FileSource, ManifestFile, ManifestRun, transfer::RemoteSource};
use parking_lot::Mutex;
use uuid::Uuid;

use super::{spares::Spares, stores::read_range};
use crate::{fetch::Throttle, metric, storage::from_storage};

/// The data files of a table's snapshots.
#[derive(Debug)]
pub(super) struct StoredFiles {
    pub(super) store: SnapshotStore,
    /// The folder of the table's snapshots.
    pub(super) folder: String,
    /// The files in packs, of the manifests that were read.
    pub(super) packed: Mutex<pack::Addresses>,
    pub(super) throttle: Arc<Throttle>,
    pub(super) remote: Option<RemoteSource>,
    pub(super) spares: Option<Arc<Spares>>,
}

#[async_trait]
impl FileSource for StoredFiles {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        match &self.spares {
            Some(spares) => spares.read(file, range.clone(), self.read_object(file.id, range)).await,
            None => self.read_object(file.id, range).await,
        }
    }

    async fn read_run(&self, run: &ManifestRun, range: Range<u64>) -> io::Result<Bytes> {
        self.read_object(run.id, range).await
    }

    fn remote(&self) -> Option<&RemoteSource> {
        self.remote.as_ref()
    }
}

impl StoredFiles {
    /// Reads a manifest, and notes which of its files are in packs.
    pub(super) async fn read_manifest(&self, manifest: &StoredObject) -> Result<Bytes> {
        let json = self.store.read_checked(manifest).await?;
        let addresses = pack::addresses(&manifest.key, &json)?;
        self.packed.lock().extend(addresses);
        Ok(json)
    }

    /// As [`from_store`]. A file with the wrong hash is read from another place the next time.
    pub(super) fn failed(&self, doing: &str, error: cayenne::Error) -> Error {
        if let (Some(spares), cayenne::Error::CopyDamaged { file, .. }) = (&self.spares, &error) {
            spares.reject(file);
        }
        from_store(doing, error)
    }

    async fn read_object(&self, id: Uuid, range: Range<u64>) -> io::Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.throttle.take(range.end - range.start).await;
        let key = self.packed.lock().get(&id).cloned().unwrap_or_else(|| names::file(&self.folder, id));
        let bytes = read_range(&self.store, &key, range).await?;
        metrics::counter!(metric::RESTORED_BYTES).increment(bytes.len() as u64);
        Ok(bytes)
    }
}

/// Whether an object is absent or truncated.
pub(super) fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof)
}

/// What a failed installation from a store means. What a peer lacks may be there the next time; what is missing or cut short in a
/// store is damage, and so is a write of a journal that does not fit the files before it.
pub(super) fn from_store(doing: &str, error: cayenne::Error) -> Error {
    let damaged = match &error {
        cayenne::Error::CopyFailed { source, .. } => is_missing(source),
        other => matches!(other, cayenne::Error::WriteConflict { .. }),
    };
    let error = from_storage(doing, error);
    if damaged { Error::corrupt(error.message) } else { error }
}
