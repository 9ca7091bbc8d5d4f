//! The cold tier of an open partition: its store, and checked reads of the files that are there.
//!
//! All replicas share a cold file, so a failed read never marks the partition as corrupt: no other replica is better.

use std::collections::{HashSet, VecDeque};
use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Instant;

use ancho_macros::async_trait;
use bytes::Bytes;
use parking_lot::Mutex;
use uuid::Uuid;

use crate::error::{Error, Result};
use crate::file::checked::{BLOCK, BlockSums};
use crate::file::cold::{Cold, Section};
use crate::file::data_file::DataFile;
use crate::format::encoding::Checksum;
use crate::format::layout;
use crate::partition::{Inner, Partition};

/// An object store for cold files. Only a [`Repair`](crate::Repair) or a scrub overwrites an object, with the bytes it first had.
/// Deleting is left to the caller: see
/// [`cold_keys_in_use`](crate::cold_keys_in_use).
#[async_trait]
pub trait ColdStore: Debug + Send + Sync {
    /// Uploads a local file. Success means that the object is durable and has this length and SHA-256.
    async fn put_file(&self, key: &str, path: &Path, bytes: u64, sha256: Checksum) -> io::Result<()>;

    /// Uploads bytes. Success means that the object is durable and complete.
    async fn put(&self, key: &str, bytes: Bytes) -> io::Result<()>;

    /// Reads a range of an object, which is not empty. [`io::ErrorKind::NotFound`] if there is no such object.
    async fn read(&self, key: &str, range: Range<u64>) -> io::Result<Bytes>;
}

/// The cold tier of a table. Its partitions share one, and with it the limit on unpublished files.
#[derive(Debug)]
pub struct ColdTier {
    pub(crate) store: Arc<dyn ColdStore>,
    pub(crate) folder: String,
    pub(crate) local_bytes: u64,
    /// The local files of writes that are not published, oldest first.
    pub(crate) unpublished: Mutex<VecDeque<(Weak<Inner>, Weak<DataFile>)>>,
    /// When a writer's upload last failed.
    pub(crate) failed_at: Mutex<Option<Instant>>,
}

impl ColdTier {
    /// Objects get the keys `<folder>/<partition ID>/<UUID>.<extension>`. Unpublished writes together, and each restore,
    /// keep about `local_bytes` on disk and upload the rest as they go.
    pub fn new(store: Arc<dyn ColdStore>, folder: String, local_bytes: u64) -> Arc<Self> {
        Arc::new(Self { store, folder, local_bytes, unpublished: Mutex::default(), failed_at: Mutex::default() })
    }
}

/// A data file, and where it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TierFile {
    /// Its identity.
    pub id: Uuid,
    /// Its length.
    pub bytes: u64,
    /// When it was written, in milliseconds since 1970. With a cold tier, compaction keeps the time of its newest input.
    pub written_ms: u64,
    /// It is in the store, and not on disk.
    pub is_cold: bool,
}

impl TierFile {
    fn of(file: &DataFile) -> Self {
        let written_ms = layout::written_ms(file.id);
        Self { id: file.id, bytes: file.summary.bytes, written_ms, is_cold: file.cold().is_some() }
    }
}

/// Why a cold file could not be read.
#[derive(Debug, Clone)]
pub(crate) enum ColdFailure {
    Unavailable(String),
    Corrupt(String),
}

impl ColdFailure {
    pub(crate) fn into_error(self, inner: &Inner, file: &DataFile) -> Error {
        let (place, file) = (Arc::clone(&inner.place), file.name.clone());
        match self {
            Self::Unavailable(detail) => Error::ColdUnavailable { place, file, detail },
            Self::Corrupt(detail) => Error::ColdFileCorrupt { place, file, detail },
        }
    }
}

impl Partition {
    /// Gives the partition its cold tier. It is not stored: without one, reading a cold file is a retryable error.
    /// Partitions in memory have none.
    pub fn set_cold_tier(&self, tier: Arc<ColdTier>) {
        if !self.inner.in_memory() {
            *self.inner.cold_tier.lock() = Some(tier);
        }
    }

