//! Finds the records of a file: its lines, or the values at a path of its documents.
use std::ops::Range;

use ancho_core::source::json_path::JsonPath;

use super::walk::{Piece, Walk, value_len};
use crate::text::{Cut, Cutter, Fault, line_end};

#[derive(Clone)]
pub(super) struct Records {
    /// `None` for JSON Lines.
    walk: Option<Walk>,
    /// The next record names the columns, and is left out.
    awaits_header: bool,
    /// The records of the last cut.
    pub found: Vec<Range<usize>>,
}

impl Records {
    /// Without a path, each line is a record.
    pub fn new(path: Option<JsonPath>, has_header: bool) -> Self {
        Self { walk: path.map(Walk::new), awaits_header: has_header, found: Vec::new() }
    }

    /// Whether the path has led to a value so far.
    pub fn has_arrived(&self) -> bool {
        self.walk.as_ref().is_some_and(|walk| walk.has_arrived)
    }

    fn add(&mut self, record: Range<usize>) {
        if !std::mem::take(&mut self.awaits_header) {
            self.found.push(record);
        }
    }
}

impl Cutter for Records {
    const ADVICE: &'static str = "the file must have one JSON object per line, or an array of objects";

    fn cut(&mut self, bytes: &[u8], last: bool, max_rows: usize) -> Result<Cut, Fault> {
        self.found.clear();
        let mut at = 0;
        while self.found.len() < max_rows {
            let Some(walk) = &mut self.walk else {
                let Some((end, next)) = line_end(bytes, at, last).filter(|_| at < bytes.len()) else { break };
                if !bytes[at..end].trim_ascii_start().is_empty() {
                    self.add(at..end);
                }
                at = next;
                continue;
            };
            match walk.next(&bytes[at..], last).map_err(|message| Fault::new(at, message))? {
                Some(Piece::Row(len)) => {
                    self.add(at..at + len);
                    at += len;
                }
                Some(Piece::Other(len)) => at += len,
                None => break,
            }
        }
        Ok(Cut { len: at, rows: self.found.len() })
    }
}

/// Whether each line of a file with this start is a record. Otherwise it has arrays of them, or objects over several lines.
pub(super) fn are_lines(head: &[u8]) -> bool {
    let lines = head.split(|byte| matches!(byte, b'\n' | b'\r')).map(<[u8]>::trim_ascii);
    let mut lines = lines.filter(|line| !matches!(*line, [] | [b'{', b'}']));
    let (first, second) = (lines.next().unwrap_or_default(), lines.next().unwrap_or_default());
    let is_whole = value_len(first, false).is_some();
    if let Some(items) = head.trim_ascii_start().strip_prefix(b"[") {
        return is_whole && second.starts_with(b"[") && !matches!(items.trim_ascii_start(), [b'{' | b']', ..]);
    }
    let expects_value = matches!(first.last(), Some(b'[' | b':' | b','));
    second.is_empty() || !first.starts_with(b"{") || is_whole || (!expects_value && second.starts_with(b"{"))
}
