//! Reading pinned versions as a DataFusion plan.
//!
//! The plan is a `BlockScanExec` over the files that survive pruning, with a `FilterExec` above it for predicates that may
//! be slow:
//!
//! * [`blocks`]: the plan node, which reads and filters encoded columns;
//! * [`by_key`] and [`by_index`]: the key index and secondary indexes say which rows can match;
//! * [`by_join`] and [`by_join_key`]: they say it for the keys of a join, which come in a [`key_hint`];
//! * [`prune`]: files whose statistics exclude every row are dropped before anything is opened;
//! * [`split`]: the rest is cut into streams of about equal row counts;
//! * [`compare`]: whether two versions give the same rows; [`changes`]: the rows by which they differ;
//! * [`convert`]: which predicates are quick and cannot fail;
//! * [`join_keys`]: leaves out rows that have no partner in a join;
//! * [`mixed`]: partitions that store the same columns under different names;
//! * [`reader`]: a file with its pin and its wanted rows;
//! * `memory`: charges what a stream holds to a pool;
//! * [`selected`]: rows of one file by position, deleted or not;
//! * [`top_rows`]: finds the first rows of an order by their keys, and then reads them by position;
//! * `facts`: shows the pruning in `EXPLAIN`;
//! * [`table`]: a set of partitions as a DataFusion table.

pub(crate) mod blocks;
pub(crate) mod by_index;
pub(crate) mod by_join;
pub(crate) mod by_join_key;
pub(crate) mod by_key;
pub(crate) mod changes;
pub(crate) mod compare;
pub(crate) mod convert;
mod facts;
pub(crate) mod join_keys;
pub(crate) mod key_hint;
mod memory;
pub(crate) mod mixed;
pub(crate) mod prune;
pub(crate) mod reader;
pub(crate) mod selected;
pub(crate) mod split;
pub(crate) mod table;
pub(crate) mod top_rows;

use std::collections::HashSet;
use std::num::NonZeroUsize;
use std::sync::Arc;

use datafusion::execution::memory_pool::MemoryPool;
use datafusion::physical_expr::expressions::DynamicFilterPhysicalExpr;
use datafusion::physical_expr::{PhysicalExpr, split_conjunction};
use datafusion::physical_plan::ExecutionPlan;
use uuid::Uuid;

use self::by_join::narrow;
use self::key_hint::IndexKeysHint;
use crate::error::{Error, Result};
use crate::partition::pin::PinnedVersion;
use crate::schema::TableSchema;
use blocks::Mode;
use by_key::KeyFacts;
use facts::{Pruning, Stored};
use join_keys::JoinKeyHint;
use reader::PinnedFile;

/// What to read.
#[derive(Debug, Clone)]
pub struct ScanRequest {
    /// Columns of the table's schema to return, in this order; `None` for all.
    pub projection: Option<Vec<usize>>,
    /// Conditions, bound to the *whole* table schema (not to the projected one). Exactly the rows are returned that
    /// satisfy all of them. A [`DynamicFilterPhysicalExpr`] at the top of a predicate is different: it is used to skip
    /// what can be skipped cheaply, and rows that it excludes may still be returned. The same holds for a
    /// [`join_key_hint`](crate::join_key_hint) and an [`index_keys_hint`](crate::index_keys_hint).
    pub predicates: Vec<Arc<dyn PhysicalExpr>>,
    /// Return at least this many rows (per stream), or all there are. More may come.
    pub limit: Option<usize>,
    /// Number of output streams, at least 1. A file may be cut over several; surplus streams are empty.
    pub streams: usize,
    /// Return two more columns after those of the projection, [`FILE_COLUMN`](crate::FILE_COLUMN) and
    /// [`ROW_COLUMN`](crate::ROW_COLUMN). Together they name
    /// a row, as [`StagedWriter::delete_rows`](crate::StagedWriter::delete_rows) wants it.
    pub row_ids: bool,
    /// Return the rows of each stream in the order in which they are stored, even below a top-k.
    pub in_order: bool,
    /// Read only these data files of the pinned versions; `None` for all.
    pub files: Option<Arc<HashSet<Uuid>>>,
    /// Not needed: the plan's metrics always count the zones that are skipped.
    pub count_zones: bool,
    /// What decoded rows are charged to until they are handed on; `None` for nothing. Without room the scan fails.
    pub memory_pool: Option<Arc<dyn MemoryPool>>,
    /// Chunks of each column that are read ahead from disk or the cold tier; `None` for what the partition is tuned to.
    pub splits: Option<NonZeroUsize>,
}

