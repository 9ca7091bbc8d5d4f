//! `format`, and the functions that quote and parse names and literals as PostgreSQL does.
use std::{
    borrow::Cow,
    collections::HashSet,
    iter::repeat_n,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    convert::quoted,
    limits::memory,
    postgres::{Encoder, Format, PgType},
};
use arrow::{
    array::{Array, ArrayRef},
    datatypes::DataType::Utf8View,
};
use datafusion::{common::Result, logical_expr::ScalarUDF};

use super::{
    braces,
    row::{Row, map_to_lists, map_to_texts},
    scalar::{
        Push, Scalar,
        Takes::{Any, Boolean, Text, Texts},
        bad_argument, list_of_texts, text_at, text_column, texts, written_column,
    },
};

/// The words that PostgreSQL does not take as a name everywhere.
const KEYWORDS: &str = "\
    all analyse analyze and any array as asc asymmetric authorization between bigint binary bit boolean both case \
    cast char character check coalesce collate collation column concurrently constraint create cross \
    current_catalog current_date current_role current_schema current_time current_timestamp current_user dec \
    decimal default deferrable desc distinct do else end except exists extract false fetch float for foreign freeze \
    from full grant greatest group grouping having ilike in initially inner inout int integer intersect interval \
    into is isnull join lateral leading least left like limit localtime localtimestamp national natural nchar none \
    normalize not notnull null nullif numeric offset on only or order out outer overlaps overlay placing position \
    precision primary real references returning right row select session_user setof similar smallint some substring \
    symmetric table tablesample then time timestamp to trailing treat trim true union unique user using values \
    varchar variadic verbose when where window with xmlattributes xmlconcat xmlelement xmlexists xmlforest \
    xmlnamespaces xmlparse xmlpi xmlroot xmlserialize xmltable";

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    let all = [
        Scalar::new("format", &[Text, Any], Utf8View, |a, n| format(a, n, a.len() > 1)).optional(1).variadic(),
        Scalar::new("ancho_percent_format", &[Text, Any], Utf8View, |a, n| format(a, n, false)).optional(1).variadic(),
        Scalar::new("ancho_spread_format", &[Text, Texts], Utf8View, spread_format),
        Scalar::new("quote_ident", &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(quote_ident(row.text(0)))))
        }),
        Scalar::new("ancho_quote_literal", &[Text], Utf8View, |a, n| {
            map_to_texts(a, n, |row| Ok(Some(literal(row.text(0)))))
        }),
        Scalar::new("parse_ident", &[Text, Boolean], list_of_texts(), |a, n| map_to_lists(a, n, parts)).optional(1),
    ];
    all.into_iter().map(Scalar::function).collect()
}

/// A name as SQL, in quotes only if it needs them.
pub fn quote_ident(text: &str) -> String {
    static RESERVED: LazyLock<HashSet<&str>> = LazyLock::new(|| KEYWORDS.split(' ').collect());
    let is_plain = text.starts_with(|first: char| !first.is_ascii_digit())
        && text.bytes().all(|letter| matches!(letter, b'a'..=b'z' | b'0'..=b'9' | b'_'));
    if is_plain && !RESERVED.contains(text) { text.to_owned() } else { format!("\"{}\"", text.replace('"', "\"\"")) }
}

fn literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\'', "''").replace('\\', "\\\\"))
}

fn parts(row: Row<'_>, push: Push<'_>) -> Result<()> {
    let invalid = || bad_argument(format!("{} is not a valid identifier", quoted(row.text(0))));
    let mut rest = row.text(0);
    loop {
        let (part, after) = first_name(rest.trim_ascii_start()).ok_or_else(invalid)?;
        push(Some(&part))?;
        match after.trim_ascii_start().strip_prefix('.') {
            Some(next) => rest = next,
            None if after.trim_ascii().is_empty() || !row.boolean(1, true) => return Ok(()),
            None => return Err(invalid()),
        }
    }
}

fn first_name(text: &str) -> Option<(String, &str)> {
    let Some(inner) = text.strip_prefix('"') else {
        let starts = |c: char| c.is_ascii_alphabetic() || c == '_' || !c.is_ascii();
        let end = text.find(|c: char| !(starts(c) || c.is_ascii_digit() || c == '$')).unwrap_or(text.len());
        return text.starts_with(starts).then(|| (text[..end].to_ascii_lowercase(), &text[end..]));
    };
    let mut end = inner.find('"')?;
    while inner[end + 1..].starts_with('"') {
        end += 2 + inner[end + 2..].find('"')?;
    }
    (end > 0).then(|| (inner[..end].replace("\"\"", "\""), &inner[end + 1..]))
}

