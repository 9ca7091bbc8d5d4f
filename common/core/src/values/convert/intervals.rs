//! Reads intervals as Arrow, PostgreSQL and its drivers write them.
use arrow::{compute::kernels::cast_utils::parse_interval_month_day_nano, datatypes::IntervalMonthDayNano};

pub(crate) fn parse_interval(text: &str) -> Option<IntervalMonthDayNano> {
    let text = text.replace('+', "");
    parse_interval_month_day_nano(&interval_with_units(&text).unwrap_or(text)).ok()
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
