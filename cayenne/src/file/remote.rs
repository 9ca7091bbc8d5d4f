//! What is known locally of a remote file: a data file that is in a journal or a snapshot, and not whole on this disk.
//!
//! The blocks that were read are in a sparse file of the same length. It needs no map and no sync: a block is there if it has
//! its checksum.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use roaring::RoaringBitmap;
use uuid::Uuid;

use crate::error::Result;
use crate::format::hash::BLOCK;
use crate::format::layout;

/// After so long without a miss, the next one of any block is a first one again.
const MISS_MEMORY: Duration = Duration::from_secs(600);

/// A folder of data files in an object store. Only a [`FileStore`](crate::FileStore) interprets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreFolder {
    /// Which store.
    pub location: String,
    /// Where in it.
    pub folder: String,
}

/// See the module.
#[derive(Debug)]
pub(crate) struct Remote {
    pub(crate) folder: Mutex<StoreFolder>,
    /// Of the sparse file.
    pub(crate) path: PathBuf,
    /// Set when the file became whole or was removed, so that no late reader creates the sparse file again.
    is_closed: RwLock<bool>,
    cached_bytes: AtomicU64,
    /// Held while it is filled.
    pub(crate) filling: tokio::sync::Mutex<()>,
    /// The blocks that were fetched lately, and when the last one was.
    missed: Mutex<Option<(RoaringBitmap, Instant)>>,
    /// Bytes that were fetched again and found no room.
    pub(crate) demand: AtomicU64,
    /// The metastore has whatever statistics the store has.
    pub(crate) has_statistics: AtomicBool,
    /// The metastore has its key filter.
    pub(crate) has_filter: AtomicBool,
}

impl Remote {
    pub(crate) fn new(dir: &Path, file: Uuid, folder: StoreFolder) -> Self {
        Self {
            folder: Mutex::new(folder),
            path: layout::cached_blocks(dir, file),
            is_closed: RwLock::new(false),
            cached_bytes: AtomicU64::new(0),
            filling: tokio::sync::Mutex::default(),
            missed: Mutex::default(),
            demand: AtomicU64::new(0),
            has_statistics: AtomicBool::new(false),
            has_filter: AtomicBool::new(false),
        }
    }

    /// What the sparse file takes on disk.
    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cached_bytes.load(Relaxed)
    }

    /// Blocks.
    pub(crate) fn measure(&self) {
        let bytes = std::fs::metadata(&self.path).map_or(0, |found| found.len().min(found.blocks() * 512));
        self.cached_bytes.store(bytes, Relaxed);
    }

    /// Notes that these bytes were fetched. Returns whether most of them were before.
    pub(crate) fn miss(&self, range: &Range<u64>) -> bool {
        let blocks = (range.start / BLOCK as u64) as u32..range.end.div_ceil(BLOCK as u64) as u32;
        let mut missed = self.missed.lock();
        let recent = missed.take().filter(|(_, at)| at.elapsed() < MISS_MEMORY);
        let mut known = recent.map(|(known, _)| known).unwrap_or_default();
        let new = known.insert_range(blocks.clone());
        *missed = Some((known, Instant::now()));
        new * 2 < blocks.len() as u64
    }

    /// Puts bytes into the sparse file of this length. Blocks.
    pub(crate) fn write(&self, length: u64, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let is_closed = self.is_closed.read();
        if *is_closed {
            return Ok(());
        }
        // Not with its parents: the partition may have been removed.
        match self.path.parent().map(std::fs::create_dir) {
            Some(Err(error)) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            _ => {}
        }
        let file = OpenOptions::new().write(true).create(true).truncate(false).open(&self.path)?;
        if file.metadata()?.len() != length {
            file.set_len(length)?;
        }
        file.write_all_at(bytes, offset)?;
        self.measure();
        Ok(())
    }

    /// Renames the sparse file, unless it is no longer the `verified` one. Blocks.
    pub(crate) fn move_to(&self, verified: &File, target: &Path) -> io::Result<()> {
        let _alone = self.is_closed.write();
        if verified.metadata()?.ino() != std::fs::metadata(&self.path)?.ino() {
            return Err(io::Error::other("it was evicted meanwhile"));
        }
        std::fs::rename(&self.path, target)
    }

    /// Removes the sparse file. Blocks.
    pub(crate) fn clear(&self) -> Result<()> {
        let _shared = self.is_closed.read();
        self.cached_bytes.store(0, Relaxed);
        layout::remove_file(&self.path)
    }

    /// Removes the sparse file for good. Blocks.
    pub(crate) fn close(&self) -> Result<()> {
        *self.is_closed.write() = true;
        self.clear()
    }
}
