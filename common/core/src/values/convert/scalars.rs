//! Converts arrays of plain values. Arrow's casts truncate and reinterpret, so each is allowed and checked by kind.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, LargeStringBuilder, StructArray, timezone::Tz},
    compute::{CastOptions, can_cast_types, cast_with_options, kernels::cmp::distinct},
    datatypes::{DataType, Float64Type, Int32Type, Int64Type, IntervalMonthDayNanoType, IntervalUnit, TimeUnit},
    util::display::FormatOptions,
};
use chrono::NaiveDateTime;
use uuid::Uuid;

use super::{
    BadValue,
    message::{Problem, displayed, first_value, mismatch, quoted},
    number::Number,
    text::{encoded, parse_strings},
    time::local_zone,
    types::{decimal_digits, interval_fields},
};
use crate::values::calendar::{
    infinity,
    instants::{DAY, SECOND, datetime, nanoseconds, resolution, tick, zone_of},
    offsets::{offset_at, offset_at_local},
};

pub(super) fn convert(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, BadValue> {
    use DataType::*;
    let from = array.data_type();
    match (from, to) {
        _ if from == to => Ok(Arc::clone(array)),
        (FixedSizeBinary(_), _) if to.is_string() => convert(&encoded(Arc::clone(array), &Binary)?, to),
        _ if from.is_binary() && to.is_string() => checked(array, to, Problem::Invalid).map_err(|bad| BadValue {
            row: bad.row,
            message: format!("the bytes {} are not UTF-8", quoted(&displayed(array, bad.row))),
        }),
        _ if to.is_binary() && (from.is_string() || from.is_binary()) => checked(array, to, Problem::Invalid),
        _ if to.is_string() && !matches!(from, Union(..)) => checked(array, to, Problem::Invalid),
        _ if from.is_string() => through_text(array, to),
        (Boolean, _) if to.is_numeric() => convert(&encoded(Arc::clone(array), &UInt8)?, to),
        (_, Boolean) if from.is_numeric() => booleans(array),
        _ if from.is_numeric() && to.is_numeric() => numbers(array, to),
        (Duration(unit), _) if to.is_numeric() => convert(&microseconds(array, *unit)?, to),
        (Time32(_) | Time64(_), Time32(_) | Time64(_)) | (Duration(_) | Interval(_), Interval(_)) => {
            checked(array, to, Problem::OutOfRange)
        }
        _ => match (resolution(from), to) {
            (Some(step), Timestamp(unit, _)) => timestamps(array, step, tick(*unit), to),
            (Some(step), Date32 | Date64) => dates(array, step, to),
            _ => Err(mismatch(array, to)),
        },
    }
}

fn numbers(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, BadValue> {
    let from = array.data_type();
    match (kind(from), kind(to)) {
        (Kind::Integer, Kind::Integer) | (Kind::Decimal, Kind::Decimal) => checked(array, to, Problem::OutOfRange),
        // By way of a decimal that holds every integer, so that nothing wraps around in a narrow one.
        (Kind::Integer, Kind::Decimal) => numbers(&encoded(Arc::clone(array), &DataType::Decimal128(20, 0))?, to),
        (Kind::Integer, Kind::Float) => reversible(array, to, Problem::Digits),
        (Kind::Decimal, Kind::Integer) => reversible(array, to, Problem::Fraction),
        (Kind::Float, Kind::Integer) => {
            let wide = encoded(Arc::clone(array), &DataType::Float64)?;
            let has_fraction = |value: f64| value.is_finite() && value.fract() != 0.0;
            match wide.as_primitive::<Float64Type>().iter().position(|value| value.is_some_and(has_fraction)) {
                Some(row) => Err(Problem::Fraction.at(array, row, to)),
                None => checked(&wide, to, Problem::OutOfRange),
            }
        }
        (Kind::Float, Kind::Float) => floats(array, to),
        // The digits that a float prints as are rounded, not its binary expansion.
        (Kind::Float, Kind::Decimal) => through_text(array, to),
        (Kind::Decimal, Kind::Float) => {
            let text = encoded(Arc::clone(array), &DataType::Utf8View)?;
            let may_lose = *to == DataType::Float64 && decimal_digits(from).is_some_and(|(w, s)| w + s > 15);
            let loses = |value: Option<&str>| value.and_then(Number::scan).is_some_and(|n| !n.survives_as_double());
            if may_lose && let Some(row) = text.as_string_view().iter().position(loses) {
                return Err(Problem::Digits.at(array, row, to));
            }
            through_text(&text, to)
        }
    }
}

enum Kind {
    Integer,
    Float,
    Decimal,
}

fn kind(number: &DataType) -> Kind {
    if number.is_integer() {
        Kind::Integer
    } else if number.is_floating() {
        Kind::Float
    } else {
        Kind::Decimal
    }
}

/// A narrower float rounds, but must not become infinite.
fn floats(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, BadValue> {
    let converted = checked(array, to, Problem::OutOfRange)?;
    if to.primitive_width() > array.data_type().primitive_width() {
        return Ok(converted);
    }
    let before = encoded(Arc::clone(array), &DataType::Float64)?;
    let after = encoded(Arc::clone(&converted), &DataType::Float64)?;
    let mut pairs = before.as_primitive::<Float64Type>().iter().zip(after.as_primitive::<Float64Type>());
    match pairs.position(|(before, after)| before.is_some_and(f64::is_finite) && after.is_some_and(f64::is_infinite)) {
        Some(row) => Err(Problem::OutOfRange.at(array, row, to)),
        None => Ok(converted),
    }
}

/// Only 0 and 1.
fn booleans(array: &ArrayRef) -> Result<ArrayRef, BadValue> {
    convert(array, &DataType::Int64)
        .and_then(|integers| reversible(&integers, &DataType::Boolean, Problem::Invalid))
        .map_err(|bad| Problem::Invalid.at(array, bad.row, &DataType::Boolean))
}

fn through_text(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, BadValue> {
    parse_strings(encoded(Arc::clone(array), &DataType::Utf8View)?.as_string_view().iter(), to)
}

/// Arrow's cast, with `problem` for the first value that it cannot cast.
fn checked(array: &ArrayRef, to: &DataType, problem: Problem) -> Result<ArrayRef, BadValue> {
    let converted = cast_or_null(array, to)?;
    if converted.null_count() > array.null_count()
        && let Some(row) = (0..array.len()).find(|row| converted.is_null(*row) && array.is_valid(*row))
    {
        return Err(problem.at(array, row, to));
    }
    Ok(converted)
}

/// Arrow's cast, with `problem` for the first value that casting back does not restore.
fn reversible(array: &ArrayRef, to: &DataType, problem: Problem) -> Result<ArrayRef, BadValue> {
    let converted = checked(array, to, Problem::OutOfRange)?;
    let changed = distinct(array, &cast_or_null(&converted, array.data_type())?).map_err(|_| mismatch(array, to))?;
    let row = changed.values().set_indices().next();
    row.map_or(Ok(converted), |row| Err(problem.at(array, row, to)))
}

fn cast_or_null(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, BadValue> {
    if !can_cast_types(array.data_type(), to) {
        return Err(mismatch(array, to));
    }
    // By default the text of a formatting error would become the value.
    let options = CastOptions { safe: true, format_options: FormatOptions::default().with_display_error(false) };
    cast_with_options(array, to, &options).map_err(|error| BadValue {
        row: first_value(array),
        message: format!("the values cannot be converted: {error}"),
    })
}

/// Applies `change` to the stored integers of dates, timestamps or durations.
fn map_ticks(
    array: &ArrayRef,
    to: &DataType,
    change: impl Fn(i64) -> Result<i64, Problem>,
) -> Result<ArrayRef, BadValue> {
    let ticks = encoded(Arc::clone(array), &DataType::Int64)?;
    let ticks = ticks.as_primitive::<Int64Type>();
    let end = infinity::of(array.data_type());
    let change = |ticks: i64| match end == Some(ticks.wrapping_abs()) {
        true => infinity::of(to).map(|end| end * ticks.signum()).ok_or(Problem::OutOfRange),
        false => change(ticks),
    };
    let changed = ticks.try_unary::<_, Int64Type, Problem>(change).map_err(|problem| {
        let row = ticks.iter().position(|value| value.is_some_and(|value| change(value).is_err()));
        problem.at(array, row.unwrap_or(0), to)
    })?;
    Ok(Arc::new(changed))
}

/// From one number of nanoseconds per tick to another. Finer digits are dropped.
fn rescale(ticks: i64, from: i64, to: i64) -> Result<i64, Problem> {
    if from >= to { ticks.checked_mul(from / to).ok_or(Problem::OutOfRange) } else { Ok(ticks.div_euclid(to / from)) }
}

fn zone(array: &ArrayRef, data_type: &DataType) -> Result<Option<Tz>, BadValue> {
    local_zone(zone_of(data_type).as_deref()).map_err(|message| BadValue { row: first_value(array), message })
}

fn time_of(ticks: i64, step: i64) -> Result<NaiveDateTime, Problem> {
    datetime(nanoseconds(ticks, step)).map_err(|_| Problem::OutOfRange)
}

/// A value without a zone is a local time in the zone of `to`.
fn timestamps(array: &ArrayRef, step: i64, new_step: i64, to: &DataType) -> Result<ArrayRef, BadValue> {
    let local = if zone_of(array.data_type()).is_none() { zone(array, to)? } else { None };
    let ticks = map_ticks(array, to, |ticks| {
        let offset = match &local {
            Some(local) => i64::from(offset_at_local(local, time_of(ticks, step)?)),
            None => 0,
        };
        rescale(ticks, step, new_step)?.checked_sub(offset * (SECOND / new_step)).ok_or(Problem::OutOfRange)
    })?;
    encoded(ticks, to)
}

/// A timestamp must be a midnight in its zone.
fn dates(array: &ArrayRef, step: i64, to: &DataType) -> Result<ArrayRef, BadValue> {
    let (local, per_day) = (zone(array, array.data_type())?, DAY / step);
    let days = map_ticks(array, to, |ticks| {
        let offset = match &local {
            Some(local) => i64::from(offset_at(local, time_of(ticks, step)?)),
            None => 0,
        };
        match ticks.checked_add(offset * (SECOND / step)) {
            Some(ticks) if ticks % per_day != 0 => Err(Problem::TimeOfDay),
            Some(ticks) if i32::try_from(ticks / per_day).is_ok() => Ok(ticks / per_day),
            _ => Err(Problem::OutOfRange),
        }
    })?;
    encoded(encoded(days, &DataType::Date32)?, to)
}

fn microseconds(array: &ArrayRef, unit: TimeUnit) -> Result<ArrayRef, BadValue> {
    let (step, microsecond) = (tick(unit), tick(TimeUnit::Microsecond));
    let ticks = encoded(Arc::clone(array), &DataType::Int64)?;
    let converted = map_ticks(&ticks, &DataType::Int64, |ticks| {
        if step < microsecond && ticks % microsecond != 0 {
            Err(Problem::Fraction)
        } else {
            rescale(ticks, step, microsecond)
        }
    });
    converted.map_err(|bad| {
        let ticks = ticks.as_primitive::<Int64Type>().value(bad.row);
        let message = format!("a duration is stored as a BIGINT of microseconds, which cannot hold {ticks} {unit}");
        BadValue { row: bad.row, message }
    })
}

/// Intervals as structs of months, days and nanoseconds.
pub(super) fn interval_parts(array: &ArrayRef) -> Result<ArrayRef, BadValue> {
    let intervals = encoded(Arc::clone(array), &DataType::Interval(IntervalUnit::MonthDayNano))?;
    let intervals = intervals.as_primitive::<IntervalMonthDayNanoType>();
    let parts: Vec<ArrayRef> = vec![
        Arc::new(intervals.unary::<_, Int32Type>(|interval| interval.months)),
        Arc::new(intervals.unary::<_, Int32Type>(|interval| interval.days)),
        Arc::new(intervals.unary::<_, Int64Type>(|interval| interval.nanoseconds)),
    ];
    Ok(Arc::new(StructArray::new(interval_fields(), parts, intervals.nulls().cloned())))
}

/// Binaries of 16 bytes in the canonical text form.
pub(super) fn uuids(array: &ArrayRef, to: &DataType) -> Result<ArrayRef, BadValue> {
    let mut builder = LargeStringBuilder::with_capacity(array.len(), array.len() * 36);
    let mut buffer = Uuid::encode_buffer();
    for bytes in array.as_fixed_size_binary() {
        match bytes.and_then(|bytes| Uuid::from_slice(bytes).ok()) {
            Some(uuid) => builder.append_value(uuid.hyphenated().encode_lower(&mut buffer)),
            None => builder.append_null(),
        }
    }
    encoded(Arc::new(builder.finish()), to)
}
