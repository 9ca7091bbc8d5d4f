//! An S3 bucket as Cayenne's store of cold files.
use std::{io, ops::Range, path::Path};

use ancho_common::{
    cold_tier::ColdLocation,
    error::Result,
    snapshot::{SnapshotStore, StoredObject},
};
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{Checksum, ColdStore};

use crate::{metric, snapshots::as_io};

/// A bucket that cannot be opened, for a missing variable, fails each request with that reason.
#[derive(Debug)]
pub(crate) struct Bucket(Result<SnapshotStore>);

impl Bucket {
    /// Its connections belong to the caller's runtime.
    pub(crate) fn open(location: &ColdLocation) -> Self {
        Self(location.open())
    }

    fn store(&self) -> io::Result<&SnapshotStore> {
        self.0.as_ref().map_err(|error| io::Error::other(error.message.clone()))
    }

    /// Reads an upload back, since the object is about to become the only copy.
    async fn confirm(&self, object: &StoredObject) -> io::Result<()> {
        let store = self.store()?;
        if !store.has(object).await.map_err(as_io)? {
            return Err(io::Error::other(format!("{}: {} is not what was uploaded", store.place(), object.key)));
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
        self.confirm(&object).await
    }

    async fn put(&self, key: &str, bytes: Bytes) -> io::Result<()> {
        let object = StoredObject::of(key.to_owned(), &bytes);
        self.store()?.write(key, bytes).await.map_err(as_io)?;
        self.confirm(&object).await
    }

    async fn read(&self, key: &str, range: Range<u64>) -> io::Result<Bytes> {
        let bytes = self.store()?.read_range(key, range).await.map_err(as_io)?;
        metrics::counter!(metric::COLD_TRANSFERS, "direction" => "download").increment(bytes.len() as u64);
        Ok(bytes)
    }
}
