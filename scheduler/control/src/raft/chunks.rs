//! Cutting an encoded snapshot into chunks, and putting received chunks together.
use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use super::error::{Error, Result};

/// Small enough for one message, and for one write between two appends.
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// Largest encoded snapshot that a follower accepts.
pub(super) const MAX_SNAPSHOT_BYTES: u64 = 16 << 30;

/// A part of an encoded [`SnapshotMessage`](super::wire::SnapshotMessage).
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Chunk<'a> {
    /// The same for all chunks of one attempt.
    pub(super) transfer: String,
    pub(super) offset: usize,
    /// Bytes of all chunks together.
    pub(super) total: usize,
    pub(super) text: Cow<'a, str>,
}

/// Splits `text` at character boundaries.
pub(super) fn split(mut text: &str) -> Vec<&str> {
    let mut chunks = Vec::new();
    while !text.is_empty() {
        let mut end = text.len().min(CHUNK_BYTES);
        while !text.is_char_boundary(end) {
            end -= 1;
        }
        let (chunk, rest) = text.split_at(end);
        chunks.push(chunk);
        text = rest;
    }
    chunks
}

/// The snapshot that is being received. A new transfer replaces an unfinished one.
#[derive(Debug, Default)]
pub(super) struct Assembly {
    transfer: String,
    text: String,
}

impl Assembly {
    /// Adds a chunk, and returns the whole text after the last one.
    pub(super) fn push(&mut self, chunk: &Chunk<'_>) -> Result<Option<String>> {
        if chunk.total as u64 > MAX_SNAPSHOT_BYTES {
            return Err(Error::Refused(format!(
                "a snapshot of {} bytes exceeds the limit of {MAX_SNAPSHOT_BYTES}: drop tables or partitions",
                chunk.total
            )));
        }
        if chunk.offset == 0 {
            *self = Self { transfer: chunk.transfer.clone(), text: String::new() };
        }
        if chunk.transfer != self.transfer || chunk.offset != self.text.len() {
            return Err(Error::Unavailable("a snapshot chunk is out of order: send the snapshot again".into()));
        }
        self.text.push_str(&chunk.text);
        Ok((self.text.len() >= chunk.total).then(|| std::mem::take(self).text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_are_assembled_in_order_or_rejected() {
        let text = "€".repeat(CHUNK_BYTES / 2);
        let parts = split(&text);
        assert_eq!(parts.len(), 2);
        let chunk = |transfer: &str, n: usize| Chunk {
            transfer: transfer.to_owned(),
            offset: n * parts[0].len(),
            total: text.len(),
            text: parts[n].into(),
        };
        let mut assembly = Assembly::default();
        assert!(assembly.push(&chunk("a", 1)).is_err(), "the receiver restarted");
        assert_eq!(assembly.push(&chunk("a", 0)).expect("first"), None);
        assert_eq!(assembly.push(&chunk("b", 0)).expect("a new transfer"), None);
        assert!(assembly.push(&chunk("a", 1)).is_err(), "superseded");
        assert_eq!(assembly.push(&chunk("b", 1)).expect("last").as_ref(), Some(&text));
        assert!(assembly.push(&Chunk { total: usize::MAX, ..chunk("c", 0) }).is_err());
    }
}
