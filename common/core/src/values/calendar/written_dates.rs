//! Dates as people write them, such as `Jan 15 2023 4:05 PM PST` or `1/15/2023`. As in PostgreSQL's default, the month
//! comes before the day.
use std::sync::LazyLock;

use arrow::{
    array::timezone::Tz,
    compute::kernels::cast_utils::{string_to_datetime, string_to_time_nanoseconds},
};
use chrono::{Month, NaiveDate, Utc, Weekday};
use regex::{Captures, Regex};

use super::{
    instants::{CYCLE_DAYS, DAY, SECOND, datetime, nanoseconds},
    offsets::offset_at_local,
};

const MAX_BYTES: usize = 128;

/// The Julian day of 1970-01-01. PostgreSQL has no day before 0.
pub const JULIAN_EPOCH: i64 = 2_440_588;

static TIME: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let clock = r"(?:(?:^|[ T])(\d\d?):(\d\d?)(?::(\d\d?))?|[ T](\d\d)(\d\d)(\d\d))(\.\d+)?";
    Regex::new(&format!(r"(?i-u){clock}(?: *([ap])m\b)?(?: *([-+])(\d\d??)(?::?(\d\d))?\b)?")).ok()
});

/// The IANA zone of an abbreviation that is not one itself. These names count hours west.
pub fn abbreviated_zone(name: &str) -> Option<&'static str> {
    Some(match name.to_ascii_uppercase().as_str() {
        "AKST" => "Etc/GMT+9",
        "PST" | "AKDT" => "Etc/GMT+8",
        "PDT" => "Etc/GMT+7",
        "CST" | "MDT" => "Etc/GMT+6",
        "CDT" => "Etc/GMT+5",
        "EDT" | "AST" => "Etc/GMT+4",
        "ADT" | "BRT" => "Etc/GMT+3",
        "BST" => "Etc/GMT-1",
        "CEST" | "SAST" => "Etc/GMT-2",
        "EEST" => "Etc/GMT-3",
        "MSK" => "Europe/Moscow",
        "HKT" | "AWST" => "Etc/GMT-8",
        "JST" | "KST" => "Etc/GMT-9",
        "AEST" => "Etc/GMT-10",
        "AEDT" => "Etc/GMT-11",
        "NZST" => "Etc/GMT-12",
        "NZDT" => "Etc/GMT-13",
        _ => return None,
    })
}

/// The ISO spelling of a string that Arrow cannot read. A type without a zone ignores the string's.
pub fn respell(text: &str, keeps_zone: bool) -> Option<String> {
    let text = text.trim();
    let ends_in_word = text.ends_with(|last: char| last.is_ascii_alphabetic() && last != 'Z');
    let is_iso = matches!(text.as_bytes(), [_, _, _, _, b'-', _, _, b'-', ..] | [b'+' | b'-', ..]) && !ends_in_word;
    if is_iso || text.len() > MAX_BYTES {
        return None;
    }
    let usual = padded(text);
    let usual = usual.as_deref().unwrap_or(text);
    if string_to_datetime(&Utc, usual).is_ok() {
        return None;
    }
    if text.eq_ignore_ascii_case("epoch") {
        return Some(format!("1970-01-01{}", if keeps_zone { " 00:00:00Z" } else { "" }));
    }
    let (time, zone, words) = split(text)?;
    let local = format!("{} {time}", date(&fields(&words))?);
    let Some(zone) = zone.filter(|_| keeps_zone) else { return Some(local) };
    let (zone, local) = (zone.parse::<Tz>().ok()?, string_to_datetime(&Utc, &local).ok()?);
    let offset = offset_at_local(&zone, local.naive_utc());
    Some((local - chrono::TimeDelta::seconds(offset.into())).to_rfc3339())
}

/// The time of day, the zone, and the other words.
fn split(text: &str) -> Option<(String, Option<String>, Vec<String>)> {
    let pattern = TIME.as_ref()?;
    let (time, mut zone) = pattern.captures(text).map_or(Some(("00:00:00".to_owned(), None)), |found| clock(&found))?;
    let (rest, mut words) = (pattern.replace(text, " "), Vec::new());
    for word in rest.split([' ', ',']).filter(|word| !word.is_empty() && word.parse::<Weekday>().is_err()) {
        match named_zone(word) {
            Some(named) if zone.is_none() => zone = Some(named),
            _ => words.push(word.to_owned()),
        }
    }
    Some((time, zone, words))
}

