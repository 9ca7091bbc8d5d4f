//! An object store as the target of Cayenne's uploads, and as its store of cold files.
use std::{io, ops::Range, path::Path, sync::OnceLock};

use ancho_core::{
    cold_tier::ColdLocation,
    compute::network,
    snapshot::{SnapshotStore, StoredObject},
};
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{Checksum, ColdStore};
use futures::FutureExt;
use tokio::runtime::Handle;

use super::{arrived, as_io};
use crate::metric;

/// See the module.
#[derive(Debug)]
pub(crate) enum Bucket {
    Snapshots(SnapshotStore),
    /// Each request tries to open it until one succeeds, since the file of a secret may come later.
    ColdTier {
        location: Box<ColdLocation>,
        network: Option<Handle>,
        store: OnceLock<SnapshotStore>,
    },
}

impl Bucket {
    /// Its connections belong to the caller's runtime.
    pub(crate) fn of_cold_tier(location: &ColdLocation) -> Self {
        Self::ColdTier { location: Box::new(location.clone()), network: network(), store: OnceLock::new() }
    }

    /// For journals and snapshots. Their files stay on disk, so they are read back only before an eviction.
    pub(super) fn of_snapshots(store: &SnapshotStore) -> Self {
        Self::Snapshots(store.clone())
    }

    fn store(&self) -> io::Result<&SnapshotStore> {
        match self {
            Self::Snapshots(store) => Ok(store),
            Self::ColdTier { location, network, store } => {
                if let Some(store) = store.get() {
                    return Ok(store);
                }
                let _entered = network.as_ref().map(Handle::enter);
                let opened = location.open().map_err(|error| io::Error::other(error.message))?;
                Ok(store.get_or_init(|| opened))
            }
        }
    }

    fn is_cold_tier(&self) -> bool {
        matches!(self, Self::ColdTier { .. })
    }

    /// Checks the length of an upload. A cold tier reads it back too, since it is about to become the only copy.
    async fn confirm(&self, object: &StoredObject, sha256: Checksum) -> io::Result<()> {
        let (store, key) = (self.store()?, object.key.as_str());
        arrived(store, object).await.map_err(as_io)?;
        if !self.is_cold_tier() {
            return Ok(());
        }
        let read = move |range: Range<u64>| async move { store.read_range(key, range).await.map_err(as_io) }.boxed();
        if !cayenne::read_back(object.bytes, sha256, read).await? {
            return Err(io::Error::other(format!("{}: {key} is not what was uploaded", store.place())));
        }
        metrics::counter!(metric::COLD_TRANSFERS, "direction" => "upload").increment(object.bytes);
        Ok(())
    }
}

#[async_trait]
impl ColdStore for Bucket {
    async fn put_file(&self, key: &str, path: &Path, bytes: u64, sha256: Checksum) -> io::Result<()> {
        let object = StoredObject { key: key.to_owned(), bytes, sha256: sha256.to_string() };
        self.store()?.write_file(&object, path.to_owned()).await.map_err(as_io)?;
        self.confirm(&object, sha256).await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> io::Result<()> {
        self.store()?.write(key, bytes.clone()).await.map_err(as_io)?;
        // Journals and snapshots do without metadata that is corrupt, so no commit waits for a check.
        if !self.is_cold_tier() {
            return Ok(());
        }
        let sha256 = Checksum::of(&bytes);
        let object = StoredObject { key: key.to_owned(), bytes: bytes.len() as u64, sha256: sha256.to_string() };
        self.confirm(&object, sha256).await
    }

    async fn read(&self, key: &str, range: Range<u64>) -> io::Result<Bytes> {
        let bytes = self.store()?.read_range(key, range).await.map_err(as_io)?;
        metrics::counter!(metric::COLD_TRANSFERS, "direction" => "download").increment(bytes.len() as u64);
        Ok(bytes)
    }
}