impl Default for ScanRequest {
    fn default() -> Self {
        Self {
            projection: None,
            predicates: Vec::new(),
            limit: None,
            streams: 1,
            row_ids: false,
            in_order: false,
            files: None,
            count_zones: false,
            memory_pool: None,
            splits: None,
        }
    }
}

/// A plan that reads the pinned versions, which must share one schema. It has exactly `request.streams` output
/// partitions; which rows come out of which is fixed with the plan, and each may be executed again. Its schema is the
/// declared one with the projection applied. The plan keeps the pins.
///
/// # Errors
/// [`Error::NoPartition`], [`Error::MixedSchemas`], and DataFusion's for predicates that do not fit the schema.
pub fn scan(pins: &[PinnedVersion], request: &ScanRequest) -> Result<Arc<dyn ExecutionPlan>> {
    scan_in(Mode::Encoded, pins, request)
}

/// As [`scan`], for queries that may be repeated: columns that are slow to decode are also cached decoded, if memory is spare.
///
/// # Errors
/// Those of [`scan`].
pub fn scan_cached(pins: &[PinnedVersion], request: &ScanRequest) -> Result<Arc<dyn ExecutionPlan>> {
    scan_in(Mode::Expanding, pins, request)
}

/// As [`scan_cached`], but a stream that has read its rows takes over unread ones of another that is running. So it is not
/// fixed which rows come out of which. Together, the streams that are executed return the same rows, and one that is executed
/// again repeats its own.
///
/// Of partitions that store their columns under the same names, at most `max_used` streams get rows.
///
/// # Errors
/// Those of [`scan`].
pub fn scan_balanced(pins: &[PinnedVersion], request: &ScanRequest, max_used: usize) -> Result<Arc<dyn ExecutionPlan>> {
    scan_in(Mode::Balanced { max_used: max_used.max(1) }, pins, request)
}

/// As [`scan`], but Vortex decodes every column and each predicate runs on Arrow arrays. It is slow, and checks the others.
///
/// # Errors
/// Those of [`scan`].
pub fn scan_plain(pins: &[PinnedVersion], request: &ScanRequest) -> Result<Arc<dyn ExecutionPlan>> {
    scan_in(Mode::Plain, pins, request)
}

fn scan_in(mode: Mode, pins: &[PinnedVersion], request: &ScanRequest) -> Result<Arc<dyn ExecutionPlan>> {
    let groups = mixed::by_stored_names(pins);
    if groups.len() > 1 {
        common_columns(pins)?;
        return mixed::scan_groups(mode, &groups, request);
    }
    let table = common_schema(pins)?;
    let (files, key) = wanted_files(pins, request)?;
    let total = pins.iter().map(|pin| pin.files().len()).sum();
    scan_narrowed(mode, &pins[0], &table, files, key, total, request)
}

/// As [`scan`], of certain files out of `total`. They need not be visible in a version.
pub(crate) fn scan_files(
    pin: &PinnedVersion,
    table: &TableSchema,
    files: Vec<PinnedFile>,
    total: usize,
    request: &ScanRequest,
) -> Result<Arc<dyn ExecutionPlan>> {
    scan_narrowed(Mode::Encoded, pin, table, files, None, total, request)
}

/// As [`scan_files`], of files that the index of keys may have left.
fn scan_narrowed(
    mode: Mode,
    pin: &PinnedVersion,
    table: &TableSchema,
    files: Vec<PinnedFile>,
    key: Option<KeyFacts>,
    total: usize,
    request: &ScanRequest,
) -> Result<Arc<dyn ExecutionPlan>> {
    let mut predicates = Predicates::split(&request.predicates);
    let (files, pruning) = pruned_files(table, files, key, total, &predicates)?;
    predicates.drop_needless_hints(&pruning);
    blocks::plan(mode, pin, table, files, pruning, predicates, request)
}

