//! Numbers written as text. Nothing here allocates.
use std::{
    fmt::LowerExp,
    io::{Cursor, Write},
};

use arrow::{
    compute::kernels::cast_utils::Parser,
    datatypes::{ArrowNativeType, ArrowNativeTypeOp, Decimal128Type, DecimalType, Float32Type, Float64Type},
};

use super::message::Problem;

/// Most bytes of a number that has a decimal comma or thousands separators.
pub(super) const MAX_COMMA_NUMBER: usize = 128;
/// A double holds every integer up to this one.
pub(super) const MAX_EXACT_INTEGER: u64 = 1 << 53;
/// So many digits fit an `i64`.
const SHORT: usize = 18;

/// The parts of `[sign] digits [. digits] [e [sign] digits]`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Number<'a> {
    text: &'a str,
    negative: bool,
    whole: &'a [u8],
    fraction: Option<&'a [u8]>,
    exponent: Option<i64>,
}

impl<'a> Number<'a> {
    #[inline]
    pub(super) fn scan(text: &'a str) -> Option<Self> {
        let (negative, rest) = split_sign(text.as_bytes());
        let (whole, rest) = split_digits(rest);
        let (fraction, rest) = match rest {
            [b'.', rest @ ..] => {
                let (fraction, rest) = split_digits(rest);
                (Some(fraction), rest)
            }
            _ => (None, rest),
        };
        if whole.is_empty() && fraction.is_none_or(<[u8]>::is_empty) {
            return None;
        }
        let exponent = match rest {
            [] => None,
            [b'e' | b'E', rest @ ..] => Some(exponent(rest)?),
            _ => return None,
        };
        Some(Self { text, negative, whole, fraction, exponent })
    }

    /// Whether it is written as codes and phone numbers are: with a leading zero or `+`, or like `12E3`.
    pub(super) fn is_code(&self) -> bool {
        let has_bare_exponent = self.exponent.is_some()
            && self.fraction.is_none()
            && self.text.as_bytes().windows(2).any(|pair| matches!(pair, [b'E', b'0'..=b'9']));
        matches!(self.whole, [b'0', _, ..]) || self.text.starts_with('+') || has_bare_exponent
    }

    /// Whether it has neither a point nor an exponent.
    pub(super) fn is_plain_integer(&self) -> bool {
        self.fraction.is_none() && self.exponent.is_none()
    }

    /// Digits after the point, trailing zeros included.
    pub(super) fn written_scale(&self) -> i64 {
        self.fraction().len() as i64 - self.exponent.unwrap_or(0)
    }

    /// The digits before and after the point that a decimal needs. Their sum is the number of significant digits, so
    /// either may be negative.
    #[inline]
    pub(super) fn extent(&self) -> (i64, i64) {
        let Some(leading) = self.digits().position(|digit| digit != 0) else {
            return (0, 0);
        };
        let trailing = self.digits().rev().take_while(|digit| *digit == 0).count();
        let whole = self.whole.len() as i64 - leading as i64 + self.exponent.unwrap_or(0);
        (whole, self.written_scale() - trailing as i64)
    }

    /// Whether it is written with at most so many digits before and after the point, and few enough for a double.
    #[inline]
    pub(super) fn is_within(&self, whole: i64, scale: i64) -> bool {
        let before = if self.whole == b"0" { 0 } else { self.whole.len() as i64 };
        let after = self.fraction().len() as i64;
        self.exponent.is_none() && before <= whole && after <= scale && before + after <= 15
    }

    /// Whether the nearest double gives back these digits.
    pub(super) fn survives_as_double(&self) -> bool {
        if self.is_plain_integer() {
            return self.integer().is_ok_and(|value| value.unsigned_abs() <= u128::from(MAX_EXACT_INTEGER));
        }
        let (whole, scale) = self.extent();
        let significant = (whole + scale) as usize;
        if significant <= 15 && (-300..=300).contains(&whole) {
            return true;
        }
        // Programs print a double in its shortest form, with 17 digits, or as NumPy does with 19 and an exponent.
        let most = if self.exponent.is_some() { 19 } else { 17 };
        significant <= most
            && Float64Type::parse(self.text)
                .is_some_and(|double| self.is_print_of(double, None) || self.is_print_of(double, Some(significant)))
    }

