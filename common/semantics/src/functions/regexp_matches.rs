//! PostgreSQL's functions over all matches of a regular expression, with its flags.
use std::{ops::Range, sync::Arc};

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
use regex::Regex;

use super::{
    backtracking::{Groups, MARK, Program},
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
        Scalar::new("ancho_pg_regexp_count", &[Text, Text, Integer, Text], DataType::Int32, count).optional(2),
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

enum Pattern {
    Linear(Arc<Regex>),
    Backtracking(Program),
}

fn compile(pattern: &str, flags: &str) -> Result<Pattern> {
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
    let flags = [case, lines, spaces].concat();
    if let Some(pattern) = pattern.strip_prefix(MARK) {
        return Ok(Pattern::Backtracking(Program::new(pattern, &flags)?));
    }
    regexes::compiled(pattern, &flags).map(Pattern::Linear).ok_or_else(|| {
        let message = format!("{} is not a valid regular expression", quoted(pattern));
        Error::invalid(message).with(Condition::BadPattern).into()
    })
}

/// Unlike the library's iterator, it includes an empty match right after another match.
struct Matches<'a> {
    pattern: &'a Pattern,
    text: &'a str,
    start: usize,
    steps: usize,
}

impl<'a> Matches<'a> {
    /// Those after so many characters.
    fn new(pattern: &'a Pattern, text: &'a str, skipped: usize) -> Self {
        let start = text.char_indices().map(|(at, _)| at).chain([text.len()]).nth(skipped);
        Self { pattern, text, start: start.unwrap_or(usize::MAX), steps: 0 }
    }

    /// The next match, and its groups.
    fn advance(&mut self) -> Result<Option<(Range<usize>, Groups)>> {
        let (text, start) = (self.text, self.start);
        let groups: Option<Groups> = match self.pattern {
            _ if start > text.len() => None,
            Pattern::Linear(regex) if regex.captures_len() == 1 => {
                regex.find_at(text, start).map(|whole| vec![Some(whole.range())])
            }
            Pattern::Linear(regex) => {
                regex.captures_at(text, start).map(|all| all.iter().map(|group| group.map(|own| own.range())).collect())
            }
            Pattern::Backtracking(program) => program.find(text, start, &mut self.steps)?,
        };
        let Some(groups) = groups else { return Ok(None) };
        let whole = groups[0].clone().unwrap_or_default();
        self.start = whole.end;
        if whole.is_empty() {
            self.start += text[whole.end..].chars().next().map_or(1, char::len_utf8);
        }
        Ok(Some((whole, groups)))
    }

    /// A group of the match after `skipped` others. A pattern without groups is its own first group.
    fn group(mut self, mut skipped: usize, group: usize) -> Result<Option<Range<usize>>> {
        while let Some((whole, groups)) = self.advance()? {
            if skipped == 0 {
                return Ok(if group == 1 && groups.len() == 1 {
                    Some(whole)
                } else {
                    groups.into_iter().nth(group).flatten()
                });
            }
            skipped -= 1;
        }
        Ok(None)
    }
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
            let (text, pattern, flags) = (row.text(0), row.text(1), row.text(2));
            let pattern: &Pattern = previous.get((pattern, flags), || compile(pattern, &flags.replace('g', "")))?;
            let mut matches = Matches::new(pattern, text, 0);
            while let Some((_, found)) = matches.advance()? {
                let skipped = usize::from(found.len() > 1);
                for group in found.into_iter().skip(skipped).map(|group| text.get(group?)) {
                    bytes += (size_of::<u128>() + group.map_or(0, str::len)) as u64;
                    memory::check("regexp_matches", bytes, rows)?;
                    column.values().values().append_option(group);
                }
                column.values().append(true);
                if !flags.contains('g') {
                    break;
                }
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
        let pattern: &Pattern = previous.get((row.text(1), row.text(2)), || compile(row.text(1), row.text(2)))?;
        let (text, mut start) = (row.text(0), 0);
        let mut matches = Matches::new(pattern, text, 0);
        while let Some((found, _)) = matches.advance()? {
            if found.end > start && found.start < text.len() {
                push(Some(&text[start..found.start]))?;
                start = found.end;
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
        let pattern: &Pattern = previous.get((row.text(1), row.text(4)), || compile(row.text(1), row.text(4)))?;
        Ok(Matches::new(pattern, text, skipped).group(nth, group)?.map(|found| text[found].to_owned()))
    })
}

fn count(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let mut previous = Previous::new();
    map_rows::<Int32Array, i32>(arguments, rows, |row| {
        let pattern: &Pattern = previous.get((row.text(1), row.text(3)), || compile(row.text(1), row.text(3)))?;
        let (mut matches, mut count) = (Matches::new(pattern, row.text(0), index_of(row, 2, 1, "regexp_count")?), 0);
        while matches.advance()?.is_some() {
            count += 1;
        }
        Ok(Some(count))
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
        let pattern: &Pattern = previous.get((row.text(1), row.text(5)), || compile(row.text(1), row.text(5)))?;
        let found = Matches::new(pattern, text, skipped).group(nth, group)?;
        let offset = found.map(|found| if side == 0 { found.start } else { found.end });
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
        let pattern: &Pattern = previous.get((pattern, flags), || compile(pattern, &flags.replace('g', "")))?;
        let mut matches = Matches::new(pattern, text, (start - 1) as usize);
        let (mut out, mut copied, mut number) = (String::new(), 0, 0_i64);
        while let Some((whole, groups)) = matches.advance()? {
            number += 1;
            if number >= wanted {
                out.push_str(&text[copied..whole.start]);
                expand(row.text(2), text, &groups, &mut out)?;
                copied = whole.end;
            }
            if number == wanted {
                break;
            }
        }
        out.push_str(&text[copied..]);
        Ok(Some(out))
    })
}

fn expand(mut replacement: &str, text: &str, groups: &[Option<Range<usize>>], out: &mut String) -> Result<()> {
    let group = |number: u8| groups.get(usize::from(number)).and_then(|own| text.get(own.clone()?)).unwrap_or("");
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
        let pattern: &Pattern = previous.get((written, escape), || {
            let regex = similar_to::with_marked_group(written, escape).map_err(|reason| {
                Error::invalid(format!("invalid SIMILAR pattern {}: {reason}", quoted(written)))
                    .with(Condition::BadPattern)
            })?;
            compile(&regex, "")
        })?;
        Ok(Matches::new(pattern, text, 0).group(0, 1)?.map(|found| text[found].to_owned()))
    })
}
