//! What open files cost in memory, told to the pool of the process.

use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch};
use arrow::datatypes::{DataType, Schema};
use arrow::error::ArrowError;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};

use super::sizes::{SPLIT_ROWS, detached, limit, row_bytes};
use crate::cache::column_block::{BLOCK_ROWS, ZONE_ROWS};
use crate::error::{Error, Place, Result};

/// What a file needs for each column to be begun: the block that is filled.
const BYTES_PER_COLUMN: usize = 1 << 20;
/// The same beside its rows, if they are known to be few.
const EMPTY_BYTES_PER_COLUMN: usize = 32 << 10;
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
/// # Errors
/// [`Error::OutOfMemory`] when the pool has not as much.
pub(crate) fn reserve(pool: &Arc<dyn MemoryPool>, place: &Arc<Place>, schema: &Schema) -> Result<MemoryReservation> {
    reserve_bytes(pool, place, columns(schema).saturating_mul(BYTES_PER_COLUMN))
}

fn reserve_bytes(pool: &Arc<dyn MemoryPool>, place: &Arc<Place>, bytes: usize) -> Result<MemoryReservation> {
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
    let (row, columns) = (row_bytes(schema, None), columns(schema));
    let raw = (rows as usize).saturating_mul(row);
    // Few rows fill no block, and a wide table's small files must be merged with little memory too.
    let least = raw.saturating_add(columns * EMPTY_BYTES_PER_COLUMN).min(columns * BYTES_PER_COLUMN);
    let reservation = reserve_bytes(pool, place, least)?;
    let held = raw.min(columns * MOST_BYTES_PER_COLUMN + row * SPLIT_ROWS);
    reservation.resize(held.min(limit(pool.as_ref()) / 4).max(reservation.size()));
    Ok(reservation)
}

/// What one open file may hold.
#[derive(Clone, Copy)]
pub(crate) struct Budget {
    /// Unless its values are long: half as much again as [`open_file_bytes`].
    ordinary: usize,
    /// With long values: a quarter of the pool of queries, which feed the file and will read its zones.
    most: usize,
}

impl Budget {
    pub(crate) fn new(pool: Option<&dyn MemoryPool>, usual_bytes: usize) -> Self {
        let ordinary = usual_bytes + usual_bytes / 2;
        Self { ordinary, most: ordinary.max(pool.map_or(usize::MAX, limit) / 4) }
    }

    /// Whether a file that has taken in so much must end, however much memory is free.
    pub(crate) fn is_exceeded(self, raw_bytes: u64, rows: u64) -> bool {
        self.held(raw_bytes, rows) > self.most
    }

    /// Lets the reservation follow what the file has taken in. Answers whether there is room; if not, the file is to end.
    pub(crate) fn follow(self, reservation: &MemoryReservation, raw_bytes: u64, rows: u64) -> bool {
        let held = self.held(raw_bytes, rows).min(self.most);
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