    /// Whether the nearest 32-bit float gives back these digits, printed as such or as a double.
    pub(super) fn survives_as_float(&self) -> bool {
        let Some(float) = Float32Type::parse(self.text) else { return false };
        if self.is_plain_integer() {
            return self.integer().is_ok_and(|value| value == float as i128);
        }
        let (whole, scale) = self.extent();
        let significant = (whole + scale) as usize;
        self.is_print_of(float, None)
            || self.is_print_of(f64::from(float), None)
            || (significant <= 19 && self.is_print_of(float, Some(significant)))
    }

    fn is_print_of(&self, float: impl LowerExp, digits: Option<usize>) -> bool {
        let mut buffer = Cursor::new([0_u8; 32]);
        let written = match digits {
            None => write!(buffer, "{float:e}"),
            Some(digits) => write!(buffer, "{float:.decimals$e}", decimals = digits.saturating_sub(1)),
        };
        let bytes = &buffer.get_ref()[..buffer.position() as usize];
        let printed = written.ok().and_then(|()| str::from_utf8(bytes).ok()).and_then(Number::scan);
        printed.is_some_and(|printed| {
            let own = self.digits().skip_while(|digit| *digit == 0);
            printed.extent() == self.extent() && printed.digits().zip(own).all(|(a, b)| a == b)
        })
    }

    /// The value, which must be whole.
    pub(super) fn integer(&self) -> Result<i128, Problem> {
        if self.extent().1 > 0 {
            return Err(Problem::Fraction);
        }
        self.decimal::<Decimal128Type>(38, 0)
    }

    /// The stored integer of a decimal, rounded half away from zero.
    #[inline]
    pub(super) fn decimal<T: DecimalType>(&self, precision: u8, scale: i8) -> Result<T::Native, Problem> {
        let padding = i64::from(scale) - self.written_scale();
        let length = (self.whole.len() + self.fraction().len()) as i64 + padding;
        let magnitude = if padding >= 0 && length <= i64::from(precision).min(SHORT as i64) {
            let digits = self.digits().fold(0_u64, |value, digit| value * 10 + u64::from(digit));
            T::Native::usize_as((digits * 10_u64.pow(padding as u32)) as usize)
        } else {
            self.rounded::<T>(length, precision).ok_or(Problem::OutOfRange)?
        };
        Ok(if self.negative { magnitude.neg_wrapping() } else { magnitude })
    }

    /// The first `length` digits, padded with zeros or rounded.
    fn rounded<T: DecimalType>(&self, length: i64, precision: u8) -> Option<T::Native> {
        let mut value = T::Native::ZERO;
        if length < 0 || self.digits().all(|digit| digit == 0) {
            return Some(value);
        }
        let (mut digits, mut significant) = (self.digits(), 0_u16);
        for _ in 0..length {
            let digit = digits.next().unwrap_or(0);
            significant += u16::from(significant > 0 || digit > 0);
            if significant > u16::from(precision) {
                return None;
            }
            value = value.mul_wrapping(T::Native::usize_as(10)).add_wrapping(T::Native::usize_as(usize::from(digit)));
        }
        if digits.next().is_some_and(|digit| digit >= 5) {
            value = value.add_wrapping(T::Native::ONE);
        }
        T::is_valid_decimal_precision(value, precision).then_some(value)
    }

    fn fraction(&self) -> &'a [u8] {
        self.fraction.unwrap_or_default()
    }

    #[inline]
    fn digits(&self) -> impl DoubleEndedIterator<Item = u8> {
        self.whole.iter().chain(self.fraction()).map(|digit| digit - b'0')
    }
}

