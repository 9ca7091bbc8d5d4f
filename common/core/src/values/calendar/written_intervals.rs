//! Reads intervals as Arrow, ISO 8601 (`P1DT2H`), the SQL standard (`1-2 3 4:05`) and PostgreSQL (`@ 1 day ago`) write
//! them. Files, clients and sources call [`parse`]. Casts are Arrow's, so their strings are [respelled](respell).
use arrow::{compute::kernels::cast_utils::parse_interval_month_day_nano, datatypes::IntervalMonthDayNano};

const MAX_BYTES: usize = 256;

/// The value of a string in any of the spellings.
pub fn parse(text: &str) -> Option<IntervalMonthDayNano> {
    let plain = text.trim_start_matches('+').replace(" +", " ");
    by_arrow(&interval_with_units(&plain).unwrap_or(plain)).or_else(|| read(text, by_arrow))
}

/// The spelling that Arrow reads of a string that it cannot read.
pub fn respell(text: &str) -> Option<String> {
    if by_arrow(interval_with_time(text).as_deref().unwrap_or(text.trim())).is_some() {
        return None;
    }
    read(text, by_arrow).map(for_arrow)
}

/// The spelling that Arrow reads as PostgreSQL reads a string with a fraction or a lone sign, such as `1.5 weeks`.
pub fn spread_fractions(text: &str) -> Option<String> {
    let text = Some(text).filter(|text| text.contains('.') || text.contains("- ") || text.contains("+ "))?;
    read(&completed(text, "second", false), with_fractions).map(for_arrow)
}

/// The same for a literal with fields, such as `'1 2:03' DAY TO SECOND(2)`. Nothing below the `last` field is kept, and
/// seconds are rounded to so many `digits`.
pub fn with_fields(text: &str, last: &str, is_minute_to_second: bool, digits: u32) -> Option<String> {
    let whole = read(&completed(text, last, is_minute_to_second), with_fractions)?;
    let (months, days, nanos) = (whole.months, whole.days, whole.nanoseconds);
    let (months, days, nanos) = match last {
        "year" => (months - months % 12, 0, 0),
        "month" => (months, 0, 0),
        "day" => (months, days, 0),
        "hour" => (months, days, nanos - nanos % 3_600_000_000_000),
        "minute" => (months, days, nanos - nanos % 60_000_000_000),
        "second" => {
            let step = 10_i64.pow(9 - digits.min(6));
            (months, days, nanos.checked_add(nanos.signum() * step / 2)? / step * step)
        }
        _ => return None,
    };
    Some(for_arrow(IntervalMonthDayNano::new(months, days, nanos)))
}

/// Gives a last number its `unit`, and minutes with seconds their hours.
fn completed(text: &str, unit: &str, is_minute_to_second: bool) -> String {
    let joined = format!(" {text}").replace(" - ", " -").replace(" + ", " +");
    let mut words: Vec<String> = joined.split_whitespace().map(str::to_owned).collect();
    for word in words.iter_mut().filter(|word| word.matches(':').count() == 1) {
        if is_minute_to_second || word.contains('.') {
            word.insert_str(usize::from(word.starts_with(['+', '-'])), "0:");
        }
    }
    let units = [unit, "day"].into_iter().take(if unit == "hour" { 2 } else { 1 });
    for (word, unit) in words.iter_mut().rev().take_while(|word| word.parse::<f64>().is_ok()).zip(units) {
        *word = format!("{word} {unit}");
    }
    words.join(" ")
}

/// A number alone counts seconds, where Arrow counts months; `1 day 02:30` has hours and minutes.
#[must_use]
pub fn interval_with_units(text: &str) -> Option<String> {
    let is_number = |part: &str| part.bytes().all(|b| b.is_ascii_digit() || b == b'.') && !part.is_empty();
    let (before, last) = text.split_at(text.rfind(' ').map_or(0, |space| space + 1));
    let (sign, last) = last.split_at(usize::from(last.starts_with('-')));
    let parts: Vec<&str> = last.split(':').collect();
    let units: &[&str] = if parts.len() == 1 { &["seconds"] } else { &["hours", "minutes", "seconds"] };
    let spelled = parts.iter().zip(units).map(|(part, unit)| format!("{sign}{part} {unit}"));
    (parts.len() <= 3 && parts.iter().all(|part| is_number(part)))
        .then(|| format!("{before}{}", spelled.collect::<Vec<_>>().join(" ")))
}

