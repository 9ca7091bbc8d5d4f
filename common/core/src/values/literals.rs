//! Reads the text forms of arrays and binary strings: `{a,"b c",NULL}`, `[1, 2]` and `\x4142`.
//!
//! Arrow's casts take such a string for one element, or for its own bytes.
use std::{iter::Peekable, str::Chars, sync::Arc};

use arrow::{
    array::{Array, ArrayRef, AsArray, LargeBinaryBuilder, ListArray, StringArray, new_null_array},
    buffer::{NullBuffer, OffsetBuffer},
    compute::{CastOptions, cast_with_options, concat},
    datatypes::{DataType, Field},
};

use crate::{
    runtime::error::{Condition, Error, Result},
    values::{
        convert::{quoted, type_name},
        limits::memory,
        schema::item_of,
    },
};

const MAX_DIMENSIONS: usize = 32;
/// What a parsed element takes besides its characters.
const ELEMENT_BYTES: u64 = 32;

/// A part of an array literal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Element {
    Null,
    Text(String),
    Array(Vec<Element>),
}

/// The spelling that Arrow reads of a value of a type, if it is another one.
pub type Respell = fn(&str, &DataType) -> Option<String>;

/// Whether [`read`] reads values of this type.
#[must_use]
pub fn has_text_form(data_type: &DataType) -> bool {
    data_type.is_binary() || item_of(data_type).is_some()
}

/// Strings as values of a list or binary type.
///
/// # Errors
/// A string is malformed or an element does not fit, unless `lenient` makes NULL of it.
pub fn read(strings: &ArrayRef, to: &DataType, lenient: bool, respell: Respell) -> Result<ArrayRef> {
    let strings = cast(strings, &DataType::Utf8View)?;
    let strings = strings.as_string_view();
    if to.is_binary() {
        let mut values = LargeBinaryBuilder::new();
        for text in strings {
            values.append_option(forgiven(text.map(bytes), lenient)?);
        }
        return cast(&values.finish(), to);
    }
    let mut rows = vec![new_null_array(to, 0)];
    let mut size = 0;
    for text in strings {
        size += text.map_or(0, parsed_size);
        memory::check("a cast to an array", size, strings.len())?;
        let row = forgiven(text.map(|text| list(text, to, respell)), lenient)?;
        rows.push(row.unwrap_or_else(|| new_null_array(to, 1)));
    }
    Ok(concat(&rows.iter().map(|row| row.as_ref()).collect::<Vec<&dyn Array>>())?)
}

fn forgiven<T>(value: Option<Result<T>>, lenient: bool) -> Result<Option<T>> {
    if lenient { Ok(value.and_then(|value| value.ok())) } else { value.transpose() }
}

fn cast(values: &dyn Array, to: &DataType) -> Result<ArrayRef> {
    Ok(cast_with_options(values, to, &CastOptions { safe: false, ..CastOptions::default() })?)
}

fn bad(message: String) -> Error {
    Error::invalid(message).with(Condition::BadCast)
}

/// PostgreSQL's hexadecimal and escape formats, and DuckDB's `\x41\x42`. Any other backslash is itself.
fn bytes(text: &str) -> Result<Vec<u8>> {
    let malformed = || bad(format!("{} is not a BYTEA: write two hexadecimal digits per byte", quoted(text)));
    let mut bytes = Vec::with_capacity(text.len());
    if let Some(digits) = text.strip_prefix("\\x").filter(|digits| !digits.contains('\\')) {
        for pairs in digits.split_ascii_whitespace() {
            bytes.extend(hex::decode(pairs).map_err(|_| malformed())?);
        }
        return Ok(bytes);
    }
    let mut rest = text.as_bytes();
    loop {
        let (byte, length) = match *rest {
            [] => return Ok(bytes),
            [b'\\', b'\\', ..] => (b'\\', 2),
            [b'\\', a @ b'0'..=b'3', b @ b'0'..=b'7', c @ b'0'..=b'7', ..] => {
                ((a - b'0') * 64 + (b - b'0') * 8 + (c - b'0'), 4)
            }
            [b'\\', b'x', a, b, ..] => hex::decode([a, b]).map_or((b'\\', 1), |byte| (byte[0], 4)),
            [byte, ..] => (byte, 1),
        };
        bytes.push(byte);
        rest = &rest[length..];
    }
}

/// One list. A string without braces or brackets is its only element.
fn list(text: &str, to: &DataType, respell: Respell) -> Result<ArrayRef> {
    if !text.trim_start().starts_with(['{', '[']) {
        return cast(&StringArray::from(vec![text]), to);
    }
    column(vec![Element::Array(elements(text)?)], to, respell)
}

