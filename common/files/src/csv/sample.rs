//! The first records of a file as one delimiter divides them, and which of them is the header.
use std::{collections::HashSet, ops::Range};

use super::{
    header::is_placeholder,
    syntax::Syntax,
    tokenizer::{Fields, Kind, Tokenizer},
};
use crate::text::Fault;

const SAMPLE_RECORDS: usize = 100;
pub(super) const MAX_TITLE_RECORDS: usize = 20;

pub(super) struct Record {
    pub range: Range<usize>,
    pub fields: Vec<String>,
    quoted: Vec<bool>,
    /// Empty, unquoted fields at the end.
    pub trailing: usize,
    /// An empty row or a comment precedes it.
    pub after_gap: bool,
}

impl Record {
    /// The fields as column names. Spaces around a name count only inside quotes.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().zip(&self.quoted).map(|(name, quoted)| if *quoted { name.as_str() } else { name.trim() })
    }

    /// The names that have the character outside quotes.
    pub fn names_with(&self, character: char) -> impl Iterator<Item = &str> {
        let names = self.names().zip(&self.quoted);
        names.filter(move |(name, quoted)| !**quoted && name.contains(character)).map(|(name, _)| name)
    }

    /// Whether it has one value. In a table of two columns, one in the second is a header beside an unnamed index.
    fn is_caption(&self) -> bool {
        self.filled().count() == 1 && (self.fields.len() > 2 || !self.fields[0].trim().is_empty())
    }

    pub fn filled(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().map(|field| field.trim()).filter(|field| !field.is_empty())
    }
}

pub(super) struct Sample {
    pub syntax: Syntax,
    /// From the header, or the first row, on.
    pub records: Vec<Record>,
    /// Records that were dropped as a title.
    pub dropped: Vec<Record>,
    /// What ended the sample early.
    pub fault: Option<Fault>,
}

impl Sample {
    pub fn new(syntax: Syntax, bytes: &[u8], last: bool) -> Self {
        Self::read(syntax, bytes, last).0
    }

    /// As `new`, with [`Syntax::spaced`] if a space follows every delimiter.
    pub fn detect_spaces(syntax: Syntax, bytes: &[u8], last: bool) -> Self {
        match Self::read(Syntax { spaced: true, ..syntax }, bytes, last) {
            (sample, false) if sample.records.iter().any(|record| record.filled().count() > 1) => sample,
            _ => Self::new(syntax, bytes, last),
        }
    }

    /// Also returns whether a delimiter lacked its expected space.
    fn read(syntax: Syntax, bytes: &[u8], last: bool) -> (Self, bool) {
        let mut sample = Self { syntax, records: Vec::new(), dropped: Vec::new(), fault: None };
        let mut tokenizer = Tokenizer::new(syntax, bytes, last);
        let mut fields = Fields::default();
        while sample.records.len() < SAMPLE_RECORDS && !tokenizer.unspaced {
            fields.clear();
            let before = tokenizer.position;
            let start = match tokenizer.record(&mut fields) {
                Ok(Some(start)) => start,
                other => {
                    sample.fault = other.err();
                    break;
                }
            };
            let values = fields.spans.iter().map(|span| {
                let source = if span.kind == Kind::Unescaped { fields.unescaped.as_slice() } else { bytes };
                String::from_utf8_lossy(&source[span.range()]).into_owned()
            });
            sample.records.push(Record {
                range: start..tokenizer.position,
                fields: values.collect(),
                quoted: fields.spans.iter().map(|span| span.kind != Kind::Plain).collect(),
                trailing: fields.spans.iter().rev().take_while(|span| span.is_absent()).count(),
                after_gap: start > before,
            });
        }
        (sample, tokenizer.unspaced)
    }

    /// Fields of the first record.
    pub fn width(&self) -> usize {
        self.records.first().map_or(0, |first| first.fields.len())
    }

    /// The records after the first.
    pub fn rest(&self) -> &[Record] {
        self.records.get(1..).unwrap_or_default()
    }

    /// Whether all rows have one field more than the header, which is empty.
    pub fn has_trailing_delimiter(&self) -> bool {
        let rest = self.rest();
        !rest.is_empty() && rest.iter().all(|row| row.fields.len() == self.width() + 1 && row.trailing > 0)
    }

