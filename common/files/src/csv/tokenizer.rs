//! Splits records into fields, which refer to the text instead of copying it.
use super::syntax::Syntax;
use crate::text::{Fault, MAX_COLUMNS, next_line};

/// Where the value of a field is. Chunks are far smaller than 4 GiB.
#[derive(Debug, Clone, Copy)]
pub(super) struct Span {
    start: u32,
    end: u32,
    pub kind: Kind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Quoted,
    /// Quoted, and found in [`Fields::unescaped`].
    Unescaped,
    /// A short row lacks it.
    Missing,
}

impl Span {
    pub const MISSING: Self = Self { start: 0, end: 0, kind: Kind::Missing };

    #[inline]
    fn new(start: usize, end: usize, kind: Kind) -> Self {
        Self { start: start as u32, end: end as u32, kind }
    }

    #[inline]
    pub fn range(self) -> std::ops::Range<usize> {
        self.start as usize..self.end as usize
    }

    /// Not even `""`.
    pub fn is_absent(self) -> bool {
        self.start == self.end && matches!(self.kind, Kind::Plain | Kind::Missing)
    }
}

/// The fields of some records, one after the other.
#[derive(Debug, Default)]
pub(super) struct Fields {
    pub spans: Vec<Span>,
    pub unescaped: Vec<u8>,
}

impl Fields {
    pub fn clear(&mut self) {
        self.spans.clear();
        self.unescaped.clear();
    }
}

pub(super) struct Tokenizer<'a> {
    syntax: Syntax,
    bytes: &'a [u8],
    /// No bytes follow.
    last: bool,
    /// Where the next line starts.
    pub position: usize,
    /// A delimiter lacked the space that [`Syntax::spaced`] expects.
    pub unspaced: bool,
    /// A bit for each delimiter and line break in the 64 bytes from `block`.
    stops: u64,
    block: usize,
}

impl<'a> Tokenizer<'a> {
    pub fn new(syntax: Syntax, bytes: &'a [u8], last: bool) -> Self {
        Self { syntax, bytes, last, position: 0, unspaced: false, stops: stops(bytes, syntax.delimiter), block: 0 }
    }

    /// Appends the fields of the next record and returns where it starts. `None` if no whole record is left.
    pub fn record(&mut self, fields: &mut Fields) -> Result<Option<usize>, Fault> {
        let (syntax, bytes) = (self.syntax, self.bytes);
        while self.position < bytes.len() {
            let Some(next) = syntax.skipped_line(bytes, self.position, self.last) else { break };
            self.position = next;
        }
        let start = self.position;
        if start == bytes.len() || Some(bytes[start]) == syntax.comment {
            return Ok(None);
        }
        let mut at = start;
        for _ in 0..MAX_COLUMNS {
            if bytes.get(at) == Some(&syntax.quote) {
                let Some(quoted) = syntax.quoted(bytes, at, self.last)? else { return Ok(None) };
                if quoted.escaped {
                    let from = fields.unescaped.len();
                    syntax.unescape(&bytes[at + 1..quoted.close], &mut fields.unescaped);
                    fields.spans.push(Span::new(from, fields.unescaped.len(), Kind::Unescaped));
                } else {
                    fields.spans.push(Span::new(at + 1, quoted.close, Kind::Quoted));
                }
                at = quoted.close + 1;
            } else {
                let end = self.next_stop(at);
                fields.spans.push(Span::new(at, end, Kind::Plain));
                at = end;
            }
            if bytes.get(at) != Some(&syntax.delimiter) {
                let Some(next) = next_line(bytes, at, self.last) else { return Ok(None) };
                self.position = next;
                return Ok(Some(start));
            }
            at += 1;
            if syntax.spaced {
                match bytes.get(at) {
                    Some(b' ') => at += 1,
                    None | Some(b'\n' | b'\r') => {}
                    Some(_) => self.unspaced = true,
                }
            }
        }
        Err(Fault::new(start, format!("the row has more fields than the limit of {MAX_COLUMNS} columns")))
    }

    /// The next delimiter or line break, or the end. Fields are too short for a search each.
    #[inline]
    fn next_stop(&mut self, mut from: usize) -> usize {
        loop {
            if from.wrapping_sub(self.block) >= 64 {
                if from >= self.bytes.len() {
                    return self.bytes.len();
                }
                (self.block, self.stops) = (from, stops(&self.bytes[from..], self.syntax.delimiter));
            }
            let ahead = self.stops >> (from - self.block);
            if ahead != 0 {
                return from + ahead.trailing_zeros() as usize;
            }
            from = self.block + 64;
        }
    }
}

/// A bit for each delimiter and line break among the first 64 bytes, written so that the compiler vectorizes it.
#[inline]
fn stops(bytes: &[u8], delimiter: u8) -> u64 {
    let is_stop = |byte: u8| u8::from((byte == delimiter) | (byte == b'\n') | (byte == b'\r'));
    let Some(block) = bytes.first_chunk::<64>() else {
        return bytes.iter().rev().fold(0, |bits, byte| (bits << 1) | u64::from(is_stop(*byte)));
    };
    let mut flags = [0_u8; 64];
    for (flag, byte) in flags.iter_mut().zip(block) {
        *flag = is_stop(*byte);
    }
    // The product gathers the lowest bits of eight bytes in its highest byte.
    let gather = |eight: &[u8; 8]| u64::from_le_bytes(*eight).wrapping_mul(0x0102_0408_1020_4080) >> 56;
    flags.as_chunks::<8>().0.iter().rev().fold(0, |bits, eight| (bits << 8) | gather(eight))
}
