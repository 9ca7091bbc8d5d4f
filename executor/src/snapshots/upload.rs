//! A partition at a version becomes a manifest and data files in the store. Data files are there once for all snapshots of a
//! table; those that the newest listed snapshot names are not brought again.
use std::collections::BTreeSet;

use ancho_core::{
    error::{Error, Result},
    snapshot::{SnapshotStore, StoredObject, names},
};
use cayenne::{FileSource, LARGEST_TAIL_FILE, ManifestFile, Partition, PartitionManifest, UploadError};
use futures::{TryStreamExt, stream};
use uuid::Uuid;

use super::{Bucket, stores::from_io};
use crate::storage::{from_storage, out_of_descriptors};

/// Files of a partition that are on their way at a time.
const FILES_IN_FLIGHT: usize = 3;
/// The same if all are small, as those of a second's inserts are.
const SMALL_FILES_IN_FLIGHT: usize = 16;

/// Brings data files of a partition into a folder of a store, with checked bytes. Small ones go from memory, as into packs.
pub(crate) async fn upload_files(
    (store, folder): (&SnapshotStore, &str),
    (source, partition): (&dyn FileSource, &Partition),
    files: &[&ManifestFile],
) -> Result<()> {
    let bucket = &Bucket::of_snapshots(store);
    let upload = |position: usize| async move {
        let file = files[position];
        let key = names::file(folder, file.id);
        if file.bytes > LARGEST_TAIL_FILE {
            let keys = [key, names::file_metadata(folder, file.id)];
            return Box::pin(partition.upload(file.id, bucket, keys)).await.map_err(|e| not_uploaded(file, e));
        }
        store.write(&key, read_small(source, file).await?).await?;
        arrived(store, &StoredObject { key, bytes: file.bytes, sha256: file.sha256.to_string() }).await
    };
    let all_small = files.iter().all(|file| file.bytes <= LARGEST_TAIL_FILE);
    let in_flight = if all_small { SMALL_FILES_IN_FLIGHT } else { FILES_IN_FLIGHT };
    stream::iter((0..files.len()).map(Ok)).try_for_each_concurrent(in_flight, upload).await
}

fn not_uploaded(file: &ManifestFile, error: UploadError) -> Error {
    match error {
        UploadError::Read(error) => unreadable(file, &error),
        UploadError::Store(error) => from_io(error),
        // Such as a disk without room for a temporary copy.
        UploadError::Partition(error @ cayenne::Error::Io { .. }) if !error.is_out_of_descriptors() => {
            Error::unavailable(error.to_string())
        }
        UploadError::Partition(error) => from_storage("uploading a data file", error),
    }
}

/// For the current files that an older release has uploaded.
pub(crate) async fn upload_missing_metadata(store: &SnapshotStore, folder: &str, partition: &Partition) -> Result<()> {
    for file in partition.cached_files().into_iter().filter(|file| !file.is_remote) {
        if store.look(&names::file_metadata(folder, file.id)).await?.is_none()
            && store.look(&names::file(folder, file.id)).await?.is_some_and(|found| found.bytes == file.bytes)
            && let Some(metadata) =
                partition.stored_metadata(file.id).await.map_err(|e| from_storage("describing a data file", e))?
        {
            store.write(&names::file_metadata(folder, file.id), metadata.into()).await?;
        }
    }
    Ok(())
}

/// The checked bytes of a small data file, which may have no file of its own.
pub(super) async fn read_small(source: &dyn FileSource, file: &ManifestFile) -> Result<bytes::Bytes> {
    let bytes = source.read(file, 0..file.bytes).await.map_err(|e| unreadable(file, &e))?;
    let object = StoredObject { key: file.name(), bytes: file.bytes, sha256: file.sha256.to_string() };
    object.check(&bytes).map_err(|e| e.context(&format!("data file {} is damaged", file.name())))?;
    Ok(bytes)
}

fn unreadable(file: &ManifestFile, error: &std::io::Error) -> Error {
    let doing = format!("reading data file {}", file.name());
    if cayenne::is_out_of_descriptors(error) {
        out_of_descriptors(&doing, error)
    } else if cayenne::is_cold_unavailable(error) {
        Error::unavailable(error.to_string())
    } else {
        Error::corrupt(format!("{doing}: {error}"))
    }
}

/// Brings the runs of indexes that are not `there` beside the data files, and answers how many and their bytes. One that fails
/// is struck from the manifest: whoever restores the partition makes it.
pub(crate) async fn upload_runs(
    (store, folder): (&SnapshotStore, &str),
    dir: &std::path::Path,
    manifest: &mut PartitionManifest,
    there: &BTreeSet<Uuid>,
) -> (u64, u64) {
    let (mut count, mut bytes) = (0, 0);
    for run in std::mem::take(&mut manifest.runs) {
        if run.inline.is_none() && !there.contains(&run.id) {
            let object =
                StoredObject { key: names::file(folder, run.id), bytes: run.bytes, sha256: run.sha256.to_string() };
            if let Err(error) = store.write_file(&object, dir.join(run.name())).await {
                tracing::warn!(key = %object.key, %error, "an index of a data file is left out of a snapshot");
                continue;
            }
            (count, bytes) = (count + 1, bytes + run.bytes);
        }
        manifest.runs.push(run);
    }
    (count, bytes)
}

/// The ids under which a manifest's data files and runs are stored.
pub(crate) fn objects_of(manifest: &PartitionManifest) -> impl Iterator<Item = Uuid> {
    let runs = manifest.runs.iter().filter(|run| run.inline.is_none()).map(|run| run.id);
    manifest.files.iter().map(|file| file.id).chain(runs)
}

/// Data files and runs that a manifest names. None if it cannot be had: then all are brought again.
pub(crate) async fn files_of(store: &SnapshotStore, manifest: &StoredObject) -> BTreeSet<Uuid> {
    let read = async {
        let bytes = store.read_checked(manifest).await?;
        PartitionManifest::decode(&bytes).map_err(|e| from_storage("reading the former manifest", e))
    };
    match read.await {
        Ok(former) => objects_of(&former).collect(),
        Err(error) => {
            tracing::warn!(key = %manifest.key, %error, "a former manifest cannot be read; all files are uploaded again");
            BTreeSet::new()
        }
    }
}

/// Whether an object that was written is there at its length.
pub(crate) async fn arrived(store: &SnapshotStore, object: &StoredObject) -> Result<()> {
    match store.look(&object.key).await? {
        Some(found) if found.bytes == object.bytes => Ok(()),
        found => Err(Error::unavailable(format!(
            "{}: {} was written with {} bytes, and {} are there",
            store.place(),
            object.key,
            object.bytes,
            found.map_or(0, |found| found.bytes)
        ))),
    }
}
