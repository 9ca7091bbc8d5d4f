//! Finds the rows and fields in the data of `COPY`.
use std::borrow::Cow;

use ancho_core::{
    error::{Condition, Error, Result},
    postgres::{Value, binary::take},
};
use memchr::{memchr2, memchr3};

use super::options::{Layout, Options};

pub(super) const SIGNATURE: &[u8; 11] = b"PGCOPY\n\xff\r\n\0";

#[cold]
pub(super) fn malformed(message: impl Into<String>) -> Error {
    Error::invalid(message).with(Condition::BadCopyData)
}

/// The search for the end of a line, which goes on when more data has come.
#[derive(Debug, Default)]
pub(super) struct LineSearch {
    at: usize,
    in_quotes: bool,
    /// Line breaks inside of quotes.
    pub(super) breaks: u64,
}

impl LineSearch {
    /// The position of the line feed that ends the first row.
    #[inline]
    pub(super) fn find(&mut self, data: &[u8], options: &Options) -> Option<usize> {
        let is_csv = options.layout == Layout::Csv;
        let (quote, escape) = if is_csv { (options.quote, options.escape) } else { (b'\\', b'\\') };
        while let Some(distance) = memchr3(b'\n', quote, escape, data.get(self.at..)?) {
            self.at += distance + 1;
            match data[self.at - 1] {
                b'\n' if self.in_quotes => self.breaks += 1,
                b'\n' => return Some(self.at - 1),
                byte if is_csv && byte == quote => self.in_quotes = !self.in_quotes,
                _ => self.at += usize::from(!is_csv || self.in_quotes),
            }
        }
        self.at = data.len();
        None
    }
}

/// A field of a line.
pub(super) struct Cell<'a> {
    /// With its quotes and escapes.
    pub(super) raw: &'a [u8],
    pub(super) value: Cow<'a, [u8]>,
    /// What follows its delimiter, unless it is the last.
    pub(super) rest: Option<&'a [u8]>,
}

/// The first field of a line.
#[inline]
pub(super) fn cell<'a>(line: &'a [u8], options: &Options) -> Result<Cell<'a>> {
    let is_csv = options.layout == Layout::Csv;
    let special = if is_csv { options.quote } else { b'\\' };
    let (value, end) = match line {
        [first, rest @ ..] if is_csv && *first == special => match memchr2(special, options.escape, rest) {
            Some(length) if rest[length] == special => (&rest[..length], length + 2),
            _ => return escaped_cell(line, options),
        },
        [b'\\', b'N', ..] if !is_csv => (&line[1..2], 2),
        _ => {
            let end = memchr3(options.delimiter, special, b'\r', line).unwrap_or(line.len());
            (&line[..end], end)
        }
    };
    let rest = match &line[end..] {
        [] | [b'\r'] => None,
        [byte, rest @ ..] if *byte == options.delimiter => Some(rest),
        _ => return escaped_cell(line, options),
    };
    Ok(Cell { raw: &line[..end], value: Cow::Borrowed(value), rest })
}

/// The same for a value that is not a slice of the line.
#[cold]
fn escaped_cell<'a>(line: &'a [u8], options: &Options) -> Result<Cell<'a>> {
    let is_csv = options.layout == Layout::Csv;
    let special = if is_csv { options.quote } else { b'\\' };
    let (mut at, mut value) = (0, Vec::new());
    loop {
        let end = memchr3(options.delimiter, special, b'\r', &line[at..]).map_or(line.len(), |distance| at + distance);
        let rest = match &line[end..] {
            [] | [b'\r'] => None,
            [b'\r', ..] => return Err(malformed("a carriage return in a value must be escaped, or quoted in CSV")),
            [byte, rest @ ..] if *byte == options.delimiter => Some(rest),
            [_, rest @ ..] => {
                value.extend_from_slice(&line[at..end]);
                at = end + 1 + if is_csv { unquote(rest, options, &mut value)? } else { unescape(rest, &mut value) };
                continue;
            }
        };
        value.extend_from_slice(&line[at..end]);
        return Ok(Cell { raw: &line[..end], value: Cow::Owned(value), rest });
    }
}

/// Reads what follows a backslash, and returns its length.
fn unescape(rest: &[u8], value: &mut Vec<u8>) -> usize {
    let number = |skipped: usize, most: usize, radix: u32| {
        let digits = rest[skipped..].iter().take(most).map_while(|byte| char::from(*byte).to_digit(radix));
        digits.fold((0_u8, skipped), |(byte, length), digit| ((u32::from(byte) * radix + digit) as u8, length + 1))
    };
    let (byte, length) = match rest {
        [] => return 0,
        [b'0'..=b'7', ..] => number(0, 3, 8),
        [b'x', digit, ..] if digit.is_ascii_hexdigit() => number(1, 2, 16),
        [other, ..] => (CONTROLS.iter().position(|letter| letter == other).map_or(*other, |at| 8 + at as u8), 1),
    };
    value.push(byte);
    length
}

/// The letters that stand for the bytes 8 to 13.
pub(super) const CONTROLS: &[u8; 6] = b"btnvfr";

/// Reads what follows an opening quote, and returns its length with the closing one.
fn unquote(rest: &[u8], options: &Options, value: &mut Vec<u8>) -> Result<usize> {
    let (quote, escape, mut at) = (options.quote, options.escape, 0);
    loop {
        let end = at + memchr2(quote, escape, &rest[at..]).ok_or_else(|| malformed("a quoted value is not closed"))?;
        value.extend_from_slice(&rest[at..end]);
        let is_escape = rest[end] == escape && rest.get(end + 1).is_some_and(|next| [quote, escape].contains(next));
        if !is_escape && rest[end] == quote {
            return Ok(end + 1);
        }
        at = end + 1 + usize::from(is_escape);
        value.push(rest[at - 1]);
    }
}

/// What follows the header of the binary format; `None` if that is incomplete.
pub(super) fn after_header(mut data: &[u8]) -> Result<Option<&[u8]>> {
    let (Ok(signature), Ok(flags), Ok(extension)) = (take::<11>(&mut data), take::<4>(&mut data), take::<4>(&mut data))
    else {
        return Ok(None);
    };
    if &signature != SIGNATURE || u32::from_be_bytes(flags) >> 16 != 0 {
        return Err(malformed("the data does not begin with the header of the binary format"));
    }
    Ok(data.get(u32::from_be_bytes(extension) as usize..))
}

/// Takes a field of the binary format off the front; `None` if it is incomplete.
#[inline]
pub(super) fn binary_cell<'a>(data: &mut &'a [u8]) -> Result<Option<Value<'a>>> {
    match take(data).map(i32::from_be_bytes) {
        Err(_) => Ok(None),
        Ok(-1) => Ok(Some(None)),
        Ok(length @ 0..) => Ok(data.split_off(..length as usize).map(|value| Some(Cow::Borrowed(value)))),
        Ok(_) => Err(malformed("a value has a negative length")),
    }
}
