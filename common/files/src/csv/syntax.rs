//! The grammar of a CSV file, and the cheap pass that finds where records end without splitting them into fields.
use ancho_core::parameters::{CSV_DELIMITER, CSV_ESCAPE, CSV_QUOTE};
use memchr::{memchr, memchr2, memchr3};
use serde::{Deserialize, Serialize};

use crate::text::{Cut, Cutter, Fault, line_end, next_line};

/// All characters are ASCII.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct Syntax {
    pub delimiter: u8,
    pub quote: u8,
    /// Never the quote itself, which can always be doubled.
    pub escape: Option<u8>,
    pub comment: Option<u8>,
    /// A space after a delimiter belongs to the delimiter.
    pub spaced: bool,
    /// Empty lines are skipped. In a file of one column they are NULL.
    pub skip_blank_lines: bool,
    /// Lines of nothing but delimiters are skipped, too.
    pub skip_empty_rows: bool,
    /// Lines that repeat it are skipped, as in files that were concatenated.
    pub header: Option<HeaderLine>,
}

/// Recognizes a line without holding it, so that a [`Syntax`] can be copied.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct HeaderLine {
    first: u8,
    len: usize,
    hash: u64,
}

impl HeaderLine {
    const BOM: &'static [u8] = "\u{feff}".as_bytes();

    /// `line` has no line break at its end.
    pub fn new(line: &[u8]) -> Option<Self> {
        Some(Self { first: *line.first()?, len: line.len(), hash: fnv1a(line) })
    }

    /// If the line at `start` is the header, also after a byte order mark, the start of the next one.
    #[inline]
    fn skip(&self, bytes: &[u8], mut start: usize, last: bool) -> Option<usize> {
        if *bytes.get(start)? != self.first {
            start += bytes[start..].starts_with(Self::BOM).then_some(Self::BOM.len())?;
        }
        let end = start + self.len;
        let line = bytes.get(start..end).filter(|_| matches!(bytes.get(end), None | Some(b'\n' | b'\r')))?;
        if fnv1a(line) == self.hash { next_line(bytes, end, last) } else { None }
    }
}

fn fnv1a(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3))
}

/// A field in quotes.
pub(super) struct Quoted {
    /// Position of the closing quote.
    pub close: usize,
    /// It contains doubled or escaped characters.
    pub escaped: bool,
}

impl Syntax {
    /// If the line at `start` is no record, the start of the next one.
    #[inline]
    pub fn skipped_line(&self, bytes: &[u8], start: usize, last: bool) -> Option<usize> {
        let rest = &bytes[start..];
        if self.comment.is_some() && rest.first().copied() == self.comment {
            return line_end(bytes, start, last).map(|(_, next)| next);
        }
        if !self.skip_blank_lines {
            return None;
        }
        let is_blank = |byte: u8| match byte {
            _ if byte == self.delimiter => self.skip_empty_rows,
            _ => byte == b' ' || byte == b'\t',
        };
        let end = start + rest.iter().position(|byte| !is_blank(*byte)).unwrap_or(rest.len());
        match bytes.get(end) {
            None | Some(b'\n' | b'\r') => next_line(bytes, end, last),
            Some(_) => self.header.as_ref()?.skip(bytes, start, last),
        }
    }

    /// The field whose opening quote is at `open`. `None` if only more bytes can tell.
    #[inline]
    pub fn quoted(&self, bytes: &[u8], open: usize, last: bool) -> Result<Option<Quoted>, Fault> {
        let (mut from, mut escaped) = (open + 1, false);
        loop {
            let rest = bytes.get(from..).unwrap_or_default();
            let found = match self.escape {
                Some(escape) => memchr2(self.quote, escape, rest),
                None => memchr(self.quote, rest),
            };
            let Some(at) = found.map(|found| from + found) else {
                return if last { Err(unclosed(open)) } else { Ok(None) };
            };
            match bytes.get(at + 1).copied() {
                next if bytes[at] != self.quote || next == Some(self.quote) => (from, escaped) = (at + 2, true),
                None if !last => return Ok(None),
                Some(next) if next != self.delimiter && next != b'\n' && next != b'\r' => {
                    return Err(text_after_quote(bytes, open, at));
                }
                _ => return Ok(Some(Quoted { close: at, escaped })),
            }
        }
    }

