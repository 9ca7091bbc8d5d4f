//! Checked reads of remote files: from their cached blocks, and otherwise from the store.
//!
//! A request that fails is a retryable error. An object that is missing or fails its checksums is a corrupt data file, and is
//! repaired or replaced as one on disk would be.

use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::disk_cache::{DiskCache, ReadPriority};
use super::{Inner, Partition};
use crate::error::{Error, Result};
use crate::file::data_file::DataFile;
use crate::file::remote::{Remote, StoreFolder};
use crate::file::stored_metadata::{decode_head, head_bytes};
use crate::file::tail::damaged;
use crate::format::hash::{BLOCK, BlockSums};
use crate::format::layout;
use crate::format::local_file::LocalFile;

/// A remote file, ready to be read.
#[derive(Clone)]
pub(crate) struct RemoteReader {
    inner: Arc<Inner>,
    pub(crate) file: Arc<DataFile>,
    pub(crate) remote: Arc<Remote>,
    pub(crate) sums: BlockSums,
}

impl RemoteReader {
    /// Finds the block checksums: in memory, in the metastore or in the store.
    pub(crate) async fn open(inner: &Arc<Inner>, file: &Arc<DataFile>, remote: Arc<Remote>) -> Result<Self> {
        let mut known = file.sums.try_lock().and_then(|sums| sums.clone());
        if known.is_none() {
            let own = Arc::clone(file);
            known = blocking(inner, move |inner| inner.metastore.lock().checksums(&own.name, &own.sha256)).await?;
        }
        let folder = remote.folder.lock().clone();
        let sums = match known.filter(|sums| sums.len() as u64 == file.summary.bytes.div_ceil(BLOCK as u64)) {
            Some(sums) => sums,
            None => inner.stored_checksums(file, &folder).await?.ok_or_else(|| {
                damaged(inner, &file.name, format!("its checksums in {} are missing or corrupt", folder.folder))
            })?,
        };
        if let Some(mut kept) = file.sums.try_lock() {
            kept.get_or_insert_with(|| Arc::clone(&sums));
        }
        Ok(Self::with_checksums(inner, file, remote, sums))
    }

    pub(crate) fn with_checksums(
        inner: &Arc<Inner>,
        file: &Arc<DataFile>,
        remote: Arc<Remote>,
        sums: BlockSums,
    ) -> Self {
        Self { inner: Arc::clone(inner), file: Arc::clone(file), remote, sums }
    }

    /// For a query. Also returns whether the store was asked. What it sends is cached if there is room.
    pub(crate) async fn read(&self, range: Range<u64>) -> Result<(Bytes, bool)> {
        if range.end > self.file.summary.bytes {
            return Err(Error::io("read", &self.file.path, io::ErrorKind::UnexpectedEof.into()));
        }
        if range.is_empty() {
            return Ok((Bytes::new(), false));
        }
        let blocks = self.blocks_of(&range);
        let within = (range.start - blocks.start) as usize..(range.end - blocks.start) as usize;
        let (mut cached, missing) = self.look_up(blocks.clone()).await?;
        let Some(missing) = missing else { return Ok((Bytes::from(cached).slice(within), false)) };
        let fetched = self.fetch(missing.clone(), ReadPriority::Foreground).await.inspect_err(|e| self.note(e))?;
        let is_repeated = self.remote.miss(&missing);
        if self.inner.disk_cache(&self.file)?.admit(fetched.len() as u64, is_repeated) {
            if let Err(error) = self.keep(missing.start, fetched.clone()).await {
                tracing::debug!(%error, "blocks of a remote file were not cached");
            }
        } else if is_repeated {
            self.remote.demand.fetch_add(fetched.len() as u64, Ordering::Relaxed);
        }
        if missing == blocks {
            return Ok((fetched.slice(within), true));
        }
        cached[(missing.start - blocks.start) as usize..][..fetched.len()].copy_from_slice(&fetched);
        Ok((Bytes::from(cached).slice(within), true))
    }

    /// Caches these whole blocks, whether or not there is room.
    pub(crate) async fn fill(&self, blocks: Range<u64>) -> Result<()> {
        let (_, Some(missing)) = self.look_up(blocks).await? else { return Ok(()) };
        let _turn = self.inner.disk_cache(&self.file)?.turn_to_fill().await;
        let fetched = self.fetch(missing.clone(), ReadPriority::Background).await.inspect_err(|e| self.note(e))?;
        self.keep(missing.start, fetched).await
    }

    /// Whole blocks from the store. Those that fail their checksums are read once more, since they may have been changed in
    /// transit.
    pub(crate) async fn fetch(&self, blocks: Range<u64>, priority: ReadPriority) -> Result<Bytes> {
        let (cache, folder) = (self.inner.disk_cache(&self.file)?, self.remote.folder.lock().clone());
        let corrupt = |what: &str| {
            cache.suspects.lock().insert((folder.folder.clone(), self.file.id));
            damaged(&self.inner, &self.file.name, format!("its object in {} {what}", folder.folder))
        };
        let _waiting = (priority == ReadPriority::Foreground).then(|| cache.waiting());
        for _ in 0..2 {
            let bytes = match cache.store.read(&folder, self.file.id, blocks.clone(), priority).await {
                Ok(bytes) => bytes,
                Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(corrupt("is missing")),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(corrupt("is truncated")),
                Err(error) => return Err(self.inner.unavailable(&self.file, &error)),
            };
            if bytes.len() as u64 == blocks.end - blocks.start && self.invalid(blocks.start, &bytes).is_none() {
                return Ok(bytes);
            }
        }
        Err(corrupt(&format!("fails the checksums of bytes {} to {}", blocks.start, blocks.end)))
    }

