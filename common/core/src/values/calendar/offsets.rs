//! Time zones by name, and their offsets from UTC.
use arrow::array::timezone::Tz;
use chrono::{NaiveDateTime, Offset, TimeDelta, TimeZone};
use datafusion::common::Result;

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
