//! `date_diff`, the `date_sub` of three arguments, `last_day` and `isfinite`, with DuckDB's meanings.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity,
        instants::{DAY, SECOND, datetime, is_utc, nanoseconds, nanoseconds_of, ticks, zone_of},
        offsets::{offset_at, parse_zone},
        precision::{self, Precision},
    },
    convert::quoted,
    error::Error,
};
use ancho_kernels::functions::intervals;
use arrow::{
    array::{Array, ArrayRef, AsArray, BooleanArray, Date32Array, Int64Array},
    buffer::NullBuffer,
    datatypes::{DataType, Date32Type, Int64Type},
};
use chrono::{Datelike, NaiveDateTime};
use datafusion::{
    common::Result,
    logical_expr::{Expr, ScalarUDF, lit},
};

use super::scalar::{Previous, Scalar, Takes, bad_argument, constant_text, texts};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    const DIFFERENCE: &[Takes] = &[Takes::Text, Takes::Time, Takes::Time];
    let crossed = |name| {
        Scalar::new(name, DIFFERENCE, DataType::Int64, |a, _| {
            fixed_boundaries(a).map_or_else(|| differences(a, boundaries), Ok)
        })
    };
    let whole = |name| Scalar::new(name, DIFFERENCE, DataType::Int64, |a, _| differences(a, whole_units));
    let last = Scalar::new("last_day", &[Takes::Time], DataType::Date32, |a, _| last_day(&a[0]));
    let finite = Scalar::new("isfinite", &[Takes::Time], DataType::Boolean, |a, _| is_finite(&a[0]));
    [crossed("date_diff"), crossed("datediff"), whole("date_sub"), whole("datesub"), last, finite, rounding()]
        .map(Scalar::function)
        .into()
}

/// The function that [`rounded_to`] calls.
pub const ROUNDING: &str = "ancho_round_digits";

fn rounding() -> Scalar {
    Scalar::new(ROUNDING, &[Takes::Any, Takes::Integer], DataType::Null, |a, _| {
        let digits = a[1].as_primitive::<Int64Type>().values().first().map_or(0, |digits| *digits as u8);
        Ok(precision::rounded(&a[0], digits)?)
    })
    .returning(|given| Ok(given[0].clone()))
}

/// A value of the type that holds those of a precision, rounded to that.
#[must_use]
pub fn rounded_to(value: Expr, precision: Option<Precision>) -> Expr {
    match precision {
        Some(precision) => rounding().function().call(vec![value, lit(i64::from(precision.digits))]),
        None => value,
    }
}

/// A unit of time, by its length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// So many months.
    Months(i64),
    /// So many days.
    Days(i64),
    /// So many nanoseconds.
    Nanoseconds(i64),
}

impl Unit {
    /// The unit of a name, in the singular or plural.
    ///
    /// # Errors
    /// `Invalid`, listing the names.
    pub fn parse(name: &str) -> Result<Self> {
        Ok(match name.to_lowercase().as_str() {
            "millennium" | "millennia" => Self::Months(12_000),
            "century" | "centuries" => Self::Months(1_200),
            "decade" | "decades" => Self::Months(120),
            "year" | "years" | "yr" | "y" => Self::Months(12),
            "quarter" | "quarters" => Self::Months(3),
            "month" | "months" | "mon" => Self::Months(1),
            "week" | "weeks" | "w" => Self::Days(7),
            "day" | "days" | "d" => Self::Days(1),
            "hour" | "hours" | "hr" | "h" => Self::Nanoseconds(3_600 * SECOND),
            "minute" | "minutes" | "min" | "m" => Self::Nanoseconds(60 * SECOND),
            "second" | "seconds" | "sec" | "s" => Self::Nanoseconds(SECOND),
            "millisecond" | "milliseconds" | "ms" => Self::Nanoseconds(1_000_000),
            "microsecond" | "microseconds" | "us" => Self::Nanoseconds(1_000),
            _ => {
                return Err(bad_argument(format!(
                    "{} is not a unit of time; use millennium, century, decade, year, quarter, month, week, day, hour, \
                     minute, second, millisecond or microsecond",
                    quoted(name)
                )));
            }
        })
    }
}

/// A date or timestamp in the zone of its type.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) local: NaiveDateTime,
    /// Seconds ahead of UTC.
    pub(super) offset: i32,
}

impl Moment {
    /// Nanoseconds since 1970.
    fn instant(self) -> i128 {
        nanoseconds_of(self.local) - nanoseconds(self.offset.into(), SECOND)
    }

    /// Months since the year 0.
    fn month(self) -> i128 {
        i128::from(self.local.year()) * 12 + i128::from(self.local.month0())
    }
}