/// The common case of an integer: an optional `-` and up to 18 digits, of which the first is not a needless zero.
#[inline]
pub(super) fn short_integer(text: &str) -> Option<i64> {
    let (negative, digits) = match text.as_bytes() {
        [b'-', digits @ ..] => (true, digits),
        digits => (false, digits),
    };
    if digits.len() > SHORT || matches!(digits, [] | [b'0', _, ..]) {
        return None;
    }
    let mut value = 0_i64;
    for byte in digits {
        let digit = byte.wrapping_sub(b'0');
        if digit > 9 {
            return None;
        }
        value = value * 10 + i64::from(digit);
    }
    Some(if negative { -value } else { value })
}

/// Rewrites `1.234,5` as `1234.5`. `None` if a point does not separate thousands.
pub(super) fn with_point<'a>(text: &'a str, buffer: &'a mut [u8; MAX_COMMA_NUMBER]) -> Option<&'a str> {
    if text.contains([',', '.']) { ungrouped(text, ',', '.', buffer) } else { Some(text) }
}

/// The number with a point and without thousands separators. Unless the decimal separator is stated, commas are removed
/// only if they can be nothing else, as in `1,234.5`.
#[inline]
pub(super) fn plain<'a>(
    text: &'a str,
    decimal_comma: Option<bool>,
    buffer: &'a mut [u8; MAX_COMMA_NUMBER],
) -> Option<&'a str> {
    match decimal_comma {
        Some(true) => with_point(text, buffer),
        _ if !text.contains(',') => Some(text),
        None if !text.contains('.') && text.matches(',').count() == 1 => None,
        _ => ungrouped(text, '.', ',', buffer),
    }
}

fn ungrouped<'a>(
    text: &str,
    decimal: char,
    thousands: char,
    buffer: &'a mut [u8; MAX_COMMA_NUMBER],
) -> Option<&'a str> {
    let (whole, fraction) = text.split_once(decimal).unwrap_or((text, ""));
    if text.len() > MAX_COMMA_NUMBER || fraction.contains(thousands) {
        return None;
    }
    if let Some((first, groups)) = whole.split_once(thousands) {
        let first = split_sign(first.as_bytes()).1;
        let is_group = |group: &str| group.len() == 3 && group.bytes().all(|byte| byte.is_ascii_digit());
        let leads = matches!(first, [b'1'..=b'9', ..]) && first.len() <= 3 && first.iter().all(u8::is_ascii_digit);
        if !leads || !groups.split(thousands).all(is_group) {
            return None;
        }
    }
    let mut length = 0;
    for (slot, byte) in buffer.iter_mut().zip(text.bytes().filter(|byte| char::from(*byte) != thousands)) {
        *slot = if byte == b',' { b'.' } else { byte };
        length += 1;
    }
    str::from_utf8(&buffer[..length]).ok()
}

/// Whether the text is a number if the comma is the decimal separator.
pub(super) fn is_comma_number(text: &str) -> bool {
    let mut buffer = [0; MAX_COMMA_NUMBER];
    !text.starts_with(',')
        && !text.ends_with(',')
        && with_point(text, &mut buffer).and_then(Number::scan).is_some_and(|number| !number.is_code())
}

fn split_sign(bytes: &[u8]) -> (bool, &[u8]) {
    match bytes {
        [b'-', rest @ ..] => (true, rest),
        [b'+', rest @ ..] => (false, rest),
        _ => (false, bytes),
    }
}

#[inline]
pub(super) fn split_digits(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.split_at(bytes.iter().position(|byte| !byte.is_ascii_digit()).unwrap_or(bytes.len()))
}

/// Saturates far beyond the range of any type.
fn exponent(bytes: &[u8]) -> Option<i64> {
    let (negative, digits) = split_sign(bytes);
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return None;
    }
    let value = digits.iter().fold(0_i64, |value, digit| (value * 10 + i64::from(digit - b'0')).min(1 << 40));
    Some(if negative { -value } else { value })
}

/// The digits of a number before the point, and those written after it.
pub(crate) fn decimal_extent(text: &str) -> Option<(i64, i64)> {
    Number::scan(text).map(|number| (number.extent().0, number.written_scale()))
}
