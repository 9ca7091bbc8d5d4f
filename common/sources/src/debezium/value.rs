//! JSON values as Arrow values: exactly, or not at all.
use arrow::{
    compute::kernels::cast_utils::string_to_time_nanoseconds,
    datatypes::{DataType, TimeUnit, i256},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use chrono::DateTime;
use datafusion::common::ScalarValue;
use serde::Deserialize;
use serde_json::{Value, value::RawValue};

use super::{extended_json, schema::Encoding};
use crate::documents;

/// What Debezium sends for a large value that an update did not change.
const PLACEHOLDER: &str = "__debezium_unavailable_value";
/// Its forms as text, as bytes, and in an array of UUIDs.
const PLACEHOLDERS: [&str; 3] =
    [PLACEHOLDER, "X19kZWJleml1bV91bmF2YWlsYWJsZV92YWx1ZQ==", "b68a35a7-17ad-35b3-af2a-ae46edb4545a"];
const MICROS_PER_DAY: i64 = 86_400_000_000;
/// The end of the year 9999. A later time without a schema is more likely in another unit.
const LAST_SECOND: u64 = 253_402_300_799;
/// The start of 1971, and the end of 2099.
const LIKELY_SECONDS: (u64, u64) = (31_536_000, 4_102_444_799);

#[derive(Deserialize)]
struct VariableScale {
    scale: i32,
    value: String,
}

/// Whether a value stands for one that was not sent.
pub(super) fn is_placeholder(encoding: &Encoding, json: &str) -> bool {
    let text = json.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    match encoding {
        _ if json.len() >= 256 => false,
        Encoding::Text | Encoding::Json => {
            // That of an hstore is an object with the placeholder as key and value, perhaps within a string.
            let bare = || json.replace(['"', '\\', ' '], "");
            text == Some(PLACEHOLDER)
                || (json.contains(PLACEHOLDER) && bare() == format!("{{{PLACEHOLDER}:{PLACEHOLDER}}}"))
        }
        Encoding::Bytes => text == Some(PLACEHOLDERS[1]),
        Encoding::Schemaless if !json.starts_with('[') => {
            is_placeholder(&Encoding::Text, json) || is_placeholder(&Encoding::Bytes, json)
        }
        Encoding::Array(_) | Encoding::Schemaless => match serde_json::from_str::<Vec<Value>>(json).as_deref() {
            Ok([Value::String(text)]) => PLACEHOLDERS.contains(&text.as_str()),
            Ok(items) => items.iter().map(Value::as_u64).eq(PLACEHOLDER.bytes().map(|byte| Some(u64::from(byte)))),
            Err(_) => false,
        },
        _ => false,
    }
}

/// A value in the type of its column; `None` if it is malformed or does not fit.
pub(super) fn read(encoding: &Encoding, json: &str, to: &DataType) -> Option<ScalarValue> {
    match encoding {
        Encoding::Schemaless => schemaless(json, to),
        Encoding::Extended => documents::convert(&extended_json::parse(json, true)?, to),
        Encoding::Text if to.is_numeric() || to.is_temporal() => schemaless(json, to),
        _ => convert(decode(encoding, json)?, to),
    }
}

/// The column's type tells which of Debezium's encodings the value has.
fn schemaless(json: &str, to: &DataType) -> Option<ScalarValue> {
    let encoding = match (to, json.parse::<i64>().ok()) {
        _ if json == "null" => return ScalarValue::try_new_null(to).ok(),
        (DataType::Boolean, Some(0 | 1)) => Encoding::Int8,
        (DataType::Timestamp(unit, _), Some(count)) if is_in_coarser_unit(*unit, count) => return None,
        (DataType::Float32, None) => Encoding::Float32,
        (DataType::Float64, None) => Encoding::Float64,
        (DataType::Binary | DataType::LargeBinary | DataType::BinaryView, _) => Encoding::Bytes,
        (DataType::Date32, Some(_)) => Encoding::Date,
        (DataType::Time32(_) | DataType::Time64(_), Some(_)) => Encoding::Time(TimeUnit::Microsecond),
        (DataType::Time32(_) | DataType::Time64(_), None) => {
            let nanos = string_to_time_nanoseconds(&serde_json::from_str::<String>(json).ok()?).ok()?;
            return convert(time(TimeUnit::Nanosecond, nanos)?, to);
        }
        (DataType::Timestamp(TimeUnit::Second | TimeUnit::Millisecond, _), Some(count)) => {
            (count.unsigned_abs() / 1000 <= LAST_SECOND).then_some(Encoding::Timestamp(TimeUnit::Millisecond))?
        }
        (DataType::Timestamp(TimeUnit::Microsecond, _), Some(count)) => {
            (count.unsigned_abs() / 1_000_000 <= LAST_SECOND).then_some(Encoding::Timestamp(TimeUnit::Microsecond))?
        }
        (DataType::Timestamp(unit, _), Some(_)) => Encoding::Timestamp(*unit),
        (DataType::List(item), _) => {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            let values: Option<Vec<_>> = items.iter().map(|value| schemaless(value.get(), item.data_type())).collect();
            return convert(ScalarValue::List(ScalarValue::new_list_nullable(&values?, item.data_type())), to);
        }
        _ if to.is_string() => Encoding::Json,
        _ if to.is_numeric() && json.starts_with('{') => Encoding::VariableScaleDecimal,
        _ if to.is_numeric() => {
            return documents::convert(&documents::Value::number(json.trim_matches('"')), to);
        }
        _ => return documents::convert(&extended_json::parse(json, false)?, to),
    };
    convert(decode(&encoding, json)?, to)
}

/// Whether a count is an odd time within 48 days of 1970-01-01, and a likely one in a coarser unit. Real times of those
/// days, such as birthdays, are whole minutes.
fn is_in_coarser_unit(unit: TimeUnit, count: i64) -> bool {
    let per_second: u64 = match unit {
        TimeUnit::Microsecond => 1_000_000,
        TimeUnit::Nanosecond => 1_000_000_000,
        TimeUnit::Second | TimeUnit::Millisecond => return false,
    };
    let (count, (first, last)) = (count.unsigned_abs(), LIKELY_SECONDS);
    (first * 1000..=last * (per_second / 1000)).contains(&count) && !count.is_multiple_of(60 * per_second)
}

/// A value of the encoding's own type; `None` if it is malformed or does not fit.
pub(super) fn decode(encoding: &Encoding, json: &str) -> Option<ScalarValue> {
    if json == "null" {
        return ScalarValue::try_new_null(&encoding.data_type()).ok();
    }
    let text = || serde_json::from_str::<String>(json).ok();
    Some(match encoding {
        Encoding::Boolean => ScalarValue::Boolean(Some(json.parse().ok()?)),
        Encoding::Int8 => ScalarValue::Int8(Some(json.parse().ok()?)),
        Encoding::Int16 => ScalarValue::Int16(Some(json.parse().ok()?)),
        Encoding::Int32 => ScalarValue::Int32(Some(json.parse().ok()?)),
        Encoding::Int64 | Encoding::Duration => ScalarValue::Int64(Some(json.parse().ok()?)),
        // NaN and the infinities are strings.
        Encoding::Float32 => ScalarValue::Float32(Some(json.trim_matches('"').parse().ok()?)),
        Encoding::Float64 => ScalarValue::Float64(Some(json.trim_matches('"').parse().ok()?)),
        Encoding::Text => ScalarValue::Utf8(Some(text()?)),
        Encoding::Json | Encoding::Schemaless | Encoding::Extended => {
            ScalarValue::Utf8(Some(text().unwrap_or_else(|| json.to_owned())))
        }
        Encoding::Bytes => ScalarValue::Binary(Some(STANDARD.decode(text()?).ok()?)),
        Encoding::Date => {
            let days: i32 = json.parse().ok()?;
            DateTime::from_timestamp(i64::from(days) * 86_400, 0).map(|_| ScalarValue::Date32(Some(days)))?
        }
        Encoding::Time(unit) => time(*unit, json.parse().ok()?)?,
        Encoding::Timestamp(unit) => timestamp(*unit, json.parse().ok()?)?,
        Encoding::ZonedTimestamp => {
            let instant = DateTime::parse_from_rfc3339(&text()?).ok()?;
            let micros = instant.timestamp_subsec_nanos().is_multiple_of(1000).then(|| instant.timestamp_micros())?;
            ScalarValue::TimestampMicrosecond(Some(micros), Some("UTC".into()))
        }
        Encoding::Decimal { scale, .. } => decimal(&text()?, i32::from(*scale), &encoding.data_type())?,
        Encoding::VariableScaleDecimal => {
            let number: VariableScale = serde_json::from_str(json).ok()?;
            decimal(&number.value, number.scale, &encoding.data_type())?
        }
        Encoding::Array(item) => {
            let items: Vec<&RawValue> = serde_json::from_str(json).ok()?;
            let values = items.iter().map(|value| decode(item, value.get())).collect::<Option<Vec<_>>>()?;
            ScalarValue::List(ScalarValue::new_list_nullable(&values, &item.data_type()))
        }
    })
}

/// A value of a message with an older schema, in the type that its column has now.
fn convert(value: ScalarValue, to: &DataType) -> Option<ScalarValue> {
    if value.is_null() {
        return ScalarValue::try_new_null(to).ok();
    }
    let from = value.data_type();
    if from == *to {
        return Some(value);
    }
    value.cast_to(to).ok().filter(|converted| converted.cast_to(&from).is_ok_and(|back| back == value))
}

fn time(unit: TimeUnit, count: i64) -> Option<ScalarValue> {
    let (micros, value) = match unit {
        TimeUnit::Nanosecond => (count.div_euclid(1000), ScalarValue::Time64Nanosecond(Some(count))),
        TimeUnit::Microsecond => (count, ScalarValue::Time64Microsecond(Some(count))),
        _ => (count.checked_mul(1000)?, ScalarValue::Time64Microsecond(count.checked_mul(1000))),
    };
    (0..MICROS_PER_DAY).contains(&micros).then_some(value)
}

/// PostgreSQL's infinities come as counts that no calendar has.
fn timestamp(unit: TimeUnit, count: i64) -> Option<ScalarValue> {
    match unit {
        TimeUnit::Nanosecond => Some(ScalarValue::TimestampNanosecond(Some(count), None)),
        TimeUnit::Microsecond => {
            DateTime::from_timestamp_micros(count).map(|_| ScalarValue::TimestampMicrosecond(Some(count), None))
        }
        _ => DateTime::from_timestamp_millis(count).map(|_| ScalarValue::TimestampMillisecond(Some(count), None)),
    }
}

/// `unscaled` is a big-endian two's complement in Base64.
fn decimal(unscaled: &str, scale: i32, to: &DataType) -> Option<ScalarValue> {
    let (DataType::Decimal128(precision, places) | DataType::Decimal256(precision, places)) = *to else { return None };
    let bytes = STANDARD.decode(unscaled).ok()?;
    let mut wide = [if *bytes.first()? < 0x80 { 0_u8 } else { 0xff }; 32];
    wide[32_usize.checked_sub(bytes.len())?..].copy_from_slice(&bytes);
    let (number, shift) = (i256::from_be_bytes(wide), i32::from(places).checked_sub(scale)?);
    let factor = i256::from_i128(10).checked_pow(shift.unsigned_abs())?;
    let number = if shift >= 0 {
        number.checked_mul(factor)?
    } else {
        number.checked_div(factor).filter(|_| number.checked_rem(factor) == Some(i256::ZERO))?
    };
    if number.checked_abs()? >= i256::from_i128(10).checked_pow(u32::from(precision))? {
        return None;
    }
    Some(match to {
        DataType::Decimal128(..) => ScalarValue::Decimal128(Some(number.to_i128()?), precision, places),
        _ => ScalarValue::Decimal256(Some(number), precision, places),
    })
}
