//! Data files into a directory: fetched in ranges, several at a time, hashed as they come and synced.
//!
//! A file has the name of a data file only when all of it is there, verified and durable; until then it ends in `.part`.
//! So after a failure or a crash the files that are complete need not be fetched again.

use std::collections::HashMap;
use std::fs;
use std::fs::File;
use std::io::Write;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use datafusion::execution::memory_pool::MemoryPool;
use futures::stream::BoxStream;
use futures::{StreamExt, stream};
use tokio::sync::OwnedSemaphorePermit;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use super::install::InstallOptions;
use super::source::FileSource;
use crate::error::{Error, Place, Result};
use crate::file::resident::{Charge, Resident};
use crate::format::encoding::Checksum;
use crate::format::hash::{BlockSums, FileHasher};
use crate::format::layout;
use crate::format::layout::{PARTIAL, remove_partial};
use crate::format::local_file::{self, LocalFile};
use crate::format::sink::hash_file;
use crate::manifest::partition::ManifestFile;
use crate::metastore::RemoteRecord;
use crate::partition::InMemory;

/// The wait before a range is asked for again; it doubles each time.
const FIRST_WAIT: Duration = Duration::from_millis(50);

/// Brings the files of a manifest into one directory.
pub(super) struct Fetch<'a> {
    pub(super) dir: &'a Path,
    pub(super) files: &'a [ManifestFile],
    pub(super) place: Arc<Place>,
    pub(super) source: Arc<dyn FileSource>,
    pub(super) options: &'a InstallOptions,
    /// Nobody else brings files into the directory: what is incomplete there can go.
    pub(super) alone: bool,
}

/// Some bytes of a file, and the memory that they are charged to.
struct Piece {
    file: Arc<ManifestFile>,
    bytes: Bytes,
    last: bool,
    _memory: Option<OwnedSemaphorePermit>,
}

