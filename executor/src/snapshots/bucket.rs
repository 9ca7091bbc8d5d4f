//! An object store as the target of Cayenne's uploads, and as its store of cold files.
use std::{io, ops::Range, path::Path};

use ancho_core::{
    cold_tier::ColdLocation,
    error::Result,
    snapshot::{SnapshotStore, StoredObject},
};
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{Checksum, ColdStore};
use futures::FutureExt;

use super::{arrived, as_io};
use crate::metric;

/// See the module.
#[derive(Debug)]
pub(crate) struct Bucket {
    /// One that cannot be opened, for a missing variable, fails each request with that reason.
    store: Result<SnapshotStore>,
    is_cold_tier: bool,
}

impl Bucket {
    /// Its connections belong to the caller's runtime.
    pub(crate) fn of_cold_tier(location: &ColdLocation) -> Self {
        Self { store: location.open(), is_cold_tier: true }
    }

    /// For journals and snapshots. Their files stay on disk, so they are read back only before an eviction.
    pub(super) fn of_snapshots(store: &SnapshotStore) -> Self {
        Self { store: Ok(store.clone()), is_cold_tier: false }
    }

    fn store(&self) -> io::Result<&SnapshotStore> {
        self.store.as_ref().map_err(|error| io::Error::other(error.message.clone()))
    }

    /// Checks the length of an upload. A cold tier reads it back too, since it is about to become the only copy.
    async fn confirm(&self, object: &StoredObject, sha256: Checksum) -> io::Result<()> {
        let (store, key) = (self.store()?, object.key.as_str());
        arrived(store, object).await.map_err(as_io)?;
        if !self.is_cold_tier {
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
        if !self.is_cold_tier {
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
