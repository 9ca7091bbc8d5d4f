//! Time zones by name, and their offsets from UTC.
use arrow::{
    array::timezone::Tz,
    datatypes::{DataType, IntervalMonthDayNano},
};
use chrono::{Months, NaiveDateTime, Offset, TimeDelta, TimeZone};
use datafusion::common::Result;

use super::instants::{DAY, SECOND, datetime, is_utc, nanoseconds, nanoseconds_of};
use crate::runtime::error::{Condition, Error};

/// An IANA name, or an offset east of UTC such as `+09:00`.
pub fn parse_zone(name: &str) -> Result<Tz> {
    let zone = name.parse().or_else(|_| name.to_uppercase().parse::<Tz>());
    zone.map_err(|_| {
        let message =
            format!("time zone '{name}' is not known; use a name like 'Asia/Tokyo' or an offset like '+09:00'");
        Error::invalid(message).with(Condition::BadArgument).into()
    })
}

/// Seconds that the zone is ahead of UTC at an instant.
pub fn offset_at(zone: &Tz, utc: NaiveDateTime) -> i32 {
    zone.offset_from_utc_datetime(&utc).fix().local_minus_utc()
}

/// The same at a local time. One that occurs twice gets the later offset, one that is skipped the earlier, as in PostgreSQL.
pub fn offset_at_local(zone: &Tz, local: NaiveDateTime) -> i32 {
    match zone.offset_from_local_datetime(&local).latest() {
        Some(offset) => offset.fix().local_minus_utc(),
        None => offset_at(zone, local - TimeDelta::days(1)),
    }
}

/// The zone of a timestamp type, unless its offset is fixed.
pub fn changing_zone(data_type: &DataType) -> Option<Tz> {
    let DataType::Timestamp(_, Some(zone)) = data_type else { return None };
    if is_utc(Some(zone)) || zone.starts_with(['+', '-']) { None } else { zone.parse().ok() }
}

/// `instant + sign * interval`, in nanoseconds since 1970. As in PostgreSQL, the months and then the days move the local
/// time. Arrow has no result where that is skipped or occurs twice.
pub fn add_in_zone(zone: &Tz, mut instant: i128, interval: IntervalMonthDayNano, sign: i64) -> Result<i128> {
    let (months, days) = (sign * i64::from(interval.months), sign * i64::from(interval.days));
    for (months, days) in [(months, 0), (0, days)].into_iter().filter(|step| *step != (0, 0)) {
        let local = datetime(instant + nanoseconds(offset_at(zone, datetime(instant)?).into(), SECOND))?;
        let count = Months::new(months.unsigned_abs() as u32);
        let local = if months < 0 { local.checked_sub_months(count) } else { local.checked_add_months(count) };
        let local = local.ok_or_else(|| Error::out_of_range("timestamp out of range"))?;
        let local = nanoseconds_of(local) + nanoseconds(days, DAY);
        instant = local - nanoseconds(offset_at_local(zone, datetime(local)?).into(), SECOND);
    }
    Ok(instant + nanoseconds(interval.nanoseconds, sign))
}
