//! Writes single numbers and times as PostgreSQL does.
use std::{fmt::LowerExp, iter::repeat_n};

use super::binary::SECOND;
use crate::values::calendar::instants::year_month_day;

pub(super) fn integer(value: impl itoa::Integer, out: &mut Vec<u8>) {
    out.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
}

/// With at least `WIDTH` digits.
#[inline]
fn padded<const WIDTH: usize>(mut value: u64, out: &mut Vec<u8>) {
    if value >= 10_u64.pow(WIDTH as u32) {
        return integer(value, out);
    }
    let mut digits = [b'0'; WIDTH];
    for digit in digits.iter_mut().rev() {
        *digit += (value % 10) as u8;
        value /= 10;
    }
    out.extend_from_slice(&digits);
}

/// A separator and a number below 100.
#[inline]
fn pair(separator: u8, value: u64, out: &mut Vec<u8>) {
    out.extend_from_slice(&[separator, b'0' + (value / 10) as u8, b'0' + (value % 10) as u8]);
}

pub(super) fn float4(value: f32, out: &mut Vec<u8>) {
    if value == 0.0 || (1e-4..1e6).contains(&value.abs()) {
        return fixed(zmij::Buffer::new().format_finite(value), out);
    }
    scientific(value.into(), shortest(value.abs()), (value.abs().next_up() - value.abs()).into(), out);
}

pub(super) fn float8(value: f64, out: &mut Vec<u8>) {
    if value == 0.0 || (1e-4..1e15).contains(&value.abs()) {
        return fixed(zmij::Buffer::new().format_finite(value), out);
    }
    scientific(value, shortest(value.abs()), value.abs().next_up() - value.abs(), out);
}

/// With an exponent. Between two equally near numbers, only `zmij` takes the even one, as PostgreSQL does.
#[cold]
fn shortest(value: impl zmij::Float + LowerExp) -> String {
    let text = zmij::Buffer::new().format(value).to_owned();
    if text.contains('e') { text } else { format!("{value:e}") }
}

fn fixed(shortest: &str, out: &mut Vec<u8>) {
    out.extend_from_slice(shortest.strip_suffix(".0").unwrap_or(shortest).as_bytes());
}

/// `gap` is the distance to the next float.
fn scientific(value: f64, mut shortest: String, gap: f64, out: &mut Vec<u8>) {
    if value < 0.0 {
        out.push(b'-');
    }
    if !value.is_finite() {
        return out.extend_from_slice(if value.is_nan() { "NaN" } else { "Infinity" }.as_bytes());
    }
    let mut places = shortest.find('e').unwrap_or(0).saturating_sub(2);
    // The ties for which `zmij` writes no exponent.
    if (0.1..1.0).contains(&gap) {
        shortest = format!("{:.places$e}", value.abs());
    }
    // PostgreSQL prints no number that is halfway between two floats, such as 1e23.
    while gap >= 2.0 && whole(&shortest).is_some_and(|shown| shown.abs_diff(value.abs() as u128) == gap as u128 / 2) {
        places += 1;
        shortest = format!("{:.places$e}", value.abs());
    }
    let (digits, exponent) = shortest.split_once('e').unwrap_or_default();
    out.extend_from_slice(format!("{digits}e{:+03}", exponent.parse::<i32>().unwrap_or(0)).as_bytes());
}

/// The integer that a text such as `1.5e20` stands for.
fn whole(scientific: &str) -> Option<u128> {
    let (digits, exponent) = scientific.split_once('e')?;
    let zeros = exponent.parse::<u32>().ok()?.checked_sub(digits.len().saturating_sub(2) as u32)?;
    digits.replace('.', "").parse::<u128>().ok()?.checked_mul(10_u128.checked_pow(zeros)?)
}