pub(super) fn moments(values: &ArrayRef) -> Result<Vec<Option<Moment>>> {
    infinity::refuse(values)?;
    let (ticks, resolution) = ticks(values)?;
    let zone = zone_of(values.data_type()).as_deref().map(parse_zone).transpose()?;
    let moment = |ticks: i64| -> Result<Moment> {
        let instant = nanoseconds(ticks, resolution);
        let utc = datetime(instant)?;
        let offset = zone.as_ref().map_or(0, |zone| offset_at(zone, utc));
        let local = if offset == 0 { utc } else { datetime(instant + nanoseconds(offset.into(), SECOND))? };
        Ok(Moment { local, offset })
    };
    let mut moments = Vec::with_capacity(ticks.len());
    for ticks in &ticks {
        moments.push(ticks.map(moment).transpose()?);
    }
    Ok(moments)
}

fn differences(arguments: &[ArrayRef], count: fn(Unit, Moment, Moment) -> i128) -> Result<ArrayRef> {
    let (starts, ends) = (moments(&arguments[1])?, moments(&arguments[2])?);
    let mut previous = Previous::new();
    let mut counts = Vec::with_capacity(starts.len());
    for row in texts(&arguments[0])?.iter().zip(starts).zip(ends) {
        let ((Some(name), Some(start)), Some(end)) = row else {
            counts.push(None);
            continue;
        };
        let units = i64::try_from(count(*previous.get(name, || Unit::parse(name))?, start, end));
        counts.push(Some(units.map_err(|_| Error::out_of_range("the difference is out of range for BIGINT"))?));
    }
    Ok(Arc::new(Int64Array::from(counts)))
}

/// How often a new unit begins between two moments. Weeks are whole multiples of seven days.
fn boundaries(unit: Unit, start: Moment, end: Moment) -> i128 {
    let between = |start: i128, end: i128, length: i64| end.div_euclid(length.into()) - start.div_euclid(length.into());
    match unit {
        Unit::Months(months) => between(start.month(), end.month(), months),
        Unit::Days(days) => between(nanoseconds_of(start.local), nanoseconds_of(end.local), DAY) / i128::from(days),
        Unit::Nanoseconds(length) => between(start.instant(), end.instant(), length),
    }
}

/// [`boundaries`] without the calendar, for one unit from a second to a day and times in UTC.
fn fixed_boundaries(arguments: &[ArrayRef]) -> Option<ArrayRef> {
    /// About 100,000 years. The calendar refuses some times beyond.
    const NEAR_SECONDS: i64 = 3_000_000_000_000;
    let length = match Unit::parse(constant_text(&arguments[0])?).ok()? {
        Unit::Days(1) => DAY,
        Unit::Nanoseconds(length @ SECOND..) => length,
        _ => return None,
    };
    let near = (NEAR_SECONDS / (length / SECOND)).unsigned_abs();
    let units = |times: &ArrayRef| {
        let (ticks, resolution) = ticks(times).ok()?;
        (resolution <= length && is_utc(zone_of(times.data_type()).as_deref())).then_some(())?;
        let mut units = ticks.values().to_vec();
        if resolution < length {
            intervals(&mut units, length / resolution);
        }
        units.iter().all(|units| units.unsigned_abs() < near).then_some(units)
    };
    let counts = units(&arguments[2])?.into_iter().zip(units(&arguments[1])?).map(|(end, start)| end - start);
    Some(Arc::new(Int64Array::new(counts.collect(), NullBuffer::union(arguments[1].nulls(), arguments[2].nulls()))))
}

/// How many whole units lie between them. From January 31 to the last day of February is a month.
fn whole_units(unit: Unit, start: Moment, end: Moment) -> i128 {
    match unit {
        Unit::Months(_) if end.local < start.local => -whole_units(unit, end, start),
        Unit::Months(months) => {
            let due = (start.local.day().min(end.local.num_days_in_month().into()), start.local.time());
            let is_short = (end.local.day(), end.local.time()) < due;
            (end.month() - start.month() - i128::from(is_short)) / i128::from(months)
        }
        Unit::Days(days) => (nanoseconds_of(end.local) - nanoseconds_of(start.local)) / nanoseconds(days, DAY),
        Unit::Nanoseconds(length) => (end.instant() - start.instant()) / i128::from(length),
    }
}

fn is_finite(values: &ArrayRef) -> Result<ArrayRef> {
    let ((ticks, _), end) = (ticks(values)?, infinity::of(values.data_type()));
    Ok(Arc::new(BooleanArray::from_unary(&ticks, |ticks: i64| end != Some(ticks.wrapping_abs()))))
}

fn last_day(values: &ArrayRef) -> Result<ArrayRef> {
    let last = |moment: Moment| {
        let date = moment.local.date();
        date.with_day(date.num_days_in_month().into()).map(Date32Type::from_naive_date)
    };
    Ok(Arc::new(moments(values)?.into_iter().map(|moment| moment.and_then(last)).collect::<Date32Array>()))
}
