//! The values of a chunk's rows: their types, or arrays of given types.
use std::collections::BTreeMap;

use ancho_core::{
    convert::{self, BadValue, TextRules},
    error::Condition,
    parameters::{CSV_DELIMITER, CSV_NULL, CSV_NULL_PADDING, CSV_SKIP_FOOTER, CSV_SKIP_ROWS, TypeFlag},
    source::ReadOptions,
};
use arrow::{array::ArrayRef, datatypes::DataType};
use serde::{Deserialize, Serialize};

use super::{
    amounts,
    syntax::Syntax,
    tokenizer::{Fields, Kind, Span, Tokenizer},
};
use crate::{
    format::ReadTask,
    marked,
    text::{Fault, NULL_REFUSED, refused_null},
};

/// Rows that are tokenized before their columns are visited; few enough to stay in the CPU's cache.
const GUESS_ROWS: usize = 512;

/// What every row of a file looks like.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct RowFormat {
    pub syntax: Syntax,
    pub columns: usize,
    /// Empty fields after the last column.
    pub trailing: usize,
    /// The fields that a row lacks at its end are NULL.
    pub pads: bool,
}

/// How the values of a column were found to be written, where the options do not say so.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Reading {
    pub date_format: Option<String>,
    pub decimal_comma: Option<bool>,
    pub leniency: Leniency,
}

/// What a column takes besides plain values, unless it is read as a string.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Leniency {
    #[default]
    Strict,
    /// Values for which [`is_missing`] holds are NULL.
    Markers,
    /// Numbers may also be [`amounts::bare`]. Such a column was inspected, and has a note on that.
    MarkersAndUnits,
}

/// By column.
pub(super) type Readings = BTreeMap<usize, Reading>;

impl Reading {
    pub fn rules(&self, stated: &TextRules) -> TextRules {
        let date_format = self.date_format.clone().or_else(|| stated.date_format.clone());
        TextRules { date_format, decimal_comma: self.decimal_comma.or(stated.decimal_comma), ..stated.clone() }
    }
}

/// What R, spreadsheets and databases write for a missing value.
#[inline]
pub(super) fn is_null_marker(value: &str) -> bool {
    matches!(value.as_bytes(), b"NA" | b"N/A" | b"#N/A" | b"NULL" | b"null" | b"\\N")
}

/// Whether a value is NULL in a column that is not a string, even with quotes or spaces around it.
#[inline]
pub(super) fn is_missing(value: &str, options: &ReadOptions) -> bool {
    match &options.csv.null {
        // Quotes tell a number from the text for NULL.
        Some(null) => {
            (value == null || options.more_nulls.iter().any(|more| more == value))
                && !value.is_empty()
                && value.parse::<f64>().is_err()
        }
        None => is_null_marker(value),
    }
}

impl RowFormat {
    /// Replaces `fields` with those of the next rows, [`Self::columns`] for each. Returns where the rows start.
    fn tokenize(&self, tokenizer: &mut Tokenizer, fields: &mut Fields, max_rows: usize) -> Result<Vec<usize>, Fault> {
        fields.clear();
        let mut starts = Vec::new();
        while starts.len() < max_rows {
            let before = fields.spans.len();
            let Some(start) = tokenizer.record(fields)? else { break };
            if self.pads {
                let full = fields.spans.len().max(before + self.columns + self.trailing);
                fields.spans.resize(full, Span::MISSING);
            }
            let row = &fields.spans[before..];
            if row.len() != self.columns + self.trailing || !row[self.columns..].iter().all(|span| span.is_absent()) {
                return Err(Fault::new(start, self.mismatch(row.len())));
            }
            fields.spans.truncate(before + self.columns);
            starts.push(start);
        }
        Ok(starts)
    }

