//! Detects a file's delimiter, header and columns from its first bytes.
use std::{collections::HashSet, ops::Range};

use ancho_core::{
    convert::quoted,
    parameters::{
        CSV_COMMENT, CSV_DELIMITER, CSV_HAS_HEADER, CSV_NULL, CSV_QUOTE, CSV_SKIP_AFTER_HEADER, CSV_SKIP_ROWS,
        WITH_HEADER,
    },
    source::ReadOptions,
};

use super::{
    header::{self, First},
    rows::RowFormat,
    sample::{MAX_TITLE_RECORDS, Record, Sample, is_numeric},
    sections::{self, Names},
    syntax::{HeaderLine, Syntax},
    title,
};
use crate::{
    format::Inspect,
    note::Note,
    text::{Fault, LineCount, fill_names, line_end},
};

/// The delimiters that are detected besides the comma.
const OTHER_DELIMITERS: [u8; 3] = *b";\t|";

/// What the start of a file says.
pub(super) struct Head {
    pub format: RowFormat,
    /// As many as columns; none in an empty file.
    pub names: Vec<String>,
    /// The rows begin where it ends. Empty without a header.
    pub header: Range<usize>,
    /// The last line of the rows that may belong to the header, or 0.
    pub subheader_end: u64,
    /// Those of the header, if a later line that is one too must not be a row.
    pub guarded: Option<Names>,
    pub notes: Vec<Note>,
}

/// The delimiter that Excel's first line `sep=;` names, and the length of that line.
pub(super) fn separator_hint(bytes: &[u8], last: bool) -> Option<(u8, usize)> {
    let (end, next) = line_end(bytes, 0, last)?;
    let line = &bytes[..end];
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    let (delimiter, key) = line.split_last()?;
    let is_delimiter = delimiter.is_ascii_punctuation() || matches!(*delimiter, b'\t' | b' ');
    (key.eq_ignore_ascii_case(b"sep=") && is_delimiter).then_some((*delimiter, next))
}

