//! The types of a file's columns, and how their values are written.
//!
//! One pass observes the values as the options describe them. If the first value that a column fails at is a date, time or
//! number in another spelling, a second pass tries those spellings on that column.
use std::ops::RangeInclusive;

use ancho_core::{
    convert::{Guess, quoted, spelling},
    source::ReadOptions,
};
use arrow::datatypes::DataType;

use super::{
    rows::{Reading, RowFormat, Table, is_missing, is_null_marker},
    sample::is_numeric,
    spellings::{Spelling, Support},
};
use crate::{
    note::{Note, Subject},
    text::{Fault, count_lines},
};

/// In days, the years 1600 to 2199. What is outside of them is more likely a code.
const LIKELY_DATES: RangeInclusive<i32> = -135_140..=84_005;
/// Up to 2039. A later year of two digits may well be of the last century.
const LIKELY_SHORT_DATES: RangeInclusive<i32> = -365..=25_566;
const DECIMAL_COMMA: Spelling = Spelling::Number { decimal_comma: true };

/// What the first pass finds in some rows.
pub(super) struct Observed {
    pub columns: Vec<Column>,
    /// The first value of the last row, if it reads like a remark or a total.
    pub footer: Option<String>,
    has_rows: bool,
}

#[derive(Clone, Default)]
pub(super) struct Column {
    pub guess: Guess,
    /// The first of the values that may stand for NULL. They are not in `guess`.
    marker: Option<String>,
    stray: Option<Stray>,
}

/// The first value that left a column no other type than a string.
#[derive(Clone)]
struct Stray {
    value: String,
    line: u64,
    /// Many of the values around it look like numbers or dates.
    is_among_numbers: bool,
}

/// A spelling that a column may have.
#[derive(Clone)]
pub(super) struct Trial {
    pub column: usize,
    spelling: Spelling,
    /// The most that a value gives.
    support: Support,
    pub guess: Guess,
    marker: Option<String>,
    stray: Option<Stray>,
}

impl Stray {
    fn new(value: &str, line: u64, is_among_numbers: bool) -> Self {
        Self { value: value.chars().take(200).collect(), line, is_among_numbers }
    }
}

impl Observed {
    pub fn new(columns: usize) -> Self {
        Self { columns: vec![Column::default(); columns], footer: None, has_rows: false }
    }

    /// Checks the rows of a text that starts at `line`, and observes the columns that are `open`.
    pub fn of(format: &RowFormat, text: &str, line: u64, open: &[bool], options: &ReadOptions) -> Result<Self, Fault> {
        let mut observed = Self::new(format.columns);
        format.visit(text, options, |table, starts| {
            for (index, column) in observed.columns.iter_mut().enumerate() {
                if open[index]
                    && column.stray.is_none()
                    && let Some((row, value)) = column.observe(table, index, options)
                {
                    let line = line + count_lines(&text.as_bytes()[..starts[row]]);
                    column.stray = Some(Stray::new(value, line, looks_numeric(table, index)));
                }
            }
            (observed.footer, observed.has_rows) = (footer(table.last_row(), format.columns), true);
        })?;
        Ok(observed)
    }

    /// Adds the rows that follow.
    pub fn merge(&mut self, later: Self) {
        for (column, later) in self.columns.iter_mut().zip(later.columns) {
            column.guess.merge(&later.guess);
            column.marker = column.marker.take().or(later.marker);
            column.stray = column.stray.take().or(later.stray);
        }
        if later.has_rows {
            self.footer = later.footer;
        }
    }

    /// The spellings that read the stray values, by column.
    pub fn trials(&self, options: &ReadOptions) -> Vec<Trial> {
        let mut trials = Vec::new();
        for (column, observed) in self.columns.iter().enumerate() {
            let Some(Stray { value, .. }) = &observed.stray else { continue };
            trials.extend(Spelling::of(value, options).into_iter().map(|spelling| Trial {
                column,
                spelling,
                support: Support::None,
                guess: Guess::default(),
                marker: None,
                stray: None,
            }));
        }
        trials
    }

