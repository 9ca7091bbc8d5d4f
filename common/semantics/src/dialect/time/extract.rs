//! `extract` from intervals and from differences of timestamps, as in PostgreSQL.
//!
//! DataFusion returns the whole of a difference in the field's unit (1,624 minutes for 27:04), and miscounts fractions
//! of seconds in both. No upstream report is known.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity,
        instants::{SECOND, on_arrays},
    },
    error::{Condition, Error},
};
use arrow::{
    array::{ArrayRef, AsArray, BooleanArray, Float64Array, Int64Array},
    compute::{DatePart, cast, date_part, kernels::cast_utils::IntervalUnit, nullif},
    datatypes::{DataType, Int32Type, IntervalMonthDayNano},
};
use datafusion::{
    common::Result,
    logical_expr::{ColumnarValue, ScalarFunctionArgs},
};

use super::intervals::to_intervals;

const MINUTE: i64 = 60 * SECOND;

/// The result of a call of `date_part`, if its value is an interval or a difference of timestamps.
#[must_use]
pub fn of_interval(call: &ScalarFunctionArgs) -> Option<Result<ColumnarValue>> {
    let [ColumnarValue::Scalar(field), value] = call.args.as_slice() else { return None };
    if !matches!(value.data_type(), DataType::Interval(_) | DataType::Duration(_)) {
        return None;
    }
    let field = field.try_as_str()??.trim_matches(['\'', '"']).to_lowercase();
    Some(on_arrays(&call.args[1..], |values| extract(&field, &values[0], call.return_type())))
}

/// After `year` or `isoyear` as the field of `date_part`, it asks for a year as PostgreSQL counts it: -1 is 1 BC.
pub const OF_ERA: &str = "_of_era";

pub(crate) fn year_of_era(year: i32) -> i32 {
    year - i32::from(year <= 0)
}

/// How a decade, century or millennium follows from a year. The year 0 is 1 BC, and there is no century 0.
pub(crate) fn era(field: &str) -> Option<fn(i32) -> i32> {
    let of_year: fn(i32) -> i32 = match field {
        "decade" => |year| year.div_euclid(10),
        "century" => |year| (year - 1).div_euclid(100) + i32::from(year > 0),
        "millennium" => |year| (year - 1).div_euclid(1000) + i32::from(year > 0),
        _ => return None,
    };
    Some(of_year)
}

/// The result of a call of `date_part`, if it asks for the decade, century or millennium of a date or timestamp.
pub(crate) fn of_era(call: &ScalarFunctionArgs) -> Option<Result<ColumnarValue>> {
    let [ColumnarValue::Scalar(field), _] = call.args.as_slice() else { return None };
    let era = era(&field.try_as_str()??.trim_matches(['\'', '"']).to_lowercase())?;
    Some(on_arrays(&call.args[1..], |values| {
        let eras = date_part(&values[0], DatePart::Year)?.as_primitive::<Int32Type>().unary::<_, Int32Type>(era);
        Ok(cast(&eras, call.return_type())?)
    }))
}

/// Whether a field starts over again, so that an infinite date or timestamp has none.
#[must_use]
pub fn is_cyclic(field: &str) -> bool {
    let field = field.trim_matches('\'').to_lowercase();
    match field.parse::<IntervalUnit>() {
        Ok(unit) => !matches!(unit, IntervalUnit::Century | IntervalUnit::Decade | IntervalUnit::Year),
        Err(_) => ["quarter", "qtr", "dow", "isodow", "doy"].contains(&field.trim_end_matches('s')),
    }
}

pub(super) fn infinite_as_null(times: &ArrayRef) -> Result<ArrayRef> {
    let Some(signs) = infinity::signs(times.as_ref()) else { return Ok(Arc::clone(times)) };
    let infinite: BooleanArray = signs.iter().map(|sign| Some(*sign != 0)).collect();
    Ok(nullif(&infinity::without(times), &infinite)?)
}

/// Makes NULL of the infinite values in a call of `date_part` that asks for such a field, if its result may be NULL.
pub(crate) fn without_infinite(call: &mut ScalarFunctionArgs) -> Result<()> {
    if let [ColumnarValue::Scalar(field), ColumnarValue::Array(times)] = call.args.as_mut_slice()
        && call.return_field.is_nullable()
        && field.try_as_str().flatten().is_some_and(is_cyclic)
    {
        *times = infinite_as_null(times)?;
    }
    Ok(())
}

fn extract(field: &str, values: &ArrayRef, result: &DataType) -> Result<ArrayRef> {
    let intervals = to_intervals(values)?;
    if field == "epoch" {
        let seconds: Float64Array = intervals.unary(epoch);
        return Ok(Arc::new(seconds));
    }
    let part: fn(IntervalMonthDayNano) -> i64 = match (field.parse::<IntervalUnit>(), field) {
        (_, "millennium") => |i| (i.months / 12_000).into(),
        (Ok(IntervalUnit::Century), _) => |i| (i.months / 1_200).into(),
        (Ok(IntervalUnit::Decade), _) => |i| (i.months / 120).into(),
        (Ok(IntervalUnit::Year), _) => |i| (i.months / 12).into(),
        (_, "quarter" | "qtr") => |i| (i.months % 12 / 3 + 1).into(),
        (Ok(IntervalUnit::Month), _) => |i| (i.months % 12).into(),
        (Ok(IntervalUnit::Week), _) => |i| (i.days / 7).into(),
        (Ok(IntervalUnit::Day), _) => |i| i.days.into(),
        (Ok(IntervalUnit::Hour), _) => |i| i.nanoseconds / (60 * MINUTE),
        (Ok(IntervalUnit::Minute), _) => |i| i.nanoseconds / MINUTE % 60,
        (Ok(IntervalUnit::Second), _) => |i| i.nanoseconds % MINUTE / SECOND,
        (Ok(IntervalUnit::Millisecond), _) => |i| i.nanoseconds % MINUTE / 1_000_000,
        (Ok(IntervalUnit::Microsecond), _) => |i| i.nanoseconds % MINUTE / 1_000,
        (Ok(IntervalUnit::Nanosecond), _) => |i| i.nanoseconds % MINUTE,
        (Err(_), _) => {
            return Err(Error::invalid(format!("an interval has no field {field}"))
                .with(Condition::BadArgument)
                .into());
        }
    };
    let parts: Int64Array = intervals.unary(part);
    Ok(cast(&parts, result)?)
}

/// Seconds, with 365.25 days to the year and 30 to the other months.
fn epoch(interval: IntervalMonthDayNano) -> f64 {
    let months = i64::from(interval.months);
    let days = months % 12 * 30 + i64::from(interval.days);
    let seconds = months / 12 * 31_557_600 + days * 86_400 + interval.nanoseconds / SECOND;
    seconds as f64 + (interval.nanoseconds % SECOND) as f64 / SECOND as f64
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn datafusion_extracts_totals() {
        let query = "SELECT extract(minute FROM TIMESTAMP '2024-01-02 03:04:00' - TIMESTAMP '2024-01-01 00:00:00')";
        still_wrong(&[query], &["4"], Rows(&["1624"])).await;
    }
}
