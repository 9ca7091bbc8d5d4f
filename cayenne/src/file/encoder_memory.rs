//! What open files cost in memory, told to the pool of the process.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, Schema};
use arrow::error::ArrowError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};

use super::sizes::{SPLIT_ROWS, detached, limit, row_bytes};
use crate::cache::column_block::{BLOCK_ROWS, ZONE_ROWS};
use crate::error::{Error, Place, Result};

/// What a file needs for each column to fill a block.
const BYTES_PER_COLUMN: usize = 1 << 20;
/// What it needs for each column beside its rows.
const EMPTY_BYTES_PER_COLUMN: usize = 32 << 10;
/// A wide file begins with room for these bytes of rows, and not for a block of each column.
const INITIAL_ROW_BYTES: usize = 16 << 20;
/// What it comes to hold at most: also the block that is compressed, and 4 MiB of compressed ones that are written together.
const MOST_BYTES_PER_COLUMN: usize = 6 << 20;

/// What Vortex's writer usually holds of a column.
const USUAL_BYTES_PER_COLUMN: usize = 4 << 20;
/// Cayenne's own holds the strings of one job, and a chunk or a dictionary …
const STRING_BYTES: usize = 3 << 20;
/// … and for numbers, beside a block, these bytes of encoded chunks on average.
const ENCODED_BYTES: usize = 640 << 10;

/// The memory that an open file of this schema usually holds.
#[must_use]
pub fn open_file_bytes(schema: &Schema, has_default_encoding: bool) -> usize {
    let of_column = |data_type: &DataType| match data_type.primitive_width() {
        Some(width) if has_default_encoding => BLOCK_ROWS * width + ENCODED_BYTES,
        None if has_default_encoding && data_type.is_string() => STRING_BYTES,
        None if *data_type == DataType::Boolean => BYTES_PER_COLUMN,
        _ => leaves(data_type) * USUAL_BYTES_PER_COLUMN,
    };
    schema.fields().iter().map(|field| of_column(field.data_type())).sum()
}

/// Booleans wait until millions fill a chunk. As slices of received messages, they would keep all other columns too.
pub(super) fn with_own_booleans(batch: RecordBatch) -> std::result::Result<RecordBatch, ArrowError> {
    let is_boolean = |column: &ArrayRef| *column.data_type() == DataType::Boolean;
    if !batch.columns().iter().any(is_boolean) {
        return Ok(batch);
    }
    let own = |column: &ArrayRef| if is_boolean(column) { detached(column) } else { Ok(Arc::clone(column)) };
    RecordBatch::try_new(batch.schema(), batch.columns().iter().map(own).collect::<std::result::Result<_, _>>()?)
}

/// Reserves the memory of one open file of this schema. It is given back when the reservation is dropped.
///
/// If the pool has no room for rows, the file begins without any, and ends as soon as it [cannot grow](Budget::follow).
///
/// # Errors
/// [`Error::OutOfMemory`] when the pool has not even that much, [`Error::PoolTooSmall`] if it never will.
pub(crate) fn reserve(pool: &Arc<dyn MemoryPool>, place: &Arc<Place>, schema: &Schema) -> Result<MemoryReservation> {
    let columns = columns(schema);
    reserve_bytes(pool, place, columns, initial_bytes(columns))
        .or_else(|_| reserve_bytes(pool, place, columns, columns * EMPTY_BYTES_PER_COLUMN))
}

/// Reserves at once the least that a file of so many rows needs.
pub(crate) fn reserve_rows(
    pool: &Arc<dyn MemoryPool>,
    place: &Arc<Place>,
    schema: &Schema,
    rows: u64,
) -> Result<MemoryReservation> {
    let (raw, columns) = ((rows as usize).saturating_mul(row_bytes(schema, None)), columns(schema));
    let least = raw.saturating_add(columns * EMPTY_BYTES_PER_COLUMN).min(columns * BYTES_PER_COLUMN);
    reserve_bytes(pool, place, columns, least.min(file_limit(pool.as_ref(), schema)))
}

