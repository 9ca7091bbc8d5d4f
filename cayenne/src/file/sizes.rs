//! Estimates of the memory that decoded rows take.

use ancho_types::string_views::{compacted, with_own_strings};
use arrow::array::{ArrayRef, AsArray, UInt32Array};
use arrow::compute::take;
use arrow::datatypes::{DataType, Schema};
use arrow::error::ArrowError;
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool};

/// Rows of a split at most.
pub(crate) const SPLIT_ROWS: usize = 100_000;

/// A guess at a value whose type does not tell its size.
const VALUE_BYTES: usize = 32;

/// About the bytes of a decoded row of these columns.
pub(crate) fn row_bytes(schema: &Schema, projection: Option<&[usize]>) -> usize {
    let read =
        schema.fields().iter().enumerate().filter(|(at, _)| projection.is_none_or(|columns| columns.contains(at)));
    read.map(|(_, field)| field.data_type().primitive_width().unwrap_or(VALUE_BYTES)).sum()
}

/// All that a pool has.
pub(crate) fn limit(pool: &dyn MemoryPool) -> usize {
    match pool.memory_limit() {
        MemoryLimit::Finite(limit) => limit,
        MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
    }
}

/// Bytes of the rows themselves, whatever else the buffers hold that they are slices of.
pub(crate) fn slice_bytes(batch: &RecordBatch) -> u64 {
    let of_column = |array: &ArrayRef| {
        let views = array.len() * size_of::<u128>();
        let own = match array.data_type() {
            DataType::Utf8View => views + array.as_string_view().total_buffer_bytes_used(),
            DataType::BinaryView => views + array.as_binary_view().total_buffer_bytes_used(),
            _ => array.to_data().get_slice_memory_size().unwrap_or(usize::MAX),
        };
        own.min(array.get_array_memory_size()) as u64
    };
    batch.columns().iter().map(of_column).sum()
}

/// A copy that holds only what its size says. A slice keeps all of a message or segment.
pub(crate) fn detached(values: &ArrayRef) -> Result<ArrayRef, ArrowError> {
    with_own_strings(take(values, &UInt32Array::from_iter_values(0..values.len() as u32), None)?)
}

/// A segment gets all buffers of nested views, and can have only 65,535.
pub(super) fn with_compact_nested(batch: RecordBatch) -> Result<RecordBatch, ArrowError> {
    if !batch.columns().iter().any(|column| column.data_type().is_nested()) {
        return Ok(batch);
    }
    let mut columns = batch.columns().to_vec();
    for column in columns.iter_mut().filter(|column| column.data_type().is_nested()) {
        if let Some(smaller) = compacted(column)? {
            *column = smaller;
        }
    }
    RecordBatch::try_new(batch.schema(), columns)
}
