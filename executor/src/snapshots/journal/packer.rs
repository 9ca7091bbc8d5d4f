//! Puts what one call uploads of several partitions into one pack, or into a few if it is much.
use std::{sync::Arc, time::Instant};

use ancho_core::{
    error::Result,
    ids::{PartitionId, WriteId},
    snapshot::{
        SnapshotStore, StoredObject,
        journal_calls::UploadedPart,
        pack::{Addresses, PackWriter},
    },
};
use bytes::Bytes;
use cayenne::{PartitionManifest, StagedManifest};
use uuid::Uuid;

use super::{Uploader, contents_of, known::Checkpoint};
use crate::{metric, snapshots::arrived};

/// A pack is uploaded once it has so many bytes.
const PACK_BYTES: u64 = 8 << 20;

/// A manifest whose files are in the store, except for the small ones here.
pub(super) struct Draft<M> {
    pub(super) manifest: M,
    pub(super) small: Vec<(Uuid, Bytes)>,
    /// Its files in earlier packs.
    pub(super) packed: Addresses,
    pub(super) begun: Instant,
}

/// Where the replay of a partition begins.
pub(super) enum Start {
    Stored(Arc<Checkpoint>),
    New(Box<Draft<PartitionManifest>>),
}

/// One partition's share of a pack.
pub(crate) struct Prepared {
    pub(super) uploader: Uploader,
    /// What [`Uploader::begin`] returned.
    pub(super) era: u64,
    pub(super) start: Start,
    pub(super) write: Option<Draft<StagedManifest>>,
}

/// What a partition may count on once the open pack is uploaded.
struct Pending {
    uploader: Uploader,
    era: u64,
    packed: Addresses,
    written: Vec<Uuid>,
    checkpoint: Option<Arc<Checkpoint>>,
}

pub(crate) struct Packer {
    store: SnapshotStore,
    folder: String,
    write: Option<WriteId>,
    open: Option<PackWriter>,
    pending: Vec<Pending>,
    parts: Vec<UploadedPart>,
}

impl Packer {
    pub(crate) fn new(store: SnapshotStore, folder: String, write: Option<WriteId>) -> Self {
        Self { store, folder, write, open: None, pending: Vec::new(), parts: Vec::new() }
    }

    /// A manifest and its new files are always in the same pack.
    pub(crate) async fn add(&mut self, prepared: Prepared) -> Result<()> {
        let Prepared { uploader, era, start, write } = prepared;
        let partition = PartitionId(uploader.partition.identity().partition_id);
        let mut pending = Pending { uploader, era, packed: Addresses::new(), written: Vec::new(), checkpoint: None };
        let checkpoint = match start {
            Start::Stored(checkpoint) => checkpoint,
            Start::New(mut draft) => {
                let pack = self.pack(partition);
                pending.packed.extend(draft.add_files(pack));
                let manifest = pack.add_checkpoint(partition, &draft.manifest, &draft.packed)?;
                let contents = Arc::new(contents_of(&manifest, &draft.manifest, &draft.packed));
                let made = Checkpoint { manifest, generation: draft.manifest.generation, contents, begun: draft.begun };
                Arc::clone(pending.checkpoint.insert(Arc::new(made)))
            }
        };
        let mut part = UploadedPart {
            partition,
            checkpoint: checkpoint.manifest.clone(),
            version: checkpoint.contents.version,
            generation: checkpoint.generation,
            rows: checkpoint.contents.rows,
            write: None,
        };
        if let Some(mut draft) = write {
            let pack = self.pack(partition);
            pending.packed.extend(draft.add_files(pack));
            pending.written.extend(draft.manifest.files.iter().map(|file| file.id));
            part.write = Some(pack.add_manifest(&draft.manifest, &draft.packed)?);
        }
        self.parts.push(part);
        self.pending.push(pending);
        if self.open.as_ref().is_some_and(|pack| pack.bytes() >= PACK_BYTES) {
            self.flush().await?;
        }
        Ok(())
    }

    /// Returns once everything is in the store.
    pub(crate) async fn finish(mut self) -> Result<Vec<UploadedPart>> {
        self.flush().await?;
        Ok(self.parts)
    }

    fn pack(&mut self, partition: PartitionId) -> &mut PackWriter {
        self.open.get_or_insert_with(|| PackWriter::new(&self.folder, partition, self.write))
    }

    async fn flush(&mut self) -> Result<()> {
        let Some(pack) = self.open.take() else { return Ok(()) };
        let (key, bytes) = pack.finish()?;
        // Only its length is compared.
        let object = StoredObject { key, bytes: bytes.len() as u64, sha256: String::new() };
        self.store.write(&object.key, bytes).await?;
        arrived(&self.store, &object).await?;
        metrics::counter!(metric::JOURNAL_BYTES).increment(object.bytes);
        for Pending { uploader, era, packed, written, checkpoint } in self.pending.drain(..) {
            uploader.known(|known| {
                known.add_written(written);
                known.add_pack(era, packed, checkpoint.as_ref());
            });
        }
        Ok(())
    }
}

impl<M> Draft<M> {
    /// Moves the small files into a pack, and returns their keys.
    fn add_files(&mut self, pack: &mut PackWriter) -> Addresses {
        let added: Addresses = self.small.drain(..).map(|(id, bytes)| (id, pack.add(&bytes))).collect();
        self.packed.extend(added.clone());
        added
    }
}