/// Values in PostgreSQL's text form.
fn as_texts(values: &ArrayRef) -> Result<ArrayRef> {
    if *values.data_type() == Utf8View {
        return Ok(Arc::clone(values));
    }
    let zone = ancho_core::calendar::instants::zone_of(values.data_type());
    let pg_type = PgType::of_type(values.data_type());
    let encoder = Encoder::new(values, pg_type, Format::Text, zone.as_deref())?;
    text_column(values.len(), &mut |row| {
        if encoder.is_null(row) {
            return Ok(None);
        }
        let mut bytes = Vec::new();
        encoder.write(row, &mut bytes)?;
        Ok(Some(Cow::Owned(String::from_utf8_lossy(&bytes).into_owned())))
    })
}

fn format(arguments: &[ArrayRef], rows: usize, takes_braces: bool) -> Result<ArrayRef> {
    let templates = texts(&arguments[0])?.iter();
    let has_braces: Vec<bool> = templates.map(|text| takes_braces && text.is_some_and(braces::is_template)).collect();
    let convert = |for_braces: bool, as_texts: fn(&ArrayRef) -> Result<ArrayRef>| -> Result<Vec<ArrayRef>> {
        if has_braces.contains(&for_braces) { arguments.iter().map(as_texts).collect() } else { Ok(Vec::new()) }
    };
    let (for_percent, for_braces) = (convert(false, as_texts)?, convert(true, braces::as_texts)?);
    written_column(rows, &mut |row, out| {
        let columns = if has_braces[row] { &for_braces } else { &for_percent };
        let values = columns.iter().map(|column| texts(column).map(|column| text_at(column, row)));
        let values = values.collect::<Result<Vec<_>>>()?;
        let Some(rest) = values[0] else { return Ok(false) };
        if has_braces[row] {
            return braces::write(rest, &values[1..], out);
        }
        Formatter { rest, values, last: 0 }.write(out).map(|()| true)
    })
}

/// `format(template, VARIADIC values)`. A NULL array has no values.
fn spread_format(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let templates = texts(&arguments[0])?;
    written_column(rows, &mut |row, out| {
        let Some(rest) = text_at(templates, row) else { return Ok(false) };
        let mut values = vec![Some(rest)];
        values.extend(Row::new(arguments, row).map(|own| own.texts(1)).unwrap_or_default());
        Formatter { rest, values, last: 0 }.write(out).map(|()| true)
    })
}

struct Formatter<'a> {
    rest: &'a str,
    /// The format is the first.
    values: Vec<Option<&'a str>>,
    last: usize,
}

impl<'a> Formatter<'a> {
    fn write(mut self, out: &mut String) -> Result<()> {
        while let Some((before, after)) = self.rest.split_once('%') {
            out.push_str(before);
            self.rest = after;
            if self.takes('%') { out.push('%') } else { self.write_value(out)? }
        }
        out.push_str(self.rest);
        Ok(())
    }

    /// Reads `[position$][-][width]type`.
    fn write_value(&mut self, out: &mut String) -> Result<()> {
        let (position, is_left) = (self.position(), self.takes('-'));
        let width = match self.takes('*') {
            true => {
                let position = self.position();
                self.value(position)?
            }
            false => Some(self.digits()).filter(|digits| !digits.is_empty()),
        };
        let width = width.unwrap_or("0").trim().parse::<i32>();
        let width = width.map_err(|_| bad_argument("a width in format must be a 32-bit integer".to_owned()))?;
        let text = match ['s', 'I', 'L'].into_iter().find(|kind| self.takes(*kind)) {
            Some('s') => self.value(position)?.unwrap_or_default().to_owned(),
            Some('L') => self.value(position)?.map_or_else(|| "NULL".to_owned(), literal),
            Some(_) => {
                quote_ident(self.value(position)?.ok_or_else(|| bad_argument("%I cannot format NULL".to_owned()))?)
            }
            None => return Err(bad_argument("format takes the specifiers %s, %I, %L and %%".to_owned())),
        };
        let padding = (width.unsigned_abs() as usize).saturating_sub(text.chars().count());
        memory::check("format", (out.len() + text.len() + padding) as u64, 1)?;
        let before = if is_left || width < 0 { 0 } else { padding };
        out.extend(repeat_n(' ', before).chain(text.chars()).chain(repeat_n(' ', padding - before)));
        Ok(())
    }

    fn takes(&mut self, letter: char) -> bool {
        let Some(rest) = self.rest.strip_prefix(letter) else { return false };
        self.rest = rest;
        true
    }

    fn digits(&mut self) -> &'a str {
        let (digits, rest) = self.rest.split_at(self.rest.bytes().take_while(u8::is_ascii_digit).count());
        self.rest = rest;
        digits
    }

    fn position(&mut self) -> Option<usize> {
        let start = self.rest;
        let position = self.digits().parse::<usize>().ok().filter(|_| self.takes('$'));
        if position.is_none() {
            self.rest = start;
        }
        position
    }

    fn value(&mut self, position: Option<usize>) -> Result<Option<&'a str>> {
        self.last = position.unwrap_or(self.last + 1);
        let value = self.values.get(self.last).copied().filter(|_| self.last > 0);
        value.ok_or_else(|| bad_argument(format!("format has no argument {}", self.last)))
    }
}