fn column(values: Vec<Element>, to: &DataType, respell: Respell) -> Result<ArrayRef> {
    let mismatch = |found: &str| bad(format!("an array literal has {found} where {} is expected", type_name(to)));
    let Some(item) = item_of(to).map(|item| item.data_type()) else {
        let text = |value: Element| match value {
            Element::Null => Ok(None),
            Element::Text(text) => Ok(Some(respell(&text, to).unwrap_or(text))),
            Element::Array(_) => Err(mismatch("another array")),
        };
        let texts: ArrayRef = Arc::new(values.into_iter().map(text).collect::<Result<StringArray>>()?);
        return if to.is_binary() {
            read(&texts, to, false, respell)
        } else {
            Ok(ancho_types::infinity::cast(&texts, to)?)
        };
    };
    let valid: NullBuffer = values.iter().map(|value| *value != Element::Null).collect();
    let (mut lengths, mut items) = (Vec::new(), Vec::new());
    for value in values {
        let inner = match value {
            Element::Null => Vec::new(),
            Element::Array(inner) => inner,
            Element::Text(text) => return Err(mismatch(&quoted(&text))),
        };
        lengths.push(inner.len());
        items.extend(inner);
    }
    let items = if items.is_empty() { new_null_array(item, 0) } else { column(items, item, respell)? };
    let field = Arc::new(Field::new_list_field(item.clone(), true));
    cast(&ListArray::try_new(field, OffsetBuffer::from_lengths(lengths), items, Some(valid))?, to)
}

fn parsed_size(text: &str) -> u64 {
    text.bytes().filter(|byte| b",{[".contains(byte)).count() as u64 * ELEMENT_BYTES
}

/// The elements of an array literal.
///
/// # Errors
/// It is malformed, or beyond the limit on the size of a value.
pub fn elements(text: &str) -> Result<Vec<Element>> {
    memory::check("an array literal", parsed_size(text), 1)?;
    let (open, close) = if text.trim_start().starts_with('[') { ('[', ']') } else { ('{', '}') };
    let mut parser = Parser { rest: text.chars().peekable(), open, close };
    let why = match parser.element(0) {
        Ok(Element::Array(elements)) if parser.peek().is_none() => return Ok(elements),
        Ok(_) => "it has text outside of its braces",
        Err(why) => why,
    };
    Err(bad(format!("malformed array literal {}: {why}", quoted(text))))
}

/// The error says what is wrong.
type Parsed<T> = std::result::Result<T, &'static str>;

struct Parser<'a> {
    rest: Peekable<Chars<'a>>,
    open: char,
    close: char,
}

impl Parser<'_> {
    /// The next character that is no space.
    fn peek(&mut self) -> Option<char> {
        while self.rest.next_if(char::is_ascii_whitespace).is_some() {}
        self.rest.peek().copied()
    }

    fn skip(&mut self, wanted: char) -> bool {
        self.peek() == Some(wanted) && self.rest.next().is_some()
    }

    fn character(&mut self) -> Parsed<char> {
        self.rest.next().ok_or("it is not closed")
    }

    fn element(&mut self, depth: usize) -> Parsed<Element> {
        if self.skip(self.open) {
            self.array(depth + 1)
        } else if self.skip('"') {
            self.in_quotes('"')
        } else if self.open == '[' && self.skip('\'') {
            self.in_quotes('\'')
        } else {
            self.bare()
        }
    }

    fn array(&mut self, depth: usize) -> Parsed<Element> {
        if depth > MAX_DIMENSIONS {
            return Err("it has more than 32 dimensions");
        }
        let mut elements = Vec::new();
        while !self.skip(self.close) {
            if !elements.is_empty() && self.character()? != ',' {
                return Err("a comma is missing");
            }
            elements.push(self.element(depth)?);
        }
        Ok(Element::Array(elements))
    }

    fn in_quotes(&mut self, quote: char) -> Parsed<Element> {
        let mut text = String::new();
        loop {
            match self.character()? {
                '\\' => text.push(self.character()?),
                end if end == quote => return Ok(Element::Text(text)),
                other => text.push(other),
            }
        }
    }

    fn bare(&mut self) -> Parsed<Element> {
        let ends = [',', '"', self.open, self.close];
        let (mut text, mut length, mut has_escape) = (String::new(), 0, false);
        while let Some(next) = self.rest.next_if(|next| !ends.contains(next)) {
            has_escape |= next == '\\';
            text.push(if next == '\\' { self.character()? } else { next });
            if !next.is_ascii_whitespace() {
                length = text.len();
            }
        }
        text.truncate(length);
        if text.is_empty() {
            return Err("an element is missing");
        }
        Ok(if !has_escape && text.eq_ignore_ascii_case("null") { Element::Null } else { Element::Text(text) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn malformed_arrays_say_why() {
        for (text, why) in [
            ("{a,b", "it is not closed"),
            ("{\"a}", "it is not closed"),
            ("{a\\", "it is not closed"),
            ("{a,}", "an element is missing"),
            ("{,a}", "an element is missing"),
            ("{\"a\"b}", "a comma is missing"),
            ("{a}b", "outside of its braces"),
            ("[1:2]={1,2}", "outside of its braces"),
            ("{".repeat(10_000).as_str(), "more than 32 dimensions"),
        ] {
            let error = elements(text).unwrap_err();
            assert!(error.has_condition(Condition::BadCast) && error.message.ends_with(why), "{error}");
        }
    }

    #[test]
    fn a_backslash_that_escapes_nothing_is_kept() {
        for text in [r"C:\dir\xyz", r"\9", "é\\"] {
            assert_eq!(bytes(text).unwrap(), text.as_bytes());
        }
    }
}
