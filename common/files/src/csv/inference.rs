//! The types of a file's columns, and how their values are written.
//!
//! One pass observes the values as the options describe them. If the first value that a column fails at is a date, time or
//! number in another spelling, a second pass tries those spellings on that column.
mod decision;
mod fractions;
mod odd_rows;
mod totals;

use std::ops::RangeInclusive;

use ancho_core::{
    convert::{Guess, spelling},
    error::Result,
    source::ReadOptions,
};

pub(super) use self::{decision::Evidence, fractions::Collisions};
use self::{fractions::Scales, odd_rows::OddRows};
use super::{
    amounts,
    rows::{RowFormat, Table, is_missing, is_null_marker},
    sample::is_numeric,
    sections::Names,
    spellings::{Spelling, Support},
};
use crate::text::Chunk;

/// In days, the years 1600 to 2199. What is outside of them is more likely a code.
const LIKELY_DATES: RangeInclusive<i32> = -135_140..=84_005;
/// Up to 2039. A later year of two digits may well be of the last century.
const LIKELY_SHORT_DATES: RangeInclusive<i32> = -365..=25_566;

/// What the first pass finds in some rows.
pub(super) struct Observed {
    pub columns: Vec<Column>,
    pub odd_rows: OddRows,
}

#[derive(Clone, Default)]
pub(super) struct Column {
    pub guess: Guess,
    /// The first of the values that may stand for NULL. They are not in `guess`.
    marker: Option<String>,
    stray: Option<Stray>,
    /// Kept if a format is stated, to tell which column that is meant for.
    first: Option<String>,
    /// A value has spaces around it.
    is_padded: bool,
    scales: Scales,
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
    /// A value is a number only if it is [`amounts::ungrouped`].
    has_marks: bool,
    scales: Scales,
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
        Self { columns: vec![Column::default(); columns], odd_rows: OddRows::default() }
    }

    /// Checks the rows of a chunk, and observes the columns that are `open`. No row may have the `header`'s names.
    pub fn of(format: &RowFormat, chunk: &Chunk, open: &[bool], header: &Names, options: &ReadOptions) -> Result<Self> {
        let (mut observed, text) = (Self::new(format.columns), chunk.text()?);
        let mut second_header = Ok(());
        let visited = format.visit(text, options, |table, starts| {
            if second_header.is_ok() {
                second_header = header.check_absent(table, starts);
            }
            for (index, column) in observed.columns.iter_mut().enumerate() {
                if open[index]
                    && !column.guess.is_text()
                    && let Some((row, value)) = column.observe(table, index, options)
                    && column.stray.is_none()
                {
                    let line = chunk.line_at(starts[row]);
                    column.stray = Some(Stray::new(value, line, looks_numeric(table, index)));
                }
                column.guess.locate_examples(|value| {
                    let row = table.column(index, false).position(|field| field.map(str::trim_ascii) == Some(value))?;
                    Some(chunk.line_at(starts[row]))
                });
            }
            observed.odd_rows.visit(format, (chunk, text), table, starts);
        });
        second_header.and(visited).map_err(|fault| chunk.error(fault))?;
        observed.odd_rows.finish(format, (chunk, text), options)?;
        Ok(observed)
    }

    /// Adds the rows that follow.
    pub fn merge(&mut self, later: Self) {
        for (column, later) in self.columns.iter_mut().zip(later.columns) {
            column.guess.merge(&later.guess);
            column.marker = column.marker.take().or(later.marker);
            column.first = column.first.take().or(later.first);
            column.is_padded |= later.is_padded;
            column.scales.merge(later.scales);
            column.stray = column.stray.take().or(later.stray);
        }
        self.odd_rows.merge(later.odd_rows);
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
                has_marks: false,
                scales: Scales::default(),
                guess: Guess::default(),
                marker: None,
                stray: None,
            }));
        }
        trials
    }

    /// The words up to this line have one note together, and need none in each column.
    pub fn excuse_strays(&mut self, line: u64) {
        for stray in self.columns.iter_mut().filter_map(|column| column.stray.as_mut()) {
            stray.is_among_numbers &= stray.line > line;
        }
    }

    /// A search in the columns of numbers that may write one in two ways. The trials are those that fit.
    pub fn collisions(&self, trials: &[Trial]) -> Collisions {
        let may_collide = |index: &usize| {
            let column = &self.columns[*index];
            (column.scales.may_collide() && column.guess.data_type().is_ok_and(|found| found.is_numeric()))
                || trials.iter().any(|trial| trial.column == *index && trial.scales.may_collide())
        };
        Collisions::new((0..self.columns.len()).filter(may_collide))
    }

    /// Keeps the trials that fit. A column without one is a string because of the value that ended its last trial,
    /// unless a stated format reads that.
    pub fn conclude(&mut self, trials: &mut Vec<Trial>, options: &ReadOptions) {
        let stated = || options.text.date_format.iter().chain(&options.text.timestamp_format);
        for failed in trials.chunk_by(|a, b| a.column == b.column).filter(|trials| !trials.iter().any(Trial::fits)) {
            let last = failed.iter().filter_map(|trial| trial.stray.as_ref()).max_by_key(|stray| stray.line);
            if let (Some(last), Some(stray)) = (last, &mut self.columns[failed[0].column].stray)
                && last.line > stray.line
            {
                stray.is_among_numbers |= last.is_among_numbers;
                if !stated().any(|format| spelling::is_date(&last.value, format)) {
                    (stray.value, stray.line) = (last.value.clone(), last.line);
                }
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

impl Trial {
    /// Goes on with the rows of a chunk.
    pub fn run(mut trials: Vec<Self>, format: &RowFormat, chunk: &Chunk, options: &ReadOptions) -> Result<Vec<Self>> {
        let visited = format.visit(chunk.text()?, options, |table, starts| {
            for trial in trials.iter_mut().filter(|trial| trial.guess.is_typed()) {
                if let Some((row, value)) = trial.observe(table, options) {
                    let line = chunk.line_at(starts[row]);
                    trial.stray = Some(Stray::new(value, line, trial.spelling.date_format().is_some()));
                }
            }
        });
        visited.map(|()| trials).map_err(|fault| chunk.error(fault))
    }

    pub fn merge(&mut self, later: Self) {
        self.guess.merge(&later.guess);
        self.support = self.support.max(later.support);
        self.has_marks |= later.has_marks;
        self.scales.merge(later.scales);
        self.marker = self.marker.take().or(later.marker);
        self.stray = self.stray.take().or(later.stray);
    }

    /// Stops at the first value that leaves it no type, and returns that with its row.
    fn observe<'t>(&mut self, table: Table<'t>, options: &ReadOptions) -> Option<(usize, &'t str)> {
        let rules = self.spelling.reading().rules(&options.text);
        for (row, value) in table.column(self.column, false).enumerate() {
            let value = value.unwrap_or_default().trim_ascii();
            let plain = if matches!(self.spelling, Spelling::Number { .. }) { amounts::ungrouped(value) } else { None };
            match self.spelling {
                _ if value.is_empty() => continue,
                _ if is_missing(value, options) => {
                    self.marker.get_or_insert_with(|| value.to_owned());
                    continue;
                }
                // A 60th second would become the next minute.
                Spelling::Time if !value.contains(":60") => self.guess.observe_time(value),
                _ => self.guess.observe(plain.as_deref().unwrap_or(value), &rules),
            }
            if matches!(self.spelling, Spelling::Number { .. }) {
                self.scales.observe(value);
            }
            if let Some(plain) = &plain {
                self.has_marks = true;
                self.support = self.support.max(self.spelling.support_of_ungrouped(plain));
            } else if self.support < Support::Strong {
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

impl Column {
    /// Returns the first value that leaves it no type, with its row. Later ones tell whether it is ambiguous or a string.
    #[inline]
    fn observe<'t>(&mut self, table: Table<'t>, index: usize, options: &ReadOptions) -> Option<(usize, &'t str)> {
        if self.first.is_none() && (options.text.date_format.is_some() || options.text.timestamp_format.is_some()) {
            let mut values = table.column(index, false).flatten().map(str::trim_ascii);
            self.first = values.find(|value| !value.is_empty() && !is_missing(value, options)).map(str::to_owned);
        }
        let mut stray = None;
        for (row, field) in table.column(index, !options.csv.quoted_is_null).enumerate() {
            let Some(field) = field else { continue };
            let value = field.trim_ascii();
            self.is_padded |= value.len() < field.len();
            if is_missing(value, options) {
                self.marker.get_or_insert_with(|| value.to_owned());
                continue;
            }
            self.guess.observe(value, &options.text);
            self.scales.observe(value);
            if !self.guess.is_typed() {
                stray = stray.or(Some((row, value)));
                if self.guess.is_text() {
                    break;
                }
            }
        }
        stray
    }
}
