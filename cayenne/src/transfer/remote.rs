//! A copy leaves the large files that a store has where they are, and so opens before it has them.

use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{FutureExt, StreamExt, stream};

use super::install::InstallProgress;
use crate::file::remote::StoreFolder;
use crate::file::tail::LARGEST_TAIL_FILE;
use crate::manifest::partition::ManifestFile;
use crate::metastore::RemoteRecord;
use crate::offload::upload::read_back;
use crate::partition::disk_cache::{DiskCache, ReadPriority};

/// Files whose metadata is asked for at a time.
const LOOKUPS: usize = 32;

/// Where a copy may leave files. The folder must keep them for as long as the copy [has them](crate::Partition::held_objects).
#[derive(Debug, Clone)]
pub struct RemoteSource {
    /// Becomes that of the copy.
    pub cache: Arc<DiskCache>,
    /// Where to look.
    pub folder: StoreFolder,
}

impl RemoteSource {
    /// Takes those out of `missing` that the folder has. After a failed request the rest is fetched, since its source may be
    /// another one than the store.
    pub(super) async fn take_stored(
        &self,
        missing: &mut Vec<Arc<ManifestFile>>,
        progress: &InstallProgress,
    ) -> Vec<RemoteRecord> {
        let large: Vec<Arc<ManifestFile>> =
            missing.iter().filter(|file| file.bytes > LARGEST_TAIL_FILE).cloned().collect();
        let look = |file: Arc<ManifestFile>| async move {
            let sums = self.cache.checksums(&self.folder, file.id, (&file.sha256.0, file.bytes)).await;
            sums.map(|sums| (file, sums))
        };
        let mut answers = stream::iter(large).map(look).buffer_unordered(LOOKUPS).boxed();
        let (mut stored, mut ids) = (Vec::new(), HashSet::new());
        while let Some(Ok((file, sums))) = answers.next().await {
            let Some(sums) = sums else { continue };
            match self.is_trusted(&file).await {
                Ok(true) => {}
                Ok(false) => continue,
                Err(_) => break,
            }
            stored.push(RemoteRecord { path: file.name(), folder: self.folder.clone(), sha256: file.sha256.0, sums });
            progress.total_bytes.fetch_sub(file.bytes, Ordering::Relaxed);
            ids.insert(file.id);
        }
        missing.retain(|file| !ids.contains(&file.id));
        stored
    }

    /// An object that was found missing or corrupt is trusted again once all of it has been read. That needs no disk space.
    async fn is_trusted(&self, file: &ManifestFile) -> io::Result<bool> {
        let (id, object) = (file.id, (self.folder.folder.clone(), file.id));
        if !self.cache.suspects.lock().contains(&object) {
            return Ok(true);
        }
        let read = move |range: Range<u64>| {
            async move { self.cache.store.read(&self.folder, id, range, ReadPriority::Background).await }.boxed()
        };
        let is_valid = match read_back(file.bytes, file.sha256, read).await {
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => false,
            outcome => outcome?,
        };
        if is_valid {
            self.cache.suspects.lock().remove(&object);
        }
        Ok(is_valid)
    }
}