fn fields(words: &[String]) -> Vec<&str> {
    words.iter().flat_map(|word| word.split(['-', '/', '.'])).collect()
}

/// Nanoseconds since 1970 of what only PostgreSQL reads: an era, a year after 9999, a Julian day, a zone such as `UTC+3`.
/// `own_zone` is that of the type; without one the string's is ignored.
pub fn unusual(text: &str, own_zone: Option<&str>) -> Option<i128> {
    let is_iso = text.as_bytes().get(4) == Some(&b'-') && !text.contains(|c: char| c.is_alphabetic() && c != 'T');
    let (time, mut zone, mut words) = split(Some(text.trim()).filter(|text| !is_iso && text.len() <= MAX_BYTES)?)?;
    let count = words.len();
    words.retain(|word| !word.eq_ignore_ascii_case("bc"));
    let is_bc = words.len() < count;
    words.retain(|word| !word.eq_ignore_ascii_case("ad"));
    let posix = |word: &str| {
        let name = word.split(['+', '-']).next().filter(|name| name.len() > 2 && name.len() < word.len())?;
        let is_zone = name.parse::<Month>().is_err() && name.chars().all(|letter| letter.is_ascii_alphabetic());
        posix_zone(word).filter(|_| is_zone)?.ok()
    };
    if let Some((at, offset)) = words.iter().enumerate().find_map(|(at, word)| Some((at, posix(word)?))) {
        words.remove(at);
        zone.replace(offset).is_none().then_some(())?;
    }
    let days = match *fields(&words) {
        [day] if day.starts_with(['J', 'j']) && !is_bc => i64::from(day[1..].parse::<u32>().ok()?) - JULIAN_EPOCH,
        ref all => {
            let (written, month, day) = ordered(all)?;
            let year = match i64::from(written.parse::<u32>().ok()?) {
                year @ 1.. if is_bc => 1 - year,
                year @ 10_000.. => year,
                _ if is_bc || words.len() == count => return None,
                _ => i64::from(year_of(written)?),
            };
            let date = NaiveDate::from_ymd_opt(year.rem_euclid(400) as i32, month, day)?;
            i64::from(date.to_epoch_days()) + year.div_euclid(400) * CYCLE_DAYS
        }
    };
    let local = nanoseconds(days, DAY) + i128::from(string_to_time_nanoseconds(&time).ok()?);
    let offset = match own_zone.map(|own| zone.as_deref().unwrap_or(own)) {
        None => 0,
        // The rules of summer time do not reach beyond the year 9999.
        Some(region) if days > 2_932_896 && region.contains('/') && !region.starts_with("Etc") => return None,
        Some(zone) => offset_at_local(&zone.parse::<Tz>().ok()?, datetime(local).ok()?),
    };
    Some(local - nanoseconds(offset.into(), SECOND)).filter(|instant| *instant >= nanoseconds(-JULIAN_EPOCH, DAY))
}

/// The ISO spelling of a time of day such as `T0405`, `4:05PM PST` or `2024-01-31 04:05:06+02`.
pub fn time_of_day(text: &str) -> Option<String> {
    let text = text.trim();
    let is_short = text.trim_start_matches('T').parse::<u16>().is_ok() && text.trim_start_matches('T').len() == 4;
    let text = format!(" {text}{}", if is_short { "00" } else { "" });
    // `04:05.5` has minutes and seconds.
    let lacks_hours = text.split_once('.').is_some_and(|(before, _)| before.matches(':').count() == 1);
    if lacks_hours || text.len() > MAX_BYTES || !TIME.as_ref()?.is_match(&text) {
        return None;
    }
    let (time, _, words) = split(&text)?;
    (words.is_empty() || date(&fields(&words)).is_some()).then_some(time)
}

/// The offset east of a zone such as `+09:00` or `UTC+9`, which POSIX counts west. `Err` if it is out of range.
pub fn posix_zone(name: &str) -> Option<Result<String, u16>> {
    let offset = name.trim_start_matches(|letter: char| letter.is_ascii_alphabetic());
    let digits = offset.strip_prefix(['+', '-']).unwrap_or(offset);
    let (hours, minutes) = digits.split_once(':').unwrap_or((digits, "0"));
    let sign = if offset.starts_with('-') { '+' } else { '-' };
    Some(match (hours.parse::<u16>().ok()?, minutes.parse::<u16>()) {
        (hours @ ..24, Ok(minutes @ ..60)) => Ok(format!("{sign}{hours:02}:{minutes:02}")),
        (hours, _) => Err(hours),
    })
}

