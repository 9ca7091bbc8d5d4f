//! Intervals in the spellings of ISO 8601 (`P1DT2H`), the SQL standard (`1-2 3 4:05`) and PostgreSQL (`@ 1 day ago`).
use arrow::{compute::kernels::cast_utils::parse_interval_month_day_nano, datatypes::IntervalMonthDayNano};

use crate::dialect::spellings::interval_with_time;

const MAX_BYTES: usize = 256;

/// The spelling that Arrow reads of a string that it cannot read.
pub fn respell(text: &str) -> Option<String> {
    let text = Some(text.trim()).filter(|text| text.len() <= MAX_BYTES)?;
    if parse_interval_month_day_nano(interval_with_time(text).as_deref().unwrap_or(text)).is_ok() {
        return None;
    }
    read(text, |spelled| parse_interval_month_day_nano(spelled).ok())
}

/// The spelling that Arrow reads as PostgreSQL reads a string with a fraction, such as `1.5 weeks`.
pub fn spread_fractions(text: &str) -> Option<String> {
    read(Some(text.trim()).filter(|text| text.len() <= MAX_BYTES && text.contains('.'))?, with_fractions)
}

/// The fraction of a year is rounded to months. Any other one becomes days and microseconds.
fn with_fractions(mut rest: &str) -> Option<IntervalMonthDayNano> {
    let mut sum = IntervalMonthDayNano::ZERO;
    while !rest.is_empty() {
        let (amount, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        rest = after.trim_start_matches(char::is_alphabetic);
        let of = |count: &str| {
            parse_interval_month_day_nano(&format!("{count} {}", &after[..after.len() - rest.len()])).ok()
        };
        let (whole, digits) = amount.trim().split_once('.').unwrap_or((amount.trim(), ""));
        let sign = if whole.starts_with('-') { "-" } else { "" };
        let (fraction, unit) = (format!("{sign}0.{digits}").parse::<f64>().ok()?, of("1")?);
        let part = if unit.months > 1 {
            IntervalMonthDayNano::new((fraction * f64::from(unit.months)).round_ties_even() as i32, 0, 0)
        } else {
            let days = fraction * f64::from(30 * unit.months + unit.days);
            let micros = days.fract() * 86_400e6 + fraction * (unit.nanoseconds as f64 / 1e3);
            IntervalMonthDayNano::new(0, days as i32, micros.round_ties_even() as i64 * 1000)
        };
        sum = sum.checked_add(of(if whole == sign { "0" } else { whole })?)?.checked_add(part)?;
    }
    Some(sum)
}

fn read(text: &str, parse: fn(&str) -> Option<IntervalMonthDayNano>) -> Option<String> {
    let lower = text.trim_start_matches('@').to_ascii_lowercase();
    let past = lower.strip_suffix(" ago");
    let spelled = match text.strip_prefix('P') {
        Some(fields) => iso(fields)?,
        None => words(past.unwrap_or(&lower))?,
    };
    let interval = parse(Some(spelled.trim()).filter(|text| !text.is_empty())?)?;
    let interval = if past.is_some() { interval.checked_neg()? } else { interval };
    Some(format!("{} months {} days {} nanoseconds", interval.months, interval.days, interval.nanoseconds))
}

fn iso(fields: &str) -> Option<String> {
    let (mut spelled, mut is_time) = (String::new(), false);
    for field in fields.split_inclusive(|letter: char| letter.is_ascii_alphabetic()) {
        let (amount, letter) = field.split_at_checked(field.len() - 1)?;
        let unit = match (letter, is_time) {
            ("T", false) if amount.is_empty() => {
                is_time = true;
                continue;
            }
            ("Y", false) => "years",
            ("M", false) => "months",
            ("W", false) => "weeks",
            ("D", false) => "days",
            ("H", true) => "hours",
            ("M", true) => "minutes",
            ("S", true) => "seconds",
            _ => return None,
        };
        spelled.extend([amount, " ", unit, " "]);
    }
    Some(spelled)
}

fn words(text: &str) -> Option<String> {
    let (mut words, mut spelled) = (text.split([' ', ',']).filter(|word| !word.is_empty()).peekable(), Vec::new());
    while let Some(word) = words.next() {
        let word = word.strip_prefix('+').unwrap_or(word);
        let (sign, unsigned) = word.split_at(usize::from(word.starts_with('-')));
        let is_amount = word.ends_with(|last: char| last.is_ascii_digit());
        spelled.push(match (unsigned.split_once('-'), words.peek()) {
            (Some((years, months)), _) => {
                format!("{sign}{years} years {sign}{} months", months.parse::<u8>().ok().filter(|m| *m < 12)?)
            }
            _ if word.contains(':') => interval_with_time(word)?,
            (_, Some(next)) if is_amount && next.contains(':') => format!("{word} days"),
            (_, None) if is_amount => format!("{word} seconds"),
            _ => word.to_owned(),
        });
    }
    Some(spelled.join(" "))
}
