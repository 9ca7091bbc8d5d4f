//! Packs integer keys into one number per row: the key's position within the ranges of the build side's columns.
use ancho_kernels::code_index::{self, Values};
use arrow::{
    array::{Array, ArrayData, ArrayRef},
    datatypes::DataType,
};

use super::table::CHUNK_ROWS;

/// The code of a key that can match nothing. Any other code outside of [`Packing::range`] means the same.
pub(super) const NO_CODE: u64 = u64::MAX;

pub(super) struct Packing {
    columns: Vec<Column>,
    /// The codes of the build side are below this.
    pub(super) range: u64,
}

struct Column {
    min: i64,
    /// The largest value less the smallest.
    span: u64,
    stride: u64,
    /// What a NULL adds to the code.
    null: u64,
}

impl Packing {
    /// `None` if a key is no integer, or the ranges together need more than 64 bits.
    pub(super) fn of(keys: &[ArrayRef], nulls_match: bool) -> Option<Self> {
        let (mut columns, mut range) = (Vec::new(), 1_u64);
        for key in keys {
            let (min, max) = bounds(key)?;
            let span = if min <= max { max.abs_diff(min) } else { 0 };
            let has_null = nulls_match && key.null_count() > 0;
            let stride = range;
            range = range.checked_mul(span.checked_add(1 + u64::from(has_null))?)?;
            columns.push(Column { min, span, stride, null: if has_null { (span + 1) * stride } else { NO_CODE } });
        }
        Some(Self { columns, range })
    }

    /// Replaces `codes` by those of `keys`.
    pub(super) fn encode(&self, keys: &[ArrayRef], rows: usize, codes: &mut Vec<u64>, scratch: &mut Vec<i64>) {
        if let ([column], [key]) = (self.columns.as_slice(), keys)
            && column.null == NO_CODE
        {
            codes.resize(rows, 0);
            values(&key.to_data(), scratch).write_offsets(codes, column.min);
            exclude_nulls(key, codes);
            return;
        }
        codes.clear();
        codes.resize(rows, 0);
        for (column, key) in self.columns.iter().zip(keys) {
            let data = key.to_data();
            if let Some(nulls) = key.nulls().filter(|_| column.null != NO_CODE) {
                for ((code, value), valid) in codes.iter_mut().zip(widened(&data, scratch)).zip(nulls.iter()) {
                    *code = code.saturating_add(if valid { column.share(*value) } else { column.null });
                }
            } else {
                values(&data, scratch).add_offsets(codes, column.min, column.span, column.stride);
                exclude_nulls(key, codes);
            }
        }
    }
}

/// The least and the greatest value of an integer key. Without values the first exceeds the second.
pub(super) fn bounds(key: &ArrayRef) -> Option<(i64, i64)> {
    let (empty, mut scratch) = ((i64::MAX, i64::MIN), Vec::new());
    let of_chunk = |start: usize| {
        let data = key.slice(start, CHUNK_ROWS.min(key.len() - start)).to_data();
        let values = widened(&data, &mut scratch);
        match data.nulls() {
            Some(nulls) => nulls.valid_indices().map(|row| (values[row], values[row])).fold(empty, union),
            None => code_index::bounds(values),
        }
    };
    is_integer(key.data_type()).then(|| (0..key.len()).step_by(CHUNK_ROWS).map(of_chunk).fold(empty, union))
}

pub(super) fn union(one: (i64, i64), other: (i64, i64)) -> (i64, i64) {
    (one.0.min(other.0), one.1.max(other.1))
}

/// For a key whose NULLs match nothing.
pub(super) fn exclude_nulls(key: &ArrayRef, codes: &mut [u64]) {
    if let Some(nulls) = key.logical_nulls().filter(|nulls| nulls.null_count() > 0) {
        (!nulls.inner()).set_indices().for_each(|row| codes[row] = NO_CODE);
    }
}

impl Column {
    fn share(&self, value: i64) -> u64 {
        let offset = value.wrapping_sub(self.min).cast_unsigned();
        if offset <= self.span { offset * self.stride } else { NO_CODE }
    }
}

fn is_integer(data_type: &DataType) -> bool {
    use DataType::{Date32, Date64, Decimal32, Decimal64, Time32, Time64, Timestamp};
    data_type.is_integer()
        || matches!(data_type, Date32 | Date64 | Time32(_) | Time64(_) | Timestamp(..) | Decimal32(..) | Decimal64(..))
}

fn values<'a>(data: &'a ArrayData, scratch: &'a mut Vec<i64>) -> Values<'a> {
    match data.data_type().primitive_width() {
        Some(4) => Values::Narrow(&data.buffer::<i32>(0)[..data.len()]),
        _ => Values::Wide(widened(data, scratch)),
    }
}

/// Unsigned values are read as signed ones, which keeps equality.
fn widened<'a>(data: &'a ArrayData, scratch: &'a mut Vec<i64>) -> &'a [i64] {
    let rows = data.len();
    scratch.clear();
    match data.data_type().primitive_width() {
        Some(1) => scratch.extend(data.buffer::<i8>(0)[..rows].iter().map(|value| i64::from(*value))),
        Some(2) => scratch.extend(data.buffer::<i16>(0)[..rows].iter().map(|value| i64::from(*value))),
        Some(4) => scratch.extend(data.buffer::<i32>(0)[..rows].iter().map(|value| i64::from(*value))),
        _ => return &data.buffer::<i64>(0)[..rows],
    }
    scratch
}
