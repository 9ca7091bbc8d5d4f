//! Intervals in the spellings of ISO 8601 (`P1DT2H`), the SQL standard (`1-2 3 4:05`) and PostgreSQL (`@ 1 day ago`).
use arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;

use crate::dialect::spellings::interval_with_time;

const MAX_BYTES: usize = 256;

/// The spelling that Arrow reads of a string that it cannot read.
pub fn respell(text: &str) -> Option<String> {
    let text = Some(text.trim()).filter(|text| text.len() <= MAX_BYTES)?;
    if parse_interval_month_day_nano(interval_with_time(text).as_deref().unwrap_or(text)).is_ok() {
        return None;
    }
    let lower = text.trim_start_matches('@').to_ascii_lowercase();
    let past = lower.strip_suffix(" ago");
    let spelled = match text.strip_prefix('P') {
        Some(fields) => iso(fields)?,
        None => words(past.unwrap_or(&lower))?,
    };
    let interval = parse_interval_month_day_nano(Some(spelled.trim()).filter(|text| !text.is_empty())?).ok()?;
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
