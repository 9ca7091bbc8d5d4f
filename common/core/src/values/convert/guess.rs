//! Infers the type of a text column from all its values. A type is chosen only if it keeps every one.
mod instants;
mod numbers;

use std::{num::NonZeroU64, ops::RangeInclusive};

use arrow::{
    compute::kernels::cast_utils::string_to_time_nanoseconds,
    datatypes::{DataType, TimeUnit},
};

use self::{instants::Instants, numbers::Numbers};
use super::{
    TextRules,
    message::quoted,
    number::{MAX_COMMA_NUMBER, is_comma_number, plain, short_integer},
    spelling::{date_advice, date_formats, number, number_advice},
    time::{Written, is_date_in_either_order},
};
use crate::values::{
    calendar::instants::DAY,
    parameters::{CSV_TIMESTAMP_FORMAT, TypeFlag},
};

// The readings of a column.
const BOOLEAN: u8 = 1;
const NUMBER: u8 = 1 << 1;
/// Numbers, if the comma were stated as the decimal separator.
const COMMA: u8 = 1 << 2;
const INSTANT: u8 = 1 << 3;
/// Dates, with or without a time, with the day first as well as with the month first.
const EITHER_ORDER: u8 = 1 << 4;
const TIME: u8 = 1 << 5;
const ALL: u8 = BOOLEAN | NUMBER | COMMA | INSTANT | EITHER_ORDER | TIME;

/// A value for a message, and its line if that is known.
#[derive(Debug, Clone)]
struct Example {
    value: Box<str>,
    line: Option<NonZeroU64>,
}

impl Example {
    fn new(value: &str) -> Self {
        Self { value: value.into(), line: None }
    }

    fn shown(&self) -> String {
        let value = quoted(&self.value);
        match self.line {
            Some(line) => format!("{value} in line {line}"),
            None => value,
        }
    }
}

/// What is known of a text column.
#[derive(Debug, Clone, Default)]
pub struct Guess {
    /// The readings that a value has contradicted.
    ruled_out: u8,
    has_value: bool,
    /// An empty string is NULL in a column of another type, so it rules nothing out.
    has_empty: bool,
    numbers: Numbers,
    instants: Instants,
    /// A value that could be read in two ways.
    ambiguous: Option<Example>,
    /// The message for such a value that the stated timestamp format does not read.
    mismatch: Option<Box<str>>,
    /// A number such as `1.234`, whose point may separate thousands.
    grouped: Option<Example>,
    /// Such a number is in a file that may well have decimal commas.
    doubts_points: bool,
    doubt: Option<Box<str>>,
    /// Values with two readings make a string, not an error.
    is_lenient: bool,
}

impl Guess {
    /// Takes a value that is not NULL into account.
    #[inline]
    pub fn observe(&mut self, value: &str, rules: &TextRules) {
        if value.is_empty() {
            self.has_empty = true;
            return;
        }
        self.has_value = true;
        self.ruled_out |= TIME;
        if self.may_be(NUMBER | COMMA) {
            self.observe_number(value, rules);
        }
        if self.may_be(INSTANT) && !self.instants.observe(value, rules) {
            self.ruled_out |= INSTANT;
        }
        if self.may_be(BOOLEAN) && !value.eq_ignore_ascii_case("true") && !value.eq_ignore_ascii_case("false") {
            self.ruled_out |= BOOLEAN;
        }
        if self.may_be(EITHER_ORDER) {
            self.observe_local_date(value, rules);
        }
    }

    /// Takes a value into account as a time of day, with or without seconds.
    pub fn observe_time(&mut self, value: &str) {
        let is_time =
            value.len() <= "00:00:00.000000000".len() && string_to_time_nanoseconds(value).is_ok_and(|time| time < DAY);
        self.has_value = true;
        self.ruled_out |= if is_time { ALL & !TIME } else { ALL };
    }

    /// Values that only a string keeps, unless the advice in `message` is taken.
    #[must_use]
    pub fn doubtful(message: String) -> Self {
        Self { ruled_out: ALL, has_value: true, doubt: Some(message.into()), ..Self::default() }
    }

