//! Encodes the values of a key column as 64-bit words that are equal if and only if the values are, and decodes them.
use std::sync::Arc;

use ancho_kernels::groups::NULL;
use arrow::{
    array::{Array, ArrayData, ArrayRef, AsArray, BooleanArray, make_array},
    buffer::{BooleanBuffer, Buffer, NullBuffer},
    compute::cast,
    datatypes::DataType,
};
use datafusion::error::Result;

use super::strings::Dictionary;

pub(super) struct Encoder {
    data_type: DataType,
    /// For strings.
    pub(super) dictionary: Option<Dictionary>,
}

impl Encoder {
    /// `None` for a type that has no encoding.
    pub(super) fn new(data_type: &DataType) -> Option<Self> {
        use DataType::{Boolean, Date32, Date64, Decimal128, Duration, Time32, Time64, Timestamp, Utf8, Utf8View};
        let dictionary = match data_type {
            Utf8 | Utf8View => Some(Dictionary::default()),
            Boolean | Date32 | Date64 | Time32(_) | Time64(_) | Timestamp(..) | Duration(_) | Decimal128(..) => None,
            other if other.is_integer() => None,
            _ => return None,
        };
        Some(Self { data_type: data_type.clone(), dictionary })
    }

    /// Replaces `words`, and returns whether each value has one. The word of NULL and wider decimals do not.
    pub(super) fn encode(&mut self, values: &ArrayRef, words: &mut Vec<i64>) -> Result<bool> {
        if *values.data_type() != self.data_type {
            return Ok(false);
        }
        if let Some(dictionary) = &mut self.dictionary {
            dictionary.encode(cast(values, &DataType::Utf8View)?.as_string_view(), words);
            return Ok(true);
        }
        words.clear();
        let (data, rows) = (values.to_data(), values.len());
        let width = self.data_type.primitive_width();
        match width {
            None => words.extend(values.as_boolean().values().iter().map(i64::from)),
            Some(1) => words.extend(data.buffer::<i8>(0)[..rows].iter().map(|value| i64::from(*value))),
            Some(2) => words.extend(data.buffer::<i16>(0)[..rows].iter().map(|value| i64::from(*value))),
            Some(4) => words.extend(data.buffer::<i32>(0)[..rows].iter().map(|value| i64::from(*value))),
            Some(8) => words.extend_from_slice(&data.buffer::<i64>(0)[..rows]),
            Some(_) => {
                words.extend(data.buffer::<i128>(0)[..rows].iter().map(|value| i64::try_from(*value).unwrap_or(NULL)));
            }
        }
        if let Some(nulls) = values.nulls().filter(|nulls| nulls.null_count() > 0) {
            (!nulls.inner()).set_indices().for_each(|row| words[row] = NULL);
        }
        Ok(width < Some(8) || words.iter().filter(|word| **word == NULL).count() == values.null_count())
    }

    pub(super) fn decode(&self, words: &[i64]) -> Result<ArrayRef> {
        if let Some(dictionary) = &self.dictionary {
            let strings: ArrayRef = Arc::new(dictionary.decode(words));
            return Ok(cast(&strings, &self.data_type)?);
        }
        let valid = || NullBuffer::new(BooleanBuffer::collect_bool(words.len(), |row| words[row] != NULL));
        let nulls = words.contains(&NULL).then(valid);
        let values = words.iter().map(|word| if *word == NULL { 0 } else { *word });
        let values = match self.data_type.primitive_width() {
            None => return Ok(Arc::new(BooleanArray::new(values.map(|value| value != 0).collect(), nulls))),
            Some(1) => Buffer::from_vec(values.map(|value| value as i8).collect::<Vec<_>>()),
            Some(2) => Buffer::from_vec(values.map(|value| value as i16).collect::<Vec<_>>()),
            Some(4) => Buffer::from_vec(values.map(|value| value as i32).collect::<Vec<_>>()),
            Some(8) => Buffer::from_vec(values.collect::<Vec<_>>()),
            Some(_) => Buffer::from_vec(values.map(i128::from).collect::<Vec<_>>()),
        };
        let data = ArrayData::builder(self.data_type.clone()).len(words.len()).add_buffer(values).nulls(nulls);
        Ok(make_array(data.build()?))
    }
}
