//! How the values of each type enter sketches and samples. Stored sketches depend on these hashes.

use std::sync::Arc;

use ancho_types::{
    is_text,
    sketch::{Sketch, mix},
    string_views,
};
use arrow::array::{Array, ArrayRef, AsArray, StringArray, UInt64Array};
use arrow::buffer::NullBuffer;
use arrow::compute::{cast, take};
use arrow::datatypes::DataType;
use arrow::error::ArrowError;
use xxhash_rust::xxh64::xxh64;

/// Sampled strings are cut to this many characters.
const MAX_CHARACTERS: usize = 128;

pub(crate) fn is_supported(data_type: &DataType) -> bool {
    data_type.is_primitive() || *data_type == DataType::Boolean || is_text(data_type)
}

/// Adds the values other than NULL to a sketch.
pub(crate) fn count(sketch: &mut Sketch, array: &ArrayRef) -> Result<(), ArrowError> {
    let mut add_text = |text: &[u8]| sketch.insert(xxh64(text, 0));
    match array.data_type() {
        DataType::Utf8 => array.as_string::<i32>().iter().flatten().map(str::as_bytes).for_each(&mut add_text),
        text if is_text(text) => {
            let views = cast(array, &DataType::Utf8View)?;
            string_views::views(views.as_string_view()).for_each_distinct(&mut add_text);
        }
        DataType::Boolean => array.as_boolean().iter().flatten().for_each(|value| sketch.insert(mix(value.into()))),
        other => {
            let unsupported = || ArrowError::InvalidArgumentError(format!("values of type {other} are not counted"));
            let (data, width) = (array.to_data(), other.primitive_width().ok_or_else(unsupported)?);
            let buffer = data.buffers().first().ok_or_else(unsupported)?;
            let bytes = &buffer.as_slice()[data.offset() * width..][..data.len() * width];
            match width {
                1 => count_fixed::<1>(sketch, bytes, data.nulls()),
                2 => count_fixed::<2>(sketch, bytes, data.nulls()),
                4 => count_fixed::<4>(sketch, bytes, data.nulls()),
                8 => count_fixed::<8>(sketch, bytes, data.nulls()),
                16 => count_fixed::<16>(sketch, bytes, data.nulls()),
                32 => count_fixed::<32>(sketch, bytes, data.nulls()),
                _ => return Err(unsupported()),
            }
        }
    }
    Ok(())
}

fn count_fixed<const WIDTH: usize>(sketch: &mut Sketch, bytes: &[u8], nulls: Option<&NullBuffer>) {
    let values = bytes.as_chunks::<WIDTH>().0;
    match nulls {
        Some(nulls) => nulls.valid_indices().for_each(|row| sketch.insert(hash(&values[row]))),
        None => values.iter().for_each(|value| sketch.insert(hash(value))),
    }
}

#[inline]
fn hash<const WIDTH: usize>(value: &[u8; WIDTH]) -> u64 {
    value.chunks(8).fold(0, |hash, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        mix(hash ^ u64::from_le_bytes(word))
    })
}

/// A copy of some rows that shares no buffer with the array. Text becomes `Utf8`.
pub(crate) fn sampled(array: &ArrayRef, rows: &UInt64Array) -> Result<ArrayRef, ArrowError> {
    let taken = take(array, rows, None)?;
    if !is_text(taken.data_type()) {
        return Ok(taken);
    }
    let views = cast(&taken, &DataType::Utf8View)?;
    let mut texts: StringArray = views.as_string_view().iter().map(|text| text.map(prefix)).collect();
    texts.shrink_to_fit();
    Ok(Arc::new(texts))
}

fn prefix(text: &str) -> &str {
    if text.len() <= MAX_CHARACTERS {
        return text;
    }
    text.char_indices().nth(MAX_CHARACTERS).map_or(text, |(end, _)| &text[..end])
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;

    #[test]
    fn slices_of_every_kind_of_column_are_counted_without_their_nulls() {
        let numbers: Int64Array = (0..30).map(|value| (value % 10 != 0).then_some(value)).collect();
        let texts = cast(&numbers, &DataType::Utf8).unwrap();
        let dictionary = DataType::Dictionary(Box::new(DataType::Int32), Box::new(DataType::Utf8));
        let fixed = [DataType::Int8, DataType::Int32, DataType::Float64, DataType::Decimal128(20, 2)];
        let text = [DataType::Utf8, DataType::LargeUtf8, DataType::Utf8View, dictionary];
        for data_type in fixed.into_iter().chain(text) {
            let mut sketch = Sketch::default();
            count(&mut sketch, &cast(&texts, &data_type).unwrap().slice(5, 10)).unwrap();
            assert_eq!(sketch.estimate(), 9.0, "{data_type}");
        }
    }

    #[test]
    fn long_texts_are_cut_between_characters() {
        assert_eq!(prefix(&"ä".repeat(200)), "ä".repeat(128));
        assert_eq!(prefix(&"ä".repeat(100)), "ä".repeat(100));
    }
}
