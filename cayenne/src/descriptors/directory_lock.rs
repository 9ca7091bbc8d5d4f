//! Keeps a second writer off a partition.
//!
//! A partition on its own holds a lock on its `partition.lock`, which takes a descriptor. A process with many partitions locks
//! their parent directory once instead, and notes in memory which of them it has open. Each side takes its own lock before it
//! tests the other's, so at least one of two writers notices the other.

use std::collections::{BTreeMap, HashSet};
use std::fs::{self, File, Metadata, TryLockError};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use parking_lot::Mutex;

use super::limit::is_out_of_descriptors;
use crate::error::{Error, Result};
use crate::format::layout;

/// Another process holds the lock of a directory for a moment when it tests it.
const ATTEMPTS: usize = 100;
const PAUSE: Duration = Duration::from_millis(10);

/// The directories that this process has locked.
static LOCKED: Mutex<BTreeMap<FileIdentity, Weak<Locked>>> = Mutex::new(BTreeMap::new());

/// The same for a file under any name, and another one for a file that took its place.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct FileIdentity {
    device: u64,
    inode: u64,
    /// The number of a removed inode is used again.
    created: Option<SystemTime>,
}

impl FileIdentity {
    pub(crate) fn of(file: &Metadata) -> Self {
        Self { device: file.dev(), inode: file.ino(), created: file.created().ok() }
    }
}

/// The lock of a directory of partitions. No other process can open any of them for writing, and those that this process opens
/// need no descriptor for their own locks. It lasts until it is dropped and they are closed.
#[derive(Debug)]
pub struct DirectoryLock {
    _locked: Arc<Locked>,
}

#[derive(Debug)]
struct Locked {
    _directory: File,
    /// The lock files of the partitions that are open.
    open: Mutex<HashSet<FileIdentity>>,
}

impl DirectoryLock {
    /// Locks the directory, or shares the lock that this process has. Blocks.
    ///
    /// # Errors
    /// [`Error::InUse`]; [`Error::Io`], also where the file system cannot lock directories.
    pub fn acquire(dir: &Path) -> Result<Self> {
        let failed = |source| Error::io("lock", dir, source);
        let directory = File::open(dir).map_err(failed)?;
        let identity = FileIdentity::of(&directory.metadata().map_err(failed)?);
        for _ in 0..ATTEMPTS {
            let mut all = LOCKED.lock();
            all.retain(|_, locked| locked.strong_count() > 0);
            if let Some(locked) = all.get(&identity).and_then(Weak::upgrade) {
                return Ok(Self { _locked: locked });
            }
            match directory.try_lock() {
                Ok(()) => {
                    let locked = Arc::new(Locked { _directory: directory, open: Mutex::default() });
                    all.insert(identity, Arc::downgrade(&locked));
                    return Ok(Self { _locked: locked });
                }
                Err(TryLockError::WouldBlock) => {}
                Err(TryLockError::Error(source)) => return Err(failed(source)),
            }
            drop(all);
            std::thread::sleep(PAUSE);
        }
        Err(Error::InUse { path: dir.to_path_buf() })
    }
}

/// The right to write to one partition, until it is released or dropped.
pub(crate) struct PartitionLock(Mutex<Option<Held>>);

enum Held {
    Own(File),
    Below(Arc<Locked>, FileIdentity),
}

impl Drop for Held {
    fn drop(&mut self) {
        match self {
            // A child process may have the descriptor, too. If this fails, closing it does the same.
            Held::Own(file) => drop(file.unlock()),
            Held::Below(locked, partition) => {
                locked.open.lock().remove(&*partition);
            }
        }
    }
}

impl PartitionLock {
    /// # Errors
    /// [`Error::InUse`], [`Error::Io`].
    pub(crate) fn take(dir: &Path) -> Result<Self> {
        let (path, parent) = (dir.join(layout::LOCK), dir.join(".."));
        let failed = |source| Error::io("lock", &path, source);
        let in_use = || Error::InUse { path: dir.to_path_buf() };
        let file = File::options()
            .create(true)
            .truncate(false)
            .write(true)
            .open(&path)
            .map_err(|source| Error::io("open the lock file", &path, source))?;
        match file.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => return Err(in_use()),
            Err(TryLockError::Error(source)) => return Err(failed(source)),
        }
        let metadata = file.metadata().map_err(failed)?;
        let own = Held::Own(file);
        let above = FileIdentity::of(&fs::metadata(&parent).map_err(failed)?);
        let locked = LOCKED.lock().get(&above).and_then(Weak::upgrade);
        if let Some(locked) = locked {
            // Nobody writes to the file, and not every file system tells when it was created.
            let partition = FileIdentity { created: metadata.modified().ok(), ..FileIdentity::of(&metadata) };
            if !locked.open.lock().insert(partition) {
                return Err(in_use());
            }
            return Ok(Self(Mutex::new(Some(Held::Below(locked, partition)))));
        }
        match File::open(&parent) {
            Ok(directory) if matches!(directory.try_lock_shared(), Err(TryLockError::WouldBlock)) => Err(in_use()),
            Err(source) if is_out_of_descriptors(&source) => Err(failed(source)),
            _ => Ok(Self(Mutex::new(Some(own)))),
        }
    }

    pub(crate) fn release(&self) {
        self.0.lock().take();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_lock_covers_the_partitions_of_a_directory() {
        let home = tempfile::tempdir().unwrap();
        let dir = home.path().join("1");
        fs::create_dir(&dir).unwrap();
        let is_in_use = || matches!(PartitionLock::take(&dir), Err(Error::InUse { .. }));

        // As another process would hold it.
        let foreign = File::open(home.path()).unwrap();
        foreign.try_lock().unwrap();
        assert!(is_in_use());
        foreign.unlock().unwrap();

        let alone = PartitionLock::take(&dir).unwrap();
        let all = DirectoryLock::acquire(home.path()).unwrap();
        assert!(is_in_use(), "a writer that came before the directory was locked counts");
        drop(alone);
        let below = PartitionLock::take(&dir).unwrap();
        assert!(matches!(*below.0.lock(), Some(Held::Below(..))));
        drop(all);
        assert!(is_in_use() && foreign.try_lock_shared().is_err());
        below.release();
        assert!(!is_in_use());
    }
}
