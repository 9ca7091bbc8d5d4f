//! `time_bucket`, with DuckDB's meaning. Unlike `date_bin`, it counts weeks from a Monday and keeps the type of a date.
use std::sync::Arc;

use ancho_core::calendar::{
    infinity::{self, is_infinite},
    instants::{DAY, SECOND, datetime, nanoseconds, resolution, ticks, to_ticks, zone_of},
    offsets::{add_in_zone, offset_at, offset_at_local, parse_zone},
};
use arrow::{
    array::{Array, ArrayRef, Int64Array, timezone::Tz},
    datatypes::{DataType, IntervalMonthDayNano, TimeUnit},
};
use chrono::Datelike;
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    make_time::start_of_month,
    row::{Row, map_rows},
    scalar::{
        Previous, Scalar,
        Takes::{self, Interval, OneOf, Text, Time},
        bad_argument, strict_cast,
    },
};
use crate::dialect::time::intervals::to_intervals;

/// 2000-01-03, in nanoseconds since 1970.
const MONDAY: i128 = 10_959 * DAY as i128;

pub(super) fn function() -> Arc<ScalarUDF> {
    const TAKES: &[Takes] = &[Interval, Time, OneOf(&[Text, Time, Interval], "an origin, an offset or a time zone")];
    Scalar::new("time_bucket", TAKES, DataType::Null, buckets)
        .optional(1)
        .returning(|given| Ok(start_type(given)))
        .function()
}

/// The type of the time, unless the origin has a time of day or a zone that it lacks.
fn start_type(given: &[DataType]) -> DataType {
    match given {
        [_, DataType::Date32 | DataType::Date64, DataType::Timestamp(_, zone)]
        | [_, DataType::Timestamp(_, None), DataType::Timestamp(_, zone @ Some(_))] => {
            DataType::Timestamp(TimeUnit::Microsecond, zone.clone())
        }
        _ => given.get(1).cloned().unwrap_or(DataType::Null),
    }
}

fn instant_of(local: i128, zone: &Tz) -> Result<i128> {
    Ok(local - nanoseconds(offset_at_local(zone, datetime(local)?).into(), SECOND))
}

fn buckets(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (widths, time_type) = (to_intervals(&arguments[0])?, arguments[1].data_type());
    let (times, time_step) = ticks(&arguments[1])?;
    let given: Vec<DataType> = arguments.iter().map(|argument| argument.data_type().clone()).collect();
    let result_type = start_type(&given);
    let result_step = resolution(&result_type).unwrap_or(time_step);
    let result_zone = zone_of(&result_type).as_deref().map(parse_zone).transpose()?;
    // Beside a value with a zone, one without is a local time there.
    let aligned = |time: i128, own: &DataType| -> Result<i128> {
        match &result_zone {
            Some(zone) if !matches!(own, DataType::Timestamp(_, Some(_))) => instant_of(time, zone),
            _ => Ok(time),
        }
    };
    let each = |start: &mut dyn FnMut(Row<'_>, Width, i128) -> Result<i128>| -> Result<ArrayRef> {
        let starts = map_rows::<Int64Array, i64>(arguments, rows, |row| {
            let (width, time) = (Width::new(widths.value(row.index))?, times.value(row.index));
            if is_infinite(time, time_type) {
                return Ok(infinity::of(&result_type).map(|end| time.signum() * end));
            }
            let time = aligned(nanoseconds(time, time_step), time_type)?;
            to_ticks(start(row, width, time)?, result_step).map(Some)
        })?;
        strict_cast(&starts, &result_type)
    };
    let Some(third) = arguments.get(2) else { return each(&mut |_, width, time| width.floor(time, MONDAY)) };
    match third.data_type() {
        DataType::Utf8View if zone_of(time_type).is_none() && third.null_count() < rows => Err(bad_argument(
            "time_bucket takes a time zone only with a TIMESTAMPTZ; write an origin as TIMESTAMP '…'".to_owned(),
        )),
        DataType::Utf8View => {
            let mut previous = Previous::new();
            each(&mut |row, width, time| {
                let zone: &Tz = previous.get(row.text(2).to_owned(), || parse_zone(row.text(2)))?;
                width.floor_in_zone(time, zone)
            })
        }
        DataType::Interval(_) | DataType::Duration(_) => {
            let (offsets, utc) = (to_intervals(third)?, parse_zone("+00:00")?);
            each(&mut |row, width, time| {
                let offset = offsets.value(row.index);
                add_in_zone(&utc, width.floor(add_in_zone(&utc, time, offset, -1)?, MONDAY)?, offset, 1)
            })
        }
        origin_type => {
            let (origins, step) = ticks(third)?;
            each(&mut |row, width, time| match origins.value(row.index) {
                origin if is_infinite(origin, origin_type) => {
                    Err(bad_argument("the origin of time_bucket must be finite".to_owned()))
                }
                origin => width.floor(time, aligned(nanoseconds(origin, step), origin_type)?),
            })
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Width {
    Months(i64),
    Days(i64),
    Nanoseconds(i128),
}

impl Width {
    fn new(width: IntervalMonthDayNano) -> Result<Self> {
        let length = nanoseconds(width.days.into(), DAY) + i128::from(width.nanoseconds);
        match (width.months, width.days, width.nanoseconds) {
            (months @ 1.., 0, 0) => Ok(Self::Months(months.into())),
            (0, days @ 1.., 0) => Ok(Self::Days(days.into())),
            (0, ..) if length > 0 => Ok(Self::Nanoseconds(length)),
            _ => Err(bad_argument(
                "the width of time_bucket must be positive, and cannot mix months with days or a time".to_owned(),
            )),
        }
    }

    /// The start of the bucket. For buckets of months, only the origin's year and month count.
    fn floor(self, time: i128, origin: i128) -> Result<i128> {
        let months = match self {
            Self::Months(months) => months,
            Self::Days(days) => return Ok(time - (time - origin).rem_euclid(nanoseconds(days, DAY))),
            Self::Nanoseconds(length) => return Ok(time - (time - origin).rem_euclid(length)),
        };
        let month = |time: i128| datetime(time).map(|time| i64::from(time.year()) * 12 + i64::from(time.month0()));
        let own = month(time)?;
        start_of_month((own - (own - month(origin)?).rem_euclid(months)).into())
    }

    /// Days and months start at local midnight. Other widths keep their length when the zone's offset changes.
    fn floor_in_zone(self, time: i128, zone: &Tz) -> Result<i128> {
        if let Self::Nanoseconds(_) = self {
            return self.floor(time, instant_of(MONDAY, zone)?);
        }
        instant_of(self.floor(time + nanoseconds(offset_at(zone, datetime(time)?).into(), SECOND), MONDAY)?, zone)
    }
}
