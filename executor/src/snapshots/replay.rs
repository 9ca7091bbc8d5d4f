//! From the checkpoint of a journal to the committed version: each commit since is staged and published again, in order.
use std::{collections::HashMap, io, ops::Range, sync::Arc};

use ancho_core::error::{Error, Result};
use ancho_macros::async_trait;
use ancho_proto::v1 as proto;
use bytes::Bytes;
use cayenne::{FileSource, InstallOptions, ManifestFile, Partition, StagedManifest, transfer::RemoteSource};
use futures::{StreamExt, stream};
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use super::source::{StoredFiles, from_store};
use crate::{ids::write_id, storage::alter};

/// Writes that are read ahead, and the most bytes of one whose files are.
const READ_AHEAD: usize = 16;
const SMALL_WRITE_BYTES: u64 = 256 << 10;

pub(super) async fn replay(
    partition: &Partition,
    entries: &[proto::JournalEntry],
    source: &Arc<StoredFiles>,
    options: &InstallOptions,
) -> Result<()> {
    let (manifests, own): (Vec<_>, _) =
        (entries.iter().map(|entry| entry.manifest.clone()).collect(), Arc::clone(source));
    // As tasks, so that they go on while a write is staged.
    let read = move |manifest| AbortOnDropHandle::new(tokio::spawn(StoredWrite::fetch(Arc::clone(&own), manifest)));
    let mut writes = stream::iter(manifests).map(read).buffered(READ_AHEAD).boxed();
    for entry in entries {
        let (write, version) = (write_id(&entry.write_id)?, partition.version() + 1);
        let failed = |e| source.failed(&format!("replaying version {version}"), e);
        let stored = writes.next().await.transpose().map_err(|e| Error::internal(format!("reading a journal: {e}")))?;
        if let Some(stored) = stored.transpose()?.flatten().map(Arc::new) {
            partition.stage_copy(&stored.manifest, Arc::clone(&stored) as _, options).await.map_err(failed)?;
        } else {
            let change = serde_json::from_str(&entry.column_change)
                .map_err(|e| Error::unsupported(format!("a change of columns cannot be read by this release: {e}")))?;
            alter(partition, write, &change).await.map_err(failed)?;
        }
        partition.publish(write.0, version).await.map_err(failed)?;
    }
    Ok(())
}

/// A write of a journal, with its files if they are small.
#[derive(Debug)]
struct StoredWrite {
    manifest: StagedManifest,
    files: HashMap<Uuid, Bytes>,
    source: Arc<StoredFiles>,
}

impl StoredWrite {
    async fn fetch(source: Arc<StoredFiles>, manifest: Option<proto::StoredObject>) -> Result<Option<Self>> {
        let Some(object) = manifest else { return Ok(None) };
        let json = source.read_manifest(&(&object).into()).await?;
        let manifest =
            StagedManifest::decode(&json).map_err(|e| from_store(&format!("replaying {}", object.key), e))?;
        let mut files = HashMap::new();
        if manifest.files.iter().map(|file| file.bytes).sum::<u64>() <= SMALL_WRITE_BYTES {
            for file in &manifest.files {
                // Staging asks again for one that fails, and says why.
                let read = source.read(file, 0..file.bytes).await.ok();
                files.extend(read.filter(|bytes| bytes.len() as u64 == file.bytes).map(|bytes| (file.id, bytes)));
            }
        }
        Ok(Some(Self { manifest, files, source }))
    }
}

#[async_trait]
impl FileSource for StoredWrite {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        match self.files.get(&file.id) {
            Some(bytes) => Ok(bytes.slice(range.start as usize..range.end as usize)),
            None => self.source.read(file, range).await,
        }
    }

    fn remote(&self) -> Option<&RemoteSource> {
        self.source.remote()
    }
}
