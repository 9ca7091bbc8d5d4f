//! Dates and timestamps as numbers, and which of them a timestamp in nanoseconds cannot hold.
//!
//! Nanoseconds reach from 1677-09-21 to 2262-04-11. A value outside that range is called *distant* in this module.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, AsArray, Int64Array},
    compute::cast,
    datatypes::{DataType, Int64Type, TimeUnit},
};
use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime};
use datafusion::{
    common::{Result, ScalarValue, internal_err},
    logical_expr::ColumnarValue,
};

use crate::runtime::error::{Error, beyond_nanoseconds};

/// In nanoseconds.
pub const SECOND: i64 = 1_000_000_000;
/// In nanoseconds.
pub const DAY: i64 = 86_400 * SECOND;
/// The calendar repeats after 400 years.
pub(crate) const CYCLE_DAYS: i64 = 146_097;

/// Nanoseconds in one unit.
pub fn tick(unit: TimeUnit) -> i64 {
    match unit {
        TimeUnit::Second => SECOND,
        TimeUnit::Millisecond => 1_000_000,
        TimeUnit::Microsecond => 1_000,
        TimeUnit::Nanosecond => 1,
    }
}

/// Nanoseconds between two adjacent values of a date or timestamp type.
pub fn resolution(data_type: &DataType) -> Option<i64> {
    match data_type {
        DataType::Timestamp(unit, _) => Some(tick(*unit)),
        DataType::Date32 => Some(DAY),
        DataType::Date64 => Some(tick(TimeUnit::Millisecond)),
        _ => None,
    }
}

/// The nearest number of steps. Ties go away from 2000-01-01, as in PostgreSQL.
#[inline]
pub fn nearest_steps(nanos: i128, step: i64) -> i128 {
    let (step, is_early) = (i128::from(step), nanos < nanoseconds(946_684_800, SECOND));
    (nanos + (step - i128::from(is_early)) / 2).div_euclid(step)
}

/// The time zone of a timestamp type.
pub fn zone_of(data_type: &DataType) -> Option<Arc<str>> {
    match data_type {
        DataType::Timestamp(_, zone) => zone.clone(),
        _ => None,
    }
}

/// Whether local time is UTC, as it is for a timestamp without a zone.
pub fn is_utc(zone: Option<&str>) -> bool {
    matches!(zone, None | Some("UTC" | "+00:00" | "+00"))
}

/// The stored integers of an array of dates or timestamps, and the nanoseconds that one of them counts.
pub fn ticks(values: &ArrayRef) -> Result<(Int64Array, i64)> {
    let Some(resolution) = resolution(values.data_type()) else {
        return internal_err!("{} is not a date or timestamp", values.data_type());
    };
    Ok((cast(values, &DataType::Int64)?.as_primitive::<Int64Type>().clone(), resolution))
}

/// Nanoseconds since 1970.
pub fn nanoseconds(ticks: i64, resolution: i64) -> i128 {
    i128::from(ticks) * i128::from(resolution)
}

/// Nanoseconds since 1970.
pub fn nanoseconds_of(time: NaiveDateTime) -> i128 {
    let time = time.and_utc();
    nanoseconds(time.timestamp(), SECOND) + i128::from(time.timestamp_subsec_nanos())
}

/// The date and time so many nanoseconds after 1970.
pub fn datetime(nanoseconds: i128) -> Result<NaiveDateTime> {
    // Dividing 128 bits is slow.
    let (seconds, fraction) = match i64::try_from(nanoseconds) {
        Ok(near) => (Some(near.div_euclid(SECOND)), near.rem_euclid(SECOND) as u32),
        Err(_) => (nanoseconds.div_euclid(SECOND.into()).try_into().ok(), nanoseconds.rem_euclid(SECOND.into()) as u32),
    };
    let time = seconds.and_then(|seconds| DateTime::from_timestamp(seconds, fraction));
    // Chrono panics where a zone's offset leads beyond its own range.
    let time = time.filter(|time| time.timestamp().abs() < 8_000_000_000_000);
    Ok(time.ok_or_else(|| Error::out_of_range("timestamp out of range"))?.naive_utc())
}

/// The date so many days after 1970, also beyond the years that chrono has.
#[inline]
pub fn year_month_day(days: i64) -> (i64, u32, u32) {
    let date = NaiveDate::from_epoch_days(days.rem_euclid(CYCLE_DAYS) as i32).unwrap_or_default();
    (i64::from(date.year()) + 400 * days.div_euclid(CYCLE_DAYS), date.month(), date.day())
}

/// Nanoseconds since 1970 as the stored integer of a timestamp, rounded down.
pub fn to_ticks(nanoseconds: i128, resolution: i64) -> Result<i64> {
    i64::try_from(nanoseconds.div_euclid(resolution.into())).map_err(|_| beyond_nanoseconds().into())
}

/// Calls `compute` with arrays of one length. The result is a scalar if all arguments are.
pub fn on_arrays(
    arguments: &[ColumnarValue],
    compute: impl FnOnce(&[ArrayRef]) -> Result<ArrayRef>,
) -> Result<ColumnarValue> {
    let result = compute(&ColumnarValue::values_to_arrays(arguments)?)?;
    if arguments.iter().all(|argument| matches!(argument, ColumnarValue::Scalar(_))) {
        return Ok(ColumnarValue::Scalar(ScalarValue::try_from_array(&result, 0)?));
    }
    Ok(ColumnarValue::Array(result))
}
