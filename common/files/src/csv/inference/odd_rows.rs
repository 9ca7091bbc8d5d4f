//! Rows that are valid CSV, but may not be what their author meant: a footer, and rows within stray quotes.
use ancho_core::{
    convert::quoted,
    error::Result,
    parameters::{CSV_QUOTE, CSV_SKIP_FOOTER},
    source::ReadOptions,
};

use super::totals::{Totals, is_average, is_summary, is_total};
use crate::{
    csv::{
        rows::{RowFormat, Table},
        sample::is_numeric,
    },
    note::Note,
    text::Chunk,
};

/// A footer of totals, averages and the like has fewer rows.
const TAIL_ROWS: usize = 8;

/// One of the last rows.
struct TailRow {
    fields: Vec<Option<String>>,
    line: u64,
}

impl TailRow {
    /// Its first value.
    fn label(&self) -> &str {
        self.fields.iter().flatten().next().map_or("", String::as_str)
    }

    fn is_unnamed(&self) -> bool {
        matches!(self.fields.first(), Some(None))
    }
}

#[derive(Default)]
pub(in crate::csv) struct OddRows {
    tail: Vec<TailRow>,
    /// Where the last rows start in their chunk, until `finish` reads them.
    tail_starts: Vec<usize>,
    totals: Totals,
    /// Rows whose second field is empty, in a table of three or more columns.
    gaps: usize,
    /// The last line that is not empty. It is known only at the end of the rows.
    last_line: Option<u64>,
    /// The first line and the number of lines of the first row whose lines each look like a row.
    joined: Option<(u64, usize)>,
}

impl OddRows {
    /// Takes the next rows of a chunk, which start at these offsets of its text.
    pub fn visit(&mut self, format: &RowFormat, (chunk, text): (&Chunk, &str), table: Table<'_>, starts: &[usize]) {
        self.tail_starts.extend(&starts[starts.len().saturating_sub(TAIL_ROWS)..]);
        self.totals.visit(table, format.columns, chunk.line());
        if format.columns > 2 {
            self.gaps += table.column(1, false).filter(Option::is_none).count();
        }
        if self.joined.is_none() && chunk.has_more_lines_than_rows() {
            // One search for each row spares one for each field. The end of the last row is not known.
            let candidates = starts.windows(2).map(|row| has_several_lines(&text[row[0]..row[1]])).chain([true]);
            let mut rows =
                table.rows().zip(starts).zip(candidates).filter_map(|(row, may_join)| may_join.then_some(row));
            self.joined = rows.find_map(|(row, start)| {
                let lines = joined_lines(format, row, &text[*start..])?;
                Some((chunk.line_at(*start), lines))
            });
        }
    }

    fn push(&mut self, row: TailRow) {
        if self.tail.len() == TAIL_ROWS {
            self.tail.remove(0);
        }
        self.tail.push(row);
    }

    /// After the last rows of the chunk.
    pub fn finish(&mut self, format: &RowFormat, (chunk, text): (&Chunk, &str), options: &ReadOptions) -> Result<()> {
        self.last_line = chunk.last_line();
        let first = self.tail_starts.iter().rev().take(TAIL_ROWS).min().map_or(text.len(), |start| *start);
        let visited = format.visit(&text[first..], options, |table, starts| {
            for (row, start) in table.rows().zip(starts) {
                let field = |column: usize| row.column(column, false).next().flatten().map(str::to_owned);
                let fields = (0..format.columns).map(field).collect();
                self.push(TailRow { fields, line: chunk.line_near_end(first + start) });
            }
        });
        visited.map_err(|fault| chunk.error(fault))
    }

    /// Adds the rows that follow.
    pub fn merge(&mut self, later: Self) {
        self.totals.merge(&later.totals);
        self.gaps += later.gaps;
        for row in later.tail {
            self.push(row);
        }
        self.last_line = later.last_line.or(self.last_line);
        self.joined = self.joined.or(later.joined);
    }

