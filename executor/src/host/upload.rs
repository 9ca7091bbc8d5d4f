//! Uploads snapshots of the partitions held here to the object store.
use std::collections::BTreeSet;

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::{PartitionId, WriteId},
    snapshot::StoredObject,
};
use ancho_exec::plan::host::ScanPartition;
use ancho_proto::v1 as proto;
use bytes::Bytes;

use super::PartitionHost;
use crate::{
    snapshots::{arrived, files_of, objects_of, upload_files, upload_runs},
    storage::from_storage,
};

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
        // Its size is known only once the two manifests are compared.
        let comparing = self.snapshots().upload_turn(0).await?;
        let manifest = pin.export_with_indexes().await.map_err(|e| from_storage("exporting a partition", e))?;
        let mut manifest = manifest.without_cold_files();
        let there = match self.snapshots().trusted(request.former_manifest.as_ref()) {
            Some(former) => files_of(&store, &former).await,
            None => BTreeSet::new(),
        };
        let dir = self.partition_dir(partition);
        let missing: Vec<_> = manifest.files.iter().filter(|file| !there.contains(&file.id)).collect();
        let (uploaded_files, data_bytes) = (missing.len() as u64, missing.iter().map(|file| file.bytes).sum::<u64>());
        drop(comparing);
        let _one = self.snapshots().upload_turn(data_bytes).await?;
        if let Err(error) = upload_files((&store, &request.folder), (&pin, &pin.partition()), &missing).await {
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