/// `None` if only more bytes can tell. `above` lines precede them.
pub(super) fn head(
    bytes: &[u8],
    last: bool,
    above: u64,
    options: &ReadOptions,
    wanted: &Inspect,
) -> Result<Option<Head>, Fault> {
    let dialect = &options.csv;
    let syntax = Syntax {
        delimiter: dialect.delimiter.unwrap_or(b','),
        quote: dialect.quote,
        escape: dialect.escape.filter(|escape| *escape != dialect.quote),
        comment: dialect.comment,
        spaced: false,
        skip_blank_lines: true,
        // Such a row says nothing about the layout, and is never the header.
        skip_empty_rows: dialect.has_header || options.is_sheet,
        header: None,
    };
    let special = [Some(syntax.delimiter), Some(syntax.quote), syntax.escape, syntax.comment];
    if !special.into_iter().flatten().all(|byte| byte.is_ascii() && byte != b'\n' && byte != b'\r') {
        return Err(Fault::new(0, "delimiter, quote, escape and comment must be ASCII characters within a line"));
    }
    if syntax.delimiter == syntax.quote {
        return Err(Fault::new(0, format!("the delimiter is also the quote; set {CSV_DELIMITER} or {CSV_QUOTE}")));
    }
    let sample = |delimiter: u8| {
        let syntax = Syntax { delimiter, ..syntax };
        let mut sample = match dialect.has_header && dialect.delimiter.is_none() {
            true => Sample::detect_spaces(syntax, bytes, last),
            false => Sample::new(syntax, bytes, last),
        };
        let is_stored = sample.records.first().is_some_and(|first| is_stored_header(first, wanted));
        if dialect.has_header && dialect.skip_rows.is_none() && !is_stored {
            sample.drop_title();
        }
        sample
    };
    let names = wanted.names.as_deref().filter(|_| dialect.has_header);
    let literal = names.and_then(|names| Some(Sample::new(syntax, bytes, last)).filter(|plain| plain.has_names(names)));
    let is_literal = literal.is_some();
    let mut samples = vec![literal.unwrap_or_else(|| sample(syntax.delimiter))];
    if dialect.delimiter.is_none() && !is_literal {
        let possible = |byte: &u8| !special.contains(&Some(*byte)) && memchr::memchr(*byte, bytes).is_some();
        samples.extend(OTHER_DELIMITERS.into_iter().filter(possible).map(sample));
    }
    if !last && samples.iter().any(|sample| sample.records.len() < 2 && sample.fault.is_none()) {
        // A long record is no reason to wait if another delimiter shows a table.
        if !samples.iter().any(|sample| sample.records.len() > 1 && is_table(sample)) {
            return Ok(None);
        }
        samples.retain(|sample| sample.syntax.delimiter == syntax.delimiter || sample.records.len() > 1);
    }
    let wanted = Inspect { columns: wanted.columns.filter(|_| !bytes.is_empty()), ..wanted.clone() };
    let mut chosen = choose(&samples, dialect.has_header, wanted.columns)?;
    if chosen == 0 && dialect.has_header && wanted.columns.is_none() {
        chosen = reconsider_comma(&samples, &wanted)?;
    }
    let detects = dialect.has_header && dialect.skip_rows.is_none();
    if dialect.comment.is_none() && !options.pads_rows {
        let is_new = wanted.types && detects && wanted.names.is_none();
        check_comments(&samples, chosen, (bytes, last), above, is_new)?;
    }
    if wanted.types && detects && samples[chosen].width() == 1 {
        check_one_column(&samples[1..])?;
    }
    let (sample, mut has_header, mut notes) = (samples.swap_remove(chosen), dialect.has_header, Vec::new());
    let lines_above = |record: &Record| above + LineCount::of(options).breaks(&bytes[..record.range.start]);
    if sample.syntax.delimiter != syntax.delimiter {
        notes.push(Note::of_file(format!("the delimiter is {:?}", char::from(sample.syntax.delimiter))));
    }
    if syntax.quote == b'"' && sample.has_single_quotes() {
        notes.push(Note::of_file(format!("values keep their single quotes; to remove them, set {CSV_QUOTE} to \"'\"")));
    }
    let is_stated = !options.detects_header && dialect.skip_rows == Some(0);
    let mut is_certain = true;
    if let Some(first) = sample.records.first().filter(|_| has_header && !is_stated && !is_literal) {
        let (skipped, is_new) =
            (lines_above(first), wanted.types && !first.filled().any(|name| is_expected(name, &wanted)));
        let is_open = is_new && sample.dropped.is_empty() && options.rows_after_header == 0;
        let looks = match is_open.then(|| header::first_record(&sample)) {
            None | Some(First::Header) => First::Header,
            Some(_) if options.detects_header && is_made_without_header(first, &wanted) => First::Row,
            Some(looks) => looks,
        };
        let repeats = || first.filled().collect::<HashSet<_>>().len() < first.filled().count();
        if looks == First::Row && options.detects_header {
            has_header = false;
            notes.push(Note::of_file(format!(
                "line {} is read as a row, since it is like those below; if it is the header, set {WITH_HEADER}",
                skipped + 1
            )));
        } else if detects && looks == First::Row && repeats() {
            let message = format!(
                "this line is like the rows below; set {CSV_HAS_HEADER} to false if it is one, or set {CSV_SKIP_ROWS} \
                 to {skipped} if it is the header"
            );
            return Err(Fault::new(first.range.start, message));
        } else if detects && (!sample.dropped.is_empty() || !is_stored_header(first, &wanted)) {
            let is_known = first.filled().all(|name| is_expected(name, &wanted));
            title::check_dropped(&sample, is_known, &lines_above)?;
            notes.extend(title::check_kept(&sample, bytes, wanted.types && !is_known, &lines_above)?);
        }
        if looks == First::Ambiguous && options.detects_header {
            let message = format!(
                "this line may be the header or a row; set {WITH_HEADER} if it is the header, or {CSV_HAS_HEADER} to \
                 false if it is a row"
            );
            return Err(Fault::new(first.range.start, message));
        }
        is_certain = looks == First::Header;
        if has_header && !is_certain && (looks != First::Unknown || options.detects_header) {
            let line = skipped + 1;
            notes.push(Note::of_file(format!(
                "line {line} is read as the header; if it is a row, set {CSV_HAS_HEADER} to false"
            )));
        }
        if !sample.dropped.is_empty() {
            let (lines, title) =
                (if skipped == 1 { "line" } else { "lines" }, sample.dropped[0].filled().next().unwrap_or_default());
            notes.push(Note::of_file(format!("skipped {skipped} {lines} above the header, from {} on", quoted(title))));
        }
    }
    let mut subheader_end = 0;
    if has_header && wanted.types && options.rows_after_header == 0 {
        let lines = header::subheaders(&sample);
        if let (Some(top), Some(bottom)) = (lines.first(), lines.last()) {
            subheader_end = lines_above(bottom) + 1;
            notes.push(Note::of_file(format!(
                "line {} has words above numbers or dates; if they stand for NULL, set {CSV_NULL}; if the line \
                 is part of the header, as units are, set {CSV_SKIP_AFTER_HEADER} to {}",
                lines_above(top) + 1,
                lines.len()
            )));
        }
    }
    let guarded = sample.records.first().filter(|first| has_header && options.detects_header && first.fields.len() > 1);
    if has_header && !options.pads_rows && options.rows_after_header == 0 {
        sections::check_widths(&sample, wanted.types && guarded.is_some(), &lines_above)?;
    }
    // The rows that are skipped below the header would be loaded after a second one. A line that may be a row is never skipped.
    let repeatable = guarded.filter(|_| is_certain && options.rows_after_header == 0).and_then(|first| {
        let line = &bytes[first.range.clone()];
        HeaderLine::new(&line[..=line.iter().rposition(|byte| !matches!(byte, b'\n' | b'\r'))?])
    });
    let guarded = guarded.map(Names::of);
    let mut head = describe(sample, has_header, is_literal, &wanted)?;
    // A sheet has no empty rows, only rows without cells. In CSV, they are how rows of NULLs are written.
    (head.format.syntax.skip_empty_rows, head.format.syntax.header) = (options.is_sheet, repeatable);
    header::make_distinct(&mut head.names, &mut notes);
    head.format.pads = options.pads_rows;
    Ok(Some(Head { subheader_end, guarded, notes, ..head }))
}

