//! Whether the first record of a file is a header, and whether the next ones belong to it.
use std::collections::{HashMap, HashSet};

use ancho_core::convert::quoted;

use super::{
    rows::is_null_marker,
    sample::{Record, Sample, is_numeric, is_value, is_year},
};
use crate::note::Note;

/// Such as units and descriptions.
const MAX_SUBHEADERS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Number,
    /// Dates, times and the like.
    Digits,
    Text,
}

/// `None` for a missing value.
pub(super) fn kind(value: &str) -> Option<Kind> {
    let value = value.trim();
    if is_null_marker(value) || !value.contains(char::is_alphanumeric) || value.eq_ignore_ascii_case("nan") {
        return None;
    }
    Some(if value.contains(|c: char| c.is_ascii_digit()) && value.replace(',', "").parse::<f64>().is_ok() {
        Kind::Number
    } else if value.starts_with(|c: char| c.is_ascii_digit()) && is_numeric(&value.replace(['T', 'Z'], " ")) {
        Kind::Digits
    } else {
        Kind::Text
    })
}

/// What stands among numbers for one that is unknown or beyond a limit, and hardly names a column.
pub(super) fn is_placeholder(value: &str) -> bool {
    is_null_marker(value)
        // Other signs, such as `#` and `%`, name columns.
        || matches!(value, "" | "-" | "--" | "?" | "NaN" | "nan")
        || ["n/a", "n.a.", "n.d.", "none", "nil", "null"].iter().any(|word| word.eq_ignore_ascii_case(value))
        || (value.starts_with('#') && value.ends_with(['!', '?']) && value.contains(char::is_alphanumeric))
        || (value.starts_with(['<', '>']) && is_numeric(value.trim_start_matches(['<', '>', '='])))
}

fn is_boolean(value: &str) -> bool {
    ["true", "false", "yes", "no"].iter().any(|word| word.eq_ignore_ascii_case(value))
}

/// What the first record looks like.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum First {
    Header,
    /// Strings above strings: nothing speaks for a header or against it.
    Unknown,
    /// A header with values, which may be a row all the same.
    Doubtful,
    /// It fits the rows below it, but has the pattern of a header too.
    Ambiguous,
    Row,
}