    /// Records after the first that have as many fields as it.
    pub fn matching(&self) -> usize {
        self.rest().iter().filter(|row| row.fields.len() == self.width()).count()
    }

    /// Whether most rows have a value between single quotes.
    pub fn has_single_quotes(&self) -> bool {
        let is_quoted = |value: &str| value.len() > 1 && value.starts_with('\'') && value.ends_with('\'');
        self.rest().iter().filter(|row| row.filled().any(is_quoted)).count() * 2 > self.rest().len()
    }

    pub fn is_consistent(&self) -> bool {
        self.fault.is_none() && (self.matching() == self.rest().len() || self.has_trailing_delimiter())
    }

    /// Whether the first record is a header of these names as it stands: all its fields are among them, or one that has
    /// spaces around it is. A table with such names holds the values with their spaces, too.
    pub fn has_names(&self, names: &HashSet<String>) -> bool {
        self.records.first().is_some_and(|header| {
            let is_padded = |(field, name): (&String, &str)| field != name && names.contains(field);
            header.fields.iter().zip(header.names()).any(is_padded)
                || (self.is_consistent() && header.fields.iter().all(|field| names.contains(field)))
        })
    }

    /// Drops the records above the header. In doubt they stay, since a wrong guess would lose a row.
    pub fn drop_title(&mut self) {
        if self.has_trailing_delimiter() {
            return;
        }
        let mut candidates = 1..self.records.len().min(MAX_TITLE_RECORDS + 1);
        if let Some(header) = candidates.find(|index| self.is_header_below_title(*index)) {
            self.dropped = self.records.drain(..header).collect();
        }
    }

    /// A record that may be a header as well as a value: lines of one field precede it, and rows of its width follow.
    pub fn doubtful_header(&self) -> Option<&Record> {
        let index = self.records.iter().position(|record| record.fields.len() > 1)?;
        let (header, rows) = (&self.records[index], &self.records[index + 1..]);
        let names: HashSet<&str> = header.filled().collect();
        let matching = rows.iter().filter(|row| row.fields.len() == header.fields.len()).count();
        // The items of a list, such as tags, tend to recur.
        let recurring = rows.iter().filter(|row| row.filled().any(|value| names.contains(value))).count();
        let has_names = names.len() > 1 && !names.iter().any(|name| is_numeric(name) && !is_year(name));
        let has_rows = matching * 10 >= rows.len() * 9 && recurring * 2 < rows.len();
        ((1..=MAX_TITLE_RECORDS).contains(&index) && has_names && has_rows).then_some(header)
    }

    /// The first record, if it was kept but may be a title as well as a header with empty names.
    pub fn doubtful_title(&self) -> Option<&Record> {
        let [first, next, row, ..] = self.records.as_slice() else { return None };
        let width = first.fields.len();
        let has_one_name = first.is_caption();
        let is_table = self.dropped.is_empty() && width > 1 && next.fields.len() == width && row.fields.len() == width;
        (is_table && has_one_name && (self.is_all_names(1) || self.stands_out(1))).then_some(first)
    }

    /// Whether a [doubtful title](Self::doubtful_title) is in the first field, above a record that is full or stands out.
    pub fn has_plain_title(&self) -> bool {
        self.doubtful_title().is_some_and(|first| !first.fields[0].trim().is_empty())
            && (self.records[1].filled().count() == self.width() || self.stands_out(1))
    }

    /// Whether the record has a value that stands for NULL, or one that recurs in its column.
    pub fn is_like_rows(&self, index: usize) -> bool {
        let record = &self.records[index];
        let mut rows = self.records[index + 1..].iter().filter(|row| row.fields != record.fields);
        // Classes such as `<18` name columns.
        record.filled().any(|value| is_placeholder(value) && !value.starts_with(['<', '>']))
            || rows.any(|row| row.fields.iter().zip(&record.fields).any(|(a, b)| a == b && !a.trim().is_empty()))
    }