/// The spelling that Arrow reads of an interval that ends in `HH:MM` or `HH:MM:SS[.fraction]`.
#[must_use]
pub fn interval_with_time(text: &str) -> Option<String> {
    let text = text.trim();
    let is_below_sixty = |part: &str| part.parse::<u8>().is_ok_and(|number| number < 60);
    let (before, after) = text.split_once(':')?;
    let (minutes, seconds) = after.split_once(':').unwrap_or((after, "0"));
    let seconds = seconds.split_once('.').map_or(seconds, |(whole, _)| whole);
    let hours = before.rsplit(' ').next()?;
    if hours.contains('.') || !is_below_sixty(minutes) || !is_below_sixty(seconds) {
        return None;
    }
    interval_with_units(text)
}

fn by_arrow(text: &str) -> Option<IntervalMonthDayNano> {
    parse_interval_month_day_nano(text).ok()
}

fn for_arrow(interval: IntervalMonthDayNano) -> String {
    format!("{} months {} days {} nanoseconds", interval.months, interval.days, interval.nanoseconds)
}

/// The fraction of a year is rounded to months. Any other one becomes days and microseconds.
fn with_fractions(mut rest: &str) -> Option<IntervalMonthDayNano> {
    let mut sum = IntervalMonthDayNano::ZERO;
    while !rest.is_empty() {
        let (amount, after) = rest.split_at(rest.find(char::is_alphabetic)?);
        rest = after.trim_start_matches(char::is_alphabetic);
        let of = |count: &str| by_arrow(&format!("{count} {}", &after[..after.len() - rest.len()]));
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

fn read(text: &str, parse: fn(&str) -> Option<IntervalMonthDayNano>) -> Option<IntervalMonthDayNano> {
    let text = Some(text.trim()).filter(|text| text.len() <= MAX_BYTES)?;
    let lower = text.trim_start_matches('@').to_ascii_lowercase();
    let past = lower.strip_suffix(" ago");
    let spelled = match text.strip_prefix('P') {
        Some(fields) => iso(fields)?,
        None => words(past.unwrap_or(&lower))?,
    };
    let interval = parse(Some(spelled.trim()).filter(|text| !text.is_empty())?)?;
    if past.is_some() { interval.checked_neg() } else { Some(interval) }
}

/// The date or time of ISO 8601's alternative format, `0001-02-03` or `00010203`, with `letters` after its amounts.
fn designated(part: &str, separator: char, letters: &str) -> String {
    let first = if separator == '-' { 4 } else { 2 };
    let amounts = match part.len() == first + 4 && part.bytes().all(|byte| byte.is_ascii_digit()) {
        true => vec![&part[..first], &part[first..first + 2], &part[first + 2..]],
        false => part.splitn(3, separator).collect(),
    };
    let is_plain = |amount: &&str| amount.parse::<u32>().is_ok() || (amounts.len() == 3 && amount.contains('.'));
    if part.contains(char::is_alphabetic) || !amounts.iter().all(is_plain) {
        return part.to_owned();
    }
    amounts.iter().zip(letters.chars()).flat_map(|(amount, letter)| amount.chars().chain([letter])).collect()
}

fn iso(fields: &str) -> Option<String> {
    let (date, time) = fields.split_once('T').unwrap_or((fields, ""));
    let fields = format!("{}T{}", designated(date, '-', "YMD"), designated(time, ':', "HMS"));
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_spelling_has_the_value_that_postgresql_gives_it() {
        const SECOND: i64 = 1_000_000_000;
        for (text, months, days, nanos) in [
            ("30", 0, 0, 30 * SECOND),
            ("-14 mons +3 days -04:05:06.5", -14, 3, -14_706_500_000_000),
            ("P-1Y-2M3DT-4H-5M-6.5S", -14, 3, -14_706_500_000_000),
            ("PT-0.000001S", 0, 0, -1000),
            ("PT0S", 0, 0, 0),
            ("P0001-02-03T00:01:05", 14, 3, 65 * SECOND),
            ("P00010203T000105", 14, 3, 65 * SECOND),
            ("P1-2T5S", 14, 0, 5 * SECOND),
            ("PT2562047H", 0, 0, 2_562_047 * 3600 * SECOND),
            ("1-2 3 4:05", 14, 3, 14_700 * SECOND),
            ("@ 1 day ago", 0, -1, 0),
        ] {
            assert_eq!(parse(text), Some(IntervalMonthDayNano::new(months, days, nanos)), "{text}");
        }
        for text in ["PT2562048H", "infinity", "-infinity", "P", "soon", "1+1 days"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