    /// Keeps the trials that fit. A column without one is a string because of the value that ended its last trial.
    pub fn conclude(&mut self, trials: &mut Vec<Trial>) {
        for failed in trials.chunk_by(|a, b| a.column == b.column).filter(|trials| !trials.iter().any(Trial::fits)) {
            let last = failed.iter().filter_map(|trial| trial.stray.as_ref()).max_by_key(|stray| stray.line);
            if let (Some(last), Some(stray)) = (last, &mut self.columns[failed[0].column].stray)
                && last.line > stray.line
            {
                *stray = Stray { is_among_numbers: stray.is_among_numbers || last.is_among_numbers, ..last.clone() };
            }
        }
        trials.retain(Trial::fits);
    }
}

fn looks_numeric(table: Table<'_>, column: usize) -> bool {
    let values: Vec<&str> = table.column(column, false).flatten().filter(|value| !is_null_marker(value)).collect();
    let is_mark = |c: char| c.is_whitespace() || "$€£¥'()<>−TZ".contains(c);
    values.iter().filter(|value| value.len() <= 40 && is_numeric(&value.replace(is_mark, ""))).count() * 4
        >= values.len()
}

fn footer(row: Table<'_>, columns: usize) -> Option<String> {
    let value = |column: usize| row.column(column, false).next().flatten();
    let first = value(0).filter(|_| columns > 1)?;
    let is_remark =
        (1..columns).all(|column| value(column).is_none()) && first.contains([' ', ':']) && !is_numeric(first);
    let is_total = ["total", "totals", "grand total", "sum"].iter().any(|word| word.eq_ignore_ascii_case(first.trim()));
    (is_remark || is_total).then(|| quoted(first))
}

impl Trial {
    /// Goes on with the rows of a text that starts at `line`.
    pub fn run(
        mut trials: Vec<Self>,
        format: &RowFormat,
        text: &str,
        line: u64,
        options: &ReadOptions,
    ) -> Result<Vec<Self>, Fault> {
        format.visit(text, options, |table, starts| {
            for trial in trials.iter_mut().filter(|trial| trial.guess.is_typed()) {
                if let Some((row, value)) = trial.observe(table, options) {
                    let line = line + count_lines(&text.as_bytes()[..starts[row]]);
                    trial.stray = Some(Stray::new(value, line, trial.spelling.date_format().is_some()));
                }
            }
        })?;
        Ok(trials)
    }

    pub fn merge(&mut self, later: Self) {
        self.guess.merge(&later.guess);
        self.support = self.support.max(later.support);
        self.marker = self.marker.take().or(later.marker);
        self.stray = self.stray.take().or(later.stray);
    }

    /// As [`Column::observe`].
    fn observe<'t>(&mut self, table: Table<'t>, options: &ReadOptions) -> Option<(usize, &'t str)> {
        let rules = self.spelling.reading().rules(&options.text);
        for (row, value) in table.column(self.column, false).enumerate() {
            let value = value.unwrap_or_default().trim_ascii();
            match self.spelling {
                _ if value.is_empty() => continue,
                _ if is_missing(value, options) => {
                    self.marker.get_or_insert_with(|| value.to_owned());
                    continue;
                }
                // A 60th second would become the next minute.
                Spelling::Time if !value.contains(":60") => self.guess.observe_time(value),
                _ => self.guess.observe(value, &rules),
            }
            if self.support < Support::Strong {
                self.support = self.support.max(self.spelling.support(value));
            }
            if !self.guess.is_typed() {
                return Some((row, value));
            }
        }
        None
    }

    fn fits(&self) -> bool {
        self.guess.data_type().is_ok_and(|found| !found.is_string())
    }

    /// Whether the values are hardly anything else. `1.2.10` may be a version, and `"1,5"` between commas a list.
    fn is_likely(&self, delimiter: u8) -> bool {
        match self.spelling {
            _ if self.support == Support::None => false,
            Spelling::Date("%d.%m.%y" | "%y/%m/%d") => false,
            Spelling::Date(format) if format.contains("%y") => self.guess.is_within(&LIKELY_SHORT_DATES),
            Spelling::Date(_) => self.guess.is_within(&LIKELY_DATES),
            Spelling::Number { decimal_comma } => !decimal_comma || delimiter != b',',
            Spelling::Time => true,
        }
    }
}