impl Fetch<'_> {
    /// The files that are not in the directory yet. Those that are were read again, which is cheaper than fetching them.
    pub(super) async fn missing(&self) -> Result<Vec<Arc<ManifestFile>>> {
        // A cold file is shared, not copied.
        let files: Vec<ManifestFile> = self.files.iter().filter(|file| file.cold.is_none()).cloned().collect();
        let alone = self.alone;
        let (dir, older) = (self.dir.to_path_buf(), self.options.older_copy.clone());
        let progress = Arc::clone(&self.options.progress);
        let total = files.iter().map(|file| file.bytes).sum();
        progress.total_bytes.store(total, Ordering::Relaxed);
        progress.done_bytes.store(0, Ordering::Relaxed);
        self.blocking(move || {
            if alone {
                remove_partial(&dir.join(layout::FILES))?;
            }
            let mut missing = Vec::new();
            for file in files {
                if is_whole(&dir.join(file.name()), &file) || take_over(older.as_deref(), &dir, &file)? {
                    progress.done_bytes.fetch_add(file.bytes, Ordering::Relaxed);
                } else {
                    missing.push(Arc::new(file));
                }
            }
            Ok(missing)
        })
        .await
    }

    /// Takes those out of `missing` that may stay in a store.
    pub(super) async fn take_stored(&self, missing: &mut Vec<Arc<ManifestFile>>) -> Vec<RemoteRecord> {
        let Some(remote) = self.source.remote() else { return Vec::new() };
        remote.take_stored(missing, &self.options.progress).await
    }

    /// Fetches files, and gives their block checksums. Those that are complete stay if another one fails.
    pub(super) async fn fetch(&self, files: Vec<Arc<ManifestFile>>) -> Result<HashMap<Uuid, BlockSums>> {
        let (mut pieces, mut sums) = (self.pieces(files), HashMap::new());
        let mut open: Option<(Partial, FileHasher)> = None;
        while let Some(piece) = pieces.next().await {
            let piece = Arc::new(piece?);
            let (mut partial, mut hasher) =
                open.take().unwrap_or_else(|| (Partial::new(self.dir, &piece.file), FileHasher::default()));
            let (file, length, last) = (Arc::clone(&piece.file), piece.bytes.len() as u64, piece.last);
            // Side by side, so that the disk does not wait for the hash. The piece's memory is free when both are done.
            let hashed = Arc::clone(&piece);
            let (partial, hasher) = tokio::join!(
                self.blocking(move || partial.append(&piece).map(|()| partial)),
                self.blocking(move || {
                    hasher.update(&hashed.bytes);
                    Ok(hasher)
                }),
            );
            let (partial, hasher) = (partial?, hasher?);
            if last {
                let (sha256, of_blocks) = hasher.finish();
                let checked = check(&self.place, &file, Checksum(sha256));
                self.blocking(move || partial.finish(checked)).await?;
                sums.insert(file.id, of_blocks);
            } else {
                open = Some((partial, hasher));
            }
            self.options.progress.done_bytes.fetch_add(length, Ordering::Relaxed);
        }
        Ok(sums)
    }

    /// Fetches all files and leaves the directory alone. They were within the partition's bound where they come from.
    pub(super) async fn fetch_into_memory(&self, pool: Option<&Arc<dyn MemoryPool>>) -> Result<InMemory> {
        let mut memory = InMemory::default();
        for file in self.files.iter().cloned().map(Arc::new).collect::<Vec<_>>() {
            let (mut bytes, mut charge) = (Vec::new(), Charge::new(&memory.bytes, pool));
            let mut pieces = self.pieces(vec![Arc::clone(&file)]);
            while let Some(piece) = pieces.next().await.transpose()? {
                charge.grow(&self.place, piece.bytes.len(), u64::MAX)?;
                bytes.extend_from_slice(&piece.bytes);
            }
            let (name, place) = (file.name(), Arc::clone(&self.place));
            let checked = move || check(&place, &file, Checksum::of(&bytes)).map(|()| Resident::new(bytes, charge));
            memory.files.insert(name, self.blocking(checked).await?);
        }
        Ok(memory)
    }

    /// The bytes of files in order, several ranges on their way at a time.
    fn pieces(&self, files: Vec<Arc<ManifestFile>>) -> BoxStream<'static, Result<Piece>> {
        let step = self.options.range_bytes.max(1);
        let mut ranges = Vec::new();
        for file in files {
            let count = file.bytes.div_ceil(step).max(1);
            for number in 0..count {
                let range = number * step..((number + 1) * step).min(file.bytes);
                ranges.push((Arc::clone(&file), range, number + 1 == count));
            }
        }
        let (limit, attempts) = (self.options.limit.clone(), self.options.attempts);
        let (source, place) = (Arc::clone(&self.source), Arc::clone(&self.place));
        // Memory is taken in the order of the ranges: otherwise later ones could keep the one that is written next waiting.
        let granted = stream::iter(ranges).then(move |(file, range, last)| {
            let limit = limit.clone();
            async move {
                let memory = match limit {
                    Some(limit) => limit.reserve(range.end - range.start).await,
                    None => None,
                };
                (file, range, last, memory)
            }
        });
        let pieces = granted.map(move |(file, range, last, memory)| {
            // A task of its own: it goes on while another piece is being written.
            let read = read(Arc::clone(&source), Arc::clone(&file), range, attempts);
            let task = AbortOnDropHandle::new(tokio::spawn(read));
            let place = Arc::clone(&place);
            async move {
                let read = task.await.map_err(|error| died(&place, &error))?;
                let bytes = read.map_err(|source| Error::CopyFailed { place, file: file.name(), source })?;
                Ok::<_, Error>(Piece { file, bytes, last, _memory: memory })
            }
        });
        pieces.buffered(self.options.in_flight.max(1)).boxed()
    }

    async fn blocking<T: Send + 'static>(&self, work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
        tokio::task::spawn_blocking(work).await.map_err(|error| died(&self.place, &error))?
    }
}

