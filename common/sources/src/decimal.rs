//! Reads a decimal as a database prints it, such as `-012.50`.
use std::iter::repeat;

use ancho_core::postgres::binary::{BadValue, Decoded};
use arrow::datatypes::ArrowNativeTypeOp;

const DIGITS: BadValue = BadValue::Unrepresentable("a number with too many digits");

/// A number times 10 to the power of `scale`. With `rounds`, further places are rounded half away from zero.
pub(crate) fn parse<T>(text: &str, precision: u8, scale: i8, rounds: bool) -> Decoded<T>
where
    T: ArrowNativeTypeOp + From<i32>,
{
    let (whole, fraction) = match text.trim_start_matches('-') {
        "NaN" => return Err(BadValue::Unrepresentable("NaN")),
        "Infinity" => return Err(BadValue::Unrepresentable("an infinite number")),
        digits => digits.split_once('.').unwrap_or((digits, "")),
    };
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return Err(BadValue::Malformed);
    }
    let (whole, scale, ten) = (whole.trim_start_matches('0'), usize::from(scale.unsigned_abs()), T::from(10));
    if whole.len() + scale > usize::from(precision) {
        return Err(DIGITS);
    }
    let digits = whole.bytes().chain(fraction.bytes().chain(repeat(b'0')).take(scale));
    let mut value =
        digits.fold(T::ZERO, |sum, digit| sum.mul_wrapping(ten).add_wrapping(T::from(i32::from(digit - b'0'))));
    let rest = fraction.get(scale..).unwrap_or_default().trim_end_matches('0');
    if !rest.is_empty() && !rounds {
        return Err(BadValue::Unrepresentable("a number with too many decimal places"));
    }
    if rest >= "5" {
        value = value.add_wrapping(T::ONE);
        if value == ten.pow_wrapping(u32::from(precision)) {
            return Err(DIGITS);
        }
    }
    Ok(if text.starts_with('-') { value.neg_wrapping() } else { value })
}
