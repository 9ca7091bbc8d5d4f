//! Reads the text that the server prints under [`OUTPUT_SETTINGS`](super::types::OUTPUT_SETTINGS).
//!
//! Times are counted as in the binary forms, so that both pass the same checks.
use std::{borrow::Cow, fmt::Write, net::IpAddr, str::FromStr};

use ancho_core::{
    calendar::instants::{DAY, nanoseconds},
    convert::time::{wire_time, wire_timestamp},
};

use super::values::{BadValue, Decoded, take};

/// From 1970 to 2000.
const EPOCH_DAYS: i64 = 10_957;

pub(super) const DIMENSIONS: BadValue = BadValue::Unrepresentable("an array of several dimensions");
pub(super) const FIRST_INDEX: BadValue = BadValue::Unrepresentable("an array whose first index is not 1");

pub(super) fn parse<T: FromStr>(text: &str) -> Decoded<T> {
    text.parse().map_err(|_| BadValue::Malformed)
}

/// The text of a binary `numeric`.
pub(super) fn of_numeric(mut bytes: &[u8]) -> Decoded<String> {
    let mut word = || take(&mut bytes).map(u16::from_be_bytes);
    let (count, weight, sign, _scale) = (i32::from(word()?), i32::from(word()?.cast_signed()), word()?, word()?);
    let mut text = match sign {
        0 => String::new(),
        0x4000 => "-".to_owned(),
        0xC000 => return Ok("NaN".to_owned()),
        0xD000 => return Ok("Infinity".to_owned()),
        _ => return Ok("-Infinity".to_owned()),
    };
    // Powers of 10,000.
    let (highest, stored) = (weight.max(0), weight - count + 1..=weight);
    for power in ((weight - count + 1).min(0)..=highest).rev() {
        let group = if stored.contains(&power) { word()? } else { 0 };
        let (point, width) = (if power == -1 { "." } else { "" }, if power == highest { 1 } else { 4 });
        write!(text, "{point}{group:0width$}")?;
    }
    Ok(text)
}

/// In its smallest unit. Every locale prints all digits, and a minus or parentheses.
pub(super) fn money(text: &str) -> Decoded<i128> {
    let amount: i128 = parse(&text.chars().filter(char::is_ascii_digit).collect::<String>())?;
    Ok(if text.contains(['-', '−', '(']) { -amount } else { amount })
}

/// Days since 2000.
pub(super) fn date(text: &str) -> Decoded<i32> {
    match text {
        "infinity" => Ok(i32::MAX),
        "-infinity" => Ok(i32::MIN),
        _ => since_2000(text, DAY),
    }
}

/// Microseconds since midnight.
pub(super) fn time(text: &str) -> Decoded<i64> {
    let nanos = if text == "24:00:00" { Some(DAY) } else { wire_time(text) };
    Ok(nanos.ok_or(BadValue::Malformed)? / 1000)
}

/// Microseconds since 2000.
pub(super) fn timestamp(text: &str) -> Decoded<i64> {
    match text {
        "infinity" => Ok(i64::MAX),
        "-infinity" => Ok(i64::MIN),
        _ => since_2000(text, 1000),
    }
}

/// In steps of so many nanoseconds. The server prints instants in UTC.
fn since_2000<T: TryFrom<i128>>(text: &str, step: i64) -> Decoded<T> {
    let (local, _) = wire_timestamp(text, false).ok_or(BadValue::Malformed)?;
    T::try_from((local - nanoseconds(EPOCH_DAYS, DAY)).div_euclid(step.into())).map_err(|_| BadValue::Malformed)
}

/// As its binary form is printed. The server ends some IPv6 addresses in the dotted form.
pub(super) fn inet(text: &str) -> Decoded<String> {
    let (address, prefix) = text.split_at(text.find('/').unwrap_or(text.len()));
    Ok(format!("{}{prefix}", parse::<IpAddr>(address)?))
}

/// Calls `each` with the elements of an array.
pub(super) fn elements(text: &str, mut each: impl FnMut(Option<&str>) -> Decoded<()>) -> Decoded<()> {
    if text.starts_with('[') {
        return Err(FIRST_INDEX);
    }
    let mut rest = text.strip_prefix('{').and_then(|text| text.strip_suffix('}')).ok_or(BadValue::Malformed)?;
    if rest.starts_with('{') {
        return Err(DIMENSIONS);
    }
    while !rest.is_empty() {
        let (element, after) = first_element(rest).ok_or(BadValue::Malformed)?;
        each(element.as_deref())?;
        rest = after;
    }
    Ok(())
}

/// The element, and what follows its comma.
fn first_element(text: &str) -> Option<(Option<Cow<'_, str>>, &str)> {
    let Some(quoted) = text.strip_prefix('"') else {
        let (bare, after) = text.split_once(',').unwrap_or((text, ""));
        return Some(((bare != "NULL").then_some(Cow::Borrowed(bare)), after));
    };
    let (mut characters, mut element) = (quoted.chars(), String::new());
    loop {
        match characters.next()? {
            '"' => return Some((Some(Cow::Owned(element)), characters.as_str().trim_start_matches(','))),
            '\\' => element.push(characters.next()?),
            other => element.push(other),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_have_the_whole_range_of_the_server() {
        for (text, days) in [
            ("0044-03-15 BC", -735_160),
            ("0001-02-29 BC", -719_469),
            ("1969-12-31", -1),
            ("5874897-12-31", 2_145_042_905),
        ] {
            assert_eq!(date(text), Ok(days - 10_957), "{text}");
        }
        for (text, micros) in [
            ("0044-03-15 10:00:00+00 BC", -63_517_788_000_000_000_i64),
            ("1970-01-01 00:00:01.000002", 1_000_002),
            ("10000-01-01 01:02:03+00", 253_402_304_523_000_000),
        ] {
            assert_eq!(timestamp(text), Ok(micros - 946_684_800_000_000), "{text}");
        }
        assert_eq!([time("00:00:01.5"), time("24:00:00")], [Ok(1_500_000), Ok(86_400_000_000)]);
        assert_eq!(date("2023-02-29"), Err(BadValue::Malformed));
    }
}
