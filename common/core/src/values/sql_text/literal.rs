//! The literals of a [shape](super::Shape), and their values in the types of columns.
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;

use crate::values::{calendar::instants::DAY, convert::time::plain_iso};

/// A number of so many digits is the same double whether it is read as one or as a decimal first.
const DOUBLE_DIGITS: usize = 15;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Literal {
    /// Digits, with an optional minus sign and fraction.
    Number(String),
    /// The characters of a string.
    Text(String),
    /// The string after `DATE`.
    Date(String),
    /// The string after `TIMESTAMP`.
    Timestamp(String),
}

impl Literal {
    /// Its value, if the type holds it without rounding and no setting or rule of coercion could read it otherwise.
    pub fn exactly(&self, data_type: &DataType) -> Option<ScalarValue> {
        Some(match (self, data_type) {
            (_, DataType::Dictionary(key, value)) => {
                ScalarValue::Dictionary(key.clone(), Box::new(self.exactly(value)?))
            }
            (Self::Number(text), _) => number(text, data_type)?,
            (Self::Text(text), DataType::Utf8) => ScalarValue::Utf8(Some(text.clone())),
            (Self::Text(text), DataType::LargeUtf8) => ScalarValue::LargeUtf8(Some(text.clone())),
            (Self::Text(text), DataType::Utf8View) => ScalarValue::Utf8View(Some(text.clone())),
            (Self::Text(text) | Self::Date(text), DataType::Date32) => {
                ScalarValue::Date32(Some((plain_iso(text, false)? / i128::from(DAY)).try_into().ok()?))
            }
            (Self::Text(text) | Self::Timestamp(text), DataType::Timestamp(_, None)) => timestamp(text, data_type)?,
            // Without an offset it would be in the session's zone.
            (Self::Text(text), DataType::Timestamp(_, Some(_))) => {
                timestamp(["Z", "+00:00", "+00"].into_iter().find_map(|utc| text.strip_suffix(utc))?, data_type)?
            }
            _ => return None,
        })
    }
}

fn number(text: &str, data_type: &DataType) -> Option<ScalarValue> {
    Some(match data_type {
        DataType::Int8 => ScalarValue::Int8(Some(text.parse().ok()?)),
        DataType::Int16 => ScalarValue::Int16(Some(text.parse().ok()?)),
        DataType::Int32 => ScalarValue::Int32(Some(text.parse().ok()?)),
        DataType::Int64 => ScalarValue::Int64(Some(text.parse().ok()?)),
        DataType::UInt8 => ScalarValue::UInt8(Some(text.parse().ok()?)),
        DataType::UInt16 => ScalarValue::UInt16(Some(text.parse().ok()?)),
        DataType::UInt32 => ScalarValue::UInt32(Some(text.parse().ok()?)),
        DataType::UInt64 => ScalarValue::UInt64(Some(text.parse().ok()?)),
        DataType::Float32 => ScalarValue::Float32(Some(text.parse::<i16>().ok()?.into())),
        DataType::Float64 if text.bytes().filter(u8::is_ascii_digit).count() <= DOUBLE_DIGITS => {
            // A decimal has no negative zero.
            let value = text.parse::<f64>().ok().filter(|value| *value != 0.0 || value.is_sign_positive())?;
            ScalarValue::Float64(Some(value))
        }
        DataType::Decimal128(precision, scale) => {
            let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
            let missing = u32::try_from(*scale).ok()?.checked_sub(u32::try_from(fraction.len()).ok()?)?;
            let value = [whole, fraction].concat().parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(missing)?)?;
            let fits = value.unsigned_abs() < 10_u128.checked_pow((*precision).into())?;
            ScalarValue::Decimal128(Some(fits.then_some(value)?), *precision, *scale)
        }
        _ => return None,
    })
}

fn timestamp(text: &str, data_type: &DataType) -> Option<ScalarValue> {
    let DataType::Timestamp(unit, zone) = data_type else { return None };
    let nanos = i64::try_from(plain_iso(text, true)?).ok()?;
    let whole = |per_unit: i64| (nanos % per_unit == 0).then_some(nanos / per_unit);
    Some(match unit {
        TimeUnit::Second => ScalarValue::TimestampSecond(Some(whole(1_000_000_000)?), zone.clone()),
        TimeUnit::Millisecond => ScalarValue::TimestampMillisecond(Some(whole(1_000_000)?), zone.clone()),
        TimeUnit::Microsecond => ScalarValue::TimestampMicrosecond(Some(whole(1_000)?), zone.clone()),
        TimeUnit::Nanosecond => ScalarValue::TimestampNanosecond(Some(nanos), zone.clone()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_that_fits_is_converted() {
        for (literal, expected) in [
            (Literal::Number("-128".into()), ScalarValue::Int8(Some(-128))),
            (Literal::Number("18446744073709551615".into()), ScalarValue::UInt64(Some(u64::MAX))),
            (Literal::Number("-0.5".into()), ScalarValue::Decimal128(Some(-50), 4, 2)),
            (Literal::Number("0.1".into()), ScalarValue::Float64(Some(0.1))),
            (Literal::Text("é".into()), ScalarValue::Utf8View(Some("é".into()))),
            (Literal::Date("1970-01-03".into()), ScalarValue::Date32(Some(2))),
            (Literal::Timestamp("1970-01-01 00:00:01.5".into()), ScalarValue::TimestampMillisecond(Some(1500), None)),
            (Literal::Text("1970-01-01T00:01:00Z".into()), ScalarValue::TimestampSecond(Some(60), Some("UTC".into()))),
        ] {
            assert_eq!(literal.exactly(&expected.data_type()), Some(expected));
        }
    }

    #[test]
    fn a_lossy_or_ambiguous_one_is_not() {
        let local = DataType::Timestamp(TimeUnit::Second, None);
        for (literal, data_type) in [
            (Literal::Number("128".into()), DataType::Int8),
            (Literal::Number("-1".into()), DataType::UInt32),
            (Literal::Number("1.5".into()), DataType::Int64),
            (Literal::Number("1.005".into()), DataType::Decimal128(4, 2)),
            (Literal::Number("100".into()), DataType::Decimal128(4, 2)),
            (Literal::Number("0.1".into()), DataType::Float32),
            (Literal::Number("9007199254740993".into()), DataType::Float64),
            (Literal::Number("1".into()), DataType::Utf8),
            (Literal::Text("1".into()), DataType::Int64),
            (Literal::Date("2021-02-29".into()), DataType::Date32),
            (Literal::Date("2021-02-01".into()), DataType::Utf8),
            (Literal::Timestamp("2021-02-01 00:00:00.5".into()), local.clone()),
            (Literal::Timestamp("2021-02-01 00:00:60".into()), local.clone()),
            (Literal::Text("2021-02-01 00:00:00+02".into()), local),
            (Literal::Text("2021-02-01 00:00:00".into()), DataType::Timestamp(TimeUnit::Second, Some("UTC".into()))),
        ] {
            assert_eq!(literal.exactly(&data_type), None, "{literal:?} as {data_type}");
        }
    }
}
