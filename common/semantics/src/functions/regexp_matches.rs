//! PostgreSQL's functions over all matches of a regular expression, with its flags.
use std::{iter, sync::Arc};

use ancho_core::{
    convert::quoted,
    error::{Condition, Error},
    limits::memory,
};
use arrow::{
    array::{ArrayRef, ListBuilder, StringViewBuilder},
    datatypes::DataType,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};
use regex::{Captures, Regex};

use super::{
    row::{Row, map_to_lists, map_to_texts},
    scalar::{
        Previous, Scalar,
        Takes::{Integer, Text},
        bad_argument, list_of_texts,
    },
};
use crate::regexes;

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let lists = DataType::new_list(list_of_texts(), true);
    let all = [
        Scalar::new("ancho_regexp_matches", &[Text, Text, Text], lists, groups).optional(1),
        Scalar::new("regexp_split_to_array", &[Text, Text, Text], list_of_texts(), split).optional(1),
        Scalar::new("regexp_substr", &[Text, Text, Integer, Integer, Text, Integer], DataType::Utf8View, substring)
            .optional(4),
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
fn matches<'a>(regex: &Regex, text: &'a str, mut start: usize) -> impl Iterator<Item = Captures<'a>> {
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
        let index = |at: usize, first: i64| {
            usize::try_from(row.integer(at, first).saturating_sub(first))
                .map_err(|_| bad_argument(format!("argument {} of regexp_substr must be at least {first}", at + 1)))
        };
        let (text, skipped, nth, group) = (row.text(0), index(2, 1)?, index(3, 1)?, index(5, 0)?);
        let regex: &Arc<Regex> = previous.get((row.text(1), row.text(4)), || compile(row.text(1), row.text(4)))?;
        // A pattern without groups is its own first group.
        let group = if group == 1 && regex.captures_len() == 1 { 0 } else { group };
        let start = text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(skipped);
        let found = start.and_then(|start| matches(regex, text, start).nth(nth)?.get(group));
        Ok(found.map(|found| found.as_str().to_owned()))
    })
}
