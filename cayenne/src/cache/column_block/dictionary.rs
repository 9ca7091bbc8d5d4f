//! The values that the codes of one or more chunks stand for. Many strings stay compressed while few rows need them.

use std::sync::Arc;

use ancho_kernels::integers::{Integers, Selection};
use arrow::array::{Array, ArrayRef, AsArray, StringViewArray, UInt32Array, new_null_array};
use arrow::buffer::NullBuffer;
use arrow::compute::{kernels, take};
use arrow::datatypes::DataType;
use datafusion::error::Result;
use parking_lot::Mutex;

use super::chunk::{Chunk, compacted, integers_of, valid_of};

/// A batch shares its dictionary's text if that is at most so many bytes for each of its rows.
const SHARED_BYTES_PER_ROW: usize = 256;
/// Decoding one row's string takes about as long as decoding so many in order.
const VALUES_PER_ROW: usize = 4;
/// Copies of values up to this length fit a batch, however often they repeat.
const SHORT_BYTES: i64 = 256;

enum Values {
    Decoded(ArrayRef),
    /// With the number of rows that were decoded from it.
    Compressed(Arc<Chunk>, usize),
}

/// See the module.
pub(crate) struct Dictionary {
    pub(crate) data_type: DataType,
    pub(crate) len: usize,
    pub(super) integers: Option<Arc<[i64]>>,
    /// A bit for each value, if one is NULL.
    pub(super) valid: Option<Vec<u64>>,
    /// The mean size of a decoded value.
    value_bytes: usize,
    /// See [`copied_lengths`].
    lengths: Option<Arc<[i64]>>,
    values: Mutex<Values>,
    bytes: usize,
}

impl Dictionary {
    pub(super) fn of(values: ArrayRef) -> Self {
        let len = values.len();
        let integers = integers_of(&values).map(|(all, _)| all.values(&Selection::Range(0..len)));
        let lengths = copied_lengths(values.data_type(), len, &|| {
            Some(integers_of(&kernels::length::length(values.as_ref()).ok()?)?.0)
        });
        let tables = usize::from(integers.is_some()) + usize::from(lengths.is_some());
        Self {
            data_type: values.data_type().clone(),
            len,
            bytes: values.get_array_memory_size() + tables * 8 * len,
            integers: integers.map(Arc::from),
            valid: valid_of(&values),
            value_bytes: values.get_buffer_memory_size() / len.max(1),
            lengths,
            values: Mutex::new(Values::Decoded(values)),
        }
    }

    /// Of at most [`BLOCK_ROWS`](super::BLOCK_ROWS) compressed strings.
    pub(super) fn of_text(text: Chunk) -> Self {
        let lengths = copied_lengths(&text.data_type, text.len(), &|| text.text_lengths().cloned());
        Self {
            data_type: text.data_type.clone(),
            len: text.len(),
            bytes: text.bytes().max(text.row_bytes() * text.len()) + lengths.as_ref().map_or(0, |all| 8 * all.len()),
            integers: None,
            valid: text.valid.clone(),
            value_bytes: text.row_bytes(),
            lengths,
            values: Mutex::new(Values::Compressed(Arc::new(text), 0)),
        }
    }

    pub(super) fn is_one_null(&self) -> bool {
        self.len == 1 && self.valid.is_some()
    }

    /// The size of the larger form, since the cache weighs it only once.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The mean size of the decoded rows that have these codes. Most of them may have the one long value.
    pub(super) fn row_bytes(&self, codes: &Integers, rows: usize) -> usize {
        let Some(lengths) = &self.lengths else { return self.value_bytes };
        let copied: i64 = codes.clone().looked_up(Arc::clone(lengths)).values(&Selection::Range(0..rows)).iter().sum();
        self.value_bytes.max(copied as usize / rows.max(1))
    }

    /// Decodes them for good.
    pub(crate) fn values(&self) -> Result<ArrayRef> {
        let mut values = self.values.lock();
        let decoded = match &*values {
            Values::Decoded(decoded) => return Ok(Arc::clone(decoded)),
            Values::Compressed(text, _) => text.gather(&Selection::Range(0..self.len))?,
        };
        *values = Values::Decoded(Arc::clone(&decoded));
        Ok(decoded)
    }

    /// The compressed strings, until these and earlier rows cost as much as decoding all.
    pub(super) fn compressed_for(&self, rows: usize) -> Option<Arc<Chunk>> {
        let mut values = self.values.lock();
        let Values::Compressed(text, decoded) = &mut *values else { return None };
        *decoded += rows;
        (*decoded * VALUES_PER_ROW < self.len).then(|| Arc::clone(text))
    }

    #[expect(unsafe_code, reason = "validating would read every string again")]
    pub(super) fn gather(&self, codes: &Integers, rows: &Selection<'_>, nulls: Option<NullBuffer>) -> Result<ArrayRef> {
        let Some(last) = self.len.checked_sub(1) else { return Ok(new_null_array(&self.data_type, rows.count())) };
        let places = || codes.values(rows).into_iter().map(move |code| (code as usize).min(last));
        if let Some(text) = self.compressed_for(rows.count()) {
            let places: Vec<u16> = places().map(|place| place as u16).collect();
            let places = Selection::Listed(&places, 0);
            // Each row gets a copy of its string, and a long one may repeat.
            let copied: i64 = text.text_lengths().map_or(0, |lengths| lengths.values(&places).iter().sum());
            if copied as usize <= self.bytes {
                return text.gather_text(&places, nulls);
            }
        }
        let all = self.values()?;
        let values: ArrayRef = if let Some(strings) = all.as_string_view_opt() {
            let (known, buffers, _) = strings.clone().into_parts();
            let mut views = Vec::with_capacity(rows.count());
            codes.append_views(rows, &known, &mut views);
            // SAFETY: each view is a copy from a valid array with these buffers, and `nulls` has the same rows.
            Arc::new(unsafe { StringViewArray::new_unchecked(views.into(), buffers, nulls) })
        } else {
            take(&all, &UInt32Array::new(places().map(|place| place as u32).collect(), nulls), None)?
        };
        let is_shared = all.get_buffer_memory_size() <= SHARED_BYTES_PER_ROW * rows.count();
        Ok(if is_shared { values } else { compacted(values) })
    }
}

/// The length of each value, if one is long and the type has no views, so that each row gets a copy.
fn copied_lengths(data_type: &DataType, len: usize, lengths: &dyn Fn() -> Option<Integers>) -> Option<Arc<[i64]>> {
    matches!(data_type, DataType::Utf8 | DataType::LargeUtf8 | DataType::Binary | DataType::LargeBinary)
        .then_some(())?;
    let lengths = lengths()?.values(&Selection::Range(0..len));
    lengths.iter().any(|length| *length > SHORT_BYTES).then(|| Arc::from(lengths))
}
