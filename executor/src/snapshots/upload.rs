//! A partition at a version becomes a manifest and data files in the store. Data files are there once for all snapshots of a
//! table; those that the newest listed snapshot names are not brought again.
use std::collections::BTreeSet;

use ancho_common::{
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, WriteId},
    plan::host::ScanPartition,
    snapshot::{SnapshotStore, StoredObject, names},
};
use ancho_proto::v1 as proto;
use bytes::Bytes;
use cayenne::{FileSource, LARGEST_TAIL_FILE, ManifestFile, PartitionManifest};
use futures::{TryStreamExt, stream};
use uuid::Uuid;

use crate::host::{PartitionHost, from_storage};

/// Files of a partition that are on their way at a time.
const FILES_IN_FLIGHT: usize = 3;

impl PartitionHost {
    /// Uploads a partition, and answers once everything is there.
    ///
    /// # Errors
    /// As [`pin`](Self::pin); `Corrupt` for a data file that is not what was written; `Unavailable` where the store does not
    /// answer. What was brought there by then is named by nobody.
    pub(crate) async fn upload_snapshot(
        &self,
        request: &proto::UploadSnapshotRequest,
    ) -> Result<proto::UploadSnapshotReply> {
        let store = self.snapshots().store(&request.location)?;
        let (partition, version) = (PartitionId(request.partition_id), request.version);
        let made_by = WriteId::parse(&request.version_write_id)
            .map_err(|e| Error::invalid(format!("write id {:?}: {e}", request.version_write_id)))?;
        let wanted = ScanPartition { partition, epoch: request.epoch, version, write_id: Some(made_by), staged: None };
        // The version stays as long as the pin does.
        let pin = self.pin(&wanted).await?;
        if pin.partition().tuning().memory_bound.is_some() {
            return Err(Error::unsupported("a dataset with `mode: memory` has no snapshots; give it `mode: file`"));
        }
        let _one = self.snapshots().uploads.acquire().await.map_err(|e| Error::internal(e.to_string()))?;
        let mut manifest = pin.export_with_indexes().await.map_err(|e| from_storage("exporting a partition", e))?;
        let there = match self.snapshots().trusted(request.former_manifest.as_ref()) {
            Some(former) => files_of(&store, &former).await,
            None => BTreeSet::new(),
        };
        let dir = self.partition_dir(partition);
        let missing: Vec<_> = manifest.files.iter().filter(|file| !there.contains(&file.id)).collect();
        let (uploaded_files, data_bytes) = (missing.len() as u64, missing.iter().map(|file| file.bytes).sum::<u64>());
        if let Err(error) = upload_files((&store, &request.folder), (&pin, &dir), &missing).await {
            if error.kind == ErrorKind::Corrupt {
                self.verify(&[partition]).await?;
            }
            return Err(self.excuse(error));
        }
        let (runs, run_bytes) = upload_runs((&store, &request.folder), &dir, &mut manifest, &there).await;
        let bytes = Bytes::from(manifest.encode().map_err(|e| from_storage("exporting a partition", e))?);
        let object = StoredObject::of(request.manifest_key.clone(), &bytes);
        store.write(&object.key, bytes).await?;
        arrived(&store, &object).await?;
        drop(pin);
        Ok(proto::UploadSnapshotReply {
            rows: manifest.rows,
            bytes: manifest.bytes,
            files: objects_of(&manifest).map(|id| id.to_string()).collect(),
            uploaded_files: uploaded_files + runs + 1,
            uploaded_bytes: data_bytes + run_bytes + object.bytes,
            manifest: Some((&object).into()),
        })
    }
}

/// Brings data files of a partition's directory into a folder of a store. Their bytes are checked on the way.
pub(super) async fn upload_files(
    (store, folder): (&SnapshotStore, &str),
    (source, dir): (&dyn FileSource, &std::path::Path),
    files: &[&ManifestFile],
) -> Result<()> {
    let upload = |position: usize| async move {
        let file = files[position];
        let object =
            StoredObject { key: names::file(folder, file.id), bytes: file.bytes, sha256: file.sha256.to_string() };
        if file.bytes > LARGEST_TAIL_FILE {
            store.write_file(&object, dir.join(file.name())).await?;
        } else {
            // It may have no file of its own.
            let read = source.read(file, 0..file.bytes).await;
            let bytes = read.map_err(|e| Error::corrupt(format!("reading data file {}: {e}", file.name())))?;
            object.check(&bytes).map_err(|e| e.context(&format!("data file {} is damaged", file.name())))?;
            store.write(&object.key, bytes).await?;
        }
        arrived(store, &object).await
    };
    stream::iter((0..files.len()).map(Ok)).try_for_each_concurrent(FILES_IN_FLIGHT, upload).await
}

/// Brings the runs of indexes that are not `there` beside the data files, and answers how many and their bytes. One that fails
/// is struck from the manifest: whoever restores the partition makes it.
async fn upload_runs(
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
fn objects_of(manifest: &PartitionManifest) -> impl Iterator<Item = Uuid> {
    let runs = manifest.runs.iter().filter(|run| run.inline.is_none()).map(|run| run.id);
    manifest.files.iter().map(|file| file.id).chain(runs)
}

/// Data files and runs that a manifest names. None if it cannot be had: then all are brought again.
pub(super) async fn files_of(store: &SnapshotStore, manifest: &StoredObject) -> BTreeSet<Uuid> {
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
async fn arrived(store: &SnapshotStore, object: &StoredObject) -> Result<()> {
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