    /// The data files of the current version, in the order in which they became part of it.
    pub fn tier_files(&self) -> Vec<TierFile> {
        let files = Arc::clone(&self.inner.state.lock().current().files);
        files.iter().map(|entry| TierFile::of(&entry.file)).collect()
    }

    /// The files on disk that only superseded versions and their readers need.
    pub fn superseded_files(&self) -> Vec<TierFile> {
        let state = self.inner.state.lock();
        let living: HashSet<Uuid> = state.living_files().map(|file| file.id).collect();
        let on_disk = state.all_files().into_iter().filter(|file| !file.in_tail && file.is_local());
        on_disk.filter(|file| !living.contains(&file.id)).map(|file| TierFile::of(&file)).collect()
    }

    /// Bytes of the current version's data files that are neither cold nor remote.
    pub fn local_bytes(&self) -> u64 {
        let files = Arc::clone(&self.inner.state.lock().current().files);
        files.iter().filter(|entry| entry.file.is_local()).map(|entry| entry.file.summary.bytes).sum()
    }

    /// Reads the last block of each cold file of the current version, which finds missing and truncated objects without
    /// downloading them. Returns what failed. Without a cold tier it checks nothing.
    ///
    /// # Errors
    /// [`Error::Closed`].
    pub async fn probe_cold_files(&self) -> Result<Vec<Error>> {
        /// During an outage every file fails, each after its retries.
        const MOST_FAILURES: usize = 5;
        let (pin, mut failures) = (self.pin(None)?, Vec::new());
        if self.inner.cold_tier().is_none() {
            return Ok(failures);
        }
        for entry in pin.files() {
            let Some(cold) = entry.file.cold().filter(|_| failures.len() < MOST_FAILURES) else { continue };
            let bytes = entry.file.summary.bytes;
            if let Err(failure) = read(&self.inner, &entry.file, cold, bytes.saturating_sub(1)..bytes).await {
                failures.push(failure.into_error(&self.inner, &entry.file));
            }
        }
        Ok(failures)
    }
}

impl Inner {
    pub(crate) fn cold_tier(&self) -> Option<Arc<ColdTier>> {
        self.cold_tier.lock().clone()
    }

    /// Removes what is on disk of a data file. Blocks.
    pub(crate) fn remove_data_file(&self, file: &DataFile) -> Result<()> {
        if file.cold().is_some() {
            layout::remove_file(&layout::cold_metadata(&self.dir, file.id))?;
        }
        if let Some(remote) = file.remote() {
            remote.close()?;
        }
        layout::remove_file(&file.path)
    }

    /// Removes local copies of cold files, and the metadata of files that are not cold. Blocks.
    pub(super) fn remove_cold_orphans(&self) -> Result<()> {
        let mut wanted = HashSet::new();
        let files = self.state.lock().all_files();
        for file in files.iter().filter(|file| file.cold().is_some()) {
            layout::remove_file(&file.path)?;
            wanted.insert(layout::cold_metadata(&self.dir, file.id));
        }
        let found = std::fs::read_dir(self.dir.join(layout::COLD)).into_iter().flatten().flatten();
        let orphans = found.map(|entry| entry.path()).filter(|path| !wanted.contains(path));
        orphans
            .filter(|path| path.extension().is_some_and(|end| end == "meta"))
            .try_for_each(|p| layout::remove_file(&p))
    }
}

/// Whether a directory that is not open seems to be a partition with cold files. Blocks.
pub fn has_cold_files(dir: &Path) -> bool {
    dir.join(layout::METASTORE).exists() && dir.join(layout::COLD).exists()
}

