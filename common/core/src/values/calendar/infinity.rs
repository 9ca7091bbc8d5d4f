//! Infinite dates and timestamps, and the error of what cannot compute with them.
pub use ancho_types::infinity::{around, cast, formatter, is_infinite, occurs_in, of, parse, signs, text, without};
use arrow::{array::Array, datatypes::DataType};

use crate::runtime::error::{Condition, Error, Result};

/// Fails if one of the values is infinite.
pub fn refuse(values: &dyn Array) -> Result<()> {
    if occurs_in(values) {
        let message = "cannot compute this from an infinite date or timestamp; exclude those with isfinite()";
        return Err(Error::out_of_range(message).with(Condition::DateTimeOverflow));
    }
    Ok(())
}

/// Whether a bound in the statistics of a column is infinite.
pub fn is_bound(bound: Option<&str>, data_type: &DataType) -> bool {
    of(data_type).and(bound).and_then(|text| text.parse().ok()).is_some_and(|ticks| is_infinite(ticks, data_type))
}