/// Whether a table was made with this header, the names for its empty fields included.
fn is_stored_header(record: &Record, wanted: &Inspect) -> bool {
    record.names().any(str::is_empty)
        && fill_names(record.names().map(str::to_owned).collect()).iter().all(|name| is_expected(name, wanted))
}

/// Whether the table has the names that are made up for a file of this width without a header.
fn is_made_without_header(record: &Record, wanted: &Inspect) -> bool {
    let made_up = fill_names(vec![String::new(); record.fields.len()]);
    wanted.names.as_deref().is_some_and(|names| made_up.iter().all(|name| names.contains(name)))
}

/// Refuses a file that is a table only without the lines at its start that begin with `#`. It would fail later, with
/// worse advice, or be loaded as one column if it `is_new`.
fn check_comments(
    samples: &[Sample],
    chosen: usize,
    (bytes, last): (&[u8], bool),
    above: u64,
    is_new: bool,
) -> Result<(), Fault> {
    let (mut start, mut lines) = (0, 0_usize);
    while bytes.get(start) == Some(&b'#') {
        let Some((_, next)) = line_end(bytes, start, last) else { break };
        (start, lines) = (next, lines + 1);
    }
    let sample = &samples[chosen];
    let is_one_column = is_new && sample.width() == 1 && lines > MAX_TITLE_RECORDS;
    if lines < 2 || !sample.dropped.is_empty() || (sample.is_consistent() && !is_one_column) {
        return Ok(());
    }
    let shows_table = |other: &Sample| {
        let below = Sample::new(Syntax { comment: Some(b'#'), ..other.syntax }, bytes, last);
        below.records.len() > 1 && is_table(&below)
    };
    if !samples.iter().any(shows_table) {
        return Ok(());
    }
    let message = format!(
        "{lines} lines begin with `#`; set {CSV_COMMENT} to '#' if they are comments, or {CSV_SKIP_ROWS} to {} \
         if the last of them is the header",
        above + lines as u64 - 1
    );
    Err(Fault::new(0, message))
}

