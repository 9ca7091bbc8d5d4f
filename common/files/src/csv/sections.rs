//! The lines among the rows that are no ordinary rows: empty ones, the header again, and the header of another table.
use ancho_core::{
    error::{Error, Result},
    parameters::{CSV_SKIP_FOOTER, CSV_SKIP_ROWS, WITH_HEADER},
    source::ReadOptions,
};
use memchr::{memchr, memmem, memrchr2};

use super::{
    header::{is_names, parts_tables},
    rows::Table,
    sample::{Record, Sample, is_value},
    syntax::Syntax,
    title::LinesAbove,
};
use crate::{
    note::Note,
    text::{Chunk, Chunks, Fault, LineCount},
};

/// How to load either of two tables. The second has lines `above` it, and `footer` says how many lines the first lacks.
fn two_tables(above: u64, footer: &str) -> String {
    format!(
        "another table begins here; set {CSV_SKIP_ROWS} to {above} to load it, or {CSV_SKIP_FOOTER} to {footer} to \
         load the one above"
    )
}

fn or_row() -> String {
    format!("if this line is a row, set {WITH_HEADER}")
}

/// Fails if the sample goes on with a table of another width, as after a block of metadata. If it `is_scanned`, what
/// follows an empty line is left to [`Sections`], which counts the lines.
pub(super) fn check_widths(sample: &Sample, is_scanned: bool, above: LinesAbove<'_>) -> Result<(), Fault> {
    let used = |record: &Record| record.fields.len() - record.trailing;
    for (index, names) in sample.records.iter().enumerate().skip(1) {
        let (before, rows) = (&sample.records[..index], &sample.records[index + 1..]);
        if (is_scanned && names.after_gap) || !is_names(names) {
            continue;
        }
        let fitting = rows.iter().take_while(|row| row.fields.len() == names.fields.len()).count();
        let is_padded = names.fields.len() == sample.width();
        let is_other = match is_padded {
            // A spreadsheet gives all lines the same number of fields.
            true => {
                is_scanned
                    && before.iter().all(|row| used(row) != used(names))
                    && rows.first().is_some_and(|row| used(row) == used(names))
                    && rows.iter().all(|row| used(row) <= used(names))
                    && before[1..].last().is_some_and(|row| row.filled().any(is_value))
                    && sample.names_numbers(index)
            }
            false => {
                !sample.is_consistent()
                    && before[index - 1].fields.len() != names.fields.len()
                    && fitting > 0
                    && (sample.names_numbers(index) || (index > 1 && fitting > index))
            }
        };
        if is_other {
            let message = two_tables(above(names), "the number of lines from here to the end");
            return Err(Fault::new(
                names.range.start,
                if is_padded { format!("{message}; {}", or_row()) } else { message },
            ));
        }
    }
    Ok(())
}

/// The names of a header, to find a row that has them in another order or spelling. Without names, none is found.
#[derive(Default)]
pub(super) struct Names {
    /// Sorted, in lower case.
    names: Vec<String>,
    /// A bit for the first byte of each, which rules out most rows.
    initials: u128,
}

impl Names {
    pub fn of(header: &Record) -> Self {
        let names = Self::folded(header.fields.iter().map(String::as_str));
        Self { initials: names.iter().fold(0, |bits, name| bits | Self::initial(name)), names }
    }

    fn folded<'a>(fields: impl Iterator<Item = &'a str>) -> Vec<String> {
        let mut names: Vec<String> = fields.map(|name| name.trim_ascii().to_ascii_lowercase()).collect();
        names.sort();
        names
    }

    fn initial(name: &str) -> u128 {
        1 << (name.as_bytes().first().map_or(0, u8::to_ascii_lowercase) & 127)
    }

    /// The rows of the table start at these offsets.
    pub fn check_absent(&self, table: Table<'_>, starts: &[usize]) -> Result<(), Fault> {
        let is_name = |value: &str| {
            self.initials & Self::initial(value) != 0 && self.names.iter().any(|name| name.eq_ignore_ascii_case(value))
        };
        let found = table.rows().zip(starts).find(|(row, _)| {
            row.fields().all(|value| is_name(value.trim_ascii())) && Self::folded(row.fields()) == self.names
        });
        let Some((_, start)) = found else { return Ok(()) };
        let message = format!(
            "this line has the first line's names again; load the parts of the file as files of their own, or {}",
            or_row()
        );
        Err(Fault::new(*start, message))
    }
}

/// Lines of one kind.
#[derive(Default)]
struct Tally {
    first: u64,
    count: u64,
}

impl Tally {
    fn add(&mut self, line: u64) {
        if self.count == 0 {
            self.first = line;
        }
        self.count += 1;
    }

    /// A sentence that ends with the words for `one` line or for `several`.
    fn told(&self, one: &str, several: &str) -> Option<String> {
        match self.count {
            0 => None,
            1 => Some(format!("line {} {one}", self.first)),
            count => Some(format!("line {} and {} more {several}", self.first, count - 1)),
        }
    }
}

/// Empty lines, and the record that follows them.
struct Gap {
    line: u64,
    /// With its line. Captions, which have one value, are skipped.
    next: Option<(u64, Vec<u8>)>,
}

/// Follows the chunks of a file in order.
pub(super) struct Sections<'a> {
    syntax: Syntax,
    options: &'a ReadOptions,
    /// The header of another table is an error.
    refuses_tables: bool,
    /// The last row before `gap`.
    above: Vec<u8>,
    gap: Option<Gap>,
    empty_rows: Tally,
    /// The first and the last line of the empty rows that no other row follows.
    last_empty_rows: Option<(u64, u64)>,
    headers: Tally,
}

