//! What the writers of files need of their partition.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::RwLock;

use crate::descriptors::directory_lock::PartitionLock;
use crate::error::{Error, Place, Result};
use crate::failpoint::{Outcome, Step};
use crate::format::layout;
use crate::options::PartitionOptions;
use crate::options::maintenance::{DeltaEncoding, Vacuum};
use crate::options::tuning::Tuning;

/// The directory of a partition and the options that govern its files. It knows nothing of versions or the metastore.
pub(crate) struct FileContext {
    pub(crate) dir: PathBuf,
    pub(crate) place: Arc<Place>,
    pub(crate) options: PartitionOptions,
    /// What of the options may be exchanged, as it is now.
    pub(crate) tuning: RwLock<Arc<Tuning>>,
    pub(crate) delta_encoding: RwLock<DeltaEncoding>,
    pub(crate) vacuum: RwLock<Vacuum>,
    /// Until then, compaction leaves large files alone.
    pub(crate) large_files_kept: RwLock<Option<std::time::Instant>>,
    /// Compaction runs only when it is asked for.
    pub(crate) keeps_files: AtomicBool,
    /// Of all data files in memory.
    pub(crate) resident_bytes: Arc<AtomicU64>,
    crashed: AtomicBool,
    /// Of a writer. It is kept here so that the directory stays locked while a file is written or cleaned up.
    pub(crate) lock: Option<PartitionLock>,
}

impl FileContext {
    pub(crate) fn new(
        dir: PathBuf,
        place: Arc<Place>,
        options: PartitionOptions,
        resident_bytes: Arc<AtomicU64>,
        lock: Option<PartitionLock>,
    ) -> Self {
        let tuning = RwLock::new(Arc::new(Tuning::of(&options)));
        Self {
            dir,
            place,
            options,
            tuning,
            delta_encoding: RwLock::default(),
            vacuum: RwLock::default(),
            large_files_kept: RwLock::default(),
            keeps_files: AtomicBool::new(false),
            resident_bytes,
            crashed: AtomicBool::new(false),
            lock,
        }
    }

    pub(crate) fn tuning(&self) -> Arc<Tuning> {
        Arc::clone(&self.tuning.read())
    }

    /// Refuses to begin anything that needs space when little is left.
    pub(crate) fn check_space(&self) -> Result<()> {
        if self.in_memory() { Ok(()) } else { self.options.disk.check_write(&self.dir, &self.place) }
    }

    /// Meets a failpoint. A real crash cannot be undone, so neither can this one: from then on every step fails.
    pub(crate) fn step(&self, step: Step) -> Result<()> {
        if self.crashed() {
            return Err(Error::Failpoint(step));
        }
        match self.options.failpoints.as_ref().map(|hook| hook.at(step)) {
            None | Some(Outcome::Continue) => Ok(()),
            Some(Outcome::Fail) => Err(Error::Failpoint(step)),
            Some(Outcome::Crash) => {
                self.crashed.store(true, Ordering::SeqCst);
                Err(Error::Failpoint(step))
            }
        }
    }

    pub(crate) fn in_memory(&self) -> bool {
        self.options.in_memory.is_some()
    }

    /// Makes it durable which data files there are. Blocks.
    pub(crate) fn sync_files(&self) -> Result<()> {
        if self.in_memory() { Ok(()) } else { layout::sync_directory(&self.dir.join(layout::FILES)) }
    }

    pub(crate) fn crashed(&self) -> bool {
        self.crashed.load(Ordering::SeqCst)
    }

    pub(crate) fn died(&self, task: &'static str, error: tokio::task::JoinError) -> Error {
        // It says what the panic said, or that the task was cancelled.
        Error::TaskDied { place: Arc::clone(&self.place), task, detail: error.to_string() }
    }
}