/// Refuses a file of one column that another delimiter shows as a table below a title.
fn check_one_column(others: &[Sample]) -> Result<(), Fault> {
    let found = others.iter().find_map(|sample| Some((sample.doubtful_header()?, sample.syntax.delimiter)));
    let Some((header, delimiter)) = found else { return Ok(()) };
    let message = format!(
        "this may be a header with the delimiter {:?} below a title; set {CSV_SKIP_ROWS} to the number of lines \
         above it, or {CSV_DELIMITER} to ',' if the file has one column",
        char::from(delimiter)
    );
    Err(Fault::new(header.range.start, message))
}

/// Whether the table has a column of this name, or one is declared.
fn is_expected(name: &str, wanted: &Inspect) -> bool {
    wanted.names.as_deref().is_some_and(|names| names.iter().any(|known| known.trim().eq_ignore_ascii_case(name)))
}

fn is_table(sample: &Sample) -> bool {
    sample.width() > 1 && sample.is_consistent()
}

/// The index of the sample with the right delimiter. The first is the comma's, or that of the given delimiter.
fn choose(samples: &[Sample], has_header: bool, columns: Option<usize>) -> Result<usize, Fault> {
    let comma = &samples[0];
    let mut tables: Vec<usize> = (0..samples.len()).filter(|index| is_table(&samples[*index])).collect();
    if columns == Some(comma.width()) && comma.is_consistent() {
        // Commas give the expected columns. Only a first line that divides otherwise speaks against them.
        tables.retain(|index| samples[*index].dropped.is_empty());
        if !has_header || tables.is_empty() {
            return Ok(0);
        }
    }
    if !has_header && tables.iter().any(|index| Some(samples[*index].width()) == columns) {
        tables.retain(|index| Some(samples[*index].width()) == columns);
    }
    let shortest_title = tables.iter().map(|index| samples[*index].dropped.len()).min();
    tables.retain(|index| Some(samples[*index].dropped.len()) == shortest_title);
    if tables.first() == Some(&0) {
        return Ok(tables[1..].iter().copied().find(|i| beats_comma(&samples[*i], comma, has_header)).unwrap_or(0));
    }
    let widest = tables.iter().map(|index| samples[*index].width()).max();
    tables.retain(|index| Some(samples[*index].width()) == widest);
    match tables[..] {
        [] => Ok(closest(samples, has_header)),
        [only] => Ok(only),
        [one, other, ..] => {
            let [one, other] = [one, other].map(|index| char::from(samples[index].syntax.delimiter));
            Err(Fault::new(0, format!("the delimiter may be {one:?} or {other:?}; set {CSV_DELIMITER}")))
        }
    }
}