    /// The first record, if it has empty fields and an empty row parts it from a full row of names.
    pub fn title_of_several_fields(&self, bytes: &[u8]) -> Option<&Record> {
        let [first, next, ..] = self.records.as_slice() else { return None };
        let width = first.fields.len();
        let has_names = next.fields.len() == width
            && next.filled().count() == width
            && next.filled().all(|name| !is_numeric(name) || is_year(name));
        // Spreadsheets pad the empty row below a title. A bare empty line says less.
        let is_padded = bytes[first.range.end..next.range.start].contains(&self.syntax.delimiter);
        let is_apart = next.after_gap && (is_padded || self.names_numbers(1));
        (self.dropped.is_empty() && first.filled().count() < width && has_names && is_apart).then_some(first)
    }

    /// Whether the record has a name for each of several columns that it or a later one uses.
    fn is_all_names(&self, index: usize) -> bool {
        let record = &self.records[index];
        let is_used = |column: usize| {
            self.records[index..].iter().any(|row| row.fields.get(column).is_some_and(|value| !value.is_empty()))
        };
        let is_complete =
            record.fields.iter().enumerate().all(|(column, name)| !name.trim().is_empty() || !is_used(column));
        is_complete && record.filled().count() > 1 && !record.filled().any(is_numeric)
    }

    fn is_header_below_title(&self, index: usize) -> bool {
        if !self.stands_out(index) {
            return false;
        }
        let (first, header) = (&self.records[0], &self.records[index]);
        let width = header.fields.len();
        if index > 1 || first.fields.len() != width || first.fields[0].starts_with("# ") {
            return true;
        }
        // A single line as wide as the table may be a header with empty names.
        let is_typed = header.filled().count() > 2 && self.is_all_names(index) && self.names_numbers(index);
        let has_unnamed_index = first.fields[0].trim().is_empty() && self.is_like_rows(index);
        first.filled().count() == 1 && (header.after_gap || (is_typed && !has_unnamed_index))
    }

    /// Whether a field of the record is a name above nothing but numbers or dates.
    pub fn names_numbers(&self, index: usize) -> bool {
        let rows = &self.records[index + 1..];
        self.records[index].fields.iter().map(|name| name.trim()).enumerate().any(|(column, name)| {
            let values = rows.iter().filter_map(|row| row.fields.get(column)).map(|value| value.trim());
            let mut values = values.filter(|value| !value.is_empty()).peekable();
            !name.is_empty() && !is_numeric(name) && values.peek().is_some() && values.all(is_numeric)
        })
    }

    /// Whether the record looks like a header, and those above it like a title.
    fn stands_out(&self, index: usize) -> bool {
        let (title, header, rows) = (&self.records[..index], &self.records[index], &self.records[index + 1..]);
        let (names, width) = (header.filled().count(), header.fields.len());
        let is_title = |record: &Record| {
            let (filled, first) = (record.filled().count(), record.fields[0].trim());
            record.is_caption()
                || (filled < names && first.starts_with('#'))
                || (filled * 2 <= names && header.after_gap)
        };
        if names < 2 || !title.iter().all(is_title) || header.filled().any(|name| is_numeric(name) && !is_year(name)) {
            return false;
        }
        if rows.first().is_none_or(|row| row.fields.len() != width) {
            return false;
        }
        // The record must stand out from the rows, or it may be the first of them.
        let is_padded = width > 2 && names == width && title.iter().all(|record| record.fields.len() == width);
        let is_comment = title.iter().all(|record| record.fields[0].starts_with("# "));
        let has_years = header.filled().any(is_year);
        // Below an empty line, `Doe, Jane` may still be a value that lacks its quotes.
        let is_apart = header.after_gap && !self.syntax.spaced;
        is_apart || (!has_years && (is_padded || is_comment)) || self.names_numbers(index)
    }
}

/// A number, date or time, loosely.
pub(super) fn is_numeric(value: &str) -> bool {
    value.bytes().any(|byte| byte.is_ascii_digit())
        && value.bytes().all(|byte| byte.is_ascii_digit() || b"+-.,:/ %".contains(&byte))
}

/// A number or date that hardly names a column.
pub(super) fn is_value(field: &str) -> bool {
    is_numeric(field) && !is_year(field)
}

pub(super) fn is_year(value: &str) -> bool {
    value.parse::<u16>().is_ok_and(|year| (1900..2100).contains(&year))
}