pub(super) fn first_record(sample: &Sample) -> First {
    let Some(first) = sample.records.first() else { return First::Header };
    let (mut typed, mut recurring, mut apart) = (0, 0, 0);
    let (mut has_index, mut has_name, mut has_placeholder) = (false, false, false);
    let (mut has_boolean, mut has_gap) = (false, false);
    // Of files that were concatenated.
    let begins_file =
        |row: &Record| row.fields == first.fields || row.fields.first().is_some_and(|own| own.starts_with('\u{feff}'));
    for (index, name) in first.fields.iter().map(|name| name.trim()).enumerate() {
        let rows = sample.rest().iter().filter(|row| !begins_file(row));
        let values: Vec<&str> = rows.filter_map(|row| row.fields.get(index)).map(|value| value.trim()).collect();
        let kinds: Vec<Kind> = values.iter().filter_map(|value| kind(value)).collect();
        let are_booleans = values.iter().filter(|value| is_boolean(value)).count() * 2 > kinds.len();
        has_boolean |= are_booleans && is_boolean(name);
        has_gap |= are_booleans && is_placeholder(name);
        let is_most = |of: &Kind| kinds.iter().filter(|kind| *kind == of).count() * 2 > kinds.len();
        match (kind(name), [Kind::Number, Kind::Digits].into_iter().find(is_most)) {
            (None, below) => {
                // The unnamed index of pandas and R.
                let is_index = index == 0 && name.is_empty() && kinds.len() == values.len();
                has_index |= is_index;
                has_gap |= is_placeholder(name) && below.is_some() && !(is_index && numbers_rows(&values));
            }
            (Some(own), Some(below)) if own == below => {
                typed += usize::from(!is_year(name) || values.iter().all(|value| is_year(value)));
                apart += usize::from(is_apart(name, &values));
            }
            (Some(own), Some(_)) if own != Kind::Number && !values.contains(&name) => {
                has_placeholder |= is_placeholder(name);
                has_name |= !is_placeholder(name);
            }
            (Some(_), _) => recurring += usize::from(values.contains(&name)),
        }
    }
    let next = sample.rest().iter().find(|row| row.fields.len() == first.fields.len());
    let is_pivot = recurring == 0 && apart >= typed && ascends(first);
    let numbers: Vec<f64> = first.filled().filter_map(|name| name.parse().ok()).collect();
    // A few numbers show no pattern: `0,1` and `Ann,1` are more likely rows.
    let has_pattern = first.fields.len() > 2 && numbers.len() > 1;
    let is_series = has_series(first) && (has_pattern || apart == numbers.len()) && !next.is_some_and(has_series);
    let is_calendar = has_successive_years(first) && !next.is_some_and(has_successive_years);
    let is_like_rows = match next {
        Some(_) => typed > 0 || (recurring > 2 && recurring * 2 > first.fields.len()),
        None => sample.rest().is_empty() && first.filled().any(is_value),
    };
    // pandas numbers the columns that have no names.
    let is_numbered = (has_index || numbers.len() > 1)
        && !numbers.is_empty()
        && numbers.iter().zip(0_u32..).all(|(number, position)| *number == f64::from(position));
    // A missing value above numbers, dates or booleans is what a row would have.
    let may_be_row = (has_gap || has_placeholder) && !first.filled().any(is_year);
    if has_name {
        let is_header = typed == 0 || is_pivot || is_numbered || has_series(first);
        if is_header && !has_boolean { First::Header } else { First::Doubtful }
    } else if has_index {
        if ((typed == 0 && !may_be_row) || is_numbered) && !has_boolean { First::Header } else { First::Ambiguous }
    } else if is_like_rows {
        // As in `1,2,3,>3`.
        let has_classes = has_placeholder && numbers.len() > 1 && numbers.is_sorted_by(|a, b| a < b);
        let has_names = has_classes || is_series || is_calendar || (is_pivot && has_pattern && next.is_some());
        if has_names { First::Ambiguous } else { First::Row }
    } else if recurring > 0 || may_be_row {
        First::Ambiguous
    } else if first.filled().filter_map(kind).any(|kind| kind != Kind::Text) {
        First::Doubtful
    } else {
        First::Unknown
    }
}

/// pandas begins at 0, and leaves out the numbers of filtered rows. R counts from 1.
fn numbers_rows(values: &[&str]) -> bool {
    values.first() == Some(&"0") || values.iter().zip(1_usize..).all(|(value, row)| value.parse::<usize>() == Ok(row))
}

/// Whether a record names several columns, each in its own way.
pub(super) fn is_names(record: &Record) -> bool {
    let mut seen = HashSet::new();
    let is_name = |name: &str| is_year(name) || (kind(name) == Some(Kind::Text) && !is_placeholder(name));
    record.filled().all(|name| is_name(name) && seen.insert(name)) && seen.len() > 1
}

/// Whether a record between two rows is the header of another table: it has a word where one of them has a number or a
/// date, and shares no value with them.
pub(super) fn parts_tables(above: &Record, names: &Record, below: &Record) -> bool {
    let is_typed = |value: &str| kind(value).is_some_and(|kind| kind != Kind::Text);
    let pairs = [above, below].into_iter().flat_map(|row| names.fields.iter().zip(&row.fields));
    let mut pairs = pairs.map(|(name, value)| (name.trim(), value.trim())).filter(|(name, _)| !name.is_empty());
    is_names(names)
        && pairs.clone().all(|(name, value)| name != value)
        && pairs.any(|(name, value)| is_typed(value) && !is_typed(name))
}