    /// Asks for the lines of the values that an error may show, unless they are known.
    pub fn locate_examples(&mut self, line_of: impl Fn(&str) -> Option<u64>) {
        let is_ambiguous = !self.is_typed() && !self.is_text();
        let is_grouped = self.may_be(NUMBER) && self.may_be(COMMA);
        for (example, matters) in [(&mut self.ambiguous, is_ambiguous), (&mut self.grouped, is_grouped)] {
            if let Some(example) = example.as_mut().filter(|example| matters && example.line.is_none()) {
                example.line = line_of(&example.value).and_then(NonZeroU64::new);
            }
        }
    }

    /// Makes the column a string if its values have two readings.
    pub fn keep_ambiguous_text(&mut self) {
        self.is_lenient = true;
    }

    /// Whether the values so far leave another type than a string, without a further option.
    #[inline]
    #[must_use]
    pub fn is_typed(&self) -> bool {
        self.may_be(BOOLEAN | NUMBER | INSTANT | TIME)
    }

    /// Whether all dates are in this range of days since 1970, which includes 0.
    #[must_use]
    pub fn is_within(&self, days: &RangeInclusive<i32>) -> bool {
        days.contains(&self.instants.first_day) && days.contains(&self.instants.last_day)
    }

    #[inline]
    fn observe_number(&mut self, value: &str, rules: &TextRules) {
        if let Some(integer) = short_integer(value) {
            self.numbers.observe_integer(integer);
            return;
        }
        if self.may_be(NUMBER) {
            let is_number = if rules.decimal_comma.is_some() {
                plain(value, rules.decimal_comma, &mut [0; MAX_COMMA_NUMBER])
                    .is_some_and(|text| self.numbers.observe(text))
            } else {
                self.numbers.observe(value)
            };
            if !is_number {
                self.ruled_out |= NUMBER;
            }
        }
        if self.may_be(COMMA) {
            if rules.decimal_comma.is_some() || !is_comma_number(value) {
                self.ruled_out |= COMMA;
            } else if self.ambiguous.is_none() && value.contains(',') {
                self.ambiguous = Some(Example::new(value));
            } else if self.grouped.is_none() && value.contains('.') {
                self.grouped = Some(Example::new(value));
            }
        }
    }

    /// Notes that the values so far are from a file whose points may separate thousands, as its semicolons suggest.
    pub fn doubt_points(&mut self) {
        self.doubts_points |= self.grouped.is_some();
    }

    /// A number with a point, if no value tells whether the column has fractions or thousands.
    fn doubtful_point(&self) -> Option<&Example> {
        self.grouped.as_ref().filter(|_| self.doubts_points && self.may_be(NUMBER) && self.may_be(COMMA))
    }

    fn observe_local_date(&mut self, value: &str, rules: &TextRules) {
        if rules.date_format.is_some() || !is_date_in_either_order(value) {
            // Dates that can be read in only one way stay strings.
            self.ruled_out |= EITHER_ORDER;
            return;
        }
        if self.ambiguous.is_none() {
            self.ambiguous = Some(Example::new(value));
        }
        if let Some(format) = &rules.timestamp_format
            && !self.may_be(INSTANT)
            && self.mismatch.is_none()
            && value.contains(':')
            && Written::read(value, rules).is_none()
        {
            let (value, format) = (quoted(value), quoted(format));
            self.mismatch = Some(format!("{value} does not match {CSV_TIMESTAMP_FORMAT}, which is {format}").into());
        }
    }