    #[cold]
    fn mismatch(&self, found: usize) -> String {
        let expected = self.columns + self.trailing;
        if found == expected {
            return format!("the row has a value after the last of the {} columns", self.columns);
        }
        let advice = match found > expected {
            true => {
                format!(
                    "quote values that contain the delimiter, or check {CSV_DELIMITER}, {CSV_SKIP_ROWS} and \
                     {CSV_SKIP_FOOTER}"
                )
            }
            false => {
                format!(
                    "set {CSV_NULL_PADDING} to true if its last values are missing, or {CSV_SKIP_FOOTER} to the \
                     number of lines from here to the end if they are no rows, or {CSV_SKIP_ROWS} to the number of \
                     lines above if the table begins here; or quote values that contain a line break"
                )
            }
        };
        let plural = if found == 1 { "" } else { "s" };
        let delimiter = char::from(self.syntax.delimiter);
        format!("the row has {found} field{plural} instead of {expected} (delimiter {delimiter:?}); {advice}")
    }

    /// Checks the rows, and visits them a few at a time. Those of only delimiters tell nothing, and are left out.
    pub fn visit(
        &self,
        text: &str,
        options: &ReadOptions,
        mut visit: impl FnMut(Table<'_>, &[usize]),
    ) -> Result<(), Fault> {
        let mut tokenizer = Tokenizer::new(Syntax { skip_empty_rows: true, ..self.syntax }, text.as_bytes(), true);
        let mut fields = Fields::default();
        loop {
            let starts = self.tokenize(&mut tokenizer, &mut fields, GUESS_ROWS)?;
            if starts.is_empty() {
                return Ok(());
            }
            visit(Table::new(text, &fields, self.columns, options)?, &starts);
        }
    }

    /// The task's columns of all `rows` rows of the text.
    pub fn arrays(
        &self,
        text: &str,
        rows: usize,
        task: &ReadTask,
        options: &ReadOptions,
        readings: &Readings,
    ) -> Result<Vec<ArrayRef>, Fault> {
        let mut tokenizer = Tokenizer::new(self.syntax, text.as_bytes(), true);
        // A field takes at least a byte, however many the rows should have.
        let spans = Vec::with_capacity((rows * self.columns).min(text.len()) + self.trailing + 1);
        let mut fields = Fields { spans, unescaped: Vec::new() };
        let starts = self.tokenize(&mut tokenizer, &mut fields, rows)?;
        let table = Table::new(text, &fields, self.columns, options)?;
        let arrays = task.schema.fields().iter().zip(&task.columns).map(|(field, &column)| {
            let keep_empty = can_be_empty(field.data_type()) && !options.csv.quoted_is_null;
            let reading = readings.get(&column).filter(|_| !can_be_empty(field.data_type()));
            let own = reading.map(|reading| reading.rules(&options.text));
            let rules = own.as_ref().unwrap_or(&options.text);
            let leniency = reading.map_or(Leniency::Strict, |reading| reading.leniency);
            let has_markers = leniency != Leniency::Strict;
            let values = || {
                table
                    .column(column, keep_empty)
                    .map(move |value| value.filter(|value| !(has_markers && is_missing(value.trim_ascii(), options))))
            };
            let mut array = self.parse(values(), field.data_type(), rules);
            if array.is_err() && field.data_type().is_numeric() {
                let drops_units = !rules.lossless && leniency == Leniency::MarkersAndUnits;
                let rewrite = |value: &str| {
                    let plain = if drops_units { amounts::bare(value) } else { amounts::ungrouped(value) }?;
                    let doubts =
                        rules.decimal_comma.is_none() && (self.syntax.delimiter == b';' || value.contains('€'));
                    (!(doubts && amounts::is_ambiguous(&plain))).then_some(plain)
                };
                let plain: Vec<Option<String>> = values().map(|value| rewrite(value?.trim_ascii())).collect();
                let rewritten = plain.iter().zip(values()).map(|(plain, value)| plain.as_deref().or(value));
                array = self.parse(rewritten, field.data_type(), rules);
            }
            if let Some(row) = array.as_ref().ok().and_then(|array| refused_null(field, array.as_ref())) {
                let marker =
                    table.column(column, false).nth(row).flatten().filter(|value| is_null_marker(value.trim_ascii()));
                let is_empty = fields.spans[row * self.columns..][..self.columns].iter().all(|span| span.is_absent());
                let advice = match marker {
                    Some(marker) => format!("; to keep {}, declare it as TEXT{TypeFlag}", convert::quoted(marker)),
                    None if is_empty && self.columns > 1 => {
                        format!(
                            "; the line has only delimiters: remove it, or set {CSV_SKIP_FOOTER} if it is at the end"
                        )
                    }
                    None => String::new(),
                };
                return Err(Fault {
                    at: starts[row],
                    column: Some(field.name().clone()),
                    message: NULL_REFUSED.to_owned() + &advice,
                    condition: Some(Condition::NotNull),
                });
            }
            let condition = array.is_ok().then_some(Condition::BadCast);
            array.and_then(|array| marked::checked(field, array)).map_err(|bad| {
                let at = match fields.spans.get(bad.row * self.columns + column) {
                    Some(span) if span.kind != Kind::Unescaped => span.range().start,
                    _ => starts.get(bad.row).copied().unwrap_or(0),
                };
                let value = table.column(column, false).nth(bad.row).flatten().unwrap_or_default().trim_ascii();
                let message = match is_null_marker(value) {
                    true => format!("{}; if it stands for NULL, set {CSV_NULL} to '{value}'", bad.message),
                    false => bad.message,
                };
                Fault { at, column: Some(field.name().clone()), message, condition }
            })
        });
        arrays.collect()
    }

    fn parse<'a>(
        &self,
        values: impl ExactSizeIterator<Item = Option<&'a str>>,
        to: &DataType,
        rules: &TextRules,
    ) -> Result<ArrayRef, BadValue> {
        match self.syntax.delimiter {
            b';' => convert::parse_doubting_points(values, to, rules),
            _ => convert::parse(values, to, rules),
        }
    }
}

