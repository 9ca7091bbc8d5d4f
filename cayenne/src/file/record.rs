//! A data file as the metastore records it.

use std::sync::Arc;

use uuid::Uuid;

use super::file_set::base::KnownBase;
use super::resident::Resident;
use super::statistics::Entry;
use crate::lookup_index::record::RunRecord;
use crate::stats::DataSummary;

/// Where the bytes of a data file are.
#[derive(Debug, Clone)]
pub(crate) enum Storage {
    /// In a file of its name.
    File,
    /// In the metastore.
    Tail,
    /// Here, on their way into the metastore.
    NewInTail(bytes::Bytes),
    /// In the store of the cold tier.
    Cold(Box<super::cold::ColdObject>),
    /// In a journal or a snapshot, and at most in part on disk.
    Remote(Box<super::remote::StoreFolder>),
    /// Here and nowhere else.
    Memory(Arc<Resident>),
}

/// A data file as the metastore knows it.
#[derive(Debug, Clone)]
pub(crate) struct FileRecord {
    /// The schema that it was written with.
    pub(crate) schema_id: i64,
    /// Relative to the partition directory.
    pub(crate) path: String,
    pub(crate) sha256: [u8; 32],
    /// Of a file that was just read back.
    pub(crate) sums: Option<super::checked::BlockSums>,
    /// When it is new: what is known of its base. A whole file is its own base, unless it is too small for one.
    pub(crate) base: Option<Arc<KnownBase>>,
    /// When it is new: its values are so long that it could take no more rows.
    pub(crate) fills_budget: bool,
    pub(crate) storage: Storage,
    /// Of all rows that the file holds.
    pub(crate) summary: DataSummary,
    pub(crate) added: Option<u64>,
    pub(crate) removed: Option<u64>,
    /// The generation whose deletes the file's rows have seen.
    pub(crate) sequence: Option<u64>,
    /// Rows of the file's newest deletion vector.
    pub(crate) deleted_rows: u64,
    pub(crate) write_id: Uuid,
    /// Its runs of indexes, when it is new.
    pub(crate) runs: Vec<RunRecord>,
    /// Its optimizer statistics, when it is new.
    pub(crate) statistics: Vec<Entry>,
}

impl FileRecord {
    /// Whether it is new, and [in pieces](crate::format::local_file).
    pub(crate) fn shares_base(&self) -> bool {
        self.base.as_ref().is_some_and(|base| base.bytes() < self.summary.bytes)
    }
}
