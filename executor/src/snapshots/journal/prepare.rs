//! A partition's share of a pack: its large files are uploaded, and its small ones are read.
use std::{collections::BTreeSet, time::Instant};

use ancho_core::{
    error::Result,
    snapshot::{StoredObject, pack::Addresses},
};
use bytes::Bytes;
use cayenne::{
    FileSource, LARGEST_TAIL_FILE, ManifestFile, PartitionManifest, PinnedVersion, StagedManifest, StoreFolder,
};
use futures::future::try_join;
use uuid::Uuid;

use super::{
    Uploader, not_exported,
    packer::{Draft, Prepared, Start},
};
use crate::snapshots::{
    Snapshots,
    upload::{objects_of, read_small, upload_runs},
};

/// The most bytes of small files that one manifest adds to a pack. The others become objects of their own.
const PACKED_BYTES: u64 = 4 << 20;

/// How a checkpoint is made that no write waits for.
#[derive(Clone, Copy)]
pub(crate) struct Background<'a> {
    pub(crate) snapshots: &'a Snapshots,
    pub(crate) with_indexes: bool,
}

impl Uploader {
    /// Before anything is pinned. `recorded` is the checkpoint that the schedulers have. Returns the era of this upload.
    pub(crate) fn begin(&self, params_version: u64, recorded: Option<&StoredObject>, renews: bool) -> u64 {
        let continued = recorded.filter(|_| !renews).map(|recorded| recorded.key.as_str());
        self.known(|known| known.begin(params_version, continued))
    }

    /// A sealed write, and a checkpoint from which it can be replayed. That is a new one if the write `renews` the journal.
    pub(crate) async fn prepare_write(
        self,
        era: u64,
        manifest: StagedManifest,
        source: &dyn FileSource,
        renews: bool,
    ) -> Result<Prepared> {
        let begun = Instant::now();
        let (small, large) = split(manifest.files.iter().collect());
        let files = try_join(read_all(source, small), self.put_files(source, large));
        let (start, (small, ())) = try_join(Box::pin(self.start_for(&manifest, renews)), Box::pin(files)).await?;
        let write = Some(Draft { manifest, small, packed: Addresses::new(), begun });
        Ok(Prepared { uploader: self, era, start, write })
    }

    /// A checkpoint of a pinned version.
    pub(crate) async fn prepare_version(self, era: u64, pin: PinnedVersion, how: Background<'_>) -> Result<Prepared> {
        let start = match self.known(|known| known.checkpoint_of((pin.version(), pin.generation()))) {
            Some(unrecorded) => Start::Stored(unrecorded),
            None => {
                self.read_recorded().await?;
                Start::New(Box::new(self.draft(&pin, Some(how)).await?))
            }
        };
        Ok(Prepared { uploader: self, era, start, write: None })
    }

    /// A checkpoint of the current files, if one is due. `writes` are the entries of the journal.
    pub(crate) async fn prepare_if_due(
        self,
        era: u64,
        writes: &[StoredObject],
        how: Background<'_>,
    ) -> Result<Option<Prepared>> {
        self.read_recorded().await?;
        let pin = self.partition.pin(None).map_err(not_exported)?;
        self.read_writes(&pin, writes).await?;
        if !self.journal.is_due(&self.location, &pin) {
            return Ok(None);
        }
        self.prepare_version(era, pin, how).await.map(Some)
    }

    async fn start_for(&self, write: &StagedManifest, renews: bool) -> Result<Start> {
        let Some(stored) = self.known(|known| known.suiting(write)).filter(|_| !renews) else {
            self.read_recorded().await?;
            let pin = self.partition.pin(None).map_err(not_exported)?;
            return Ok(Start::New(Box::new(self.draft(&pin, None).await?)));
        };
        if self.known(|known| known.claim_checkpoint(write.version)) {
            match self.regular_checkpoint().await {
                Ok(Some(draft)) => return Ok(Start::New(Box::new(draft))),
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(folder = self.folder, %error, "a journal grows until a checkpoint can be made");
                }
            }
        }
        Ok(Start::Stored(stored))
    }

    /// `None` if the write would wait for large files. The leader asks for that checkpoint.
    async fn regular_checkpoint(&self) -> Result<Option<Draft<PartitionManifest>>> {
        self.read_recorded().await?;
        let pin = self.partition.pin(None).map_err(not_exported)?;
        let mut large = pin.data_files();
        large.retain(|file| file.stored.bytes > LARGEST_TAIL_FILE);
        if self.known(|known| large.iter().any(|file| !known.has_object(file.id))) {
            return Ok(None);
        }
        self.draft(&pin, None).await.map(Some)
    }

    async fn draft(&self, pin: &PinnedVersion, how: Option<Background<'_>>) -> Result<Draft<PartitionManifest>> {
        let (begun, with_indexes) = (Instant::now(), how.is_some_and(|how| how.with_indexes));
        let manifest = if with_indexes { pin.export_with_indexes().await } else { pin.export().await };
        let mut manifest = manifest.map_err(not_exported)?.without_cold_files();
        let (mut packed, mut missing) = (Addresses::new(), Vec::new());
        // A new primary does not know what earlier writes have uploaded, and would copy its remote files onto themselves.
        let remote = self.remote_in_journal();
        self.known(|known| {
            known.add_objects(manifest.files.iter().map(|file| file.id).filter(|id| remote.contains(id)));
            for file in manifest.files.iter().filter(|file| !known.has_object(file.id)) {
                match known.address(file.id) {
                    Some(key) => drop(packed.insert(file.id, key)),
                    None => missing.push(file),
                }
            }
        });
        let (small, large) = split(missing);
        self.put_missing(pin, large, how.map(|how| how.snapshots)).await?;
        let small = read_all(pin, small).await?;
        if with_indexes {
            self.put_runs(&mut manifest).await;
        }
        Ok(Draft { manifest, small, packed, begun })
    }

    /// The current files that are remote, and whose objects are in this journal.
    fn remote_in_journal(&self) -> BTreeSet<Uuid> {
        let is_here = |at: &StoreFolder| at.location == self.location && at.folder == self.folder;
        self.partition.remote_files().into_iter().filter(|(_, at)| is_here(at)).map(|(id, _)| id).collect()
    }

    async fn put_runs(&self, manifest: &mut PartitionManifest) {
        let there: BTreeSet<Uuid> =
            self.known(|known| objects_of(manifest).filter(|id| known.has_object(*id)).collect());
        upload_runs((&self.store, &self.folder), self.partition.dir(), manifest, &there).await;
        let uploaded = manifest.runs.iter().filter(|run| run.inline.is_none() && !there.contains(&run.id));
        self.known(|known| known.add_objects(uploaded.map(|run| run.id)));
    }
}

/// The files that go into the pack, and those that become objects of their own.
fn split(mut files: Vec<&ManifestFile>) -> (Vec<&ManifestFile>, Vec<&ManifestFile>) {
    files.sort_by_key(|file| file.bytes);
    let mut total = 0;
    files.into_iter().partition(|file| {
        total += file.bytes;
        file.bytes <= LARGEST_TAIL_FILE && total <= PACKED_BYTES
    })
}

async fn read_all(source: &dyn FileSource, files: Vec<&ManifestFile>) -> Result<Vec<(Uuid, Bytes)>> {
    let mut read = Vec::new();
    for file in files {
        read.push((file.id, read_small(source, file).await?));
    }
    Ok(read)
}
