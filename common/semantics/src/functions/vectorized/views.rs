//! Compacts the string views of values that an operator keeps, also inside nested ones.
use std::sync::Arc;

use ancho_core::ipc::string_views::compacted;
use arrow::array::{ArrayRef, RecordBatch, RecordBatchOptions};
use datafusion::error::Result;

pub(super) fn compact(array: ArrayRef) -> Result<ArrayRef> {
    Ok(compacted(&array)?.unwrap_or(array))
}

/// The batch with view arrays that keep little more text alive than they refer to.
pub fn compact_batch(batch: &RecordBatch) -> Result<RecordBatch> {
    let columns = batch.columns().iter().map(|column| Ok(compacted(column)?.unwrap_or_else(|| Arc::clone(column))));
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns.collect::<Result<_>>()?, &options)?)
}
