//! One immutable data file of an open partition.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use datafusion::common::Statistics;
use parking_lot::Mutex;
use uuid::Uuid;

use super::checked::BlockSums;
use super::cold::Cold;
use super::file_set::base::KnownBase;
use super::heat::Heat;
use super::record::{FileRecord, Storage};
use super::remote::Remote;
use super::resident::Resident;
use crate::format::layout;
use crate::schema::TableSchema;
use crate::stats::DataSummary;

/// One immutable data file.
#[derive(Debug)]
pub(crate) struct DataFile {
    /// The same wherever the file is copied to.
    pub(crate) id: Uuid,
    /// Relative to the partition directory.
    pub(crate) name: String,
    pub(crate) path: PathBuf,
    /// Its bytes are not at that path, but in the metastore, or resident.
    pub(crate) in_tail: bool,
    pub(crate) resident: Option<Arc<Resident>>,
    /// Set before the file at the path is removed, so whoever misses that file looks here again.
    cold: OnceLock<Box<Cold>>,
    /// Set before the file at the path is removed, and cleared after it is back.
    remote: Mutex<Option<Arc<Remote>>>,
    /// It is remote, or has been in this process.
    was_remote: AtomicBool,
    pub(crate) heat: Heat,
    /// This process has made it part of a version.
    published: AtomicBool,
    pub(crate) sha256: [u8; 32],
    /// Of bytes that were found to have that hash. After a restart the first read loads them.
    pub(crate) sums: Mutex<Option<BlockSums>>,
    /// As [`FileRecord::base`]. After a restart, the first file that is derived from it hashes the base again.
    pub(crate) base: Mutex<Option<Arc<KnownBase>>>,
    /// As [`FileRecord::fills_budget`]. It is not stored, since the memory may be another after a restart.
    pub(crate) fills_budget: bool,
    /// Of all rows that the file holds, deleted or not; so are the statistics, which makes them fit for pruning.
    pub(crate) summary: DataSummary,
    /// Owned by the views that show the file: they are several times the summary, and replaced files stay for minutes.
    statistics: Mutex<Weak<Statistics>>,
    /// The schema that it was written with; summary and statistics have its columns.
    pub(crate) schema: Arc<TableSchema>,
    /// Of a file that this process has derived, outside a transaction.
    pub(crate) origin: OnceLock<Origin>,
}

/// The file whose rows a derived file has at the same positions.
#[derive(Debug)]
pub(crate) struct Origin {
    pub(crate) file: Uuid,
    /// The write may also carry over the rows that it does not update.
    pub(crate) may_carry: bool,
    /// The key and the time column are as they were, so the write's keys leave these rows out.
    pub(crate) keeps_keys: bool,
    /// The write leaves no row of that file.
    pub(crate) is_superseded: AtomicBool,
}

impl DataFile {
    /// `None` if the record's name is not that of a data file. `schema` is the one that the record names.
    pub(crate) fn new(dir: &Path, record: &FileRecord, schema: &Arc<TableSchema>) -> Option<Self> {
        let id = layout::file_id(&record.path)?;
        let remote = match &record.storage {
            Storage::Remote(folder) => Some(Arc::new(Remote::new(dir, id, folder.as_ref().clone()))),
            _ => None,
        };
        Some(Self {
            schema: Arc::clone(schema),
            id,
            was_remote: AtomicBool::new(remote.is_some()),
            remote: Mutex::new(remote),
            heat: Heat::default(),
            name: record.path.clone(),
            path: dir.join(&record.path),
            in_tail: !matches!(record.storage, Storage::File | Storage::Cold(_) | Storage::Remote(_)),
            cold: match &record.storage {
                Storage::Cold(object) => OnceLock::from(Box::new(Cold::new(object.as_ref().clone()))),
                _ => OnceLock::new(),
            },
            published: AtomicBool::new(false),
            resident: if let Storage::Memory(resident) = &record.storage { Some(Arc::clone(resident)) } else { None },
            sha256: record.sha256,
            sums: Mutex::new(record.sums.clone()),
            base: Mutex::new(record.base.clone()),
            fills_budget: record.fills_budget,
            summary: record.summary.clone(),
            statistics: Mutex::default(),
            origin: OnceLock::new(),
        })
    }

    /// See [`Origin::keeps_keys`].
    pub(crate) fn keeps_keys(&self) -> bool {
        self.origin.get().is_some_and(|origin| origin.keeps_keys)
    }

    /// The file whose place it takes, if it has that one's keys at the same positions.
    pub(crate) fn inherits_keys_of(&self) -> Option<Uuid> {
        let origin = self.origin.get()?;
        (origin.keeps_keys && origin.is_superseded.load(Ordering::SeqCst)).then_some(origin.file)
    }

    /// Where it is in the cold tier, if it is not on disk.
    pub(crate) fn cold(&self) -> Option<&Cold> {
        self.cold.get().map(Box::as_ref)
    }

    /// To be called with the metastore locked.
    pub(crate) fn set_cold(&self, cold: Cold) {
        self.cold.get_or_init(|| Box::new(cold));
    }

    /// What is known of it while it is remote.
    pub(crate) fn remote(&self) -> Option<Arc<Remote>> {
        if self.was_remote.load(Ordering::SeqCst) { self.remote.lock().clone() } else { None }
    }

    /// To be called with the metastore locked, unless that does not know the file yet.
    pub(crate) fn set_remote(&self, remote: Option<Arc<Remote>>) {
        self.was_remote.fetch_or(remote.is_some(), Ordering::SeqCst);
        *self.remote.lock() = remote;
    }

    /// Whether reading it needs no store.
    pub(crate) fn is_local(&self) -> bool {
        self.cold().is_none() && self.remote().is_none()
    }

    /// Whether the key index may have passed over it. Unlike [`is_local`](Self::is_local), this never changes back.
    pub(crate) fn was_ever_absent(&self) -> bool {
        self.cold().is_some() || self.was_remote.load(Ordering::SeqCst)
    }

    pub(crate) fn is_published(&self) -> bool {
        self.published.load(Ordering::Relaxed)
    }

    pub(crate) fn set_published(&self) {
        self.published.store(true, Ordering::Relaxed);
    }

    /// The summary in DataFusion's form.
    pub(crate) fn statistics(&self) -> Arc<Statistics> {
        let mut shared = self.statistics.lock();
        shared.upgrade().unwrap_or_else(|| {
            let statistics = Arc::new(self.summary.statistics());
            *shared = Arc::downgrade(&statistics);
            statistics
        })
    }
}
