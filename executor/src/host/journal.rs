//! Brings the writes and checkpoints of the partitions held here into their journals.
use std::{collections::HashMap, future::ready, sync::Arc};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    ids::TableId,
    node_calls::{NodeCalls, decode, encode},
    snapshot::journal_calls::{
        DUE_CALL, DuePartitions, JournalPart, JournalUpload, JournaledTables, Purpose, UPLOAD_CALL, UploadedPart,
    },
};
use ancho_exec::plan::host::ScanPartition;
use ancho_proto::v1 as proto;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::PartitionHost;
use crate::snapshots::{Background, Packer, Prepared, Uploader};

/// Partitions of one call that are worked on at a time.
const PARTS_AT_ONCE: usize = 16;

impl PartitionHost {
    /// Answers the calls of [`ancho_core::snapshot::journal_calls`].
    pub(crate) fn serve_journals(self: &Arc<Self>, calls: &NodeCalls) {
        let host = Arc::clone(self);
        calls.serve(DUE_CALL, move |body| Box::pin(ready(host.due_checkpoints(&body))));
        let host = Arc::clone(self);
        calls.serve(UPLOAD_CALL, move |body| {
            // On its own task: an upload that outlasts one caller is finished for the next.
            let uploading = tokio::spawn(Arc::clone(&host).upload_journals(body));
            Box::pin(async move { uploading.await.map_err(|e| Error::internal(format!("journaling stopped: {e}")))? })
        });
    }

    fn due_checkpoints(&self, body: &[u8]) -> Result<Bytes> {
        let tables: JournaledTables = decode(body)?;
        let locations: HashMap<TableId, String> = tables.into_iter().collect();
        let mut due = DuePartitions::new();
        for (table, id, partition) in self.primary_partitions() {
            if let Some(location) = locations.get(&table)
                && let (Ok(journal), Ok(pin)) = (self.journal_of(id), partition.pin(None))
                && journal.is_due(location, &pin)
            {
                due.push((table, id));
            }
        }
        encode(&due)
    }

    async fn upload_journals(self: Arc<Self>, body: Bytes) -> Result<Bytes> {
        let upload: JournalUpload = decode(&body)?;
        encode(&self.pack(&upload).await.map_err(|e| self.excuse(e))?)
    }

    async fn pack(&self, upload: &JournalUpload) -> Result<Vec<UploadedPart>> {
        let write = match upload.purpose {
            Purpose::Write(write) => Some(write),
            Purpose::Backup | Purpose::Checkpoint { .. } => None,
        };
        let mut packer = Packer::new(self.snapshots().store(&upload.location)?, upload.packs.clone(), write);
        let mut work = Vec::new();
        for part in &upload.parts {
            work.push(self.prepare_part(upload, part).boxed());
        }
        let mut shares = stream::iter(work).buffer_unordered(PARTS_AT_ONCE);
        while let Some(share) = shares.try_next().await? {
            if let Some(prepared) = share {
                packer.add(prepared).await?;
            }
        }
        packer.finish().await
    }

    async fn prepare_part(&self, upload: &JournalUpload, part: &JournalPart) -> Result<Option<Prepared>> {
        let (id, epoch, version) = (part.partition, part.epoch, part.version);
        // Any replica can upload a backup.
        if upload.purpose != Purpose::Backup {
            self.writable(id, epoch, None).await?;
        }
        let recorded = part.recorded.as_ref().map(proto::StoredObject::from);
        let partition = self.reached(id, epoch, version, part.made_by).await?;
        let uploader = Uploader {
            journal: self.journal_of(id)?,
            partition,
            store: self.snapshots().store(&upload.location)?,
            committed: self.snapshots().trusted(recorded.as_ref()),
            location: upload.location.clone(),
            folder: part.folder.clone(),
        };
        let era = uploader.begin(upload.params_version, part.recorded.as_ref(), upload.renews);
        let background = |with_indexes: bool| Background { snapshots: self.snapshots(), with_indexes };
        match upload.purpose {
            Purpose::Write(write) => {
                let (manifest, files) = self.export_staged(id, epoch, write).await?;
                let renews = upload.renews || part.recorded.is_none();
                uploader.prepare_write(era, manifest.without_cold_files(), &files, renews).await.map(Some)
            }
            Purpose::Backup => {
                let wanted = ScanPartition { partition: id, epoch, version, write_id: part.made_by, staged: None };
                let pin = self.pin(&wanted).await?;
                let prepared = uploader.prepare_version(era, pin, background(true)).await;
                if prepared.as_ref().is_err_and(|error| error.kind == ErrorKind::Corrupt) {
                    self.verify(&[id]).await?;
                }
                prepared.map(Some)
            }
            Purpose::Checkpoint { with_indexes } => {
                uploader.prepare_if_due(era, &part.writes, background(with_indexes)).await
            }
        }
    }
}