/// What decides between the spellings of a file's columns.
pub(super) struct Evidence<'a> {
    /// Those that read all values, by column.
    fitting: &'a [Trial],
    /// Those that are the only one of some column.
    settled: Vec<Spelling>,
    delimiter: u8,
    options: &'a ReadOptions,
}

impl<'a> Evidence<'a> {
    pub fn new(fitting: &'a [Trial], delimiter: u8, options: &'a ReadOptions) -> Self {
        let alone = fitting.chunk_by(|a, b| a.column == b.column).filter(|trials| trials.len() == 1);
        let sure = alone.flatten().filter(|trial| trial.support == Support::Strong && trial.is_likely(delimiter));
        let settled = sure.map(|trial| trial.spelling).collect();
        Self { fitting, settled, delimiter, options }
    }

    /// The spelling of a column, or the message if the user has to choose one. Another column can settle a doubt.
    fn choose(&self, column: usize, stray: &Stray) -> Result<Option<&'a Trial>, String> {
        let (value, place) = (stray.value.as_str(), format!("{} in line {}", quoted(&stray.value), stray.line));
        let trials: Vec<&Trial> = self.fitting.iter().filter(|trial| trial.column == column).collect();
        let formats: Vec<&str> = trials.iter().filter_map(|trial| trial.spelling.date_format()).collect();
        let (rules, or_declare) = (&self.options.text, "or declare the column's type");
        let with_time =
            rules.timestamp_format.as_ref().filter(|_| value.contains(':')).map(|format| ("timestamp", format));
        if let Some((kind, stated)) = with_time.or(rules.date_format.as_ref().map(|format| ("date", format))) {
            let is_date = |trial: &&Trial| {
                trial.spelling.has_day_first().is_some()
                    && (trial.is_likely(self.delimiter) || has_shape(value, stated))
            };
            let mismatch = format!("{place} does not match csv_{kind}_format, which is {}", quoted(stated));
            if trials.iter().any(is_date) {
                return Err(format!("{mismatch}; {}, {or_declare}", spelling::date_advice(value, &formats)));
            }
            if formats.is_empty() && stray.is_among_numbers && has_shape(value, stated) {
                return Err(format!("{mismatch}; correct it, {or_declare}"));
            }
        }
        let likely = trials.iter().filter(|trial| trial.is_likely(self.delimiter)).count();
        let settled: Vec<&Trial> =
            trials.iter().copied().filter(|trial| self.settled.contains(&trial.spelling)).collect();
        match settled[..] {
            [only] if only.is_likely(self.delimiter) => Ok(Some(only)),
            _ if value.contains(',') && trials.iter().any(|trial| trial.spelling == DECIMAL_COMMA) => {
                let advice = spelling::number_advice(value).unwrap_or_default();
                let or_text = if trials.len() == 1 { ", or to '.' to keep the text" } else { "" };
                Err(format!("{place} may be a number; {advice}{or_text}, {or_declare}"))
            }
            _ if likely > 1 && !formats.is_empty() => Err(format!(
                "{place} may have the day or the month first; {}, {or_declare}",
                spelling::date_advice(value, &formats)
            )),
            _ => Ok(None),
        }
    }

    /// Why a column that looks like numbers or dates is a string.
    fn explain(&self, column: usize, stray: &Stray) -> Option<String> {
        let mut trials = self.fitting.iter().filter(|trial| trial.column == column);
        let formats: Vec<&str> = trials.clone().filter_map(|trial| trial.spelling.date_format()).collect();
        let Stray { value, line, is_among_numbers } = stray;
        let advice = if !formats.is_empty() {
            format!("; if it is a date, {}", spelling::date_advice(value, &formats))
        } else if let Some(Spelling::Number { decimal_comma }) = trials.next().map(|trial| trial.spelling) {
            format!("; if it is a number, set csv_decimal_separator to '{}'", if decimal_comma { ',' } else { '.' })
        } else if !spelling::date_formats(value).is_empty() {
            ", and no format reads all its values as dates".to_owned()
        } else if !is_among_numbers {
            return None;
        } else if self.options.csv.null.is_none()
            && value.len() <= 20
            && !value.contains(|c: char| c.is_ascii_digit() || c.is_control() || "'\",;".contains(c))
        {
            format!("; if that stands for NULL, set csv_null to '{value}'")
        } else {
            String::new()
        };
        Some(format!("stays text because of {} in line {line}{advice}", quoted(value)))
    }
}