/// Bytes of a cold file, checked against its block checksums.
pub(crate) async fn read(inner: &Inner, file: &DataFile, cold: &Cold, range: Range<u64>) -> Result<Bytes, ColdFailure> {
    if range.is_empty() {
        return Ok(Bytes::new());
    }
    if range.end > file.summary.bytes {
        return Err(ColdFailure::Corrupt(format!("byte {} is beyond its end", range.end)));
    }
    let sums = checksums(inner, file, cold).await?;
    let first = range.start / BLOCK as u64;
    let blocks = first * BLOCK as u64..range.end.next_multiple_of(BLOCK as u64).min(file.summary.bytes);
    let is_intact = |bytes: &[u8]| {
        bytes.chunks(BLOCK).zip(&sums[first as usize..]).all(|(block, sum)| crc32fast::hash(block) == *sum)
    };
    let bytes = read_checked(inner, &cold.object.data_key(), blocks.clone(), is_intact).await?;
    Ok(bytes.slice((range.start - blocks.start) as usize..(range.end - blocks.start) as usize))
}

pub(crate) async fn checksums<'a>(
    inner: &Inner,
    file: &DataFile,
    cold: &'a Cold,
) -> Result<&'a BlockSums, ColdFailure> {
    cold.sums.get_or_try_init(|| block_sums(inner, file, cold)).await
}

async fn block_sums(inner: &Inner, file: &DataFile, cold: &Cold) -> Result<BlockSums, ColdFailure> {
    let bytes = match load_section(&inner.dir, file.id, cold, Section::Checksums).await {
        Some(bytes) => Bytes::from(bytes),
        None => {
            let (range, sha256) = cold.object.section(Section::Checksums);
            read_checked(inner, &cold.object.metadata_key(), range, |bytes| Checksum::of(bytes) == sha256).await?
        }
    };
    let sums: BlockSums = bytes.as_chunks::<4>().0.iter().map(|sum| u32::from_le_bytes(*sum)).collect();
    if sums.len() as u64 != file.summary.bytes.div_ceil(BLOCK as u64) {
        return Err(ColdFailure::Corrupt("its checksums are those of another file".to_owned()));
    }
    Ok(sums)
}

/// A range of an object. One that fails the check is read once more, since it may have been changed in transit.
pub(crate) async fn read_checked(
    inner: &Inner,
    key: &str,
    range: Range<u64>,
    is_intact: impl Fn(&[u8]) -> bool,
) -> Result<Bytes, ColdFailure> {
    let tier = inner.cold_tier().ok_or_else(|| ColdFailure::Unavailable("its store is not known yet".to_owned()))?;
    for _ in 0..2 {
        let bytes = tier.store.read(key, range.clone()).await.map_err(|e| ColdFailure::Unavailable(e.to_string()))?;
        let (found, expected) = (bytes.len() as u64, range.end - range.start);
        if found != expected {
            return Err(ColdFailure::Unavailable(format!("the store sent {found} of {expected} bytes of {key}")));
        }
        if is_intact(&bytes) {
            return Ok(bytes);
        }
    }
    Err(ColdFailure::Corrupt(format!("bytes {} to {} of {key} fail their checksum", range.start, range.end)))
}

/// A section of the local copy of a cold file's metadata. A corrupt copy is removed, to be downloaded again. Blocks.
pub(crate) fn local_section(dir: &Path, file: Uuid, (range, sha256): (Range<u64>, Checksum)) -> Option<Vec<u8>> {
    let path = layout::cold_metadata(dir, file);
    let handle = std::fs::File::open(&path).ok()?;
    if handle.metadata().ok()?.len() < range.end {
        return None;
    }
    let mut bytes = vec![0; usize::try_from(range.end - range.start).ok()?];
    handle.read_exact_at(&mut bytes, range.start).ok()?;
    if Checksum::of(&bytes) != sha256 {
        // If it stays, the next reader rejects it again.
        let _ = layout::remove_file(&path);
        return None;
    }
    Some(bytes)
}

/// As [`local_section`], on a thread that may block.
pub(crate) async fn load_section(dir: &Path, file: Uuid, cold: &Cold, section: Section) -> Option<Vec<u8>> {
    let (dir, section) = (dir.to_path_buf(), cold.object.section(section));
    tokio::task::spawn_blocking(move || local_section(&dir, file, section)).await.ok().flatten()
}