/// The files, or rows of them, that statistics and secondary indexes leave.
fn pruned_files(
    table: &TableSchema,
    files: Vec<PinnedFile>,
    key: Option<KeyFacts>,
    total: usize,
    predicates: &Predicates,
) -> Result<(Vec<PinnedFile>, Pruning)> {
    let keep = prune::prune(&files, &predicates.exact, &table.logical)?;
    let stored = stored(&files, &keep);
    let files: Vec<PinnedFile> = files.into_iter().zip(keep).filter_map(|(file, keep)| keep.then_some(file)).collect();
    let by_key: Option<u64> = files.iter().map(PinnedFile::selected_rows).sum();
    let (files, lookup) = narrow(files, predicates, table)?;
    let rows_by_key = by_key.filter(|rows| *rows > 0);
    let pruning = Pruning { total, pruned: total - files.len(), rows_by_key, key, stored, lookup };
    Ok((files, pruning))
}

/// What files hold, by whether they are kept.
fn stored(files: &[PinnedFile], keep: &[bool]) -> Stored {
    let mut stored = Stored::default();
    for (file, keep) in files.iter().zip(keep) {
        let summary = &file.entry.file.summary;
        stored.rows += summary.rows;
        if *keep {
            stored.rows_deleted += file.entry.deleted_rows();
            stored.bytes += summary.bytes;
        } else {
            stored.rows_pruned += summary.rows;
        }
    }
    stored
}

/// The columns of all pins, which store them under the same names.
fn common_schema(pins: &[PinnedVersion]) -> Result<Arc<TableSchema>> {
    let mut common = common_columns(pins)?.as_ref().clone();
    for pin in pins {
        // A partition that was created with the column has no value for its absence.
        let defaults = &pin.view().schema.defaults;
        common.defaults.extend(defaults.iter().map(|(name, value)| (name.clone(), value.clone())));
    }
    if let Some(paths) = pins[0].json_paths() {
        common.add_paths(paths);
    }
    Ok(Arc::new(common))
}

fn common_columns(pins: &[PinnedVersion]) -> Result<&Arc<TableSchema>> {
    let first = &pins.first().ok_or(Error::NoPartition)?.view().schema;
    match pins.iter().find(|pin| pin.view().schema.logical != first.logical) {
        None => Ok(first),
        Some(other) => Err(Error::MixedSchemas { place: Arc::clone(&other.inner().place) }),
    }
}

/// The files of a scan, or rows of them where the conditions fix the primary key; and what its index did.
fn wanted_files(pins: &[PinnedVersion], request: &ScanRequest) -> Result<(Vec<PinnedFile>, Option<KeyFacts>)> {
    let only = request.files.as_deref();
    let (mut files, mut key) = (Vec::new(), None::<KeyFacts>);
    let mut fixed = by_key::FixedKeys::new();
    for pin in pins {
        let by_key = if only.is_none() { by_key::narrow(pin, &request.predicates, &mut fixed)? } else { None };
        let narrowed = by_key.and_then(|(files, facts)| {
            key.get_or_insert_default().add(facts);
            files
        });
        match narrowed {
            Some(narrowed) => files.extend(narrowed),
            None => {
                let wanted = pin.files().iter().filter(|entry| only.is_none_or(|only| only.contains(&entry.file.id)));
                files.extend(wanted.map(|entry| PinnedFile::new(pin, entry)));
            }
        }
    }
    Ok((files, key))
}

/// The conjuncts of a request, by how binding they are.
struct Predicates {
    /// Rows that fail one of these must not come out.
    exact: Vec<Arc<dyn PhysicalExpr>>,
    /// These only help to skip.
    hints: Vec<Arc<dyn PhysicalExpr>>,
    /// These only help to look rows up.
    index_keys: Vec<IndexKeysHint>,
}

impl Predicates {
    fn split(predicates: &[Arc<dyn PhysicalExpr>]) -> Self {
        let parts = || predicates.iter().flat_map(split_conjunction);
        let index_keys = parts().filter_map(|part| part.downcast_ref::<IndexKeysHint>()).cloned().collect();
        let parts = parts().filter(|part| !part.is::<IndexKeysHint>()).cloned();
        let (hints, exact) = parts.partition(|part| part.is::<DynamicFilterPhysicalExpr>() || part.is::<JoinKeyHint>());
        Self { exact, hints, index_keys }
    }

    /// Once an index has found a join's rows in every file, testing its filters for each zone costs more than it saves.
    fn drop_needless_hints(&mut self, pruning: &Pruning) {
        if pruning.is_by_join() && pruning.lookup.as_ref().is_some_and(|facts| facts.uncovered_files == 0) {
            self.hints.clear();
        }
    }
}