    /// Appends the value of what stands between quotes. An escape character before an ordinary one is kept.
    pub fn unescape(&self, mut inside: &[u8], value: &mut Vec<u8>) {
        let escape = self.escape.unwrap_or(self.quote);
        while let Some(at) = memchr2(self.quote, escape, inside) {
            let is_pair = inside.get(at + 1).is_some_and(|next| *next == self.quote || *next == escape);
            let kept = at + usize::from(is_pair);
            value.extend_from_slice(&inside[..at]);
            value.push(inside[kept]);
            inside = &inside[kept + 1..];
        }
        value.extend_from_slice(inside);
    }

    /// The position after the record at `start`. `None` if only more bytes can tell.
    pub fn record_end(&self, bytes: &[u8], start: usize, last: bool) -> Result<Option<usize>, Fault> {
        let mut from = start;
        loop {
            let at = memchr3(self.quote, b'\n', b'\r', &bytes[from..]).map_or(bytes.len(), |found| from + found);
            if bytes.get(at) != Some(&self.quote) {
                return Ok(next_line(bytes, at, last));
            }
            let opens_field = match bytes[start..at] {
                [] => true,
                [.., before] if before == self.delimiter => true,
                [.., before, b' '] => self.spaced && before == self.delimiter,
                _ => false,
            };
            from = at + 1;
            if opens_field {
                let Some(quoted) = self.quoted(bytes, at, last)? else { return Ok(None) };
                from = quoted.close + 1;
            }
        }
    }
}

impl Cutter for Syntax {
    const ADVICE: &'static str = "is a closing quote missing?";

    fn cut(&mut self, bytes: &[u8], last: bool, max_rows: usize) -> Result<Cut, Fault> {
        let mut cut = Cut::default();
        while cut.len < bytes.len() && cut.rows < max_rows {
            if let Some(next) = self.skipped_line(bytes, cut.len, last) {
                cut.len = next;
                continue;
            }
            // A comment that is cut off must not be taken for a record.
            if Some(bytes[cut.len]) == self.comment {
                break;
            }
            match self.record_end(bytes, cut.len, last) {
                Ok(Some(next)) => cut = Cut { len: next, rows: cut.rows + 1 },
                Err(fault) if cut.len == 0 => return Err(fault),
                // The records before a fault go first: they may hold an earlier one.
                Ok(None) | Err(_) => break,
            }
        }
        Ok(cut)
    }
}

#[cold]
fn unclosed(open: usize) -> Fault {
    let message = format!(
        "a quote is not closed before the end of the file; if the file is complete, check {CSV_ESCAPE}, or set \
         {CSV_QUOTE} to '' if no value is quoted"
    );
    Fault::new(open, message)
}

#[cold]
fn text_after_quote(bytes: &[u8], open: usize, close: usize) -> Fault {
    let message = if bytes[close - 1] == b'\\' {
        format!("text follows a closing quote; if a backslash escapes quotes in this file, set {CSV_ESCAPE} to it")
    } else if memchr2(b'\n', b'\r', &bytes[open..close]).is_some() {
        format!(
            "a quote opens here, and text follows its closing quote on a later line; close the quote, or set \
             {CSV_QUOTE} to '' if no value is quoted"
        )
    } else {
        format!(
            "text follows a closing quote; double the quotes inside a quoted value, check {CSV_DELIMITER}, or \
             set {CSV_QUOTE} to '' if no value is quoted"
        )
    };
    Fault::new(open, message)
}
