//! Cayenne, the storage engine of **one partition**: a directory that holds a SQLite metastore and
//! immutable Vortex files, and that can be moved or copied as a whole.
//!
//! ```text
//!                 begin_write ─▶ StagedWriter::write … ─▶ finish ─▶ publish(version)
//!                                     │                     │          │
//!                                     ▼                     ▼          ▼
//! <partition>/  files/<id>.vortex   appended, synced,   row in       one transaction:
//!               partition.db        read back           partition.db  the commit point
//!
//!                 pin(version) ─▶ scan(pins, request) ─▶ DataFusion plan
//! ```
//!
//! * A *version* is what readers see. It is numbered by whoever coordinates partitions; here it only has to be the next one.
//! * A *generation* is one state of the files. Rewriting files ([`Partition::replace_files`]) changes it, and not the version.
//! * A *write* is staged under an id of the caller's choice: durable, invisible, idempotent. It adds rows, deletes rows, or both.
//! * A *pin* keeps a version readable. Files go only by [`Partition::collect_garbage`], when no pin and no retained version needs them.
//!
//! # Layers
//!
//! From the top down; a module imports only those below it.
//!
//! | module | job |
//! |---|---|
//! | [`transfer`] | copies of versions and staged writes, for replicas and snapshots |
//! | `scrub` | rereads files at a limited rate, to find corrupt ones |
//! | `aggregate` | maintained aggregates: the partial aggregates of each data file, in memory |
//! | `analyze` | merges the sketches and samples of files for the optimizer, and computes missing ones |
//! | `compaction` | rewrites files and builds missing indexes |
//! | `write` | stages and publishes writes, transactions and schema changes; replaces files |
//! | `offload` | moves data files to the cold tier; evicts and fills those that a journal has |
//! | `keyed` | reads rows by primary key or index, and resolves a write against the stored keys |
//! | `scan` | pinned versions as a DataFusion plan |
//! | `partition` | the open partition: pins, the key index, garbage collection, verification |
//! | `metastore` | SQLite, and so the commit point |
//! | `state`, `manifest` | versions in memory, and as JSON |
//! | `file` | writes, checks and reads single data files |
//! | `options` | what a caller chooses |
//! | `keys`, `lookup_index`, `row_order`, `cache` | data structures for primary keys, secondary indexes, sorting and reads |
//! | `schema` | the columns of a table over time |
//! | `format` | file names, checksums, encodings and the setup of Vortex |
//! | `descriptors` | the limit of open files, and the locks of directories |
//! | `error` | the one error type |
//! | `stats`, `failpoint` | summaries of rows; hooks for tests |
//!
//! The crate knows nothing of other nodes. `OVERVIEW.md` beside this file's folder describes the layout, the
//! write and read paths and what happens after a crash. Start reading at [`Partition`], then [`StagedWriter`], then [`scan`].

mod aggregate;
mod analyze;
mod cache;
mod compaction;
mod descriptors;
mod error;
mod failpoint;
mod file;
mod format;
mod keyed;
mod keys;
mod lookup_index;
mod manifest;
mod metastore;
mod offload;
mod options;
mod partition;
mod row_order;
mod scan;
mod schema;
mod scrub;
mod state;
mod stats;
#[cfg(test)]
mod tests;
pub mod transfer;
mod write;

pub use aggregate::{AggregateCache, AggregateRequest};
pub use analyze::{StatisticsRequest, VersionStatistics};
pub use ancho_types::is_key_type;
pub use cache::CacheBytes;
pub use cache::{ReadCache, segments::SegmentStats};
pub use row_order::RowOrder;
pub use row_order::automatic::LearnedOrder;

pub use compaction::build_indexes::IndexReport;
pub use compaction::{
    CompactionReport, CompactionResources, CompactionRunner, CompactionRunnerOptions, CompactionStats,
    CompactionTrigger, DEFAULT_MEMORY_FRACTION,
};
pub use descriptors::directory_lock::DirectoryLock;
pub use descriptors::limit::{descriptor_limit, is_out_of_descriptors};
pub use error::{Error, Place, Result, is_cold_unavailable};
pub use failpoint::{Failpoints, Outcome, Step};
pub use file::cold::{ColdObject, ColdSection, cold_keys_in_use};
pub use file::remote::StoreFolder;
pub use format::encoding::Checksum;
pub use format::session::{Compression, use_refresh_encoders};
pub use keyed::get::{GetOutcome, GetRequest};
pub use keyed::sharing::share_key_memory;
pub use keys::spec::{ConflictDetection, DeletionMode, TableSettings};
pub use keys::write_keys::KeyRule;
pub use metastore::{MetastoreUsage, metastore_usage};
pub use offload::evict::Eviction;
pub use offload::upload::{UploadError, read_back};
pub use options::compaction::CompactionOptions;
pub use options::disk_space::{DiskLimit, DiskSpace};
pub use options::maintenance::{DeltaEncoding, Vacuum};
pub use options::metastore::MetastoreTuning;
pub use partition::garbage::GarbageReport;

pub use file::encoder_memory::open_file_bytes;
pub use file::tail::LARGEST_TAIL_FILE;
pub use format::row_id::{FILE_COLUMN, ROW_COLUMN};
pub use options::tuning::Tuning;
pub use options::{Clock, PartitionIdentity, PartitionOptions, Retention, WriteMode, WriteOptions};
pub use partition::Partition;
pub use partition::cold::{ColdStore, ColdTier, TierFile, has_cold_files};
pub use partition::disk_cache::{CachedFile, DiskCache, FileStore, ReadPriority};
pub use partition::index_usage::IndexUsage;
pub use partition::pin::{FileInfo, PinnedVersion};
pub use partition::removal::{remove_partition, set_metastore_aside};
pub use partition::verify::{DamagedFile, VerifyReport};
pub use scan::changes::{changed_rows, count_changed_rows};
pub use scan::compare::rows_only_in;
pub use scan::compare::same_rows;
pub use scan::join_keys::join_key_hint;
pub use scan::key_hint::index_keys_hint;
pub use scan::key_hint::routed_keys_hint;
pub use scan::scan_balanced;
pub use scan::scan_plain;
pub use scan::table::CayenneTable;
pub use scan::top_rows::scan_top;
pub use scan::{ScanRequest, scan, scan_cached};
pub use schema::SchemaChange;
pub use schema::SchemaEdit;
pub use schema::check::check_schema;
pub use scrub::{Fault, FaultPart, FaultState, ScrubPace};
pub use stats::{ColumnSummary, DataSummary, KeyCounts, WriteSummary};
pub use transfer::Difference;
pub use transfer::Repair;
pub use transfer::{
    Alignment, FileSource, InstallLimit, InstallOptions, InstallProgress, ManifestFile, ManifestRun, PartitionManifest,
    StagedFiles, StagedManifest,
};
pub use write::publish::{Published, StagedInfo};
pub use write::replace::{Replaced, Replacement};
pub use write::staged_writer::StagedWriter;
pub use write::transaction::{TransactionPart, TransactionSummary};
