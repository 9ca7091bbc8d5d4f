//! What open files cost in memory, told to the pool of the process.

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};

use super::sizes::{SPLIT_ROWS, limit, row_bytes};
use crate::error::{Error, Place, Result};

/// What a file needs for each column to be begun: the block that is filled.
const BYTES_PER_COLUMN: usize = 1 << 20;
/// What it comes to hold at most: also the block that is compressed, and 4 MiB of compressed ones that are written together.
const MOST_BYTES_PER_COLUMN: usize = 6 << 20;

/// Reserves the memory of one open file of this schema. It is given back when the reservation is dropped.
///
/// # Errors
/// [`Error::OutOfMemory`] when the pool has not as much.
pub(crate) fn reserve(pool: &Arc<dyn MemoryPool>, place: &Arc<Place>, schema: &Schema) -> Result<MemoryReservation> {
    let bytes = columns(schema).saturating_mul(BYTES_PER_COLUMN);
    let reservation = MemoryConsumer::new("cayenne writer").register(pool);
    match reservation.try_grow(bytes) {
        Ok(()) => Ok(reservation),
        Err(source) => Err(Error::OutOfMemory { place: Arc::clone(place), bytes, source: Box::new(source) }),
    }
}

/// As [`reserve`], at once for all that rewriting so many rows holds: one split of the old files, and the new file. Ending that early
/// would undo the work, so a small pool gives a quarter of itself, and keeps the rest for sorting.
pub(crate) fn reserve_rewriting(
    pool: &Arc<dyn MemoryPool>,
    place: &Arc<Place>,
    schema: &Schema,
    rows: u64,
) -> Result<MemoryReservation> {
    let reservation = reserve(pool, place, schema)?;
    let row = row_bytes(schema, None);
    let held = (rows as usize).saturating_mul(row).min(columns(schema) * MOST_BYTES_PER_COLUMN + row * SPLIT_ROWS);
    reservation.resize(held.min(limit(pool.as_ref()) / 4).max(reservation.size()));
    Ok(reservation)
}

/// Lets the reservation of a file follow the bytes that it has taken in. Answers whether there is room; if not, the file is to end.
pub(crate) fn follow(reservation: &MemoryReservation, schema: &Schema, raw_bytes: u64) -> bool {
    let held =
        usize::try_from(raw_bytes).unwrap_or(usize::MAX).min(columns(schema).saturating_mul(MOST_BYTES_PER_COLUMN));
    held <= reservation.size() || reservation.try_resize(held).is_ok()
}

fn columns(schema: &Schema) -> usize {
    schema.fields().iter().map(|field| leaves(field.data_type())).sum()
}

/// Columns that are encoded on their own.
fn leaves(data_type: &DataType) -> usize {
    match data_type {
        DataType::Struct(fields) => fields.iter().map(|field| leaves(field.data_type())).sum::<usize>().max(1),
        DataType::List(item) | DataType::LargeList(item) => 1 + leaves(item.data_type()),
        DataType::FixedSizeList(item, _) => leaves(item.data_type()),
        _ => 1,
    }
}