    /// The rows of totals, averages and the like that end the table, below other rows.
    fn summaries(&self) -> &[TailRow] {
        let Some(above) = self.tail.iter().rposition(|row| !is_summary(row.label())) else { return &[] };
        let rows = &self.tail[above + 1..];
        if rows.iter().any(|row| is_total(row.label())) {
            return rows;
        }
        // The row above may be their total, without a label. Further such rows may precede it, unless it adds them up.
        let first = self.tail[..above].iter().rposition(|row| !is_summary(row.label())).map_or(above, |at| at + 1);
        for start in [above, first] {
            let others = self.tail[start..above].iter().chain(rows);
            let others: Vec<&[Option<String>]> = others.map(|row| row.fields.as_slice()).collect();
            if self.totals.are_in(&self.tail[above].fields, &others) {
                // Sums alone have a note of their own.
                return if others.is_empty() { rows } else { &self.tail[start..] };
            }
        }
        // `Average` may also be a rating.
        let stand_out = rows.len() == self.totals.unnamed && rows.iter().all(TailRow::is_unnamed);
        if stand_out && rows.iter().any(|row| is_average(row.label())) { rows } else { &[] }
    }

    pub fn notes(&self, options: &ReadOptions) -> impl Iterator<Item = Note> {
        let last = self.tail.last().map(|row| row.fields.as_slice()).unwrap_or_default();
        let labelled = footer_label(last, self.gaps == 1).map(|label| format!("begins with {}", quoted(label)));
        let summed = || self.totals.are_in(last, &[]).then(|| "looks like the totals of the others".to_owned());
        let found = match self.summaries() {
            [] => labelled
                .or_else(summed)
                .zip(self.tail.last())
                .map(|(sign, row)| (row.line, format!("the last row, in line {}, {sign}; if it ends", row.line))),
            [row] => Some((
                row.line,
                format!("the last row, in line {}, begins with {}; if it ends", row.line, quoted(row.label())),
            )),
            [row, ..] => Some((
                row.line,
                format!(
                    "the last rows, from {} in line {} on, look like totals; if they are",
                    quoted(row.label()),
                    row.line
                ),
            )),
        };
        let footer = found.map(|(line, sign)| {
            let lines = self.last_line.unwrap_or(line).saturating_sub(line) + 1 + options.footer_lines as u64;
            format!("{sign} a footer, set {CSV_SKIP_FOOTER} to at least {lines}")
        });
        let joined = self.joined.map(|(line, lines)| {
            format!("quotes make one row of {lines} lines from line {line} on; if each is a row, set {CSV_QUOTE} to ''")
        });
        [joined, footer].into_iter().flatten().map(Note::of_file)
    }
}

/// The first value of a row, if it reads like a remark or a total. One word is a remark only if the row `stands_out`.
fn footer_label(row: &[Option<String>], stands_out: bool) -> Option<&str> {
    let first = row.iter().flatten().next().filter(|_| row.len() > 1)?.as_str();
    let has_words = first.contains([' ', ':']) || (stands_out && first.chars().all(char::is_alphabetic));
    let is_remark = row[1..].iter().all(Option::is_none) && has_words && !is_numeric(first);
    (is_remark || is_total(first)).then_some(first)
}

fn has_several_lines(text: &str) -> bool {
    memchr::memchr(b'\n', text.trim_ascii_end().as_bytes()).is_some()
}

/// The number of lines of the row that `text` starts with, if it has several and each has the fields of a row.
fn joined_lines(format: &RowFormat, row: Table<'_>, text: &str) -> Option<usize> {
    let (fields, delimiter) = (format.columns + format.trailing, char::from(format.syntax.delimiter));
    let lines = text.lines().map(|line| line.split(delimiter).count());
    let (mut count, mut is_prose) = (1, false);
    for value in row.quoted_values().filter(|value| value.contains('\n')) {
        count += value.matches('\n').count();
        // As in an address.
        is_prose |= delimiter == ',' && value.split(',').skip(1).all(|part| part.starts_with(' '));
    }
    (fields > 1 && count > 1 && !is_prose && lines.take(count).all(|found| found == fields)).then_some(count)
}
