//! Dates and timestamps as numbers, and which of them a timestamp in nanoseconds cannot hold.
//!
//! Nanoseconds reach from 1677-09-21 to 2262-04-11. A value outside that range is called *distant* in this module.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, Int64Array},
    compute::{cast, kernels::cast_utils::string_to_datetime},
    datatypes::{DataType, Int64Type, TimeUnit},
};
use chrono::{DateTime, NaiveDateTime, Utc};
use datafusion::{
    common::{Result, ScalarValue, internal_err},
    logical_expr::ColumnarValue,
};

use crate::error::Error;

/// In nanoseconds.
pub(super) const SECOND: i64 = 1_000_000_000;
/// In nanoseconds.
pub(super) const DAY: i64 = 86_400 * SECOND;

/// Nanoseconds in one unit.
pub(super) fn tick(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => SECOND,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1_000,
        TimeUnit::Nanosecond => 1,
    }
}

/// Nanoseconds between two adjacent values of a date or timestamp type.
pub(super) fn resolution(data_type: &DataType) -> Option<i64> {
    match data_type {
        DataType::Timestamp(unit, _) => Some(tick(*unit)),
        DataType::Date32 => Some(DAY),
        DataType::Date64 => Some(tick(TimeUnit::Millisecond)),
        _ => None,
    }
}

/// The time zone of a timestamp type.
pub(super) fn zone_of(data_type: &DataType) -> Option<Arc<str>> {
    match data_type {
        DataType::Timestamp(_, zone) => zone.clone(),
        _ => None,
    }
}

/// Whether local time is UTC, as it is for a timestamp without a zone.
pub(super) fn is_utc(zone: Option<&str>) -> bool {
    matches!(zone, None | Some("UTC" | "+00:00" | "+00"))
}

/// The stored integers of an array of dates or timestamps, and the nanoseconds that one of them counts.
pub(super) fn ticks(values: &ArrayRef) -> Result<(Int64Array, i64)> {
    let Some(resolution) = resolution(values.data_type()) else {
        return internal_err!("{} is not a date or timestamp", values.data_type());
    };
    Ok((cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone(), resolution))
}

/// Nanoseconds since 1970.
pub(super) fn nanoseconds(ticks: i64, resolution: i64) -> i128 {
    i128::from(ticks) * i128::from(resolution)
}

/// Nanoseconds since 1970.
pub(super) fn nanoseconds_of(time: NaiveDateTime) -> i128 {
    let time = time.and_utc();
    nanoseconds(time.timestamp(), SECOND) + i128::from(time.timestamp_subsec_nanos())
}

/// The date and time so many nanoseconds after 1970.
pub(super) fn datetime(nanoseconds: i128) -> Result<NaiveDateTime> {
    let seconds = i64::try_from(nanoseconds.div_euclid(SECOND.into())).ok();
    let fraction = nanoseconds.rem_euclid(SECOND.into()) as u32;
    let time = seconds.and_then(|seconds| DateTime::from_timestamp(seconds, fraction));
    // Chrono panics where a zone's offset leads beyond its own range.
    let time = time.filter(|time| time.timestamp().abs() < 8_000_000_000_000);
    Ok(time.ok_or_else(|| Error::out_of_range("timestamp out of range"))?.naive_utc())
}

/// Nanoseconds since 1970 as the stored integer of a timestamp, rounded down.
pub(super) fn to_ticks(nanoseconds: i128, resolution: i64) -> Result<i64> {
    i64::try_from(nanoseconds.div_euclid(resolution.into())).map_err(|_| beyond_nanoseconds().into())
}

/// The error for a distant value that has to be a plain `TIMESTAMP`.
#[must_use]
pub fn beyond_nanoseconds() -> Error {
    Error::out_of_range(
        "a value is out of range for TIMESTAMP, which counts nanoseconds from 1677-09-21 to 2262-04-11; \
         use TIMESTAMP(6), which reaches 9999-12-31",
    )
}

/// Parses a timestamp, which is in UTC unless it names a zone.
pub(super) fn parse(string: &str) -> Result<i128> {
    let completed = crate::workarounds::spellings::Kind::Time.normalize(string);
    Ok(nanoseconds_of(string_to_datetime(&Utc, completed.as_deref().unwrap_or(string))?.naive_utc()))
}

/// Whether this is a distant date or timestamp, or a string that reads as one.
#[must_use]
pub fn is_distant(value: &ScalarValue) -> bool {
    let exact = match value {
        ScalarValue::Date32(Some(days)) => Some(nanoseconds((*days).into(), DAY)),
        ScalarValue::Date64(Some(ticks))
        | ScalarValue::TimestampSecond(Some(ticks), _)
        | ScalarValue::TimestampMillisecond(Some(ticks), _)
        | ScalarValue::TimestampMicrosecond(Some(ticks), _) => {
            resolution(&value.data_type()).map(|resolution| nanoseconds(*ticks, resolution))
        }
        other => other.try_as_str().flatten().filter(|string| may_be_distant(string)).and_then(|s| parse(s).ok()),
    };
    exact.is_some_and(|exact| i64::try_from(exact).is_err())
}

/// Spares nearly all strings the parser.
fn may_be_distant(string: &str) -> bool {
    string.get(..4).and_then(|year| year.parse::<u16>().ok()).is_some_and(|year| !(1678..=2261).contains(&year))
}

/// Calls `compute` with arrays of one length. The result is a scalar if all arguments are.
pub(in crate::workarounds) fn on_arrays(
    arguments: &[ColumnarValue],
    compute: impl FnOnce(&[ArrayRef]) -> Result<ArrayRef>,
) -> Result<ColumnarValue> {
    let result = compute(&ColumnarValue::values_to_arrays(arguments)?)?;
    if arguments.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_))) {
        return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?));
    }
    Ok(ColumnarValue::Array(result))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distant_values_begin_where_nanoseconds_end() {
        for (string, distant) in [
            ("9999-12-31", true),
            ("0001-01-01 00:00:00", true),
            ("2262-04-11 23:47:16.854775807", false),
            ("2262-04-11 23:47:16.854775808", true),
            ("2024-01-01", false),
            ("9999 bottles", false),
            ("", false),
        ] {
            assert_eq!(is_distant(&ScalarValue::from(string)), distant, "{string}");
        }
        assert!(is_distant(&ScalarValue::Date32(Some(2_932_896))));
        assert!(!is_distant(&ScalarValue::TimestampNanosecond(Some(i64::MAX), None)));
    }
}