/// Both divide the file evenly, but the commas are decimal commas, or lie within the values of a wider table.
fn beats_comma(other: &Sample, comma: &Sample, has_header: bool) -> bool {
    let wider = other.width() > comma.width();
    let rows = if has_header { other.rest() } else { other.records.as_slice() };
    let mut with_comma = rows.iter().flat_map(|row| &row.fields).filter(|value| value.contains(','));
    let decimal = !rows.is_empty() && with_comma.all(|value| is_numeric(value) && value.matches(',').count() == 1);
    let prose = other.records[0].fields.iter().all(|name| name.matches(',').count() == name.matches(", ").count());
    let within_values = wider && (other.syntax.delimiter == b'\t' || (prose && has_header));
    within_values || (decimal && (wider || prose || !has_header))
}

/// The index of the right sample if semicolons or tabs divide the header and the rows as evenly as the commas do.
fn reconsider_comma(samples: &[Sample], wanted: &Inspect) -> Result<usize, Fault> {
    let comma = &samples[0];
    let Some(header) = comma.records.first().filter(|_| is_table(comma)) else { return Ok(0) };
    for (index, other) in samples.iter().enumerate().skip(1) {
        let delimiter = char::from(other.syntax.delimiter);
        let is_rival = delimiter != '|' && other.dropped.len() == comma.dropped.len() && is_table(other);
        // A table that has a column such as `b;c` was made from a comma file.
        if !is_rival || header.names_with(delimiter).all(|name| is_expected(name, wanted)) {
            continue;
        }
        if comma.syntax.spaced && !other.syntax.spaced {
            return Ok(index);
        }
        if wanted.types && (comma.syntax.spaced || other.width() > comma.width() || other.names_numbers(0)) {
            let message = format!("the delimiter may be ',' or {delimiter:?}; set {CSV_DELIMITER}");
            return Err(Fault::new(header.range.start, message));
        }
    }
    Ok(0)
}

/// No delimiter divides the file evenly: it has one column, or a faulty row that is reported with the likeliest one.
fn closest(samples: &[Sample], has_header: bool) -> usize {
    let is_likely = |index: &usize| {
        let sample = &samples[*index];
        let divides_rows = match has_header {
            true => sample.fault.is_some() || sample.rest().iter().any(|row| row.fields.len() > 1),
            false => sample.matching() * 10 >= sample.rest().len() * 9,
        };
        sample.width() > 1 && (*index == 0 || divides_rows)
    };
    let likely = (0..samples.len()).rev().filter(is_likely);
    likely.max_by_key(|index| (samples[*index].matching(), samples[*index].width())).unwrap_or(0)
}

fn describe(mut sample: Sample, has_header: bool, is_literal: bool, wanted: &Inspect) -> Result<Head, Fault> {
    if sample.records.is_empty()
        && let Some(fault) = sample.fault.take()
    {
        return Err(fault);
    }
    let first = sample.records.first();
    let mut columns = sample.width();
    let mut fields = columns;
    // Fields at the end that are empty in all records.
    let unused = sample.records.iter().map(|record| record.trailing).min().unwrap_or(0);
    match (has_header, wanted.columns) {
        (true, _) if sample.has_trailing_delimiter() => fields += 1,
        (true, _) if !wanted.types && sample.is_consistent() => columns -= unused,
        (false, Some(expected)) if expected > 0 && expected < columns && expected + unused >= columns => {
            columns = expected;
        }
        // Nothing but empty lines, which are the NULLs of one column.
        (false, Some(1)) if first.is_none() => (columns, fields) = (1, 1),
        _ => {}
    }
    let (names, header) = match first {
        Some(header) if is_literal => (header.fields.iter().take(columns).cloned().collect(), header.range.clone()),
        Some(header) if has_header => (header.names().take(columns).map(str::to_owned).collect(), header.range.clone()),
        _ => (vec![String::new(); columns], 0..0),
    };
    let syntax = Syntax { skip_blank_lines: fields > 1, ..sample.syntax };
    Ok(Head {
        format: RowFormat { syntax, columns, trailing: fields - columns, pads: false },
        names: fill_names(names),
        header,
        subheader_end: 0,
        guarded: None,
        notes: Vec::new(),
    })
}
