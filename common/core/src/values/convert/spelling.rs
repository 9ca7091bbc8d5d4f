//! Other ways to write dates and numbers than the default ones, and advice that names them.
use arrow::array::temporal_conversions::date32_to_datetime;

use super::{
    TextRules,
    message::quoted,
    number::{MAX_COMMA_NUMBER, Number, plain},
    time::Written,
};
use crate::values::parameters::{CSV_DATE_FORMAT, CSV_DECIMAL_SEPARATOR};

/// `%B` also reads the short names.
const DATE_FORMATS: [&str; 22] = [
    "%d/%m/%Y",
    "%m/%d/%Y",
    "%d.%m.%Y",
    "%m.%d.%Y",
    "%d-%m-%Y",
    "%m-%d-%Y",
    "%d/%m/%y",
    "%m/%d/%y",
    "%y/%m/%d",
    "%d.%m.%y",
    "%Y/%m/%d",
    "%Y-%m-%d",
    "%Y.%m.%d",
    "%Y年%m月%d日",
    "%Y년 %m월 %d일",
    "%d %B %Y",
    "%d-%B-%Y",
    "%d-%B-%y",
    "%B %d %Y",
    "%B %d, %Y",
    "%A, %B %d, %Y",
    "%A, %d %B %Y",
];

/// The common formats that read a date, which a time may follow.
#[must_use]
pub fn date_formats(text: &str) -> Vec<&'static str> {
    if !(6..=64).contains(&text.len()) {
        return Vec::new();
    }
    DATE_FORMATS.into_iter().filter(|format| is_date(text, format)).collect()
}

/// Whether the format reads the text, or the date before its time.
#[must_use]
pub fn is_date(text: &str, format: &str) -> bool {
    Written::stated_date(text, format).is_some()
}

/// The option for each of the [`date_readings`].
#[must_use]
pub fn date_advice(text: &str, formats: &[&str]) -> String {
    format!("set {CSV_DATE_FORMAT} to {}", date_readings(text, formats))
}

/// Each format with the date that it makes of the text.
#[must_use]
pub fn date_readings(text: &str, formats: &[&str]) -> String {
    let choices = formats.iter().filter_map(|format| {
        let date = date32_to_datetime(Written::stated_date(text, format)?.day())?.date();
        Some(format!("'{format}' for {date}"))
    });
    choices.collect::<Vec<_>>().join(" or ")
}

/// The text in digits and a point, if it is a number with this decimal separator.
#[must_use]
pub fn number(text: &str, decimal_comma: bool) -> Option<String> {
    let mut buffer = [0; MAX_COMMA_NUMBER];
    let digits =
        plain(text, Some(decimal_comma), &mut buffer).filter(|_| !text.starts_with(',') && !text.ends_with(','))?;
    Number::scan(digits).filter(|number| !number.is_code())?;
    Some(
        if digits.contains('.') && !digits.contains(['e', 'E']) {
            digits.trim_end_matches('0').trim_end_matches('.')
        } else {
            digits
        }
        .to_owned(),
    )
}

/// The decimal separators with which the text is a number.
#[must_use]
pub fn number_advice(text: &str) -> Option<String> {
    let with_comma = number(text, true)?;
    Some(match number(text, false) {
        Some(with_point) => format!(
            "the {} in {} may separate thousands or decimals; set {CSV_DECIMAL_SEPARATOR} to '.' for \
             {with_point} or ',' for {with_comma}",
            if text.contains(',') { "comma" } else { "point" },
            quoted(text)
        ),
        None => format!("for a decimal comma, set {CSV_DECIMAL_SEPARATOR} to ','"),
    })
}

/// For a text that `rules` do not read as a date.
pub(super) fn format_advice(text: &str, rules: &TextRules) -> Option<String> {
    let formats = date_formats(text);
    let stated = rules.date_format.as_ref().map(|format| format!("{CSV_DATE_FORMAT} is {}; ", quoted(format)));
    (!formats.is_empty()).then(|| stated.unwrap_or_default() + &date_advice(text, &formats))
}
