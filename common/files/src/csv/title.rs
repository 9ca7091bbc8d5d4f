//! Doubts about the first lines of a file: an error if the table would most likely be wrong, otherwise a note.
use std::collections::HashSet;

use ancho_core::parameters::{CSV_HAS_HEADER, CSV_SKIP_ROWS};

use super::{
    header::{Kind, kind},
    sample::{Record, Sample, is_value},
};
use crate::{note::Note, text::Fault};

pub(super) type LinesAbove<'a> = &'a dyn Fn(&Record) -> u64;

/// Fails if the lines that were dropped as a title may be rows. `is_known` if the header has the names of a table.
pub(super) fn check_dropped(sample: &Sample, is_known: bool, above: LinesAbove<'_>) -> Result<(), Fault> {
    let (Some(top), Some(header)) = (sample.dropped.first(), sample.records.first()) else { return Ok(()) };
    let is_alike = title_has_header(sample, is_known) || (!is_known && title_may_be_list(sample));
    if !is_alike && (is_known || !title_is_other_table(sample)) {
        return Ok(());
    }
    let otherwise = match is_alike && top.fields.len() == header.fields.len() {
        true => format!("to {} to read them", above(top)),
        false => "put them into a file of their own".to_owned(),
    };
    let message = format!(
        "this may be the header, but the lines above it may be rows; set {CSV_SKIP_ROWS} to {} to drop them, or \
         {otherwise}",
        above(header)
    );
    Err(Fault::new(header.range.start, message))
}

/// The line that was kept as the header may be a title. `is_new` if it is to name new columns.
pub(super) fn check_kept(
    sample: &Sample,
    bytes: &[u8],
    is_new: bool,
    above: LinesAbove<'_>,
) -> Result<Option<Note>, Fault> {
    let is_plain = sample.has_plain_title() || (is_new && sample.title_of_several_fields(bytes).is_some());
    let is_next = is_plain || sample.doubtful_title().is_some();
    let index = if is_next { Some(1) } else { later_header(sample).filter(|_| is_new) };
    let Some(index) = index else { return Ok(single_name(sample, above).filter(|_| is_new)) };
    let first = &sample.records[0];
    let (own, below) = (above(first), above(&sample.records[index]));
    let doubt = format!("may be a title or a header with empty names; set {CSV_SKIP_ROWS} to {below} or {own}");
    // pandas leaves the columns of an index unnamed.
    let has_index = first.fields[0].trim().is_empty() && first.trailing == 0 && !sample.names_numbers(index);
    let has_rows = sample.records[1..index].iter().any(|row| row.filled().count() > 1 && row.filled().any(is_value));
    if is_plain || (is_new && !has_index && !has_rows && !sample.is_like_rows(index)) {
        return Err(Fault::new(first.range.start, format!("this {doubt}")));
    }
    Ok(Some(Note::of_file(format!("line {} names the columns, and {doubt}", own + 1))))
}

/// The note on a header that names only the first of its columns, as a title above rows without a header does.
fn single_name(sample: &Sample, above: LinesAbove<'_>) -> Option<Note> {
    let [first, next, ..] = sample.records.as_slice() else { return None };
    let has_one_name = first.fields.len() > 2 && first.filled().count() == 1 && !first.fields[0].trim().is_empty();
    (has_one_name && next.filled().count() > 1).then(|| {
        Note::of_file(format!(
            "line {} names only one column; if it is a title above rows without a header, set {CSV_SKIP_ROWS} \
             to {} and {CSV_HAS_HEADER} to false",
            above(first) + 1,
            above(next)
        ))
    })
}

/// Whether the dropped title has names of the header above other lines. Above the known header of a table, only an
/// earlier form of that header counts.
fn title_has_header(sample: &Sample, is_known: bool) -> bool {
    let Some(header) = sample.records.first() else { return false };
    let names: HashSet<&str> = header.filled().collect();
    sample.dropped.windows(2).any(|pair| {
        let is_header = pair[0].filled().next().is_some_and(|name| !is_known || header.filled().next() == Some(name))
            && pair[0].filled().all(|name| names.contains(name));
        // A title of one field may well be the name of a column.
        let has_row = pair[1].filled().count() > 1 || pair[1].filled().any(is_value);
        is_header && has_row && pair[0].filled().count() == pair[1].filled().count()
    })
}

/// Whether the dropped title has lines of several fields that read like rows. The details of an export do not: they are
/// labels with a colon, or pairs of a label and a value whose values are of different kinds.
fn title_is_other_table(sample: &Sample) -> bool {
    let has_fields = |record: &Record| {
        record.filled().count() > 1 && !record.fields[0].starts_with('#') && !record.fields[0].trim().ends_with(':')
    };
    let is_table = |lines: &[Record]| {
        let kinds: Vec<Option<Kind>> = lines.iter().map(|line| line.filled().nth(1).and_then(kind)).collect();
        let names = usize::from(kinds[0] == Some(Kind::Text));
        let values: Vec<&Kind> = kinds[names..].iter().flatten().collect();
        let is_wide = lines.iter().all(|line| line.filled().count() > 2);
        lines.len() > 1 && (is_wide || values.windows(2).all(|pair| pair[0] == pair[1]))
    };
    let mut blocks = sample.dropped.chunk_by(|a, b| has_fields(a) && has_fields(b) && !b.after_gap);
    sample.dropped.iter().any(|line| has_fields(line) && is_value(line.fields[0].trim())) || blocks.any(is_table)
}

/// The letters and digits of a code such as `AB-102`, as `a-9`. `None` without a digit, or with a space.
fn pattern(record: &Record) -> Option<Vec<char>> {
    let class = |c: char| match c {
        '0'..='9' => '9',
        _ if c.is_alphabetic() => 'a',
        _ => c,
    };
    let mut pattern: Vec<char> = record.fields[0].trim().chars().map(class).collect();
    pattern.dedup();
    (pattern.contains(&'9') && !pattern.contains(&' ')).then_some(pattern)
}

/// Whether the dropped title may be the start of a list, and the header an entry with remarks.
fn title_may_be_list(sample: &Sample) -> bool {
    let [header, rows @ ..] = sample.records.as_slice() else { return false };
    let is_entry = |record: &Record| record.fields.len() == header.fields.len() && !record.fields[0].starts_with('#');
    let entries = rows.iter().filter(|row| row.filled().count() == 1).count();
    let is_table = header.after_gap || sample.names_numbers(0) || (entries == 0 && rows.len() > 1);
    let codes: Vec<Option<Vec<char>>> = sample.dropped.iter().chain([header]).map(pattern).collect();
    codes.windows(2).any(|pair| pair[0].is_some() && pair[0] == pair[1])
        || (sample.dropped.len() > 1 && sample.dropped.iter().all(is_entry) && (entries * 2 >= rows.len() || !is_table))
}

/// If the first record leaves half of the columns without a name: a later one that names columns of numbers.
fn later_header(sample: &Sample) -> Option<usize> {
    let named = sample.records.first()?.filled().count();
    let mut records = sample.records.iter().enumerate().skip(1).take(20);
    let found = records.find(|(index, record)| {
        record.filled().count() >= (named * 2).max(3) && !record.filled().any(is_value) && sample.names_numbers(*index)
    });
    found.map(|(index, _)| index)
}
