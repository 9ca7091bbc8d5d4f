//! Arithmetic without a check per row, for batches whose values are too small to overflow.
//!
//! The values under NULL slots are inspected like any others. A large one only sends its batch to the checked kernel,
//! which skips it.
pub(super) use ancho_kernels::arithmetic::fit_64_bits;
use ancho_kernels::arithmetic::{bits_of_32, bits_of_64};
use arrow::{
    array::{Array, AsArray, Decimal128Array},
    buffer::NullBuffer,
    datatypes::{DataType, Decimal128Type, Int32Type, Int64Type},
};
use datafusion::{
    common::ScalarValue,
    logical_expr::{ColumnarValue, Operator},
};

use super::decimals::scale;

/// Rows that are inspected and then computed while they are in the first-level cache.
const CHUNK_ROWS: usize = 512;

/// Zero if and only if the value fits an `i64`.
#[inline]
pub(super) fn excess_bits(value: i128) -> u64 {
    ((value >> 64) as u64).wrapping_add((value as u64) >> 63)
}

/// `left op right` as Arrow computes it, if the operands are `Decimal128` whose values all fit 64 bits.
pub(super) fn decimals(
    op: Operator,
    left: &ColumnarValue,
    right: &ColumnarValue,
    result: &DataType,
) -> Option<Decimal128Array> {
    let (left_scale, right_scale) = (scale(&left.data_type()), scale(&right.data_type()));
    let (left, right, result_scale) = (Operand::of(left)?, Operand::of(right)?, scale(result));
    let same_scales = left_scale == result_scale && right_scale == result_scale;
    let values = match op {
        Operator::Multiply if result_scale == left_scale + right_scale => combine(left, right, product),
        Operator::Plus if same_scales => combine(left, right, |a, b| i128::from(a) + i128::from(b)),
        Operator::Minus if same_scales => combine(left, right, |a, b| i128::from(a) - i128::from(b)),
        Operator::Plus | Operator::Minus if result_scale == left_scale.max(right_scale) => {
            let factor = |scale: i32| 10_i64.checked_pow(result_scale.abs_diff(scale));
            let sign = if op == Operator::Minus { -1 } else { 1 };
            let (left_factor, right_factor) = (factor(left_scale)?, sign * factor(right_scale)?);
            // Each product is below 2^123. That of a constant is loop-invariant.
            combine(left, right, move |a, b| product(a, left_factor).wrapping_add(product(b, right_factor)))
        }
        _ => None,
    };
    Some(values?.with_data_type(result.clone()))
}

/// One machine instruction, which cannot overflow.
#[inline]
fn product(a: i64, b: i64) -> i128 {
    i128::from(a).wrapping_mul(i128::from(b))
}

#[derive(Clone, Copy)]
enum Operand<'a> {
    Column(&'a Decimal128Array),
    Constant(i64),
}

impl<'a> Operand<'a> {
    fn of(value: &'a ColumnarValue) -> Option<Self> {
        match value {
            ColumnarValue::Array(array) => array.as_primitive_opt::<Decimal128Type>().map(Self::Column),
            ColumnarValue::Scalar(ScalarValue::Decimal128(Some(value), ..)) => {
                i64::try_from(*value).ok().map(Self::Constant)
            }
            ColumnarValue::Scalar(_) => None,
        }
    }
}

fn combine(left: Operand<'_>, right: Operand<'_>, op: impl Fn(i64, i64) -> i128 + Copy) -> Option<Decimal128Array> {
    match (left, right) {
        (Operand::Column(a), Operand::Constant(b)) => unary(a, move |a| op(a, b)),
        (Operand::Constant(a), Operand::Column(b)) => unary(b, move |b| op(a, b)),
        (Operand::Column(a), Operand::Column(b)) if a.len() == b.len() => binary(a, b, op),
        _ => None,
    }
}

fn unary(column: &Decimal128Array, op: impl Fn(i64) -> i128 + Copy) -> Option<Decimal128Array> {
    let mut results: Vec<i128> = Vec::with_capacity(column.len());
    for chunk in column.values().chunks(CHUNK_ROWS) {
        if !fit_64_bits(chunk) {
            return None;
        }
        results.extend(chunk.iter().map(move |value| op(*value as i64)));
    }
    Some(Decimal128Array::new(results.into(), column.nulls().cloned()))
}

fn binary(
    left: &Decimal128Array,
    right: &Decimal128Array,
    op: impl Fn(i64, i64) -> i128 + Copy,
) -> Option<Decimal128Array> {
    let mut results: Vec<i128> = Vec::with_capacity(left.len());
    for (a, b) in left.values().chunks(CHUNK_ROWS).zip(right.values().chunks(CHUNK_ROWS)) {
        if !fit_64_bits(a) || !fit_64_bits(b) {
            return None;
        }
        results.extend(a.iter().zip(b).map(move |(a, b)| op(*a as i64, *b as i64)));
    }
    Some(Decimal128Array::new(results.into(), NullBuffer::union(left.nulls(), right.nulls())))
}

/// Whether the values of two `Int32` or two `Int64` operands are so small that `op` cannot overflow.
pub(super) fn integers_cannot_overflow(op: Operator, left: &ColumnarValue, right: &ColumnarValue) -> bool {
    let width = match (left.data_type(), right.data_type()) {
        (DataType::Int32, DataType::Int32) => i32::BITS,
        (DataType::Int64, DataType::Int64) => i64::BITS,
        _ => return false,
    };
    let (Some(a), Some(b)) = (magnitude_bits(left), magnitude_bits(right)) else { return false };
    let result = match op {
        Operator::Plus | Operator::Minus => a.max(b) + 1,
        Operator::Multiply => a + b,
        _ => return false,
    };
    result < width - 1
}

/// The least `n` for which all values are in `-2^n..2^n`.
fn magnitude_bits(operand: &ColumnarValue) -> Option<u32> {
    match operand {
        ColumnarValue::Scalar(ScalarValue::Int32(Some(value))) => Some(bits_of_32(&[*value])),
        ColumnarValue::Scalar(ScalarValue::Int64(Some(value))) => Some(bits_of_64(&[*value])),
        ColumnarValue::Scalar(_) => None,
        ColumnarValue::Array(array) => match array.data_type() {
            DataType::Int32 => Some(bits_of_32(&array.as_primitive::<Int32Type>().values()[..])),
            DataType::Int64 => Some(bits_of_64(&array.as_primitive::<Int64Type>().values()[..])),
            _ => None,
        },
    }
}
