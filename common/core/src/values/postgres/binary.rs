//! Reads the binary forms of single values. Those without an Arrow type become the text that the server prints.
use std::{
    fmt::{self, Write},
    net::{Ipv4Addr, Ipv6Addr},
};

use arrow::datatypes::ArrowNativeTypeOp;
use uuid::Uuid;

/// From 1970-01-01 to 2000-01-01, where the server counts from.
pub(super) const EPOCH_DAYS: i32 = 10_957;
pub(super) const SECOND: i64 = 1_000_000;
pub(super) const DAY: i64 = 86_400 * SECOND;

/// Why a value cannot be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BadValue {
    /// The bytes are not of the expected format.
    Malformed,
    /// The Arrow type has no such value, which the text describes.
    Unrepresentable(&'static str),
}

impl From<fmt::Error> for BadValue {
    fn from(_: fmt::Error) -> Self {
        Self::Malformed
    }
}

pub type Decoded<T> = Result<T, BadValue>;

/// Takes `N` bytes off the front.
#[inline]
pub fn take<const N: usize>(bytes: &mut &[u8]) -> Decoded<[u8; N]> {
    let (first, rest) = bytes.split_first_chunk::<N>().ok_or(BadValue::Malformed)?;
    *bytes = rest;
    Ok(*first)
}

/// Takes a value with a length prefix off the front; `None` is NULL.
#[inline]
pub fn take_value<'a>(bytes: &mut &'a [u8]) -> Decoded<Option<&'a [u8]>> {
    let Ok(length) = usize::try_from(i32::from_be_bytes(take(bytes)?)) else { return Ok(None) };
    let (value, rest) = bytes.split_at_checked(length).ok_or(BadValue::Malformed)?;
    *bytes = rest;
    Ok(Some(value))
}

#[inline]
pub fn exactly<const N: usize>(bytes: &[u8]) -> Decoded<[u8; N]> {
    bytes.try_into().map_err(|_| BadValue::Malformed)
}

#[inline]
pub fn date(bytes: &[u8]) -> Decoded<i32> {
    match i32::from_be_bytes(exactly(bytes)?) {
        i32::MIN | i32::MAX => Err(BadValue::Unrepresentable("an infinite date")),
        days => days.checked_add(EPOCH_DAYS).ok_or(BadValue::Malformed),
    }
}

#[inline]
pub fn time(bytes: &[u8]) -> Decoded<i64> {
    let micros = i64::from_be_bytes(exactly(bytes)?);
    if micros < 0 {
        Err(BadValue::Malformed)
    } else if micros < DAY {
        Ok(micros)
    } else {
        Err(BadValue::Unrepresentable("the time 24:00:00"))
    }
}

#[inline]
pub fn timestamp(bytes: &[u8]) -> Decoded<i64> {
    match i64::from_be_bytes(exactly(bytes)?) {
        i64::MIN | i64::MAX => Err(BadValue::Unrepresentable("an infinite timestamp")),
        micros => micros
            .checked_add(i64::from(EPOCH_DAYS) * DAY)
            .ok_or(BadValue::Unrepresentable("a timestamp after the year 294246")),
    }
}

/// A `numeric` times 10 to the power of `scale`. `T` holds `precision` digits.
pub fn numeric<T: ArrowNativeTypeOp + From<i32>>(mut bytes: &[u8], precision: u8, scale: i8) -> Decoded<T> {
    let count = usize::from(u16::from_be_bytes(take(&mut bytes)?));
    let weight = i32::from(i16::from_be_bytes(take(&mut bytes)?));
    let negative = match u16::from_be_bytes(take(&mut bytes)?) {
        0 => false,
        0x4000 => true,
        0xC000 => return Err(BadValue::Unrepresentable("NaN")),
        _ => return Err(BadValue::Unrepresentable("an infinite number")),
    };
    let _display_scale: [u8; 2] = take(&mut bytes)?;
    if bytes.len() != 2 * count {
        return Err(BadValue::Malformed);
    }
    // Each group has four decimal digits. `exponent` is the power of ten of the current one, in the result.
    let (mut value, mut exponent) = (T::ZERO, 4 * (weight + 1) + i32::from(scale));
    for group in bytes.as_chunks::<2>().0 {
        let group = i32::from(u16::from_be_bytes(*group));
        if group > 9999 {
            return Err(BadValue::Malformed);
        }
        exponent -= 4;
        if group.checked_ilog10().is_some_and(|log| exponent + log.cast_signed() >= i32::from(precision)) {
            return Err(BadValue::Unrepresentable("a number with too many digits"));
        }
        // Constant divisors need no division.
        let (shift, kept, cut) = match exponent {
            0.. => (10_000, group, 0),
            -1 => (1000, group / 10, group % 10),
            -2 => (100, group / 100, group % 100),
            -3 => (10, group / 1000, group % 1000),
            _ => (1, 0, group),
        };
        if cut != 0 {
            return Err(BadValue::Unrepresentable("a number with too many decimal places"));
        }
        value = value.mul_wrapping(T::from(shift)).add_wrapping(T::from(kept));
    }
    if exponent > 0 {
        value = value.mul_wrapping(T::from(10).pow_wrapping(exponent.unsigned_abs()));
    }
    Ok(if negative { value.neg_wrapping() } else { value })
}

pub fn uuid(bytes: &[u8], out: &mut String) -> Decoded<()> {
    out.push_str(Uuid::from_bytes(exactly(bytes)?).hyphenated().encode_lower(&mut Uuid::encode_buffer()));
    Ok(())
}

