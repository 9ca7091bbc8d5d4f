//! Reads the dates and times that PostgreSQL and its drivers write.
use arrow::compute::kernels::cast_utils::string_to_time_nanoseconds;

use crate::values::{
    calendar::{
        instants::{CYCLE_DAYS, DAY, nanoseconds},
        written_dates,
    },
    convert::local_time,
};

/// The local time in nanoseconds since 1970, and the seconds that it says it is ahead of UTC.
pub(super) fn timestamp(text: &str, keeps_zone: bool) -> Option<(i128, Option<i32>)> {
    let respelled = || written_dates::respell(text, keeps_zone).or_else(|| written_dates::padded(text));
    local_time(text).or_else(|| unusual_timestamp(text)).or_else(|| local_time(&respelled()?))
}

/// With an era, a year after 9999, an offset with seconds, or an offset after a date.
fn unusual_timestamp(text: &str) -> Option<(i128, Option<i32>)> {
    let without_era = text.replacen(" BC", "", 1);
    let (year, rest) = without_era.split_once('-').filter(|(year, _)| (4..=7).contains(&year.len()))?;
    let year = year.parse::<i64>().ok().filter(|year| *year > 0)?;
    let year = if without_era.len() < text.len() { 1 - year } else { year };
    let (day, time) = rest.split_at_checked(5)?;
    let (time, offset) = split_offset(time)?;
    let (local, named) = local_time(&format!("{}-{day}{time}", 2000 + year.rem_euclid(400)))?;
    Some((local + nanoseconds((year.div_euclid(400) - 5) * CYCLE_DAYS, DAY), offset.or(named)))
}

fn split_offset(text: &str) -> Option<(&str, Option<i32>)> {
    let Some(at) = text.find(['+', '-']) else { return Some((text, None)) };
    let mut seconds = 0;
    for (part, (unit, limit)) in text[at + 1..].splitn(3, ':').zip([(3600, 16), (60, 60), (1, 60)]) {
        seconds += unit * i32::from(part.parse::<u8>().ok().filter(|count| *count < limit)?);
    }
    Some((text[..at].trim_ascii_end(), Some(if text[at..].starts_with('-') { -seconds } else { seconds })))
}

/// Nanoseconds since midnight. An offset is ignored.
pub(super) fn time(text: &str) -> Option<i64> {
    string_to_time_nanoseconds(split_offset(text)?.0).ok()
}