fn named_zone(word: &str) -> Option<String> {
    let upper = word.to_ascii_uppercase();
    let name = match upper.as_str() {
        "Z" => "UTC",
        // IANA's zones of these names have summer time.
        "CET" => "+01:00",
        "EET" => "+02:00",
        "UTC" | "GMT" | "EST" | "MST" | "HST" => &upper,
        _ => abbreviated_zone(word).or((word.contains('/') || word.starts_with(['+', '-'])).then_some(word))?,
    };
    name.parse::<Tz>().is_ok().then(|| name.to_owned())
}

/// The time of day and the offset.
fn clock(found: &Captures<'_>) -> Option<(String, Option<String>)> {
    let text = |group: usize| found.get(group).map_or("", |part| part.as_str());
    let [hour, minute, second] = [1, 2, 3].map(|group| text(group).max(text(group + 3)).parse::<u8>().unwrap_or(0));
    let hour = match text(8) {
        "" => hour,
        _ if hour > 12 => return None,
        "a" | "A" => hour % 12,
        _ => hour % 12 + 12,
    };
    let offset = (!text(9).is_empty()).then(|| format!("{}{:0>2}:{:0>2}", text(9), text(10), text(11)));
    Some((format!("{hour:02}:{minute:02}:{second:02}{}", text(7)), offset))
}

fn year_of(field: &str) -> Option<i32> {
    match (field.len(), field.parse::<u16>().ok().map(i32::from)?) {
        (..=2, year @ ..70) => Some(2000 + year),
        (..=2, year) => Some(1900 + year),
        (_, year) => (1..=9999).contains(&year).then_some(year),
    }
}

fn date(fields: &[&str]) -> Option<NaiveDate> {
    match *fields {
        [year, day] if year.len() == 4 && day.len() == 3 => NaiveDate::from_yo_opt(year_of(year)?, day.parse().ok()?),
        _ => ordered(fields).and_then(|(year, month, day)| NaiveDate::from_ymd_opt(year_of(year)?, month, day)),
    }
}

/// The year as it is written, the month and the day.
fn ordered<'a>(fields: &[&'a str]) -> Option<(&'a str, u32, u32)> {
    let named = |field: &str| field.parse::<Month>().ok().map(|month| month.number_from_month());
    let (year, month, day) = match *fields {
        [all] if matches!(all.len(), 6 | 8) && all.is_ascii() => {
            let (year, rest) = all.split_at(all.len() - 4);
            (year, &rest[..2], &rest[2..])
        }
        [month, day, year] if named(month).is_some() => (year, month, day),
        [year, day, month] if year.len() > 2 && named(month).is_some() => (year, month, day),
        [year, month, day] if year.len() > 2 => (year, month, day),
        [day, month, year] if named(month).is_some() => (year, month, day),
        [month, day, year] => (year, month, day),
        _ => return None,
    };
    Some((year, named(month).or_else(|| month.parse().ok())?, day.parse().ok()?))
}

/// The digits that a string starts with, if there are so many, and the rest.
pub fn digits(text: &str, least: usize, most: usize) -> Option<(&str, &str)> {
    let count = text.bytes().take_while(u8::is_ascii_digit).count();
    (least..=most).contains(&count).then(|| text.split_at(count))
}

/// `2024/1/5 9:00` is `2024-01-05 09:00:00`.
pub fn padded(text: &str) -> Option<String> {
    let (year, rest) = digits(text, 4, 4)?;
    let (month, rest) = digits(rest.strip_prefix(['-', '/'])?, 1, 2)?;
    let (day, rest) = digits(rest.strip_prefix(['-', '/'])?, 1, 2)?;
    let is_usual = month.len() + day.len() == 4 && !text[..10].contains('/');
    if rest.is_empty() {
        return (!is_usual).then(|| format!("{year}-{month:0>2}-{day:0>2}"));
    }
    let (hour, rest) = digits(rest.strip_prefix([' ', 'T'])?, 1, 2)?;
    let (minute, rest) = digits(rest.strip_prefix(':')?, 2, 2)?;
    let seconds = if rest.starts_with(':') { "" } else { ":00" };
    (!is_usual || hour.len() < 2 || !seconds.is_empty())
        .then(|| format!("{year}-{month:0>2}-{day:0>2} {hour:0>2}:{minute}{seconds}{rest}"))
}
