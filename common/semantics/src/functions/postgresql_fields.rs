//! The fields of dates and timestamps for which PostgreSQL's `date_part` has results that the engine's has not: years
//! without a year 0, infinities, Julian days and offsets.
use std::sync::Arc;

use ancho_core::calendar::{
    infinity::is_infinite,
    instants::{DAY, SECOND, datetime, is_utc, nanoseconds, ticks, year_month_day, zone_of},
    offsets::{offset_at, parse_zone},
    written_dates::JULIAN_EPOCH,
};
use arrow::{
    array::{ArrayRef, Float64Array},
    datatypes::DataType,
};
use datafusion::common::Result;

use super::scalar::{bad_argument, texts};
use crate::dialect::time::extract::{era, year_of_era};

/// The function. It takes a constant for which [`has_field`] holds, and returns a `DOUBLE`.
pub const DATE_PART: &str = "ancho_pg_date_part";

/// Whether the function computes this field of a type.
#[must_use]
pub fn has_field(field: &str, of: &DataType) -> bool {
    match field {
        "timezone" | "timezone_hour" | "timezone_minute" => zone_of(of).is_some(),
        "year" | "isoyear" | "decade" | "century" | "millennium" | "epoch" | "julian" => {
            matches!(of, DataType::Date32 | DataType::Timestamp(..))
        }
        _ => false,
    }
}

pub(super) fn date_part(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let own = arguments[1].data_type();
    let field = texts(&arguments[0])?.iter().next().flatten().unwrap_or_default();
    if rows > 0 && !has_field(field, own) {
        return Err(bad_argument(format!("{own} has no field {field}")));
    }
    let zone = zone_of(own).as_deref().filter(|&zone| !is_utc(Some(zone))).map(parse_zone).transpose()?;
    let (times, tick) = ticks(&arguments[1])?;
    let (per_day, of_year) = (DAY / tick, era(field).unwrap_or(year_of_era));
    let part = |time: i64| -> Result<Option<f64>> {
        if is_infinite(time, own) {
            return Ok((!field.starts_with("timezone")).then_some(f64::INFINITY.copysign(time as f64)));
        }
        let offset = match &zone {
            Some(zone) => offset_at(zone, datetime(nanoseconds(time, tick))?),
            None => 0,
        };
        let local = time.saturating_add(i64::from(offset) * (SECOND / tick));
        let day = local.div_euclid(per_day);
        Ok(Some(match field {
            "timezone" => f64::from(offset),
            "timezone_hour" => f64::from(offset / 3_600),
            "timezone_minute" => f64::from(offset / 60 % 60),
            "epoch" => (nanoseconds(time, tick) / 1_000) as f64 / 1e6,
            "julian" => (day + JULIAN_EPOCH) as f64 + local.rem_euclid(per_day) as f64 / per_day as f64,
            // A week belongs to the year of its Thursday.
            "isoyear" => f64::from(of_year(year_month_day(day + 3 - (day + 3).rem_euclid(7)).0 as i32)),
            _ => f64::from(of_year(year_month_day(day).0 as i32)),
        }))
    };
    Ok(Arc::new(times.iter().map(|time| time.map_or(Ok(None), part)).collect::<Result<Float64Array>>()?))
}
