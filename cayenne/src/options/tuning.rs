//! What may change about a table while its partitions are open. Nothing of it changes which rows there are.

use super::compaction::CompactionOptions;
use super::metastore::MetastoreTuning;
use crate::options::PartitionOptions;
use crate::row_order::RowOrder;

/// The options of an open partition that may be exchanged. It begins with those it was opened with.
#[derive(Debug, Clone, PartialEq)]
pub struct Tuning {
    /// As [`PartitionOptions::target_file_bytes`].
    pub target_file_bytes: u64,
    /// As [`PartitionOptions::key_memory_bytes`].
    pub key_memory_bytes: usize,
    /// As [`PartitionOptions::compaction`].
    pub compaction: CompactionOptions,
    /// As [`PartitionOptions::row_order`].
    pub row_order: RowOrder,
    /// As [`PartitionOptions::indexes`].
    pub indexes: Vec<Vec<String>>,
    /// Chunks of each column that a scan reads ahead; `None` for 8 from disk and 16 from the cold tier, as memory allows.
    pub scan_concurrency: Option<std::num::NonZeroUsize>,
    /// Settings of SQLite. Changing them waits for a commit that is under way.
    pub metastore: MetastoreTuning,
    /// As [`PartitionOptions::in_memory`], of a partition that lives there.
    pub memory_bound: Option<u64>,
    /// It takes rewritten files over from another replica ([`Alignment`](crate::Alignment)), and so rewrites none itself.
    pub follows: bool,
}

impl Tuning {
    pub(crate) fn of(options: &PartitionOptions) -> Self {
        Self {
            target_file_bytes: options.target_file_bytes,
            key_memory_bytes: options.key_memory_bytes,
            compaction: options.compaction.clone(),
            row_order: options.row_order.clone(),
            indexes: options.indexes.clone(),
            scan_concurrency: None,
            metastore: MetastoreTuning::default(),
            memory_bound: options.in_memory,
            follows: false,
        }
    }
}