/// A file that is not complete.
struct Partial {
    path: PathBuf,
    part: PathBuf,
    handle: Option<File>,
}

impl Partial {
    fn new(dir: &Path, file: &ManifestFile) -> Self {
        let path = dir.join(file.name());
        let part = path.with_added_extension(PARTIAL);
        Self { path, part, handle: None }
    }

    /// Appends bytes, and syncs the file after the last ones. Blocks.
    fn append(&mut self, piece: &Piece) -> Result<()> {
        let mut handle = match self.handle.take() {
            Some(handle) => handle,
            None => File::create(&self.part).map_err(|source| Error::io("create", &self.part, source))?,
        };
        handle.write_all(&piece.bytes).map_err(|source| Error::io("write", &self.part, source))?;
        if piece.last {
            return handle.sync_all().map_err(|source| Error::io("sync", &self.part, source));
        }
        self.handle = Some(handle);
        Ok(())
    }

    /// Gives the file its name, or removes it if its hash is wrong. Blocks.
    fn finish(self, checked: Result<()>) -> Result<()> {
        if checked.is_err() {
            return layout::remove_file(&self.part).and(checked);
        }
        fs::rename(&self.part, &self.path).map_err(|source| Error::io("move into place", &self.path, source))
    }
}

fn check(place: &Arc<Place>, file: &ManifestFile, found: Checksum) -> Result<()> {
    if found == file.sha256 {
        return Ok(());
    }
    let detail = format!("its SHA-256 is {found} instead of {}", file.sha256);
    Err(Error::CopyDamaged { place: Arc::clone(place), file: file.name(), detail })
}

/// Reads one range, again if that fails in a way that may pass.
async fn read(
    source: Arc<dyn FileSource>,
    file: Arc<ManifestFile>,
    range: Range<u64>,
    attempts: u32,
) -> std::io::Result<Bytes> {
    use std::io::ErrorKind;
    let length = range.end - range.start;
    let mut wait = FIRST_WAIT;
    let mut left = attempts.max(1);
    loop {
        left -= 1;
        let error = match source.read(&file, range.clone()).await {
            Ok(bytes) if bytes.len() as u64 == length => return Ok(bytes),
            Ok(bytes) => {
                let message = format!("{} bytes from {} on instead of {length}", bytes.len(), range.start);
                std::io::Error::new(ErrorKind::UnexpectedEof, message)
            }
            Err(error) => error,
        };
        if left == 0 || error.kind() == ErrorKind::NotFound {
            return Err(error);
        }
        tracing::debug!(file = %file.name(), start = range.start, %error, "a range is fetched again");
        tokio::time::sleep(wait).await;
        wait *= 2;
    }
}

fn is_whole(path: &Path, file: &ManifestFile) -> bool {
    let length = local_file::metadata(path).is_ok_and(|(found, _)| found == file.bytes);
    length && hash_file(path).is_ok_and(|digest| digest.sha256 == file.sha256.0)
}

/// Links a file out of an older copy of the partition on the same disk, if it is there and whole. Data files never change, so
/// both copies can have it.
fn take_over(older: Option<&Path>, dir: &Path, file: &ManifestFile) -> Result<bool> {
    let Some(source) = older.map(|older| older.join(file.name())) else { return Ok(false) };
    if !is_whole(&source, file) {
        return Ok(false);
    }
    let target = dir.join(file.name());
    layout::remove_file(&target)?;
    // Another file system is no fault: the file is fetched then.
    Ok(LocalFile::open(&source).and_then(|local| local.link(&target)).is_ok())
}

fn died(place: &Arc<Place>, error: &tokio::task::JoinError) -> Error {
    Error::TaskDied { place: Arc::clone(place), task: "copying a partition", detail: error.to_string() }
}
