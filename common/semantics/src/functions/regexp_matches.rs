//! PostgreSQL's functions over all matches of a regular expression, with its flags.
use std::{iter, sync::Arc};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
    limits::memory,
};
use arrow::{
    array::{ArrayRef, Int32Array, ListBuilder, StringViewBuilder},
    datatypes::DataType,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use regex::{Captures, Match, Regex};

use super::{
    row::{Row, map_rows, map_to_lists, map_to_texts},
    scalar::{
        Previous, Scalar,
        Takes::{Integer, Text},
        bad_argument, list_of_texts,
    },
};
use crate::{dialect::similar_to, regexes};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let lists = DataType::new_list(list_of_texts(), true);
    let all = [
        Scalar::new("ancho_regexp_matches", &[Text, Text, Text], lists, groups).optional(1),
        Scalar::new("regexp_split_to_array", &[Text, Text, Text], list_of_texts(), split).optional(1),
        Scalar::new("regexp_substr", &[Text, Text, Integer, Integer, Text, Integer], DataType::Utf8View, substring)
            .optional(4),
        Scalar::new(
            "ancho_pg_regexp_instr",
            &[Text, Text, Integer, Integer, Integer, Text, Integer],
            DataType::Int32,
            position,
        )
        .optional(5),
        Scalar::new(
            "ancho_pg_regexp_replace",
            &[Text, Text, Text, Text, Integer, Integer],
            DataType::Utf8View,
            replace,
        )
        .optional(3),
        Scalar::new("ancho_pg_regexp_similar", &[Text, Text, Text], DataType::Utf8View, marked_part),
    ];
    all.into_iter().map(Scalar::function).collect()
}

fn compile(pattern: &str, flags: &str) -> Result<Arc<Regex>> {
    let (mut case, mut lines, mut spaces) = ("", "s", "");
    for flag in flags.chars() {
        match flag {
            'i' => case = "i",
            'c' => case = "",
            'm' | 'n' => lines = "m",
            's' => lines = "s",
            'w' => lines = "ms",
            'x' => spaces = "x",
            other => return Err(bad_argument(format!("the regular expression flag '{other}' is not supported here"))),
        }
    }
    regexes::compiled(pattern, &[case, lines, spaces].concat()).ok_or_else(|| {
        let message = format!("{} is not a valid regular expression", quoted(pattern));
        Error::invalid(message).with(Condition::BadPattern).into()
    })
}

/// Unlike the library's iterator, it includes an empty match right after another match.
fn matches<'a>(regex: &Regex, text: &'a str, skipped_characters: usize) -> impl Iterator<Item = Captures<'a>> {
    let mut start = text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(skipped_characters).unwrap_or(usize::MAX);
    iter::from_fn(move || {
        text.get(start..)?;
        let groups = regex.captures_at(text, start)?;
        let whole = groups.get(0)?;
        start = whole.end();
        if whole.is_empty() {
            start += text[start..].chars().next().map_or(1, char::len_utf8);
        }
        Some(groups)
    })
}

/// A group of the match after `nth` others. A pattern without groups is its own first group.
fn group_of<'a>(regex: &Regex, text: &'a str, skipped: usize, nth: usize, group: usize) -> Option<Match<'a>> {
    let group = if group == 1 && regex.captures_len() == 1 { 0 } else { group };
    matches(regex, text, skipped).nth(nth)?.get(group)
}

/// An argument that counts from `first`, which is also its default, as an index from 0.
fn index_of(row: Row<'_>, at: usize, first: i64, name: &str) -> Result<usize> {
    usize::try_from(row.integer(at, first).saturating_sub(first))
        .map_err(|_| bad_argument(format!("argument {} of {name} must be at least {first}", at + 1)))
}

fn groups(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut column = ListBuilder::new(ListBuilder::new(StringViewBuilder::new()));
    let (mut previous, mut bytes) = (Previous::new(), 0);
    for index in 0..rows {
        if let Some(row) = Row::new(arguments, index) {
            let (pattern, flags) = (row.text(1), row.text(2));
            let regex: &Arc<Regex> = previous.get((pattern, flags), || compile(pattern, &flags.replace('g', "")))?;
            for found in matches(regex, row.text(0), 0).take(if flags.contains('g') { usize::MAX } else { 1 }) {
                for group in found.iter().skip(usize::from(found.len() > 1)) {
                    bytes += (size_of::<u128>() + group.map_or(0, |group| group.len())) as u64;
                    memory::check("regexp_matches", bytes, rows)?;
                    column.values().values().append_option(group.map(|group| group.as_str()));
                }
                column.values().append(true);
            }
        }
        column.append(true);
    }
    memory::check_slice("regexp_matches", bytes, rows)?;
    Ok(Arc::new(column.finish()))
}

