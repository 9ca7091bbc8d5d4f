//! Dates as people write them, such as `Jan 15 2023 4:05 PM PST` or `1/15/2023`. As in PostgreSQL's default, the month
//! comes before the day.
use std::sync::LazyLock;

use arrow::{array::timezone::Tz, compute::kernels::cast_utils::string_to_datetime};
use chrono::{Month, NaiveDate, Utc, Weekday};
use regex::{Captures, Regex};

const MAX_BYTES: usize = 128;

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
    static TIME: LazyLock<Option<Regex>> = LazyLock::new(|| {
        let clock = r"(?:(?:^|[ T])(\d\d?):(\d\d?)(?::(\d\d?))?|[ T](\d\d)(\d\d)(\d\d))(\.\d+)?";
        Regex::new(&format!(r"(?i-u){clock}(?: *([ap])m\b)?(?: *([-+])(\d\d??)(?::?(\d\d))?\b)?")).ok()
    });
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
    let pattern = TIME.as_ref()?;
    let (time, mut zone) = pattern.captures(text).map_or(Some(("00:00:00".to_owned(), None)), |found| clock(&found))?;
    let (rest, mut fields) = (pattern.replace(text, " "), Vec::new());
    for word in rest.split([' ', ',']).filter(|word| !word.is_empty() && word.parse::<Weekday>().is_err()) {
        match named_zone(word) {
            Some(named) if zone.is_none() => zone = Some(named),
            _ => fields.extend(word.split(['-', '/', '.'])),
        }
    }
    let local = format!("{} {time}", date(&fields)?);
    let Some(zone) = zone.filter(|_| keeps_zone) else { return Some(local) };
    let (zone, local) = (zone.parse::<Tz>().ok()?, string_to_datetime(&Utc, &local).ok()?);
    let offset = super::offsets::offset_at_local(&zone, local.naive_utc());
    Some((local - chrono::TimeDelta::seconds(offset.into())).to_rfc3339())
}

fn named_zone(word: &str) -> Option<String> {
    let upper = word.to_ascii_uppercase();
    let name = match upper.as_str() {
        "Z" => "UTC",
        // IANA's zones of these names have summer time.
        "CET" => "+01:00",
        "EET" => "+02:00",
        "UTC" | "GMT" | "EST" | "MST" | "HST" => &upper,
        _ => abbreviated_zone(word).or(word.contains('/').then_some(word))?,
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

fn date(fields: &[&str]) -> Option<NaiveDate> {
    let named = |field: &str| field.parse::<Month>().ok().map(|month| month.number_from_month());
    let year_of = |field: &str| match (field.len(), field.parse::<u16>().ok().map(i32::from)?) {
        (..=2, year @ ..70) => Some(2000 + year),
        (..=2, year) => Some(1900 + year),
        (_, year) => (1..=9999).contains(&year).then_some(year),
    };
    let (year, month, day) = match *fields {
        [all] if matches!(all.len(), 6 | 8) && all.is_ascii() => {
            let (year, rest) = all.split_at(all.len() - 4);
            (year, &rest[..2], &rest[2..])
        }
        [year, day] if year.len() == 4 && day.len() == 3 => {
            return NaiveDate::from_yo_opt(year_of(year)?, day.parse().ok()?);
        }
        [month, day, year] if named(month).is_some() => (year, month, day),
        [year, day, month] if year.len() > 2 && named(month).is_some() => (year, month, day),
        [year, month, day] if year.len() > 2 => (year, month, day),
        [day, month, year] if named(month).is_some() => (year, month, day),
        [month, day, year] => (year, month, day),
        _ => return None,
    };
    NaiveDate::from_ymd_opt(year_of(year)?, named(month).or_else(|| month.parse().ok())?, day.parse().ok()?)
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
