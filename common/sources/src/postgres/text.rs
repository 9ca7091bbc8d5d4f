//! Reads the text that the server prints under [`OUTPUT_SETTINGS`](super::types::OUTPUT_SETTINGS).
//!
//! Times are counted as in the binary forms, so that both pass the same checks.
use std::{borrow::Cow, fmt::Write, iter::repeat, net::IpAddr, str::FromStr};

use arrow::datatypes::{ArrowNativeTypeOp, Date32Type};
use chrono::NaiveDate;

use super::values::{BadValue, Decoded, take};

const SECOND: i64 = 1_000_000;
/// From 1970 to 2000.
const EPOCH_DAYS: i32 = 10_957;
/// The calendar repeats after 400 years.
const CYCLE_DAYS: i32 = 146_097;

pub(super) const DIMENSIONS: BadValue = BadValue::Unrepresentable("an array of several dimensions");
pub(super) const FIRST_INDEX: BadValue = BadValue::Unrepresentable("an array whose first index is not 1");
const DIGITS: BadValue = BadValue::Unrepresentable("a number with too many digits");

pub(super) fn parse<T: FromStr>(text: &str) -> Decoded<T> {
    text.parse().map_err(|_| BadValue::Malformed)
}

/// A number times 10 to the power of `scale`. With `rounds`, further places are rounded half away from zero.
pub(super) fn numeric<T>(text: &str, precision: u8, scale: i8, rounds: bool) -> Decoded<T>
where
    T: ArrowNativeTypeOp + From<i32>,
{
    let (whole, fraction) = match text.trim_start_matches('-') {
        "NaN" => return Err(BadValue::Unrepresentable("NaN")),
        "Infinity" => return Err(BadValue::Unrepresentable("an infinite number")),
        digits => digits.split_once('.').unwrap_or((digits, "")),
    };
    if !whole.bytes().chain(fraction.bytes()).all(|byte| byte.is_ascii_digit()) {
        return Err(BadValue::Malformed);
    }
    let (whole, scale, ten) = (whole.trim_start_matches('0'), usize::from(scale.unsigned_abs()), T::from(10));
    if whole.len() + scale > usize::from(precision) {
        return Err(DIGITS);
    }
    let digits = whole.bytes().chain(fraction.bytes().chain(repeat(b'0')).take(scale));
    let mut value =
        digits.fold(T::ZERO, |sum, digit| sum.mul_wrapping(ten).add_wrapping(T::from(i32::from(digit - b'0'))));
    let rest = fraction.get(scale..).unwrap_or_default().trim_end_matches('0');
    if !rest.is_empty() && !rounds {
        return Err(BadValue::Unrepresentable("a number with too many decimal places"));
    }
    if rest >= "5" {
        value = value.add_wrapping(T::ONE);
        if value == ten.pow_wrapping(u32::from(precision)) {
            return Err(DIGITS);
        }
    }
    Ok(if text.starts_with('-') { value.neg_wrapping() } else { value })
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
        _ => {
            let mut parts = text.split(['-', ' ']);
            let mut next = || parts.next().unwrap_or_default();
            let (year, month, day): (i32, u32, u32) = (parse(next())?, parse(next())?, parse(next())?);
            let year = if text.ends_with(" BC") { 1 - year } else { year };
            let near = NaiveDate::from_ymd_opt(2000 + year.rem_euclid(400), month, day).ok_or(BadValue::Malformed)?;
            let cycles = (year.div_euclid(400) - 5).checked_mul(CYCLE_DAYS);
            let days = cycles.and_then(|days| days.checked_add(Date32Type::from_naive_date(near) - EPOCH_DAYS));
            days.ok_or(BadValue::Malformed)
        }
    }
}

/// Microseconds since midnight.
pub(super) fn time(text: &str) -> Decoded<i64> {
    let mut parts = text.splitn(3, ':');
    let mut next = || parts.next().ok_or(BadValue::Malformed);
    let (hours, minutes): (u8, u8) = (parse(next()?)?, parse(next()?)?);
    Ok((i64::from(hours) * 60 + i64::from(minutes)) * 60 * SECOND + numeric::<i64>(next()?, 8, 6, false)?)
}

/// Microseconds since 2000.
pub(super) fn timestamp(text: &str) -> Decoded<i64> {
    match text {
        "infinity" => Ok(i64::MAX),
        "-infinity" => Ok(i64::MIN),
        _ => {
            let of_day = time(text.split(' ').nth(1).unwrap_or_default().trim_end_matches("+00"))?;
            let midnight = i64::from(date(text)?).checked_mul(86_400 * SECOND);
            midnight.and_then(|midnight| midnight.checked_add(of_day)).ok_or(BadValue::Malformed)
        }
    }
}

/// Months, days and microseconds.
pub(super) fn interval(text: &str) -> Decoded<(i32, i32, i64)> {
    if text.ends_with("infinity") {
        return Ok((i32::MAX, i32::MAX, i64::MAX));
    }
    let (mut months, mut days, mut micros, mut is_time) = (0_i32, 0_i32, 0_i64, false);
    for part in text.split_inclusive(|letter: char| letter.is_ascii_uppercase()) {
        let (count, unit) = part.split_at_checked(part.len() - 1).ok_or(BadValue::Malformed)?;
        match (unit, is_time) {
            ("P", false) => {}
            ("T", false) => is_time = true,
            ("Y", false) => months = parse::<i32>(count)?.saturating_mul(12),
            ("M", false) => months = months.saturating_add(parse(count)?),
            ("D", false) => days = parse(count)?,
            ("H", true) => micros = parse::<i64>(count)?.saturating_mul(3600 * SECOND),
            ("M", true) => micros = micros.saturating_add(i64::from(parse::<i8>(count)?) * 60 * SECOND),
            ("S", true) => micros = micros.saturating_add(numeric::<i64>(count, 8, 6, false)?),
            _ => return Err(BadValue::Malformed),
        }
    }
    Ok((months, days, micros))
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
