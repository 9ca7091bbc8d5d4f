//! The functions that compute the hidden columns of an incremental materialized view, and its averages from them.
use std::sync::Arc;

use ancho_core::partition::hash::{hashes, is_hashable};
use arrow::{
    array::{Array, ArrayRef, AsArray, Int64Array},
    datatypes::{DataType, Decimal256Type, Float64Type},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use xxhash_rust::xxh64::xxh64;

use super::scalar::{Scalar, Takes, strict_cast};
use crate::exact::average::averages;

/// The version of the buckets' hash that [`row_hash`] builds on.
const HASH_VERSION: u32 = 1;

/// A hash of its arguments, never NULL. Views store it, so what it computes must not change.
#[must_use]
pub fn row_hash() -> Arc<ScalarUDF> {
    Scalar::new("ancho_row_hash", &[Takes::AsGiven], DataType::Int64, hash_rows).variadic().function()
}

/// Takes a count, a decimal total and a value of the result's type. Returns what `avg` does.
#[must_use]
pub fn average() -> Arc<ScalarUDF> {
    Scalar::new("ancho_average", &[Takes::Integer, Takes::AsGiven, Takes::AsGiven], DataType::Null, divide)
        .returning(|given| Ok(given.last().cloned().unwrap_or(DataType::Null)))
        .function()
}

/// Whether [`row_hash`] tells the values of a type apart. It ignores the others.
#[must_use]
pub fn is_hashed(data_type: &DataType) -> bool {
    is_hashable(data_type) || data_type.is_floating() || matches!(data_type, DataType::Decimal256(..))
}

fn hash_rows(columns: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut combined = vec![0_u64; rows];
    for column in columns.iter().filter(|column| is_hashed(column.data_type())) {
        for (all, own) in combined.iter_mut().zip(hash_values(column)?) {
            *all = xxh64(&own.unwrap_or(0).to_le_bytes(), *all);
        }
    }
    Ok(Arc::new(Int64Array::from_iter_values(combined.into_iter().map(u64::cast_signed))))
}

fn hash_values(column: &ArrayRef) -> Result<Vec<Option<u64>>> {
    if let Some(decimals) = column.as_primitive_opt::<Decimal256Type>() {
        return Ok(decimals.iter().map(|value| value.map(|value| xxh64(&value.to_le_bytes(), 0))).collect());
    }
    if !column.data_type().is_floating() {
        return Ok(hashes(HASH_VERSION, column)?);
    }
    // Both zeros are one group, and so are all NaNs.
    let bits = |value: f64| if value.is_nan() { u64::MAX } else { (value + 0.0).to_bits() };
    let doubles = strict_cast(column, &DataType::Float64)?;
    Ok(doubles.as_primitive::<Float64Type>().iter().map(|value| value.map(bits)).collect())
}

fn divide(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let counts = strict_cast(&arguments[0], &DataType::UInt64)?;
    averages(&[counts, Arc::clone(&arguments[1])], arguments[2].data_type())
}

#[cfg(test)]
mod tests {
    use arrow::array::{Float64Array, StringArray, StringViewArray};

    use super::*;

    #[test]
    fn equal_keys_hash_alike() {
        let hash = |column: ArrayRef| hash_rows(&[column], 3).unwrap();
        assert_eq!(
            &hash(Arc::new(Float64Array::from(vec![Some(0.0), Some(f64::NAN), None]))),
            &hash(Arc::new(Float64Array::from(vec![Some(-0.0), Some(-f64::NAN), None])))
        );
        let texts = vec![Some("a"), Some("b"), None];
        assert_eq!(&hash(Arc::new(StringArray::from(texts.clone()))), &hash(Arc::new(StringViewArray::from(texts))));
    }
}
