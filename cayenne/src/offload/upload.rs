//! Uploads one data file and then its metadata, to a journal, a table's snapshots or a cold tier.
//!
//! They differ in their keys and in the format of the metadata. An object that is to become the only copy is [read back](read_back):
//! by a cold tier's store at once, and from a journal when the file is evicted.

use std::fs::File;
use std::io::{self, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};
use uuid::Uuid;

use super::fill::{IN_FLIGHT, strides};
use super::metadata::{checksums, key_filter, statistics};
use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::cold::{Cold, ColdObject, ColdSection};
use crate::file::data_file::DataFile;
use crate::file::file_set::CreatedFiles;
use crate::format::encoding::Checksum;
use crate::format::hash::Sha256;
use crate::format::{layout, local_file};
use crate::partition::cold::{ColdStore, ColdTier};
use crate::partition::pin::PinnedVersion;
use crate::partition::read::read_file;
use crate::partition::{Inner, Partition};
use crate::state::VisibleFile;

/// A temporary copy is read in ranges of this length.
const COPY_BYTES: u64 = 8 << 20;

/// Why an upload failed.
#[derive(Debug)]
pub enum UploadError {
    /// The file could not be read for a temporary copy.
    Read(io::Error),
    /// The store's own error.
    Store(io::Error),
    /// Of the partition or its disk.
    Partition(Error),
}

impl From<Error> for UploadError {
    fn from(error: Error) -> Self {
        Self::Partition(error)
    }
}

/// A file that is in the cold tier, and that nothing names yet.
pub(crate) struct Uploaded {
    pub(crate) cold: Cold,
    pub(crate) metadata: Bytes,
}

impl Partition {
    /// Uploads a large data file of any version or staged write, wherever it is, and its
    /// [`stored_metadata`](Self::stored_metadata). `keys` are those of the two objects.
    ///
    /// # Errors
    /// See [`UploadError`]. The first object may be there.
    pub async fn upload(&self, file: Uuid, store: &dyn ColdStore, keys: [String; 2]) -> Result<(), UploadError> {
        let gone = || Error::io("upload", self.inner.dir.join(layout::file_name(file)), io::ErrorKind::NotFound.into());
        let known = self.inner.known_file(file).ok_or_else(gone)?;
        let metadata = async move { self.stored_metadata(file).await.map(|found| found.map(Bytes::from)) };
        put_objects(self, &known, store, keys, metadata.boxed()).await
    }
}

/// Uploads under a new key. The file need not be part of the pinned version, which only lends its columns.
pub(crate) async fn upload_cold(pin: &PinnedVersion, tier: &ColdTier, file: &Arc<DataFile>) -> Result<Uploaded> {
    let (inner, partition) = (pin.inner(), pin.partition());
    let entry = VisibleFile::new(file, 0, &pin.view().schema);
    let checksums: Vec<u8> = checksums(pin, file).await?.iter().flat_map(|sum| sum.to_le_bytes()).collect();
    let filter = key_filter(pin, &entry).await?;
    let statistics = statistics(pin, &entry).await?;
    // Held from before the upload, so that no clean-up takes the objects for abandoned.
    let cold = Cold::new(ColdObject {
        key: format!("{}/{}/{}", tier.folder, inner.identity.partition_id, Uuid::now_v7().simple()),
        checksums: ColdSection::of(&checksums),
        keys: ColdSection::of(&filter),
        statistics: ColdSection::of(&statistics),
    });
    let metadata = Bytes::from([checksums, filter, statistics].concat());
    let keys = [cold.object.data_key(), cold.object.metadata_key()];
    let ready = std::future::ready(Ok(Some(metadata.clone()))).boxed();
    match put_objects(&partition, file, tier.store.as_ref(), keys, ready).await {
        Ok(()) => Ok(Uploaded { cold, metadata }),
        Err(UploadError::Read(error)) => Err(read_error(&file.path, error)),
        Err(UploadError::Store(error)) => Err(inner.unavailable(file, &error)),
        Err(UploadError::Partition(error)) => Err(error),
    }
}

/// The metadata goes last, so whoever finds it also finds the file.
async fn put_objects(
    partition: &Partition,
    file: &Arc<DataFile>,
    store: &dyn ColdStore,
    keys: [String; 2],
    metadata: BoxFuture<'_, Result<Option<Bytes>>>,
) -> Result<(), UploadError> {
    let [data_key, metadata_key] = keys;
    let (bytes, sha256) = (file.summary.bytes, Checksum(file.sha256));
    partition.inner.step(Step::Upload)?;
    let needs_copy = !file.is_local()
        || local_file::is_in_pieces(&file.path)
        || match store.put_file(&data_key, &file.path, bytes, sha256).await {
            // Asked afterwards, since it may leave the disk at any time.
            Err(_) if !file.is_local() => true,
            written => written.map(|()| false).map_err(UploadError::Store)?,
        };
    if needs_copy {
        let (path, _created) = Box::pin(whole_copy(partition, file)).await?;
        store.put_file(&data_key, &path, bytes, sha256).await.map_err(UploadError::Store)?;
    }
    let Some(metadata) = metadata.await? else { return Ok(()) };
    partition.inner.step(Step::Upload)?;
    store.put(&metadata_key, metadata).await.map_err(UploadError::Store)
}

/// A temporary copy of a file that is cold, remote or in pieces. After a crash, it is an orphan like any other.
async fn whole_copy(partition: &Partition, file: &Arc<DataFile>) -> Result<(PathBuf, CreatedFiles), UploadError> {
    let name = layout::file_name(layout::new_file_id());
    let (path, created) = (partition.inner.dir.join(&name), CreatedFiles::of(&partition.inner.context, vec![name]));
    let mut whole = File::create_new(&path).map_err(|source| Error::io("create", &path, source))?;
    for number in 0..file.summary.bytes.div_ceil(COPY_BYTES) {
        let range = number * COPY_BYTES..((number + 1) * COPY_BYTES).min(file.summary.bytes);
        let bytes = read_file(partition.clone(), Arc::clone(file), range).await.map_err(UploadError::Read)?;
        let target = path.clone();
        let write = move |_: &Arc<Inner>| match whole.write_all(&bytes) {
            Ok(()) => Ok(whole),
            Err(source) => Err(Error::io("write", target, source)),
        };
        whole = partition.blocking("copying a data file", write).await?;
    }
    Ok((path, created))
}

/// Whether the first `bytes` of an object have this SHA-256. `read` gives a range of it.
///
/// # Errors
/// Those of `read`.
pub async fn read_back<F>(bytes: u64, sha256: Checksum, read: impl FnMut(Range<u64>) -> F + Send) -> io::Result<bool>
where
    F: Future<Output = io::Result<Bytes>> + Send,
{
    let mut pieces = stream::iter(strides(bytes)).map(read).buffered(IN_FLIGHT).boxed();
    let mut hasher = Sha256::default();
    while let Some(piece) = pieces.try_next().await? {
        let hashing = tokio::task::spawn_blocking(move || {
            hasher.update(&piece);
            hasher
        });
        hasher = hashing.await.map_err(io::Error::other)?;
    }
    Ok(hasher.finish() == sha256.0)
}

/// The engine's error that a failed read of a data file wraps, if it does.
pub(super) fn read_error(path: &Path, error: io::Error) -> Error {
    error.downcast::<Error>().unwrap_or_else(|source| Error::io("read", path, source))
}