/// As [`reserve_rows`], for all that rewriting so many rows holds: one split of the old files, and the new file. Ending that early
/// would undo the work, so a small pool gives a quarter of itself, and keeps the rest for sorting.
pub(crate) fn reserve_rewriting(
    pool: &Arc<dyn MemoryPool>,
    place: &Arc<Place>,
    schema: &Schema,
    rows: u64,
) -> Result<MemoryReservation> {
    let (reservation, row) = (reserve_rows(pool, place, schema, rows)?, row_bytes(schema, None));
    let held = (rows as usize).saturating_mul(row).min(columns(schema) * MOST_BYTES_PER_COLUMN + row * SPLIT_ROWS);
    reservation.resize(held.min(limit(pool.as_ref()) / 4).max(reservation.size()));
    Ok(reservation)
}

fn reserve_bytes(
    pool: &Arc<dyn MemoryPool>,
    place: &Arc<Place>,
    columns: usize,
    bytes: usize,
) -> Result<MemoryReservation> {
    let (reservation, limit) = (MemoryConsumer::new("cayenne writer").register(pool), limit(pool.as_ref()));
    match reservation.try_grow(bytes) {
        Ok(()) => Ok(reservation),
        Err(_) if bytes > limit => Err(Error::PoolTooSmall { place: Arc::clone(place), columns, bytes, limit }),
        Err(source) => Err(Error::OutOfMemory { place: Arc::clone(place), bytes, source: Box::new(source) }),
    }
}

fn initial_bytes(columns: usize) -> usize {
    (columns * BYTES_PER_COLUMN).min(columns * EMPTY_BYTES_PER_COLUMN + INITIAL_ROW_BYTES)
}

/// The most that a file may take of a pool. That costs files their size, so it holds only if the pool has no room for a block
/// of each column. Then it is half: whoever reads or sorts the rows needs the rest.
pub(crate) fn file_limit(pool: &dyn MemoryPool, schema: &Schema) -> usize {
    let (columns, all) = (columns(schema), limit(pool));
    let initial = initial_bytes(columns);
    if columns * BYTES_PER_COLUMN > all.max(initial) { initial.max(all / 2) } else { usize::MAX }
}

/// What one open file may hold.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    /// Without any rows. The others are for rows alone.
    empty: usize,
    /// Unless its values are long: half as much again as [`open_file_bytes`].
    ordinary: usize,
    /// With long values: a quarter of the pool of queries, which feed the file and will read its zones. Always within [`file_limit`].
    most: usize,
}

impl Budget {
    pub(crate) fn new(pool: Option<&dyn MemoryPool>, schema: &Schema, usual_bytes: usize, file_limit: usize) -> Self {
        let (empty, ordinary) = (columns(schema) * EMPTY_BYTES_PER_COLUMN, usual_bytes + usual_bytes / 2);
        let most = ordinary.max(pool.map_or(usize::MAX, limit) / 4).min(file_limit.saturating_sub(empty));
        Self { empty, ordinary, most }
    }

    /// Whether a file that has taken in so much must end, however much memory is free.
    pub(crate) fn is_exceeded(self, raw_bytes: u64, rows: u64) -> bool {
        self.held(raw_bytes, rows) > self.most
    }

    /// Lets the reservation follow what the file has taken in. Answers whether there is room; if not, the file is to end.
    pub(crate) fn follow(self, reservation: &MemoryReservation, raw_bytes: u64, rows: u64) -> bool {
        let held = self.empty + self.held(raw_bytes, rows).min(self.most);
        held <= reservation.size() || reservation.try_resize(held).is_ok()
    }

    fn held(self, raw_bytes: u64, rows: u64) -> usize {
        let raw = usize::try_from(raw_bytes).unwrap_or(usize::MAX);
        // However long its values are, a zone is collected whole, and copied as it is encoded.
        let zone = raw.min(raw / rows.max(1) as usize * ZONE_ROWS);
        raw.min(self.ordinary).max(zone.saturating_mul(2))
    }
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

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;
    use datafusion::execution::memory_pool::GreedyMemoryPool;

    use super::*;

    #[test]
    fn files_are_smaller_only_if_the_pool_has_no_room_for_their_blocks() {
        let schema = Schema::new(vec![Field::new("a", DataType::Int64, true); 105]);
        assert_eq!(file_limit(&GreedyMemoryPool::new(105 << 20), &schema), usize::MAX);
        assert_eq!(file_limit(&GreedyMemoryPool::new(100 << 20), &schema), 50 << 20);
    }
}