/// The records below the header that have only words, also above the columns of numbers and dates.
pub(super) fn subheaders(sample: &Sample) -> &[Record] {
    let is_words = |record: &&Record| record.filled().filter_map(kind).all(|kind| kind == Kind::Text);
    let (lines, rows) = sample.rest().split_at(sample.rest().iter().take(MAX_SUBHEADERS).take_while(is_words).count());
    let is_typed = |column: usize| {
        let mut kinds = rows.iter().filter_map(|row| kind(row.fields.get(column)?)).peekable();
        kinds.peek().is_some() && kinds.all(|kind| kind != Kind::Text)
    };
    let is_label = |value: &str| {
        value.contains(char::is_alphabetic)
            && !value.starts_with(char::is_numeric)
            && kind(value).is_some()
            && !is_placeholder(value)
    };
    let is_subheader = |line: &&Record| {
        let fields = line.fields.iter().enumerate();
        let labels = fields.filter(|(column, value)| is_label(value.trim()) && is_typed(*column)).count();
        // One word beside other values is more likely an odd value.
        !line.after_gap && (labels > 1 || (labels == 1 && line.filled().count() == 1 && line.fields.len() > 1))
    };
    &lines[..lines.iter().take_while(is_subheader).count()]
}

/// Whether a number is of another magnitude than all values below it, or the only integer.
fn is_apart(name: &str, values: &[&str]) -> bool {
    let Ok(own) = name.parse::<f64>() else { return false };
    let below: Vec<f64> = values.iter().filter_map(|value| value.replace(',', "").parse().ok()).collect();
    below.iter().all(|value| *value > own * 4.0)
        || below.iter().all(|value| value * 4.0 < own)
        || (!name.contains('.') && values.iter().all(|value| value.contains('.')))
}

/// Whether ascending numbers follow its labels, as in the header of a pivot table.
fn ascends(record: &Record) -> bool {
    let names = record.filled().skip_while(|name| kind(name) == Some(Kind::Text));
    let numbers: Vec<f64> = names.map(|name| name.parse().ok()).collect::<Option<_>>().unwrap_or_default();
    record.fields.len() > 1 && !numbers.is_empty() && numbers.is_sorted_by(|a, b| a < b)
}

/// As in `item,2023,2024`.
fn has_successive_years(record: &Record) -> bool {
    let years: Vec<i32> = record.filled().filter(|name| is_year(name)).filter_map(|name| name.parse().ok()).collect();
    years.len() > 1 && years.array_windows().all(|[year, next]| year.abs_diff(*next) == 1)
}

/// Numbered columns, as in `0,1,2` or `age,10,20,30`.
fn has_series(record: &Record) -> bool {
    let numbers: Vec<i64> =
        record.fields.iter().filter_map(|field| field.trim().parse::<i32>().ok()).map(i64::from).collect();
    let [start, next, ..] = numbers[..] else { return false };
    let others = record.fields.len() - numbers.len();
    let is_labelled = others > 0 && numbers.len() > 2 && record.fields[..others].iter().all(|field| !is_numeric(field));
    let is_counted = others == 0 && (start, next) == (0, 1);
    (is_labelled || is_counted) && next > start && numbers.windows(2).all(|pair| pair[1] - pair[0] == next - start)
}

/// Numbers the names that occur again.
pub(super) fn make_distinct(names: &mut [String], notes: &mut Vec<Note>) {
    let mut taken: HashSet<String> = names.iter().map(|name| name.to_lowercase()).collect();
    let mut counts: HashMap<String, usize> = HashMap::new();
    for name in names {
        let count = counts.entry(name.clone()).or_default();
        *count += 1;
        if *count > 1 {
            while !taken.insert(format!("{name}_{count}").to_lowercase()) {
                *count += 1;
            }
            let numbered = format!("{name}_{count}");
            notes.push(Note::of_file(format!(
                "the header has {} again, which is named {}",
                quoted(name),
                quoted(&numbered)
            )));
            *name = numbered;
        }
    }
}
