//! Stages what a partition lacks of a snapshot: new files as they are, and new deletes.
use std::{io, ops::Range, sync::Arc};

use ancho_common::{
    error::{Error, Result},
    plan::{
        difference_call::{DifferenceRequest, WantedPart},
        host::StoredScan,
        snapshot_scan::SnapshotPart,
    },
    snapshot::SetPartition,
};
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{Difference, FileSource, ManifestFile, Partition, PartitionManifest};
use tokio_util::sync::CancellationToken;

use super::{Snapshots, source::from_store, stored::check_part};
use crate::storage::from_storage;

impl Snapshots {
    /// Stages one part of a request. `stop` makes its reads of data files fail.
    ///
    /// # Errors
    /// `Corrupt` if the snapshot is not what its set says; `Unavailable` where the store does not answer.
    pub(crate) async fn stage_difference(
        &self,
        partition: &Partition,
        request: &DifferenceRequest,
        part: &WantedPart,
        stop: &CancellationToken,
    ) -> Result<Difference> {
        let manifest = match &part.stored {
            // If its files were rewritten here, a numbered partition may even have other rows.
            Some(stored) if part.is_unchanged && partition.has_copies_of(&stored.files, stored.rows) => {
                return Ok(Difference::None);
            }
            Some(stored) => Some(self.wanted_manifest(partition, request, stored).await?),
            None => None,
        };
        let source = Stoppable { source: self.file_source(&request.location, &request.folder)?, stop: stop.clone() };
        let (write, options) = (request.write.0, self.install_options());
        let staging =
            partition.stage_difference(write, manifest.as_ref(), request.keys_repeat, Arc::new(source), &self.scratch, &options);
        Box::pin(staging).await.map_err(|error| match error {
            // The partition is at fault, not the snapshot.
            cayenne::Error::WriteConflict { .. } => from_storage("copying the files of a snapshot", error),
            _ => from_store("copying the files of a snapshot", error),
        })
    }

    async fn wanted_manifest(
        &self,
        partition: &Partition,
        request: &DifferenceRequest,
        stored: &SetPartition,
    ) -> Result<PartitionManifest> {
        let bytes = self.store(&request.location)?.read_checked(&stored.manifest).await?;
        let decoded = tokio::task::spawn_blocking(move || PartitionManifest::decode(&bytes)).await;
        let manifest = decoded.map_err(|e| Error::internal(e.to_string()))?;
        let manifest = manifest.map_err(|e| from_storage("reading a manifest", e))?;
        let expected = StoredScan {
            table: partition.identity().table.clone(),
            location: request.location.clone(),
            folder: request.folder.clone(),
            schema: partition.schema(),
            projection: Vec::new(),
            part: SnapshotPart {
                partition: stored.partition,
                version: stored.version,
                rows: stored.rows,
                manifest: stored.manifest.clone(),
            },
        };
        check_part(&expected, &manifest).map(|()| manifest)
    }
}

/// Ends a copy by failing its reads, so that it cleans up as after any failure.
#[derive(Debug)]
struct Stoppable {
    source: Arc<dyn FileSource>,
    stop: CancellationToken,
}

#[async_trait]
impl FileSource for Stoppable {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        let read = self.stop.run_until_cancelled(self.source.read(file, range)).await;
        read.unwrap_or_else(|| Err(io::Error::other("the write was aborted")))
    }
}