/// Whether `""` is a value of the type. In other types it is NULL.
fn can_be_empty(data_type: &DataType) -> bool {
    match data_type {
        DataType::Utf8 | DataType::LargeUtf8 | DataType::Utf8View => true,
        DataType::Binary | DataType::LargeBinary | DataType::BinaryView => true,
        DataType::Dictionary(_, values) => can_be_empty(values),
        _ => false,
    }
}

/// Tokenized rows.
#[derive(Clone, Copy)]
pub(super) struct Table<'a> {
    text: &'a str,
    unescaped: &'a str,
    spans: &'a [Span],
    columns: usize,
    /// The unquoted text of NULL.
    null: &'a str,
    more_nulls: &'a [String],
}

impl<'a> Table<'a> {
    fn new(text: &'a str, fields: &'a Fields, columns: usize, options: &'a ReadOptions) -> Result<Self, Fault> {
        let unescaped = simdutf8::basic::from_utf8(&fields.unescaped)
            .map_err(|_| Fault::new(0, "a quoted value is not valid UTF-8 without its escape characters"))?;
        let null = options.csv.null.as_deref().unwrap_or("");
        Ok(Self { text, unescaped, spans: &fields.spans, columns, null, more_nulls: &options.more_nulls })
    }

    pub fn rows(self) -> impl Iterator<Item = Self> {
        self.spans.chunks_exact(self.columns).map(move |spans| Self { spans, ..self })
    }

    /// All fields as they are written, without their quotes.
    pub fn fields(self) -> impl Iterator<Item = &'a str> {
        self.spans.iter().map(move |span| {
            let source = if span.kind == Kind::Unescaped { self.unescaped } else { self.text };
            &source[span.range()]
        })
    }

    /// Only these can have a line break.
    pub fn quoted_values(self) -> impl Iterator<Item = &'a str> {
        self.spans.iter().filter_map(move |span| match span.kind {
            Kind::Quoted => Some(&self.text[span.range()]),
            Kind::Unescaped => Some(&self.unescaped[span.range()]),
            Kind::Plain | Kind::Missing => None,
        })
    }

    pub fn column(self, column: usize, keep_empty: bool) -> impl ExactSizeIterator<Item = Option<&'a str>> {
        self.spans.chunks_exact(self.columns).map(move |row| {
            let span = row[column];
            let source = if span.kind == Kind::Unescaped { self.unescaped } else { self.text };
            let value = &source[span.range()];
            let is_null = (span.kind == Kind::Plain
                && (value == self.null || self.more_nulls.iter().any(|null| null == value)))
                || (value.is_empty() && (!keep_empty || span.kind == Kind::Missing));
            (!is_null).then_some(value)
        })
    }
}
