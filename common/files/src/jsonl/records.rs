//! Finds the records of a file: its lines, objects over several lines, or the objects of one top-level array.
use std::ops::Range;

use crate::text::{Cut, Cutter, Fault, line_end};

#[derive(Clone)]
pub(super) struct Records {
    /// `None` for JSON Lines.
    array: Option<Expect>,
    /// The records of the last cut.
    pub found: Vec<Range<usize>>,
}

/// What comes next in a top-level array.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expect {
    Open,
    ObjectOrClose,
    Object,
    CommaOrClose,
    Nothing,
    /// Objects follow each other without an array.
    ObjectOrEnd,
}

impl Records {
    pub fn new(is_array: bool, is_multiline: bool) -> Self {
        Self {
            array: is_array.then_some(Expect::Open).or(is_multiline.then_some(Expect::ObjectOrEnd)),
            found: Vec::new(),
        }
    }

    fn lines(&mut self, bytes: &[u8], last: bool, max_rows: usize) -> usize {
        let mut at = 0;
        while at < bytes.len() && self.found.len() < max_rows {
            let Some((end, next)) = line_end(bytes, at, last) else { break };
            if !bytes[at..end].trim_ascii_start().is_empty() {
                self.found.push(at..end);
            }
            at = next;
        }
        at
    }

    fn items(&mut self, mut expect: Expect, bytes: &[u8], last: bool, max_rows: usize) -> Result<usize, Fault> {
        let (what, after_object, end) = match expect {
            Expect::ObjectOrEnd => ("object", expect, expect),
            _ => ("array", Expect::CommaOrClose, Expect::Nothing),
        };
        let cut_off = |at: usize| Fault::new(at, format!("the file ends inside the JSON {what}; is it complete?"));
        let mut at = 0;
        while self.found.len() < max_rows {
            let mut len = 1;
            expect = match (expect, &bytes[at..]) {
                (_, []) if last && expect != end => return Err(cut_off(at)),
                (_, []) => break,
                // A chunk must not end inside a CRLF.
                (_, [b'\r']) if !last => break,
                (_, [b' ' | b'\t' | b'\n' | b'\r', ..]) => expect,
                (Expect::Open, [b'[', ..]) => Expect::ObjectOrClose,
                (Expect::ObjectOrClose | Expect::CommaOrClose, [b']', ..]) => Expect::Nothing,
                (Expect::CommaOrClose, [b',', ..]) => Expect::Object,
                (Expect::ObjectOrClose | Expect::Object | Expect::ObjectOrEnd, rest @ [b'{', ..]) => {
                    match object_len(rest) {
                        Some(found) => len = found,
                        None if last => return Err(cut_off(at)),
                        None => break,
                    }
                    self.found.push(at..at + len);
                    after_object
                }
                (Expect::CommaOrClose, _) => return Err(Fault::new(at, "invalid JSON: expected `,` or `]`")),
                (Expect::Nothing, _) => return Err(Fault::new(at, "text follows the end of the JSON array")),
                _ => return Err(Fault::new(at, "expected a JSON object, as each row must be one")),
            };
            at += len;
        }
        self.array = Some(expect);
        Ok(at)
    }
}

impl Cutter for Records {
    const ADVICE: &'static str = "the file must have one JSON object per line, or be one array of objects";

    fn cut(&mut self, bytes: &[u8], last: bool, max_rows: usize) -> Result<Cut, Fault> {
        self.found.clear();
        let len = match self.array {
            None => self.lines(bytes, last, max_rows),
            Some(expect) => self.items(expect, bytes, last, max_rows)?,
        };
        Ok(Cut { len, rows: self.found.len() })
    }
}

/// Whether the first object with keys goes on in the next line, which is then no object of its own.
pub(super) fn is_multiline(head: &[u8]) -> bool {
    let lines = head.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii);
    let mut lines = lines.filter(|line| !matches!(*line, [] | [b'{', b'}']));
    let (Some(first), Some(second)) = (lines.next(), lines.next()) else { return false };
    let expects_value = matches!(first.last(), Some(b'[' | b':' | b','));
    first.starts_with(b"{") && object_len(first).is_none() && (expects_value || !second.starts_with(b"{"))
}

/// The length of the object that `bytes` begin with, if it ends in them. The parser checks its content later.
fn object_len(bytes: &[u8]) -> Option<usize> {
    let (mut at, mut depth) = (0, 0_usize);
    loop {
        at += memchr::memchr3(b'{', b'}', b'"', &bytes[at..])? + 1;
        match bytes[at - 1] {
            b'{' => depth += 1,
            b'}' if depth <= 1 => return Some(at),
            b'}' => depth -= 1,
            _ => loop {
                at += memchr::memchr2(b'"', b'\\', bytes.get(at..)?)? + 1;
                if bytes[at - 1] == b'"' {
                    break;
                }
                at += 1;
            },
        }
    }
}
