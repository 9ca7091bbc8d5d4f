//! A scan over cached, decoded column blocks, for reads whose columns fit into the cache.
//!
//! A block is decoded from its file when a scan first needs it. Conditions run zone by zone on the narrow decoded values, and
//! only the rows that pass are widened to Arrow. Dynamic filters are read again for every batch.
//!
//! * [`condition`]: turns predicates into tests that bounds, offsets and dictionaries can decide;
//! * [`like`]: a faster `LIKE`;
//! * [`select`]: applies them to a zone;
//! * [`file`]: gets a file's blocks from the cache or decodes them;
//! * [`stream`]: chooses the order of files, zones and rows, and makes batches;
//! * [`exec`]: the plan node.

mod condition;
mod exec;
mod file;
mod like;
mod select;
mod stream;

use std::collections::BTreeSet;
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use datafusion::physical_expr::conjunction;
use datafusion::physical_expr::utils::{collect_columns, reassign_expr_columns};
use datafusion::physical_plan::ExecutionPlan;
use datafusion::physical_plan::filter::FilterExecBuilder;

use self::condition::split_off_slow;
use self::exec::BlockScanExec;
use self::file::file_bounds;
use super::reader::PinnedFile;
use super::{Predicates, ScanRequest, common_schema, mixed, pruned_files, scan, scan_pruned, wanted_files};
use crate::error::Result;
use crate::partition::pin::PinnedVersion;
use crate::schema::TableSchema;

/// What a string takes beside its text.
const VIEW_BYTES: u64 = 16;
/// Files with larger rows are streamed: a block of them would be too large.
const MAX_ROW_BYTES: u64 = 1024;

/// As [`scan`], but through the cache of decoded blocks if the columns fit there. Repeated scans are then several times
/// faster, and rows come in no particular order.
///
/// # Errors
/// Those of [`scan`].
pub fn scan_cached(pins: &[PinnedVersion], request: &ScanRequest) -> Result<Arc<dyn ExecutionPlan>> {
    let is_plain = !request.in_order && request.limit.is_none();
    let Some(first) = pins.first().filter(|_| is_plain && mixed::by_stored_names(pins).len() == 1) else {
        return scan(pins, request);
    };
    let table = common_schema(pins)?;
    let (files, key) = wanted_files(pins, request)?;
    let total = pins.iter().map(|pin| pin.files().len()).sum();
    let mut predicates = Predicates::split(&request.predicates);
    let (files, pruning) = pruned_files(&table, files, key, total, &predicates, request)?;
    predicates.drop_needless_hints(&pruning);
    let projection = request.projection.clone().unwrap_or_else(|| (0..table.columns()).collect());
    let tested = request.predicates.iter().flat_map(collect_columns).map(|column| column.index());
    let columns: BTreeSet<usize> = tested.chain(projection.iter().copied()).collect();
    // A look-up of a few rows is not worth decoding their blocks. A join would have decoded them without the index too.
    let is_scanned = |file: &PinnedFile| file.selected_rows().is_none() || pruning.is_by_join();
    let bytes: Option<u64> =
        files.iter().map(|file| decoded_bytes(file, &table, &columns).filter(|_| is_scanned(file))).sum();
    let room = first.inner().options.cache.segments().limit_bytes() / 2;
    if columns.last().is_some_and(|last| *last >= table.columns()) || bytes.is_none_or(|bytes| bytes >= room) {
        return scan_pruned(first, &table, &files, pruning, &predicates, request);
    }
    let (exact, residual) = split_off_slow(predicates.exact, &table.logical)?;
    let (mut read, wanted) = (projection, request.projection.as_ref().map_or(table.columns(), Vec::len));
    for column in residual.iter().flat_map(collect_columns).map(|column| column.index()).collect::<BTreeSet<_>>() {
        if !read.contains(&column) {
            read.push(column);
        }
    }
    let row_ids = if request.row_ids { read.len()..read.len() + 2 } else { 0..0 };
    let returned = (read.len() > wanted).then(|| (0..wanted).chain(row_ids).collect());
    let predicates = Predicates { exact, ..predicates };
    let plan = Arc::new(BlockScanExec::try_new(table, &files, &pruning, read, &predicates, request)?);
    if residual.is_empty() {
        return Ok(plan);
    }
    let residual = reassign_expr_columns(conjunction(residual), &plan.schema())?;
    Ok(Arc::new(FilterExecBuilder::new(residual, plan).apply_projection(returned)?.build()?))
}

/// About what these columns of a file take in the cache. `None` if only the file scan can read them.
fn decoded_bytes(file: &PinnedFile, table: &TableSchema, columns: &BTreeSet<usize>) -> Option<u64> {
    let stored = &file.entry.file;
    let is_wide = stored.summary.bytes > MAX_ROW_BYTES * stored.summary.rows.max(MAX_ROW_BYTES);
    if is_wide {
        return None;
    }
    let width = |column: &usize| {
        let field = table.stored.fields().get(*column)?;
        let data_type = field.data_type();
        let same = stored.schema.stored.field_with_name(field.name()).ok()?.data_type() == data_type;
        let is_flat = !data_type.is_nested() && !matches!(data_type, DataType::Dictionary(..) | DataType::Null);
        let packed = file_bounds(file, *column).map(|bounds| u64::from(bounds.max.abs_diff(bounds.min).max(1).ilog2()));
        let known = file.entry.summary().columns.get(*column)?;
        let plain = match data_type.primitive_width() {
            Some(width) => width as u64,
            None if known.null_count == stored.summary.rows || *data_type == DataType::Boolean => 1,
            // Long strings can compress to almost nothing, but they leave no bounds.
            None => VIEW_BYTES + length(known.min.as_ref()?).max(length(known.max.as_ref()?)),
        };
        (same && is_flat).then(|| packed.map_or(plain, |bits| (bits / 8 + 1).next_power_of_two()))
    };
    Some(columns.iter().map(width).sum::<Option<u64>>()? * stored.summary.rows)
}

/// The length of a string, as a guess at those of its column.
fn length(value: &ScalarValue) -> u64 {
    let text = value.try_as_str().flatten().map(str::len);
    text.unwrap_or_else(|| value.size() - size_of::<ScalarValue>()) as u64
}