    pub(crate) fn blocks_of(&self, range: &Range<u64>) -> Range<u64> {
        range.start - range.start % BLOCK as u64..range.end.next_multiple_of(BLOCK as u64).min(self.file.summary.bytes)
    }

    /// What the disk has of these blocks, and the range that covers the others.
    async fn look_up(&self, blocks: Range<u64>) -> Result<(Vec<u8>, Option<Range<u64>>)> {
        let reader = self.clone();
        blocking(&self.inner, move |_| {
            // It may have been filled since it was opened.
            let read = LocalFile::open(&reader.remote.path).or_else(|_| LocalFile::open(&reader.file.path)).and_then(
                |local| {
                    let mut bytes = vec![0; (blocks.end - blocks.start) as usize];
                    local.read_exact_at(&mut bytes, blocks.start).map(|()| bytes)
                },
            );
            match read {
                Ok(bytes) => {
                    let missing = reader.invalid(blocks.start, &bytes);
                    (bytes, missing)
                }
                Err(_) => (Vec::new(), Some(blocks)),
            }
        })
        .await
    }

    /// From the first to the last of the blocks at this offset that fail their checksums.
    fn invalid(&self, offset: u64, bytes: &[u8]) -> Option<Range<u64>> {
        let blocks = bytes.chunks(BLOCK).zip(&self.sums[offset as usize / BLOCK..]).enumerate();
        let mut invalid = blocks.filter(|(_, (block, sum))| crc32fast::hash(block) != **sum).map(|(at, _)| at * BLOCK);
        let first = invalid.next()?;
        let end = (invalid.next_back().unwrap_or(first) + BLOCK).min(bytes.len());
        Some(offset + first as u64..offset + end as u64)
    }

    async fn keep(&self, offset: u64, bytes: Bytes) -> Result<()> {
        let (remote, length) = (Arc::clone(&self.remote), self.file.summary.bytes);
        let write = move |inner: &Inner| {
            // The directory of a closed partition may be another's by now.
            inner.check_writable()?;
            remote.write(length, offset, &bytes).map_err(|source| Error::io("write", &remote.path, source))
        };
        blocking(&self.inner, write).await?
    }

    fn note(&self, error: &Error) {
        if error.is_damage() && self.file.remote().is_some() {
            self.inner.damage.lock().insert(self.file.id);
        }
    }
}

/// Unlike [`Partition::blocking`], it works on a closed partition, whose planned scans go on.
async fn blocking<T: Send + 'static>(inner: &Arc<Inner>, work: impl FnOnce(&Inner) -> T + Send + 'static) -> Result<T> {
    let own = Arc::clone(inner);
    tokio::task::spawn_blocking(move || work(&own)).await.map_err(|error| inner.died("reading a remote file", error))
}

impl DiskCache {
    /// The block checksums of a file with this hash and length. `None` unless the folder has valid ones.
    pub(crate) async fn checksums(
        &self,
        folder: &StoreFolder,
        file: uuid::Uuid,
        (sha256, bytes): (&[u8; 32], u64),
    ) -> io::Result<Option<BlockSums>> {
        match self.store.read_metadata(folder, file, Some(head_bytes(bytes))).await {
            Ok(head) => Ok(decode_head(&head, sha256, bytes)),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::UnexpectedEof) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

impl Partition {
    /// Whether [`damage`](Self::damage) is about the object of a remote file.
    pub fn has_corrupt_remote_file(&self) -> bool {
        self.inner.corrupt_files().iter().any(|file| file.remote().is_some())
    }
}

impl Inner {
    pub(crate) fn disk_cache(&self, file: &DataFile) -> Result<&Arc<DiskCache>> {
        self.disk_cache.get().ok_or_else(|| self.unavailable(file, &"its store is not known yet"))
    }

    pub(crate) fn unavailable(&self, file: &DataFile, detail: &dyn ToString) -> Error {
        Error::ColdUnavailable { place: Arc::clone(&self.place), file: file.name.clone(), detail: detail.to_string() }
    }

    /// See [`DiskCache::checksums`].
    pub(crate) async fn stored_checksums(&self, file: &DataFile, folder: &StoreFolder) -> Result<Option<BlockSums>> {
        let found = self.disk_cache(file)?.checksums(folder, file.id, (&file.sha256, file.summary.bytes)).await;
        found.map_err(|error| self.unavailable(file, &error))
    }

    /// Removes what a crash has left of evictions and fills, and measures the cached blocks. Blocks.
    pub(super) fn remove_cache_orphans(&self) -> Result<()> {
        let mut wanted = HashSet::new();
        let files = self.state.lock().all_files();
        for (file, remote) in files.iter().filter_map(|file| Some((file, file.remote()?))) {
            layout::remove_file(&file.path)?;
            remote.measure();
            wanted.insert(remote.path.clone());
        }
        let found = std::fs::read_dir(self.dir.join(layout::CACHE)).into_iter().flatten().flatten();
        found
            .map(|entry| entry.path())
            .filter(|path| !wanted.contains(path))
            .try_for_each(|path| layout::remove_file(&path))
    }
}
