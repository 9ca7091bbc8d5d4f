//! `width_bucket(value, low, high, count)`, which is exact unless an argument is a float, and `width_bucket(value, bounds)`.
use std::sync::Arc;

use ancho_core::schema::item_of;
use arrow::{
    array::{Array, ArrayRef, AsArray, Int32Array, make_comparator},
    compute::SortOptions,
    datatypes::{DataType, Decimal128Type, Float64Type, i256},
};
use datafusion::{
    common::Result,
    logical_expr::{ScalarUDF, type_coercion::binary::comparison_coercion},
};

use super::{
    row::map_rows,
    scalar::{
        Scalar,
        Takes::{Any, Integer},
        bad_argument, strict_cast,
    },
};

pub(super) fn function() -> Arc<ScalarUDF> {
    Scalar::new("width_bucket", &[Any, Any, Any, Integer], DataType::Int32, run).optional(2).function()
}

fn run(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    if arguments.len() < 4 {
        return among_bounds(arguments, rows);
    }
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

/// How many of the ascending bounds the value reaches.
fn among_bounds(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let own = arguments[0].data_type();
    let item = item_of(arguments[1].data_type()).map(|item| item.data_type());
    let common = item.filter(|item| arguments.len() == 2 && !item.is_nested()).and_then(|item| match item {
        // A string literal has no type of its own.
        _ if own.is_string() && !item.is_null() => Some(item.clone()),
        _ if own.is_floating() || item.is_floating() => Some(DataType::Float64),
        _ => comparison_coercion(own, item),
    });
    let message = "width_bucket takes a value and an array of such values, or a number, two bounds and a count";
    let common = common.ok_or_else(|| bad_argument(message.to_owned()))?;
    let lists = strict_cast(&arguments[1], &DataType::new_list(common.clone(), true))?;
    let lists = lists.as_list::<i32>();
    let [values, bounds] = [&strict_cast(&arguments[0], &common)?, lists.values()].map(canonical);
    let compare = make_comparator(bounds.as_ref(), values.as_ref(), SortOptions::default())?;
    map_rows::<Int32Array, i32>(arguments, rows, |row| {
        let places = lists.value_offsets()[row.index] as usize..lists.value_offsets()[row.index + 1] as usize;
        if places.clone().any(|at| bounds.is_null(at)) {
            return Err(bad_argument("a bound of width_bucket is NULL".to_owned()));
        }
        Ok(Some(places.take_while(|at| compare(*at, row.index).is_le()).count() as i32))
    })
}

/// Arrow's order tells zeros and NaNs apart by their signs.
fn canonical(values: &ArrayRef) -> ArrayRef {
    let Some(floats) = values.as_primitive_opt::<Float64Type>() else { return Arc::clone(values) };
    Arc::new(floats.unary::<_, Float64Type>(|x| if x.is_nan() { f64::NAN } else { x + 0.0 }))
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
