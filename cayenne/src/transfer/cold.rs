//! Installs a partition that is larger than the disk: its older files pass through the disk one at a time, into the cold tier.

use std::path::Path;
use std::sync::Arc;

use super::fetch::Fetch;
use super::install::{InstallOptions, blocking};
use super::source::FileSource;
use super::staged::{data_files, record_of};
use crate::descriptors::directory_lock::PartitionLock;
use crate::error::{Error, Result};
use crate::file::cold::Cold;
use crate::format::layout;
use crate::manifest::partition::{COLD_FORMAT, PartitionManifest};
use crate::metastore::Metastore;
use crate::offload::metadata::keep_metadata;
use crate::offload::upload::{Uploaded, upload_cold};
use crate::options::PartitionOptions;
use crate::partition::cold::ColdTier;
use crate::partition::{InMemory, Partition};

/// An installation leaves room on the disk for about this many like it.
const SIDE_BY_SIDE: u64 = 8;

impl Partition {
    /// As [`install`](Self::install), but only the newest files stay on disk: the tier's local bytes, or fewer if the disk
    /// is short. The others are uploaded anew, also by a repeated call.
    ///
    /// # Errors
    /// As [`install`](Self::install), and [`Error::ColdUnavailable`].
    pub async fn install_with_cold_tier(
        dir: &Path,
        manifest: &PartitionManifest,
        source: Arc<dyn FileSource>,
        options: PartitionOptions,
        install: &InstallOptions,
        tier: Arc<ColdTier>,
    ) -> Result<Self> {
        manifest.check()?;
        let dir = std::path::absolute(dir).map_err(|source| Error::io("resolve", dir, source))?;
        let mut manifest = manifest.clone();
        let (lock, reader) = prepare(&dir, &manifest, options.clone()).await?;
        let place = manifest.place();
        let mut room = tier.local_bytes.min(manifest.bytes);
        while options.disk.check_copy(&dir, &place, room.saturating_mul(SIDE_BY_SIDE)).is_err() && room > 0 {
            room /= 2;
        }
        // Kept until the partition holds them itself.
        let mut uploaded: Vec<Cold> = Vec::new();
        for at in oldest_beyond(&manifest, room) {
            let files = &manifest.files[at..=at];
            let (place, source) = (Arc::clone(&place), Arc::clone(&source));
            let fetch = Fetch { dir: &dir, files, place, source, options: install, alone: true };
            let missing = fetch.missing().await?;
            fetch.fetch(missing).await?;

            let schema = reader.inner.metastore.lock().schemas().get(&files[0].schema_id).cloned();
            let schema = schema.ok_or_else(|| manifest.damaged("a data file has no schema".to_owned()))?;
            let record = record_of(&files[0], &schema, files[0].write_id).map_err(|e| manifest.damaged(e))?;
            let local = data_files(&reader.inner, &[record], &schema).map_err(|e| manifest.damaged(e))?;
            for file in local {
                let Uploaded { cold, metadata } = upload_cold(&reader.pin(None)?, &tier, &file).await?;
                let dir = dir.clone();
                let free = move || {
                    layout::remove_file(&file.path)?;
                    keep_metadata(&dir, file.id, &metadata)
                };
                blocking(&manifest, free).await?;
                (manifest.files[at].cold, manifest.format) = (Some(cold.object.clone()), COLD_FORMAT);
                uploaded.push(cold);
            }
        }
        drop((lock, reader));
        let partition = Self::install(&dir, &manifest, source, options, install).await?;
        partition.set_cold_tier(tier);
        drop(uploaded);
        Ok(partition)
    }
}

/// Locks the directory. Returns also an empty partition with the manifest's columns and key, through which files are read.
async fn prepare(
    dir: &Path,
    manifest: &PartitionManifest,
    options: PartitionOptions,
) -> Result<(PartitionLock, Partition)> {
    let empty = PartitionManifest { files: Vec::new(), runs: Vec::new(), rows: 0, bytes: 0, ..manifest.clone() };
    let dir = dir.to_path_buf();
    blocking(manifest, move || {
        layout::create_directory(&dir)?;
        let lock = PartitionLock::take(&dir)?;
        if dir.join(layout::METASTORE).exists() {
            return Err(Error::AlreadyExists { path: dir });
        }
        layout::create_directory(&dir.join(layout::FILES))?;
        let database = Metastore::prepare(&dir, true, &empty, &[], &[])?;
        Ok((lock, Partition::open_with(&dir, options, None, InMemory { database, ..InMemory::default() })?))
    })
    .await
}

/// The positions of the files that are not cold and not among the newest `room` bytes.
fn oldest_beyond(manifest: &PartitionManifest, mut room: u64) -> Vec<usize> {
    let files = &manifest.files;
    let mut local: Vec<usize> = (0..files.len()).filter(|at| files[*at].cold.is_none()).collect();
    local.sort_by_key(|at| layout::written_ms(files[*at].id));
    while let Some(left) = local.last().and_then(|at| room.checked_sub(files[*at].bytes)) {
        room = left;
        local.pop();
    }
    local
}