/// A decimal, given the sign and digits of its stored integer.
pub(super) fn decimal(unscaled: &str, scale: i8, out: &mut Vec<u8>) {
    let digits = unscaled.strip_prefix('-').inspect(|_| out.push(b'-')).unwrap_or(unscaled).as_bytes();
    let places = usize::from(scale.unsigned_abs());
    if scale <= 0 {
        out.extend_from_slice(digits);
        return out.extend(repeat_n(b'0', if unscaled == "0" { 0 } else { places }));
    }
    let (whole, fraction) = digits.split_at(digits.len().saturating_sub(places));
    out.extend_from_slice(if whole.is_empty() { b"0".as_slice() } else { whole });
    out.push(b'.');
    out.extend(repeat_n(b'0', places - fraction.len()));
    out.extend_from_slice(fraction);
}

/// The binary form of the same: groups of four digits, aligned at the point.
pub(super) fn binary_decimal(unscaled: &str, scale: i8, out: &mut Vec<u8>) {
    let digits = unscaled.strip_prefix('-').unwrap_or(unscaled).as_bytes();
    // The power of ten of the first digit.
    let first = digits.len() as i16 - 1 - i16::from(scale);
    let digits = &digits[..digits.iter().rposition(|digit| *digit != b'0').map_or(0, |last| last + 1)];
    let leading = 3 - first.rem_euclid(4) as usize;
    let (groups, weight) =
        if digits.is_empty() { (0, 0) } else { ((leading + digits.len()).div_ceil(4), first.div_euclid(4)) };
    let sign = if unscaled.starts_with('-') { 0x4000 } else { 0 };
    out.extend_from_slice([groups as i16, weight, sign, i16::from(scale.max(0))].map(i16::to_be_bytes).as_flattened());
    let digit = |at: usize| digits.get(at.wrapping_sub(leading)).map_or(0, |digit| u16::from(digit - b'0'));
    for group in 0..groups {
        let value: u16 = (4 * group..4 * group + 4).fold(0, |value, at| value * 10 + digit(at));
        out.extend_from_slice(&value.to_be_bytes());
    }
}

/// The date so many days after 1970. `rest` writes what precedes the era.
pub(super) fn date(days: i64, out: &mut Vec<u8>, rest: impl FnOnce(&mut Vec<u8>)) {
    let (year, month, day) = year_month_day(days);
    padded::<4>(if year > 0 { year } else { 1 - year }.unsigned_abs(), out);
    pair(b'-', month.into(), out);
    pair(b'-', day.into(), out);
    rest(out);
    if year <= 0 {
        out.extend_from_slice(b" BC");
    }
}

pub(super) fn clock(micros: u64, out: &mut Vec<u8>) {
    let (seconds, fraction) = (micros / SECOND as u64, micros % SECOND as u64);
    padded::<2>(seconds / 3600, out);
    pair(b':', seconds / 60 % 60, out);
    pair(b':', seconds % 60, out);
    if fraction != 0 {
        out.push(b'.');
        padded::<6>(fraction, out);
        while out.pop_if(|digit| *digit == b'0').is_some() {}
    }
}

/// Seconds ahead of UTC.
pub(super) fn offset(east: i32, out: &mut Vec<u8>) {
    let seconds = u64::from(east.unsigned_abs());
    pair(if east < 0 { b'-' } else { b'+' }, seconds / 3600, out);
    if east % 3600 != 0 {
        pair(b':', seconds / 60 % 60, out);
    }
    if east % 60 != 0 {
        pair(b':', seconds % 60, out);
    }
}

/// In the style `postgres`: a positive part has a sign after a negative one.
pub(super) fn interval(months: i32, days: i32, micros: i64, out: &mut Vec<u8>) {
    let mut previous = 0;
    let begin = |previous: i32, is_negative: bool, out: &mut Vec<u8>| {
        out.extend((previous != 0).then_some(b' '));
        out.extend(if is_negative { Some(b'-') } else { (previous < 0).then_some(b'+') });
    };
    for (count, unit) in [(months / 12, " year"), (months % 12, " mon"), (days, " day")] {
        if count != 0 {
            begin(previous, count < 0, out);
            integer(count.unsigned_abs(), out);
            out.extend_from_slice(unit.as_bytes());
            out.extend((count != 1).then_some(b's'));
            previous = count;
        }
    }
    if micros != 0 || previous == 0 {
        begin(previous, micros < 0, out);
        clock(micros.unsigned_abs(), out);
    }
}
