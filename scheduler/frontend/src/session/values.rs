//! Parses and formats the values of settings: durations, time zones and lists of schemas.
use std::time::Duration;

use ancho_core::{calendar::written_dates::posix_zone, sql_text::quoted_identifier};
use arrow::array::timezone::Tz;

/// PostgreSQL's limit on timeouts.
const MAX_MILLISECONDS: f64 = i32::MAX as f64;

const UNITS: [(u64, &[&str]); 5] = [
    (86_400_000, &["d", "day", "days"]),
    (3_600_000, &["h", "hour", "hours"]),
    (60_000, &["min", "m", "minute", "minutes"]),
    (1000, &["s", "sec", "second", "seconds"]),
    (1, &["ms", "", "millisecond", "milliseconds"]),
];

pub(super) fn switch(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "on" | "true" | "t" | "yes" | "y" | "1" => Some(true),
        "off" | "false" | "f" | "no" | "n" | "0" => Some(false),
        _ => None,
    }
}

pub(super) fn switch_text(is_on: bool) -> String {
    if is_on { "on" } else { "off" }.to_owned()
}

/// A number with a unit; milliseconds without one.
pub(super) fn duration(text: &str) -> Option<Duration> {
    let text = text.trim().to_ascii_lowercase();
    let (number, unit) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let (size, _) = UNITS.iter().find(|(_, names)| names.contains(&unit.trim()))?;
    let exact = number.parse::<f64>().ok()? * *size as f64;
    // Zero turns a timeout off, so nothing else is rounded to it.
    let milliseconds = if exact > 0.0 { exact.round().max(1.0) } else { 0.0 };
    (milliseconds <= MAX_MILLISECONDS).then(|| Duration::from_millis(milliseconds as u64))
}

/// In the largest unit that needs no fraction.
pub(super) fn duration_text(duration: Duration) -> String {
    let milliseconds = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    match UNITS.iter().find(|(size, _)| milliseconds > 0 && milliseconds.is_multiple_of(*size)) {
        Some((size, names)) => format!("{}{}", milliseconds / size, names[0]),
        None => "0".to_owned(),
    }
}

/// The name that Arrow knows for an IANA zone in any case, or for an offset east of UTC such as `+05:30` or `-7`.
pub(super) fn time_zone(text: &str) -> Option<String> {
    let text = text.strip_prefix("interval ").unwrap_or(text).trim();
    if text.eq_ignore_ascii_case("z") {
        return Some("UTC".to_owned());
    }
    let name = match chrono_tz::TZ_VARIANTS.iter().find(|zone| zone.name().eq_ignore_ascii_case(text)) {
        Some(zone) => zone.name().to_owned(),
        None if text.starts_with('<') => offset(&posix_zone(text.split_once('>')?.1)?.ok()?)?,
        None => offset(text)?,
    };
    name.parse::<Tz>().is_ok().then_some(name)
}

/// PostgreSQL shows an offset in POSIX's form, such as `<+09>-09`, which means the same when it is set again.
pub(super) fn zone_text(zone: &str, is_postgresql: bool) -> String {
    match zone.strip_suffix(":00").unwrap_or(zone).split_at_checked(1) {
        Some(("+", amount)) if is_postgresql => format!("<+{amount}>-{amount}"),
        Some(("-", amount)) if is_postgresql => format!("<-{amount}>+{amount}"),
        _ => zone.to_owned(),
    }
}

fn offset(text: &str) -> Option<String> {
    let sign = if text.starts_with('-') { '-' } else { '+' };
    let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
    if !digits.bytes().all(|b| b.is_ascii_digit() || b == b':' || b == b'.') {
        return None;
    }
    let minutes = match digits.split_once(':') {
        Some((hours, minutes)) => {
            let minutes = minutes.parse::<u8>().ok().filter(|minutes| *minutes < 60)?;
            f64::from(hours.parse::<u8>().ok()?) * 60.0 + f64::from(minutes)
        }
        None => digits.parse::<f64>().ok()? * 60.0,
    };
    if minutes.fract() != 0.0 || minutes >= 16.0 * 60.0 {
        return None;
    }
    Some(match minutes as u32 {
        0 => "UTC".to_owned(),
        minutes => format!("{sign}{:02}:{:02}", minutes / 60, minutes % 60),
    })
}

/// Names between commas. A name keeps its case, and needs double quotes only around commas and quotes.
pub(super) fn names(text: &str) -> Option<Vec<String>> {
    if text.trim().is_empty() {
        return Some(Vec::new());
    }
    let mut in_quotes = false;
    let parts = text.split(|c: char| {
        in_quotes ^= c == '"';
        c == ',' && !in_quotes
    });
    parts.map(|part| unquoted(part.trim())).collect()
}

fn unquoted(part: &str) -> Option<String> {
    let name = match part.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(inner) if !inner.replace("\"\"", "").contains('"') => inner.replace("\"\"", "\""),
        None if !part.contains('"') => part.to_owned(),
        _ => return None,
    };
    (!name.is_empty()).then_some(name)
}

/// The inverse of [`names`].
pub(super) fn names_text(names: &[String]) -> String {
    let is_plain = |name: &str| {
        !name.is_empty() && name.bytes().all(|b| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_')
    };
    let names: Vec<String> = names.iter().map(|n| if is_plain(n) { n.clone() } else { quoted_identifier(n) }).collect();
    names.join(", ")
}
