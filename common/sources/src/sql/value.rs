//! The constants of filters, in the forms that databases share.
use arrow::datatypes::{Decimal128Type, Decimal256Type, DecimalType};
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime};
use datafusion::common::ScalarValue;

/// A constant other than NULL. Dates and timestamps are in the years 1 to 9999.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value<'a> {
    Bool(bool),
    /// An integer or a decimal, as a literal of SQL.
    Number(String),
    /// It may be NaN or infinite.
    Float(f64),
    /// It may contain NUL.
    Text(&'a str),
    Date(NaiveDate),
    /// In UTC if the column has a time zone. A [`super::Dialect`] only gets whole microseconds.
    Timestamp(NaiveDateTime),
}

impl<'a> Value<'a> {
    pub(super) fn of(scalar: &'a ScalarValue) -> Option<Self> {
        let in_range = |time: Option<DateTime<chrono::Utc>>| {
            time.map(|time| time.naive_utc()).filter(|time| (1..=9999).contains(&time.year()))
        };
        let timestamp = |time| in_range(time).map(Self::Timestamp);
        match scalar {
            _ if scalar.is_null() => None,
            _ if scalar.data_type().is_integer() => Some(Self::Number(scalar.to_string())),
            ScalarValue::Boolean(value) => value.map(Self::Bool),
            ScalarValue::Float32(value) => value.map(|value| Self::Float(value.into())),
            ScalarValue::Float64(value) => value.map(Self::Float),
            // A lesser precision would cut digits off a value that exceeds it.
            ScalarValue::Decimal128(Some(value), _, scale) => {
                Some(Self::Number(Decimal128Type::format_decimal(*value, u8::MAX, *scale)))
            }
            ScalarValue::Decimal256(Some(value), _, scale) => {
                Some(Self::Number(Decimal256Type::format_decimal(*value, u8::MAX, *scale)))
            }
            ScalarValue::Utf8(text) | ScalarValue::LargeUtf8(text) | ScalarValue::Utf8View(text) => {
                text.as_deref().map(Self::Text)
            }
            ScalarValue::Date32(Some(days)) => {
                in_range(DateTime::from_timestamp(i64::from(*days) * 86_400, 0)).map(|time| Self::Date(time.date()))
            }
            ScalarValue::TimestampSecond(Some(value), _) => timestamp(DateTime::from_timestamp(*value, 0)),
            ScalarValue::TimestampMillisecond(Some(value), _) => timestamp(DateTime::from_timestamp_millis(*value)),
            ScalarValue::TimestampMicrosecond(Some(value), _) => timestamp(DateTime::from_timestamp_micros(*value)),
            ScalarValue::TimestampNanosecond(Some(value), _) => timestamp(Some(DateTime::from_timestamp_nanos(*value))),
            _ => None,
        }
    }
}
