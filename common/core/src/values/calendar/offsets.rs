//! Time zones by name, and their offsets from UTC.
use arrow::{
    array::timezone::Tz,
    datatypes::{DataType, IntervalMonthDayNano},
};
use chrono::{Datelike, Months, NaiveDate, NaiveDateTime, Offset, TimeDelta, TimeZone};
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

/// The library lists the changes of offsets up to this year. The same rules go on after it.
const LAST_LISTED_YEAR: i32 = 2099;
/// Seconds from 1970 to the end of that year.
pub const LISTED_UNTIL: i64 = 4_102_444_800;

/// The same time in a listed year whose days from March on fall on the same weekdays.
fn listed(time: NaiveDateTime) -> NaiveDateTime {
    if time.year() <= LAST_LISTED_YEAR {
        return time;
    }
    let march = |year| NaiveDate::from_ymd_opt(year, 3, 1);
    let Some(own) = march(time.year()) else { return time };
    // These have every weekday. Earlier ones also have changes that follow the moon, and end with them.
    let mut twins = (LAST_LISTED_YEAR - 11..=LAST_LISTED_YEAR).rev().filter_map(march);
    twins.find(|twin| twin.weekday() == own.weekday()).map_or(time, |twin| time - (own - twin))
}

/// Seconds that the zone is ahead of UTC at an instant.
pub fn offset_at(zone: &Tz, utc: NaiveDateTime) -> i32 {
    listed_offset_at(zone, listed(utc))
}

/// The same at a local time. One that occurs twice gets the later offset, one that is skipped the earlier, as in PostgreSQL.
pub fn offset_at_local(zone: &Tz, local: NaiveDateTime) -> i32 {
    listed_offset_at_local(zone, listed(local))
}

/// [`offset_at`] as Arrow and 0.3.0 have it: after 2099 no offset changes.
pub fn listed_offset_at(zone: &Tz, utc: NaiveDateTime) -> i32 {
    zone.offset_from_utc_datetime(&utc).fix().local_minus_utc()
}

/// The same for [`offset_at_local`].
pub fn listed_offset_at_local(zone: &Tz, local: NaiveDateTime) -> i32 {
    match zone.offset_from_local_datetime(&local).latest() {
        Some(offset) => offset.fix().local_minus_utc(),
        None => listed_offset_at(zone, local - TimeDelta::days(1)),
    }
}

/// A date and time without the offset or the name of a zone that follows it.
pub fn without_offset(text: &str) -> &str {
    let Some(time) = text.find(':') else { return text };
    if let Some((clock, zone)) = text[time..].trim_end().rsplit_once(' ')
        && zone.parse::<Tz>().is_ok()
    {
        return text[..time + clock.len()].trim_end();
    }
    let Some(start) = text[time..].find(['+', '-']).map(|sign| time + sign) else { return text };
    let offset = text[start + 1..].trim_end();
    let is_offset = !offset.is_empty() && offset.bytes().all(|byte| byte.is_ascii_digit() || byte == b':');
    // A name may precede it, as in `MST+7`.
    if is_offset { without_offset(text[..start].trim_end()) } else { text }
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