    /// Adds what is known of other rows of the column.
    pub fn merge(&mut self, other: &Guess) {
        let has_strings = [&*self, other].iter().any(|guess| guess.is_text() && guess.doubt.is_none());
        self.doubt = self.doubt.take().or_else(|| other.doubt.clone()).filter(|_| !has_strings);
        self.ruled_out |= other.ruled_out;
        self.is_lenient |= other.is_lenient;
        self.has_value |= other.has_value;
        self.has_empty |= other.has_empty;
        self.numbers.merge(&other.numbers);
        self.instants.merge(&other.instants);
        if self.ambiguous.is_none() {
            self.ambiguous.clone_from(&other.ambiguous);
        }
        if self.mismatch.is_none() {
            self.mismatch.clone_from(&other.mismatch);
        }
        // The error names the first file that raises the doubt, so the example must be from it.
        if self.grouped.is_none() || (other.doubts_points && !self.doubts_points) {
            self.grouped.clone_from(&other.grouped);
        }
        self.doubts_points |= other.doubts_points;
    }

    /// Whether the column is a string whatever follows.
    #[inline]
    #[must_use]
    pub fn is_text(&self) -> bool {
        self.ruled_out == ALL
    }

    /// The type of the column; `Null` if nothing was observed.
    ///
    /// # Errors
    /// The values can be read in two ways. The message names the option that settles it.
    pub fn data_type(&self) -> Result<DataType, String> {
        if !self.has_value {
            return Ok(if self.has_empty { DataType::Utf8 } else { DataType::Null });
        }
        if let Some(doubt) = &self.doubt {
            return Err(doubt.to_string());
        }
        let data_type = match &self.ambiguous {
            _ if self.may_be(TIME) => Some(DataType::Time64(TimeUnit::Nanosecond)),
            // Before numbers, which a stated format such as `%Y%m%d` may look like.
            _ if self.may_be(INSTANT) => self.instants.data_type(),
            _ if self.may_be(NUMBER) => {
                if let Some(example) = self.doubtful_point() {
                    if self.is_lenient {
                        return Ok(DataType::Utf8);
                    }
                    let place = example.line.map(|line| format!("in line {line}, ")).unwrap_or_default();
                    return Err(format!("{place}{}", number_advice(&example.value).unwrap_or_default()));
                }
                self.numbers.data_type()
            }
            _ if self.may_be(BOOLEAN) => Some(DataType::Boolean),
            _ if self.is_lenient => None,
            Some(example) if self.may_be(COMMA) => {
                let value: &str = &example.value;
                let or_text = if number(value, false).is_none() { ", or to '.' to keep the text" } else { "" };
                let advice = number_advice(value).unwrap_or_default();
                return Err(format!(
                    "values such as {} may be numbers; {advice}{or_text}, or declare the column as TEXT{TypeFlag}",
                    example.shown()
                ));
            }
            Some(example) if self.may_be(EITHER_ORDER) => {
                let value: &str = &example.value;
                if let Some(mismatch) = &self.mismatch {
                    return Err(format!("{mismatch}; change the format, or declare the column as TEXT{TypeFlag}"));
                }
                let with_time =
                    if value.contains(':') { format!(" or set {CSV_TIMESTAMP_FORMAT},") } else { String::new() };
                return Err(format!(
                    "dates such as {} may have the day or the month first; {},{with_time} or declare the column \
                     as TEXT{TypeFlag}",
                    example.shown(),
                    date_advice(value, &date_formats(value))
                ));
            }
            _ => None,
        };
        Ok(data_type.unwrap_or(DataType::Utf8))
    }

    /// Whether a stored table's type keeps every observed value.
    #[must_use]
    pub fn fits(&self, stored: &DataType) -> bool {
        match stored {
            _ if !self.has_value || stored.is_string() => true,
            DataType::Dictionary(_, values) => self.fits(values),
            DataType::Time64(TimeUnit::Nanosecond) => self.may_be(TIME),
            DataType::Boolean => self.may_be(BOOLEAN),
            DataType::Date32 | DataType::Date64 | DataType::Timestamp(..) => {
                self.may_be(INSTANT) && self.instants.fits(stored)
            }
            // `1.000` would be stored as 1.
            _ if stored.is_integer() && self.doubtful_point().is_some() => false,
            _ => self.may_be(NUMBER) && self.numbers.fits(stored),
        }
    }

    #[inline]
    fn may_be(&self, readings: u8) -> bool {
        self.ruled_out & readings != readings
    }
}