pub fn mac_address(bytes: &[u8], out: &mut String) -> Decoded<()> {
    for (index, byte) in bytes.iter().enumerate() {
        if index > 0 {
            out.push(':');
        }
        push_hex(*byte, out);
    }
    Ok(())
}

pub fn inet(mut bytes: &[u8], out: &mut String) -> Decoded<()> {
    let [_family, prefix, is_cidr, length] = take::<4>(&mut bytes)?;
    match length {
        4 => write!(out, "{}", Ipv4Addr::from(exactly::<4>(bytes)?))?,
        _ => write!(out, "{}", Ipv6Addr::from(exactly::<16>(bytes)?))?,
    }
    if is_cidr != 0 || usize::from(prefix) != 8 * bytes.len() {
        write!(out, "/{prefix}")?;
    }
    Ok(())
}

pub fn bits(mut bytes: &[u8], out: &mut String) -> Decoded<()> {
    let length = u32::from_be_bytes(take(&mut bytes)?) as usize;
    let all = bytes.iter().flat_map(|byte| (0..8).rev().map(move |bit| char::from(b'0' + ((byte >> bit) & 1))));
    out.extend(all.take(length));
    Ok(())
}

pub fn time_with_zone(mut bytes: &[u8], out: &mut String) -> Decoded<()> {
    let micros = i64::from_be_bytes(take(&mut bytes)?);
    let west = i32::from_be_bytes(exactly(bytes)?);
    let (seconds, offset) = (micros / SECOND, west.unsigned_abs());
    write!(out, "{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60)?;
    push_fraction(micros, out)?;
    write!(out, "{}{:02}", if west > 0 { '-' } else { '+' }, offset / 3600)?;
    match (offset / 60 % 60, offset % 60) {
        (0, 0) => {}
        (minutes, 0) => write!(out, ":{minutes:02}")?,
        (minutes, seconds) => write!(out, ":{minutes:02}:{seconds:02}")?,
    }
    Ok(())
}

/// In the form of ISO 8601, which keeps months, days and time apart.
pub fn interval(mut bytes: &[u8], out: &mut String) -> Decoded<()> {
    let micros = i64::from_be_bytes(take(&mut bytes)?);
    let days = i32::from_be_bytes(take(&mut bytes)?);
    let months = i32::from_be_bytes(exactly(bytes)?);
    let special = match (months, days, micros) {
        (0, 0, 0) => Some("PT0S"),
        (i32::MAX, i32::MAX, i64::MAX) => Some("infinity"),
        (i32::MIN, i32::MIN, i64::MIN) => Some("-infinity"),
        _ => None,
    };
    if let Some(text) = special {
        out.push_str(text);
        return Ok(());
    }
    let part =
        |out: &mut String, count: i64, unit: char| if count == 0 { Ok(()) } else { write!(out, "{count}{unit}") };
    out.push('P');
    part(out, i64::from(months / 12), 'Y')?;
    part(out, i64::from(months % 12), 'M')?;
    part(out, i64::from(days), 'D')?;
    if micros != 0 {
        out.push('T');
    }
    let (minutes, rest) = (micros / (60 * SECOND), micros % (60 * SECOND));
    part(out, minutes / 60, 'H')?;
    part(out, minutes % 60, 'M')?;
    if rest != 0 {
        write!(out, "{}{}", if rest < 0 { "-" } else { "" }, rest.abs() / SECOND)?;
        push_fraction(rest.abs(), out)?;
        out.push('S');
    }
    Ok(())
}

/// The fraction of a second, without trailing zeros.
fn push_fraction(micros: i64, out: &mut String) -> fmt::Result {
    if micros % SECOND != 0 {
        write!(out, ".{:06}", micros % SECOND)?;
        out.truncate(out.trim_end_matches('0').len());
    }
    Ok(())
}

fn push_hex(byte: u8, out: &mut String) {
    out.extend([byte >> 4, byte & 15].map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])));
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decimal(weight: i16, sign: i16, groups: &[i16], precision: u8, scale: i8) -> Decoded<i128> {
        let header = [groups.len() as i16, weight, sign, 0];
        let bytes: Vec<u8> = header.iter().chain(groups).flat_map(|word| word.to_be_bytes()).collect();
        numeric(&bytes, precision, scale)
    }

    #[test]
    fn numbers_are_scaled_exactly_or_refused() {
        assert_eq!(decimal(0, 0, &[], 5, 2), Ok(0));
        assert_eq!(decimal(1, 0x4000, &[1, 2345, 6700], 7, 2), Ok(-1_234_567));
        assert_eq!(decimal(2, 0, &[12], 12, 2), Ok(120_000_000_000));
        assert_eq!(decimal(-2, 0, &[10], 7, 7), Ok(1));
        assert_eq!(
            decimal(9, 0, &[99, 9999, 9999, 9999, 9999, 9999, 9999, 9999, 9999, 9999], 38, 0),
            Ok(10_i128.pow(38) - 1)
        );
        for refused in [decimal(0, 0, &[1, 2340], 9, 2), decimal(-3, 0, &[1], 9, 2), decimal(1, 0, &[1], 6, 2)] {
            assert!(matches!(refused, Err(BadValue::Unrepresentable(_))), "{refused:?}");
        }
    }

    #[test]
    fn truncated_values_are_malformed() {
        assert_eq!(numeric::<i128>(&[0, 1, 0, 0, 0, 0, 0, 0], 9, 0), Err(BadValue::Malformed));
        assert_eq!(take_value(&mut &[0_u8, 0, 0, 2, 7][..]), Err(BadValue::Malformed));
        assert_eq!(timestamp(&[0; 4]), Err(BadValue::Malformed));
    }
}