impl<'a> Sections<'a> {
    pub fn new(syntax: Syntax, refuses_tables: bool, options: &'a ReadOptions) -> Self {
        let (empty_rows, headers) = (Tally::default(), Tally::default());
        Self {
            syntax,
            options,
            refuses_tables,
            above: Vec::new(),
            gap: None,
            empty_rows,
            last_empty_rows: None,
            headers,
        }
    }

    /// Takes the next chunk. If another table begins in it, the `rest` is consumed to count its lines for the error.
    pub async fn check(&mut self, chunk: &Chunk, rest: &mut Chunks) -> Result<()> {
        let Some((gap, header)) = self.scan(chunk) else { return Ok(()) };
        let mut last = chunk.last_line().unwrap_or(header);
        while let Some(chunk) = rest.next(&mut self.syntax, usize::MAX).await? {
            last = chunk.last_line().unwrap_or(last);
        }
        let footer = last - gap + 1 + self.options.footer_lines as u64;
        let advice = two_tables(header - 1, &footer.to_string());
        Err(Error::invalid(format!("file {} at line {header}: {advice}; {}", rest.name(), or_row())))
    }

    /// Returns the lines of the gap above another table, and of its header.
    fn scan(&mut self, chunk: &Chunk) -> Option<(u64, u64)> {
        if !self.syntax.skip_blank_lines {
            return None;
        }
        let (bytes, lines) = (chunk.bytes(), LineCount::of(self.options));
        let blank = Syntax { skip_empty_rows: true, header: None, ..self.syntax };
        let (mut counted, mut line) = (0, chunk.line());
        let mut line_at = |at: usize| {
            line += lines.breaks(&bytes[std::mem::replace(&mut counted, at)..at]);
            line
        };
        let mut at = self.first_of_interest(chunk);
        while at < bytes.len() {
            let skipped = self.syntax.skipped_line(bytes, at, true);
            at = if let Some(next) = blank.skipped_line(bytes, at, true) {
                self.add_gap(line_at(at), skipped.is_none());
                next
            } else if let Some(next) = skipped {
                self.headers.add(line_at(at));
                self.gap = None;
                next
            } else {
                let next = self.syntax.record_end(bytes, at, true).ok()??;
                if let Some(found) = self.add_record(&bytes[at..next], || line_at(at)) {
                    return Some(found);
                }
                next
            };
        }
        None
    }

    /// Most chunks have only ordinary rows, of which the last one matters.
    fn first_of_interest(&self, chunk: &Chunk) -> usize {
        let (bytes, delimiter) = (chunk.bytes(), self.syntax.delimiter);
        let line_break = if memchr(b'\n', bytes).is_some() { b'\n' } else { b'\r' };
        let may_have_empty_row =
            bytes.first() == Some(&delimiter) || memmem::find(bytes, &[line_break, delimiter]).is_some();
        if self.gap.is_some() || may_have_empty_row || chunk.has_more_lines_than_rows() {
            return 0;
        }
        memrchr2(b'\n', b'\r', bytes.trim_ascii_end()).map_or(0, |at| at + 1)
    }

    fn add_gap(&mut self, line: u64, is_row: bool) {
        if is_row {
            self.empty_rows.add(line);
            self.last_empty_rows.get_or_insert((line, line)).1 = line;
        }
        let gap = self.gap.get_or_insert(Gap { line, next: None });
        if let Some((_, row)) = gap.next.take() {
            (self.above, gap.line) = (row, line);
        }
    }

    /// Returns what [`Self::scan`] does, if this is the first row of another table.
    fn add_record(&mut self, record: &[u8], line: impl FnOnce() -> u64) -> Option<(u64, u64)> {
        self.last_empty_rows = None;
        match self.gap.take().filter(|_| self.refuses_tables && !self.above.is_empty()) {
            Some(Gap { line: first, next: None }) => {
                let values = record.trim_ascii().split(|byte| *byte == self.syntax.delimiter);
                let has_values = values.filter(|value| !value.is_empty()).nth(1).is_some();
                self.gap = Some(Gap { line: first, next: has_values.then(|| (line(), record.to_vec())) });
                return None;
            }
            Some(Gap { line: first, next: Some((header, names)) }) => {
                let sample = Sample::new(self.syntax, &[self.above.as_slice(), &names, record].concat(), true);
                if matches!(sample.records.as_slice(), [above, names, below] if parts_tables(above, names, below)) {
                    return Some((first, header));
                }
            }
            None => {}
        }
        record.clone_into(&mut self.above);
        None
    }

    /// After the last chunk.
    pub fn notes(&self) -> impl Iterator<Item = Note> {
        let headers = self.headers.told("repeats the header, and is skipped", "repeat the header, and are skipped");
        let empty_rows = self
            .empty_rows
            .told("has only delimiters, and is a row of NULLs", "have only delimiters, and are rows of NULLs");
        let footer = self.last_empty_rows.map(|(first, last)| {
            let lines = last - first + 1 + self.options.footer_lines as u64;
            format!("; to leave out those at the end, set {CSV_SKIP_FOOTER} to {lines}")
        });
        let headers = headers.map(|told| format!("{told}; for a row instead, set {WITH_HEADER}"));
        [headers, empty_rows.map(|told| told + &footer.unwrap_or_default())].into_iter().flatten().map(Note::of_file)
    }
}
