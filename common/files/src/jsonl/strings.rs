//! Whether the strings under one key are dates or timestamps, and if not, which one keeps them from that.
use ancho_core::{
    convert::{Guess, TextRules},
    parameters::TypeFlag,
};
use arrow::datatypes::DataType;

use super::{
    example::{Example, Places},
    value::{self, Invalid},
};

/// Strings that look like dates and are parsed, in search of one that is.
const MAX_TRIES: u64 = 8;

#[derive(Debug, Clone, Default)]
pub(super) struct Strings {
    guess: Guess,
    /// `guess` has not seen all of them.
    is_partial: bool,
    /// How many look like dates, and how many do not.
    dates: u64,
    others: u64,
    date: Option<Example>,
    /// The first that leaves them no type, and whether it is a date or timestamp itself.
    odd: Option<(Example, bool)>,
}

fn temporal_type(guess: &Guess) -> Option<DataType> {
    guess.data_type().ok().filter(DataType::is_temporal)
}

fn is_temporal(text: &str, rules: &TextRules) -> bool {
    let mut alone = Guess::default();
    alone.observe(text, rules);
    temporal_type(&alone).is_some()
}

impl Strings {
    /// `string` has its quotes.
    pub fn observe<'a>(
        &mut self,
        string: &'a str,
        is_nested: bool,
        rules: &TextRules,
        places: &mut Places<'_>,
    ) -> Result<(), Invalid<'a>> {
        let has_year_first = match string.as_bytes() {
            [b'"', b'0'..=b'9', _, _, _, b'-', _, _, b'-', _, _, _, ..] => true,
            // Deeper down, this would change the types of stored structs.
            [b'"', b'0'..=b'9', _, _, _, b'/', _, _, b'/', _, _, _, ..] => !is_nested,
            _ => false,
        };
        let has_format = rules.date_format.is_some() || rules.timestamp_format.is_some();
        let mut is_date = has_year_first;
        if self.odd.is_none() {
            let text = (has_year_first || (has_format && string.len() > 2)).then(|| value::text(string)).transpose()?;
            if let Some(text) = &text {
                self.guess.observe(text, rules);
            }
            if text.is_some() && temporal_type(&self.guess).is_some() {
                is_date = true;
            } else {
                self.odd = Some((places.example(string), text.is_some_and(|text| is_temporal(&text, rules))));
                self.is_partial = true;
            }
        }
        if is_date && self.date.is_none() && self.dates < MAX_TRIES {
            self.date = value::text(string).is_ok_and(|text| is_temporal(&text, rules)).then(|| places.example(string));
        }
        *(if is_date { &mut self.dates } else { &mut self.others }) += 1;
        Ok(())
    }

    pub fn merge(&mut self, other: Self) {
        self.guess.merge(&other.guess);
        self.is_partial |= other.is_partial;
        self.dates += other.dates;
        self.others += other.others;
        self.odd = self.odd.take().or(other.odd);
        if self.odd.is_none() && temporal_type(&self.guess).is_none() {
            self.odd = other.date.clone().map(|date| (date, true));
        }
        self.date = self.date.take().or(other.date);
    }

    pub fn data_type(&self) -> DataType {
        temporal_type(&self.guess).filter(|_| self.odd.is_none()).unwrap_or(DataType::Utf8)
    }

    /// What is known of them, if all are dates or timestamps.
    pub fn into_guess(self) -> Option<Guess> {
        (!self.is_partial).then_some(self.guess)
    }

    /// Why they are text, although at least half are dates.
    pub fn doubt(&self, with_files: bool) -> Option<String> {
        let ((odd, is_date), date) = self.odd.as_ref().zip(self.date.as_ref()).filter(|_| self.dates >= self.others)?;
        let (odd, date) = (odd.shown(with_files), date.shown(with_files));
        Some(if *is_date {
            format!(
                "no type keeps both {date} and {odd}, as when only one has a time zone; to convert them, declare a \
                 type{TypeFlag}"
            )
        } else {
            format!("{odd} is no date or timestamp, unlike {date}")
        })
    }
}
