//! Functions of PostgreSQL and Snowflake that build dates, timestamps and intervals from calendar fields.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        instants::{DAY, SECOND, datetime, nanoseconds, nanoseconds_of, ticks, to_ticks, zone_of},
        offsets::{offset_at, parse_zone},
    },
    error::{Condition, Error},
    storable::INTERVAL,
};
use arrow::{
    array::{Array, ArrayRef, Date32Array, IntervalMonthDayNanoArray, TimestampMicrosecondArray},
    datatypes::{DataType, Date32Type, IntervalMonthDayNano, TimeUnit},
};
use chrono::{Datelike, NaiveDate, NaiveDateTime};
use datafusion::{
    common::{DataFusionError, Result},
    logical_expr::ScalarUDF,
};

use super::{
    row::{Row, map_rows},
    scalar::{
        Scalar,
        Takes::{Any, Double, Integer, Time},
    },
};
use crate::dialect::time::intervals::to_intervals;

const TIMESTAMP: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

/// Months, days and nanoseconds.
type Fields = [i128; 3];

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const NANOSECONDS: i128 = DAY as i128;
    let all = [
        Scalar::new("age", &[Time, Time], INTERVAL, age),
        Scalar::new(
            "make_interval",
            &[Integer, Integer, Integer, Integer, Integer, Integer, Double],
            INTERVAL,
            make_interval,
        )
        .optional(6),
        Scalar::new("make_timestamp", &[Integer, Integer, Integer, Integer, Integer, Double], TIMESTAMP, |a, n| {
            let invalid = || {
                DataFusionError::from(
                    Error::invalid("a field of make_timestamp is out of range").with(Condition::DateTimeOverflow),
                )
            };
            map_rows::<TimestampMicrosecondArray, i64>(a, n, |row| timestamp(row).map(Some).ok_or_else(invalid))
        }),
        Scalar::new("date_from_parts", &[Integer; 3], DataType::Date32, |a, n| {
            map_rows::<Date32Array, i32>(a, n, |row| Ok(Some(Date32Type::from_naive_date(from_parts(row)?.date()))))
        }),
        Scalar::new("timestamp_from_parts", &[Integer; 7], TIMESTAMP, |a, n| {
            map_rows::<TimestampMicrosecondArray, i64>(a, n, |row| {
                to_ticks(nanoseconds_of(from_parts(row)?), 1_000).map(Some)
            })
        })
        .optional(1),
        Scalar::new("justify_days", &[Any], INTERVAL, |a, n| {
            justify(a, n, |[months, days, time]| [(months * 30 + days) / 30, (months * 30 + days) % 30, time])
        }),
        Scalar::new("justify_hours", &[Any], INTERVAL, |a, n| {
            justify(a, n, |[months, days, time]| {
                let time = days * NANOSECONDS + time;
                [months, time / NANOSECONDS, time % NANOSECONDS]
            })
        }),
        Scalar::new("justify_interval", &[Any], INTERVAL, |a, n| {
            justify(a, n, |[months, days, time]| {
                let time = (months * 30 + days) * NANOSECONDS + time;
                [time / NANOSECONDS / 30, time / NANOSECONDS % 30, time % NANOSECONDS]
            })
        }),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn intervals(arguments: &[ArrayRef], rows: usize, fields: &dyn Fn(Row<'_>) -> Result<Fields>) -> Result<ArrayRef> {
    map_rows::<IntervalMonthDayNanoArray, IntervalMonthDayNano>(arguments, rows, |row| {
        let [months, days, time] = fields(row)?;
        match (i32::try_from(months), i32::try_from(days), i64::try_from(time)) {
            (Ok(months), Ok(days), Ok(time)) => Ok(Some(IntervalMonthDayNano::new(months, days, time))),
            _ => Err(Error::out_of_range("interval out of range").into()),
        }
    })
}

fn justify(arguments: &[ArrayRef], rows: usize, carry: fn(Fields) -> Fields) -> Result<ArrayRef> {
    let given = to_intervals(&arguments[0])?;
    intervals(arguments, rows, &|row| {
        let interval = given.value(row.index);
        Ok(carry([interval.months.into(), interval.days.into(), interval.nanoseconds.into()]))
    })
}

fn microseconds(seconds: f64) -> i64 {
    if seconds.is_nan() { i64::MAX } else { (seconds * 1e6).round_ties_even() as i64 }
}

fn make_interval(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    intervals(arguments, rows, &|row| {
        let [years, months, weeks, days, hours, minutes] = [0, 1, 2, 3, 4, 5].map(|at| i128::from(row.integer(at, 0)));
        let time = (hours * 60 + minutes) * i128::from(60 * SECOND) + nanoseconds(microseconds(row.double(6)), 1_000);
        Ok([years * 12 + months, weeks * 7 + days, time])
    })
}

fn timestamp(row: Row<'_>) -> Option<i64> {
    let field = |at: usize| u32::try_from(row.integer(at, 0)).ok();
    // The year -1 is 1 BC.
    let year = i32::try_from(row.integer(0, 0)).ok().filter(|year| *year != 0)?;
    let date = NaiveDate::from_ymd_opt(year + i32::from(year < 0), field(1)?, field(2)?)?;
    let seconds = Some(row.double(5)).filter(|seconds| (0.0..=60.0).contains(seconds))?;
    let minutes = i64::from(field(3)?.min(25) * 60 + field(4).filter(|minutes| *minutes < 60)?);
    let time = Some(minutes * 60_000_000 + microseconds(seconds)).filter(|time| *time <= DAY / 1_000)?;
    Some(date.and_hms_opt(0, 0, 0)?.and_utc().timestamp_micros() + time)
}

/// A field beyond its range carries over: the month 13 is January of the next year, and the day 0 ends the month before.
fn from_parts(row: Row<'_>) -> Result<NaiveDateTime> {
    let [year, month, day, hour, minute, second, fraction] =
        [0, 1, 2, 3, 4, 5, 6].map(|at| i128::from(row.integer(at, 0)));
    let seconds = (((day - 1) * 24 + hour) * 60 + minute) * 60 + second;
    datetime(start_of_month(year * 12 + month - 1)? + seconds * i128::from(SECOND) + fraction)
}

/// In nanoseconds since 1970, of a month that is counted from the year 0.
pub(super) fn start_of_month(month: i128) -> Result<i128> {
    let start = i32::try_from(month.div_euclid(12))
        .ok()
        .and_then(|year| NaiveDate::from_ymd_opt(year, month.rem_euclid(12) as u32 + 1, 1)?.and_hms_opt(0, 0, 0));
    Ok(nanoseconds_of(start.ok_or_else(|| Error::out_of_range("timestamp out of range"))?))
}

/// The local time in each row.
fn local_times(values: &ArrayRef) -> Result<impl Fn(usize) -> Result<NaiveDateTime>> {
    let zone = parse_zone(zone_of(values.data_type()).as_deref().unwrap_or("+00:00"))?;
    let (values, tick) = ticks(values)?;
    Ok(move |row: usize| -> Result<NaiveDateTime> {
        let instant = nanoseconds(values.value(row), tick);
        datetime(instant + nanoseconds(offset_at(&zone, datetime(instant)?).into(), SECOND))
    })
}

/// Subtracts field by field. A borrowed month has the days of the earlier time's month.
fn age(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (ends, starts) = (local_times(&arguments[0])?, local_times(&arguments[1])?);
    intervals(arguments, rows, &|row| {
        let (end, start) = (ends(row.index)?, starts(row.index)?);
        let (early, late, sign) = if start <= end { (start, end, 1) } else { (end, start, -1) };
        let month = |time: NaiveDateTime| i64::from(time.year()) * 12 + i64::from(time.month());
        let time = (late.time() - early.time()).num_nanoseconds().unwrap_or(0);
        let days = i64::from(late.day()) - i64::from(early.day()) - i64::from(time < 0);
        let borrowed = i64::from(days < 0);
        let days = days + borrowed * i64::from(early.num_days_in_month());
        Ok([month(late) - month(early) - borrowed, days, time.rem_euclid(DAY)].map(|field| i128::from(field) * sign))
    })
}