/// Whether a value is made of numbers between the punctuation of a format.
fn has_shape(value: &str, format: &str) -> bool {
    let marks = |text: &str| text.chars().filter(|c| matches!(c, '/' | '.' | '-')).collect::<String>();
    let digits = value.split(' ').next().unwrap_or(value).bytes().filter(u8::is_ascii_digit).count();
    is_numeric(value) && (6..=8).contains(&digits) && marks(format).len() == 2 && marks(value) == marks(format)
}

impl Column {
    /// Stops at the first value that leaves it no type, and returns that with its row.
    #[inline]
    fn observe<'t>(&mut self, table: Table<'t>, index: usize, options: &ReadOptions) -> Option<(usize, &'t str)> {
        for (row, value) in table.column(index, !options.csv.quoted_is_null).enumerate() {
            let Some(value) = value.map(str::trim_ascii) else { continue };
            if is_missing(value, options) {
                self.marker.get_or_insert_with(|| value.to_owned());
                continue;
            }
            self.guess.observe(value, &options.text);
            if !self.guess.is_typed() {
                return Some((row, value));
            }
        }
        None
    }

    pub fn decide(self, index: usize, evidence: &Evidence<'_>, notes: &mut Vec<Note>) -> (Guess, Reading) {
        let Self { mut guess, mut marker, stray } = self;
        let (mut reading, rules) = (Reading::default(), &evidence.options.text);
        let mut note = |subject: Subject, text: String| notes.push(Note { subject, text });
        match stray.as_ref().map(|stray| (stray, evidence.choose(index, stray))) {
            Some((_, Err(doubt))) => guess = Guess::doubtful(doubt),
            Some((_, Ok(Some(trial)))) => {
                (guess, reading, marker) = (trial.guess.clone(), trial.spelling.reading(), trial.marker.clone());
                let dates = trial.spelling.has_day_first().map(|day_first| Subject::Dates(index, day_first));
                note(dates.unwrap_or(Subject::Typed(index)), trial.spelling.note());
            }
            Some((stray, Ok(None))) => {
                // The values after the stray one were not observed.
                guess.observe("a string", rules);
                if let Some(text) = evidence.explain(index, stray) {
                    note(Subject::Text(index), text);
                }
                return (guess, reading);
            }
            None if evidence.delimiter == b';' || evidence.settled.contains(&DECIMAL_COMMA) => guess.doubt_points(),
            None => {}
        }
        if guess.data_type().is_ok_and(|found| found.is_string()) && !guess.fits(&DataType::Null) {
            note(
                Subject::Text(index),
                "stays text, since no type keeps all its digits, time zones or kinds of values".into(),
            );
        }
        if let Some(marker) = marker {
            if guess.fits(&DataType::Null) && evidence.options.csv.null.is_none() {
                let text = format!("has only {}; if that stands for NULL, set csv_null to '{marker}'", quoted(&marker));
                note(Subject::Text(index), text);
            }
            guess.observe("", rules);
            reading.has_markers = true;
            note(Subject::Typed(index), format!("has NULL where the file has {}", quoted(&marker)));
        }
        (guess, reading)
    }
}
