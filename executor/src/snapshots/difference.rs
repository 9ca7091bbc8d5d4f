//! Stages what a partition lacks of a snapshot or a former version: new files as they are, and new deletes.
use std::{io, ops::Range, sync::Arc};

use ancho_core::error::{Error, Result};
use ancho_exec::plan::{
    difference_call::{DifferenceRequest, StoredPart, WantedPart},
    host::StoredScan,
    snapshot_scan::SnapshotPart,
};
use ancho_macros::async_trait;
use ancho_proto::v1::JournalEntry;
use bytes::Bytes;
use cayenne::{Difference, DiskCache, FileSource, ManifestFile, Partition, PartitionManifest, PartitionOptions};
use tokio_util::sync::CancellationToken;

use super::{Snapshots, read::Scratch, source::from_store, stored::check_part};
use crate::storage::from_storage;

const DOING: &str = "copying the files of a snapshot";

/// A stored version whose files can be read.
struct Opened {
    manifest: PartitionManifest,
    files: Arc<dyn FileSource>,
    /// Where its journal was replayed.
    _replayed: Option<Scratch>,
}

impl Snapshots {
    /// Stages one part of a request. A journal is replayed in a partition with `options`. `stop` makes the reads of data files fail.
    ///
    /// # Errors
    /// `Corrupt` if the store does not have what the request says; `Unavailable` where it does not answer.
    pub(crate) async fn stage_difference(
        &self,
        partition: &Partition,
        request: &DifferenceRequest,
        part: &WantedPart,
        options: &PartitionOptions,
        stop: &CancellationToken,
    ) -> Result<Difference> {
        let opened = match &part.stored {
            // If its files were rewritten here, a numbered partition may even have other rows.
            Some(stored) if part.is_unchanged && partition.has_copies_of(&stored.part.files, stored.part.rows) => {
                return Ok(Difference::None);
            }
            Some(stored) => {
                let opened = stop.run_until_cancelled(Box::pin(self.open_stored(partition, stored, options))).await;
                Some(opened.ok_or_else(|| Error::conflict(format!("write {} was aborted", request.write)))??)
            }
            None => None,
        };
        let manifest = opened.as_ref().map(|opened| &opened.manifest);
        let source = Stoppable { source: opened.as_ref().map(|opened| Arc::clone(&opened.files)), stop: stop.clone() };
        let (write, install) = (request.write.0, self.install_options());
        let staging =
            partition.stage_difference(write, manifest, request.keys_repeat, Arc::new(source), &self.scratch, &install);
        Box::pin(staging).await.map_err(|error| match error {
            // The partition is at fault, not the snapshot.
            cayenne::Error::WriteConflict { .. } => from_storage(DOING, error),
            _ => from_store(DOING, error),
        })
    }

    async fn open_stored(
        &self,
        partition: &Partition,
        stored: &StoredPart,
        options: &PartitionOptions,
    ) -> Result<Opened> {
        let StoredPart { location, folder, part, journal } = stored;
        // A cache without room, so that a replay leaves the large files in the store.
        let cache = (!journal.is_empty()).then(|| DiskCache::new(Arc::clone(&self.stores) as _));
        let source = self.files_through(location, folder, cache.as_ref(), None)?;
        let bytes = source.read_manifest(&part.manifest).await?;
        let decoded = tokio::task::spawn_blocking(move || PartitionManifest::decode(&bytes)).await;
        let manifest = decoded.map_err(|e| Error::internal(e.to_string()))?;
        let manifest = manifest.map_err(|e| from_storage("reading a manifest", e))?;
        // The copy builds its own indexes.
        let manifest = PartitionManifest { runs: Vec::new(), ..manifest };
        let opened = if journal.is_empty() {
            Opened { manifest, files: source, _replayed: None }
        } else {
            let entries: Vec<JournalEntry> = journal.iter().cloned().map(Into::into).collect();
            let (start, install) = ((&manifest, entries.as_slice()), self.install_options());
            let (copy, pin) = Scratch::replayed(&self.scratch, start, &source, options, &install, DOING).await?;
            let manifest = pin.export().await.map_err(|e| from_storage(DOING, e))?;
            Opened { manifest, files: Arc::new(pin), _replayed: Some(copy) }
        };
        let expected = StoredScan {
            table: partition.identity().table.clone(),
            location: location.clone(),
            folder: folder.clone(),
            schema: partition.schema(),
            projection: Vec::new(),
            part: SnapshotPart {
                partition: part.partition,
                version: part.version,
                rows: part.rows,
                manifest: part.manifest.clone(),
            },
        };
        check_part(&expected, &opened.manifest)?;
        Ok(opened)
    }
}

/// Ends a copy by failing its reads, so that it cleans up as after any failure.
#[derive(Debug)]
struct Stoppable {
    /// None for a partition that is only emptied.
    source: Option<Arc<dyn FileSource>>,
    stop: CancellationToken,
}

#[async_trait]
impl FileSource for Stoppable {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        let source = self.source.as_ref().ok_or(io::ErrorKind::NotFound)?;
        let read = self.stop.run_until_cancelled(source.read(file, range)).await;
        read.unwrap_or_else(|| Err(io::Error::other("the write was aborted")))
    }
}
