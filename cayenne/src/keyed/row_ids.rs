//! Rows by primary key with their row IDs, for a statement that changes them.
//!
//! The key index has the IDs and the request has the keys, so only other columns are read. They are read by position,
//! since decoded blocks would only serve rows that are about to go.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, StringViewArray, UInt64Array};
use arrow::compute::take;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::collect;

use super::by_key;
use super::effort::{Effort, Stop};
use super::get::{GetOutcome, GetRequest, MAX_CACHED_ROWS, failed, fits, in_order_of, outcome};
use crate::error::Result;
use crate::format::row_id::{FILE_COLUMN, ROW_COLUMN, file_text};
use crate::keys::position::Position;
use crate::keys::write_keys::StoredRow;
use crate::partition::pin::PinnedVersion;
use crate::scan::by_key::files_of;
use crate::scan::{ScanRequest, scan_files};

impl PinnedVersion {
    /// As [`get`](Self::get) if it `may_read`, and else as [`get_cached`](Self::get_cached), by the primary key only. The
    /// batches have any number of rows, and end in [`FILE_COLUMN`] and [`ROW_COLUMN`].
    ///
    /// # Errors
    /// As [`scan`](crate::scan).
    pub async fn get_with_row_ids(&self, request: GetRequest<'_>, may_read: bool) -> Result<GetOutcome> {
        outcome(get(self, request, if may_read { Effort::Read } else { Effort::Memory }).await)
    }
}

async fn get(pin: &PinnedVersion, request: GetRequest<'_>, effort: Effort) -> Result<Vec<RecordBatch>, Stop> {
    let table = &pin.view().schema;
    if pin.view().private || !fits(&request, &table.logical) {
        return Err(Stop::Declined);
    }
    let keyed = pin.inner().unique_key().ok_or(Stop::Declined)?;
    let keys = in_order_of(&keyed.spec(table)?.columns, &request).ok_or(Stop::Declined)?;
    let in_key = |column: &usize| request.key_columns.iter().position(|of_key| of_key == column);
    let given: Option<Vec<usize>> = request.columns.iter().map(in_key).collect();
    if given.is_none() || keys.iter().any(|values| values.len() > MAX_CACHED_ROWS) {
        effort.may_read()?;
    }
    let mut found = by_key::positions(pin, keyed, &keys, effort).await?;
    found.sort_unstable();
    found.dedup_by_key(|(at, _)| *at);
    if found.len() > request.max_rows {
        return Err(Stop::Declined);
    }
    Ok(match given {
        _ if found.is_empty() => Vec::new(),
        Some(given) => vec![of_keys(pin, &request, &given, &found)?],
        None => Box::pin(read(pin, request.columns, &found)).await?,
    })
}

/// The rows, whose columns are those of the request's keys at the positions `given`. `found` is sorted.
fn of_keys(
    pin: &PinnedVersion,
    request: &GetRequest<'_>,
    given: &[usize],
    found: &[(Position, usize)],
) -> Result<RecordBatch> {
    let schema = pin.schema();
    let numbers = UInt64Array::from_iter_values(found.iter().map(|(_, number)| *number as u64));
    let mut columns: Vec<(&str, ArrayRef)> = Vec::with_capacity(given.len() + 2);
    for (column, at) in request.columns.iter().zip(given) {
        let values = take(request.keys[*at].as_ref(), &numbers, None).map_err(failed)?;
        columns.push((schema.field(*column).name().as_str(), values));
    }
    let runs: Vec<(String, usize)> = found
        .chunk_by(|a, b| a.0.file == b.0.file)
        .map(|run| (file_text(pin.files()[run[0].0.file as usize].file.id), run.len()))
        .collect();
    let files = runs.iter().flat_map(|(file, rows)| std::iter::repeat_n(file.as_str(), *rows));
    let rows = found.iter().map(|(at, _)| u64::from(at.row));
    columns.push((FILE_COLUMN, Arc::new(StringViewArray::from_iter_values(files))));
    columns.push((ROW_COLUMN, Arc::new(UInt64Array::from_iter_values(rows))));
    RecordBatch::try_from_iter(columns).map_err(failed)
}

async fn read(pin: &PinnedVersion, columns: &[usize], found: &[(Position, usize)]) -> Result<Vec<RecordBatch>> {
    let files = files_of(pin, found.iter().map(|(position, _)| StoredRow { position: *position, time: None }));
    let request = ScanRequest { projection: Some(columns.to_vec()), row_ids: true, ..ScanRequest::default() };
    let plan = scan_files(pin, &pin.view().schema, files, pin.files().len(), &request)?;
    Ok(collect(plan, Arc::new(TaskContext::default())).await?)
}
