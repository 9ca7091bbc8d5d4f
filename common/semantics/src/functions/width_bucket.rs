//! `width_bucket(value, low, high, count)`, which is exact unless an argument is a float.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, Int32Array},
    datatypes::{DataType, Decimal128Type, i256},
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    row::map_rows,
    scalar::{
        Scalar,
        Takes::{Any, Integer},
        bad_argument, strict_cast,
    },
};

pub(super) fn function() -> Arc<ScalarUDF> {
    Scalar::new("width_bucket", &[Any, Any, Any, Integer], DataType::Int32, run).function()
}

fn run(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let scale = arguments.iter().try_fold(0_i8, |most, argument| match argument.data_type() {
        DataType::Decimal128(_, scale) | DataType::Decimal256(_, scale) => Some(most.max(*scale)),
        other => other.is_integer().then_some(most),
    });
    let common = scale.map_or(DataType::Float64, |scale| DataType::Decimal128(38, scale));
    let mut numbers = arguments[..3].iter().map(|a| strict_cast(a, &common)).collect::<Result<Vec<_>>>()?;
    numbers.push(Arc::clone(&arguments[3]));
    map_rows::<Int32Array, i32>(&numbers, rows, |row| {
        let count = i32::try_from(row.integer(3, 0)).ok().filter(|count| (1..i32::MAX).contains(count));
        let exact = |at: usize| i256::from_i128(numbers[at].as_primitive::<Decimal128Type>().value(row.index));
        let bucket = count.and_then(|count| match scale {
            Some(_) => of_decimals([0, 1, 2].map(exact), count),
            None => of_doubles([0, 1, 2].map(|at| row.double(at)), count),
        });
        let message = "width_bucket takes a number, two different finite bounds and a positive count";
        bucket.map(Some).ok_or_else(|| bad_argument(message.to_owned()))
    })
}

fn of_decimals([value, low, high]: [i256; 3], count: i32) -> Option<i32> {
    let (offset, width) = if low < high { (value - low, high - low) } else { (low - value, low - high) };
    let full = (offset.min(width) * i256::from(count)).checked_div(width)?;
    Some(if offset.is_negative() { 0 } else { full.as_i128() as i32 + 1 })
}

fn of_doubles([value, low, high]: [f64; 3], count: i32) -> Option<i32> {
    let (offset, width) = if low < high { (value - low, high - low) } else { (low - value, low - high) };
    let full = if offset >= width { count } else { ((f64::from(count) * offset / width) as i32).min(count - 1) };
    (width.is_finite() && width > 0.0 && !value.is_nan()).then_some(if offset < 0.0 { 0 } else { full + 1 })
}