fn split(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    map_to_lists(arguments, rows, |row, push| {
        let regex: &Arc<Regex> = previous.get((row.text(1), row.text(2)), || compile(row.text(1), row.text(2)))?;
        let (text, mut start) = (row.text(0), 0);
        for found in regex.find_iter(text) {
            if found.end() > start && found.start() < text.len() {
                push(Some(&text[start..found.start()]))?;
                start = found.end();
            }
        }
        push(Some(&text[start..]))
    })
}

fn substring(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    map_to_texts(arguments, rows, |row| {
        let index = |at: usize, first: i64| index_of(row, at, first, "regexp_substr");
        let (text, skipped, nth, group) = (row.text(0), index(2, 1)?, index(3, 1)?, index(5, 0)?);
        let regex: &Arc<Regex> = previous.get((row.text(1), row.text(4)), || compile(row.text(1), row.text(4)))?;
        Ok(group_of(regex, text, skipped, nth, group).map(|found| found.as_str().to_owned()))
    })
}

fn position(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    map_rows::<Int32Array, i32>(arguments, rows, |row| {
        let index = |at: usize, first: i64| index_of(row, at, first, "regexp_instr");
        let (text, skipped, nth, side, group) = (row.text(0), index(2, 1)?, index(3, 1)?, index(4, 0)?, index(6, 0)?);
        if side > 1 {
            return Err(bad_argument("argument 5 of regexp_instr must be 0 or 1".to_owned()));
        }
        let regex: &Arc<Regex> = previous.get((row.text(1), row.text(5)), || compile(row.text(1), row.text(5)))?;
        let found = group_of(regex, text, skipped, nth, group);
        let offset = found.map(|found| if side == 0 { found.start() } else { found.end() });
        Ok(Some(offset.map_or(0, |offset| text[..offset].chars().count() as i32 + 1)))
    })
}

/// Of a string, a pattern, a replacement, flags, a start, and the number of the match or 0 for all.
fn replace(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    map_to_texts(arguments, rows, |row| {
        let (text, pattern, flags) = (row.text(0), row.text(1), row.text(3));
        let (start, wanted) = (row.integer(4, 1), row.integer(5, i64::from(!flags.contains('g'))));
        if start < 1 || wanted < 0 {
            return Err(bad_argument(
                "regexp_replace takes a start of at least 1, and a match of at least 0".to_owned(),
            ));
        }
        let regex: &Arc<Regex> = previous.get((pattern, flags), || compile(pattern, &flags.replace('g', "")))?;
        let (mut out, mut copied) = (String::new(), 0);
        for (groups, number) in matches(regex, text, (start - 1) as usize).zip(1_i64..) {
            if let Some(whole) = groups.get(0).filter(|_| number >= wanted) {
                out.push_str(&text[copied..whole.start()]);
                expand(row.text(2), &groups, &mut out)?;
                copied = whole.end();
            }
            if number == wanted {
                break;
            }
        }
        out.push_str(&text[copied..]);
        Ok(Some(out))
    })
}

fn expand(mut replacement: &str, groups: &Captures<'_>, out: &mut String) -> Result<()> {
    let group = |number: u8| groups.get(usize::from(number)).map_or("", |own| own.as_str());
    while let Some((before, after)) = replacement.split_once('\\') {
        let (written, read) = match after.bytes().next() {
            Some(digit @ b'1'..=b'9') => (group(digit - b'0'), 1),
            Some(b'&') => (group(0), 1),
            next => ("\\", usize::from(next == Some(b'\\'))),
        };
        out.extend([before, written]);
        memory::check("regexp_replace", out.len() as u64, 1)?;
        replacement = &after[read..];
    }
    out.push_str(replacement);
    memory::check("regexp_replace", out.len() as u64, 1)?;
    Ok(())
}

/// `substring(text SIMILAR pattern ESCAPE escape)`
fn marked_part(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    map_to_texts(arguments, rows, |row| {
        let (text, written, escape) = (row.text(0), row.text(1), row.text(2));
        let regex: &Arc<Regex> = previous.get((written, escape), || {
            let marked = similar_to::with_marked_group(written, escape).map_err(|reason| {
                Error::invalid(format!("invalid SIMILAR pattern {}: {reason}", quoted(written)))
                    .with(Condition::BadPattern)
            })?;
            compile(&marked, "")
        })?;
        Ok(group_of(regex, text, 0, 0, 1).map(|found| found.as_str().to_owned()))
    })
}
