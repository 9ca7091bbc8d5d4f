//! Single values: partition values, bounds and the literals of filters.
use ancho_core::error::{Error, Result};
use arrow::{
    array::ArrayRef,
    compute::{CastOptions, cast_with_options},
    datatypes::DataType,
};
use datafusion::common::ScalarValue;
use serde::{Deserialize, Serialize};

/// A value that is not NULL. Its column has the type.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Value {
    /// Integers, booleans, unscaled decimals, days and microseconds.
    Number(i128),
    Text(String),
    Bytes(Vec<u8>),
    /// The bits of an `f64`, because JSON has no NaN. Their order means nothing.
    Float(u64),
}

impl Value {
    /// An array that has this value in every row.
    pub fn repeat(&self, data_type: &DataType, rows: usize) -> Result<ArrayRef> {
        let unfit = || Error::invalid(format!("the partition value {self:?} is not of type {data_type}"));
        let scalar = match (self, data_type) {
            (Self::Number(number), DataType::Decimal128(precision, scale)) => {
                ScalarValue::Decimal128(Some(*number), *precision, *scale)
            }
            (Self::Number(number), DataType::Date32) => {
                ScalarValue::Date32(Some(i32::try_from(*number).map_err(|_| unfit())?))
            }
            (Self::Number(number), _) => ScalarValue::Int64(Some(i64::try_from(*number).map_err(|_| unfit())?)),
            (Self::Text(text), _) => ScalarValue::Utf8View(Some(text.clone())),
            (Self::Bytes(bytes), _) => ScalarValue::Binary(Some(bytes.clone())),
            (Self::Float(bits), _) => ScalarValue::Float64(Some(f64::from_bits(*bits))),
        };
        let options = CastOptions { safe: false, ..CastOptions::default() };
        cast_with_options(&scalar.to_array_of_size(rows)?, data_type, &options).map_err(|_| unfit())
    }
}
