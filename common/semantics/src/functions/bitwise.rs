//! Trino's functions on the bits of integers.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, Int64Array},
    datatypes::DataType::{self, Int64},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    row::map_rows,
    scalar::{
        Run, Scalar,
        Takes::{Integer, Signed},
        bad_argument, strict_cast,
    },
};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let shift = |name: &'static str, run: Run| {
        Scalar::new(name, &[Signed, Integer], Int64, run)
            .returning(|given: &[DataType]| Ok(given.first().cloned().unwrap_or(Int64)))
    };
    let all = [
        Scalar::new("bitwise_and", &[Integer, Integer], Int64, |a, n| combined(a, n, |x, y| x & y)),
        Scalar::new("bitwise_or", &[Integer, Integer], Int64, |a, n| combined(a, n, |x, y| x | y)),
        Scalar::new("bitwise_xor", &[Integer, Integer], Int64, |a, n| combined(a, n, |x, y| x ^ y)),
        Scalar::new("bitwise_not", &[Integer], Int64, |a, n| combined(a, n, |x, _| !x)),
        shift("bitwise_left_shift", |a, n| shifted(a, n, |bits, by| bits.checked_shl(by).unwrap_or(0))),
        shift("bitwise_right_shift", |a, n| {
            shifted(a, n, |bits, by| bits.cast_unsigned().checked_shr(by).unwrap_or(0).cast_signed())
        }),
        shift("bitwise_right_shift_arithmetic", |a, n| shifted(a, n, |bits, by| bits >> by.min(63))),
    ];
    all.map(Scalar::function).into()
}

fn combined(arguments: &[ArrayRef], rows: usize, combine: fn(i64, i64) -> i64) -> Result<ArrayRef> {
    map_rows::<Int64Array, i64>(arguments, rows, |row| Ok(Some(combine(row.integer(0, 0), row.integer(1, 0)))))
}

/// `shift` gets the value in the highest of 64 bits, so that it works on every width.
fn shifted(arguments: &[ArrayRef], rows: usize, shift: fn(i64, u32) -> i64) -> Result<ArrayRef> {
    let own = arguments[0].data_type();
    let unused = 64 - 8 * own.primitive_width().unwrap_or(8);
    let wide = [strict_cast(&arguments[0], &Int64)?, Arc::clone(&arguments[1])];
    let results = map_rows::<Int64Array, i64>(&wide, rows, |row| {
        let by = u32::try_from(row.integer(1, 0).clamp(-1, 64));
        let by = by.map_err(|_| bad_argument("a number of bits to shift by cannot be negative".to_owned()))?;
        Ok(Some(shift(row.integer(0, 0) << unused, by) >> unused))
    })?;
    strict_cast(&results, own)
}
