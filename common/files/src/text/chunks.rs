//! Streams a file as UTF-8 in chunks of whole records, and keeps count of its lines.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    object_stores::SourceFile,
    parameters::CSV_ENCODING,
    source::{Compression, ReadOptions},
};
use bytes::{Buf, Bytes, BytesMut};
use encoding_rs::{Encoding, UTF_8};
use futures::{StreamExt, TryStreamExt, stream};
use serde::{Deserialize, Serialize};

use super::{ByteStream, Fault, LineCount, MAX_RECORD_BYTES, compression, encoding, footer, likely_encoding, peek};
use crate::format::Split;

// Tiny in tests, so that small files cross all boundaries.
const CHUNK_BYTES: usize = if cfg!(test) { 16 } else { 4 << 20 };
const SPLIT_BYTES: u64 = if cfg!(test) { 32 } else { 16 << 20 };

/// Marks the end of a file in DOS.
const CTRL_Z: u8 = 0x1a;

/// Finds where the records of a format end.
pub trait Cutter: Send {
    /// Added to the error about a record that is too long.
    const ADVICE: &'static str;

    /// The whole records at the start of `bytes`, at most `max_rows`. `last`: the file ends with these bytes.
    fn cut(&mut self, bytes: &[u8], last: bool, max_rows: usize) -> Result<Cut, Fault>;
}

#[derive(Debug, Default)]
pub struct Cut {
    pub len: usize,
    pub rows: usize,
}

/// How a reader gets to the first record of a split.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub enum Start {
    /// The file is uncompressed UTF-8, and the split's range holds whole records.
    Range,
    /// The only split starts at this offset in the decoded text.
    Offset(u64),
}

/// Where text comes from, for error messages.
#[derive(Clone)]
struct Origin {
    name: Arc<str>,
    encoding: &'static Encoding,
    /// Of the first byte.
    line: u64,
    lines: LineCount,
}

impl Origin {
    fn error(&self, bytes: &[u8], fault: Fault) -> Error {
        let line = self.line + self.lines.breaks(&bytes[..fault.at.min(bytes.len())]);
        let column = fault.column.map(|column| format!(", column {column}")).unwrap_or_default();
        let error = Error::invalid(format!("file {} at line {line}{column}: {}", self.name, fault.message));
        fault.condition.into_iter().fold(error, Error::with)
    }
}

/// Whole records.
pub struct Chunk {
    bytes: Bytes,
    origin: Origin,
    offset: u64,
    line_breaks: u64,
    pub rows: usize,
}

impl Chunk {
    /// The number of its first line.
    pub fn line(&self) -> u64 {
        self.origin.line
    }

    /// The number of the line that has the byte at `at`.
    pub fn line_at(&self, at: usize) -> u64 {
        self.origin.line + self.origin.lines.breaks(&self.bytes[..at])
    }

    /// As [`Self::line_at`], counted from the end. `at` is neither within quotes nor within a line break.
    pub fn line_near_end(&self, at: usize) -> u64 {
        self.origin.line + self.line_breaks - self.origin.lines.breaks(&self.bytes[at..])
    }

    /// The number of its last line that is not empty.
    pub fn last_line(&self) -> Option<u64> {
        let last = self.bytes.iter().rposition(|byte| !matches!(byte, b'\n' | b'\r'))?;
        Some(self.line_near_end(last + 1))
    }

    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn has_more_lines_than_rows(&self) -> bool {
        self.line_breaks + u64::from(!matches!(self.bytes.last(), Some(b'\n' | b'\r'))) > self.rows as u64
    }

    pub fn text(&self) -> Result<&str> {
        simdutf8::compat::from_utf8(&self.bytes).map_err(|invalid| {
            // After a conversion, the file's own bytes are gone.
            let likely = (self.origin.encoding == UTF_8).then(|| likely_encoding::candidates(&self.bytes)).flatten();
            let message = format!(
                "the text is not valid {}; set {CSV_ENCODING} to the file's encoding, such as {}",
                self.origin.encoding.name(),
                likely.as_deref().unwrap_or("windows-1252")
            );
            self.error(Fault::new(invalid.valid_up_to(), message))
        })
    }

    pub fn error(&self, fault: Fault) -> Error {
        self.origin.error(&self.bytes, fault)
    }
}

/// The text of a file that has not been consumed yet.
pub struct Chunks {
    input: ByteStream,
    ended: bool,
    buffer: BytesMut,
    origin: Origin,
    /// Of the buffer in the decoded text.
    offset: u64,
    /// Offsets in the text are offsets in the file.
    seekable: bool,
}

impl Chunks {
    /// The whole file, after its byte order mark.
    pub async fn open(file: &SourceFile, options: &ReadOptions) -> Result<Self> {
        let name = file.name();
        if file.size() == 0 {
            return Ok(Self::new(name, options, stream::empty().boxed()));
        }
        let (mut head, mut input) = peek(file.stream(0..file.size())).await?;
        let compression = options.compression.unwrap_or_else(|| compression::detect(name, &head));
        if compression != Compression::None {
            (head, input) = peek(compression::decompress(name, compression, input)?).await?;
        }
        compression::check_is_text(name, &head)?;
        let (encoding, mark) = encoding::detect(name, &head, options.encoding.as_deref())?;
        if encoding != UTF_8 {
            input = encoding::transcode(encoding, input);
        }
        if options.footer_lines > 0 {
            input = footer::without(options.footer_lines, name, input);
        }
        let mut chunks = Self::new(name, options, input);
        chunks.origin.encoding = encoding;
        chunks.seekable = compression == Compression::None && encoding == UTF_8;
        if encoding == UTF_8 {
            chunks.skip_to(mark as u64).await?;
        }
        Ok(chunks)
    }

    /// The records of a split.
    pub async fn of_split(file: &SourceFile, options: &ReadOptions, start: Start, split: &Split) -> Result<Self> {
        let mut chunks = match start {
            Start::Range => Self::new(file.name(), options, file.stream(split.range.clone())),
            Start::Offset(offset) => {
                let mut chunks = Self::open(file, options).await?;
                chunks.skip_to(offset).await?;
                chunks
            }
        };
        chunks.origin.line = split.first;
        Ok(chunks)
    }

    fn new(name: &str, options: &ReadOptions, input: ByteStream) -> Self {
        let origin = Origin { name: name.into(), encoding: UTF_8, line: 1, lines: LineCount::of(options) };
        Self { input, ended: false, buffer: BytesMut::new(), origin, offset: 0, seekable: true }
    }

    /// Does not count lines.
    async fn skip_to(&mut self, offset: u64) -> Result<()> {
        while self.offset < offset {
            let len = self.window((offset - self.offset).min(CHUNK_BYTES as u64) as usize).await?.0.len();
            if len == 0 {
                break;
            }
            self.buffer.advance(len);
            self.offset += len as u64;
            tokio::task::yield_now().await;
        }
        Ok(())
    }

    /// The next `len` bytes without consuming them, and whether the file ends with them.
    pub async fn window(&mut self, len: usize) -> Result<(&[u8], bool)> {
        while self.buffer.len() <= len && !self.ended {
            match self.input.try_next().await? {
                Some(piece) => self.buffer.extend_from_slice(&piece),
                None => {
                    self.ended = true;
                    let end = self.buffer.iter().rposition(|byte| *byte != CTRL_Z).map_or(0, |last| last + 1);
                    self.buffer.truncate(end);
                }
            }
        }
        Ok((&self.buffer[..len.min(self.buffer.len())], self.buffer.len() <= len))
    }

    /// Consumes bytes that [`Self::window`] has shown.
    pub fn take(&mut self, len: usize) -> Chunk {
        let bytes = self.buffer.split_to(len).freeze();
        let line_breaks = self.origin.lines.breaks(&bytes);
        let chunk = Chunk { bytes, origin: self.origin.clone(), offset: self.offset, line_breaks, rows: 0 };
        self.offset += len as u64;
        self.origin.line += line_breaks;
        chunk
    }

    /// Of the file.
    pub fn name(&self) -> &str {
        &self.origin.name
    }

    /// Of the next byte in the decoded text.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The error for a fault in the current window.
    pub fn error(&self, fault: Fault) -> Error {
        self.origin.error(&self.buffer, fault)
    }

    /// A doubt about a stated encoding of single bytes, which reads anything. The next `len` bytes are judged.
    pub fn encoding_doubt(&self, len: usize) -> Option<String> {
        let stated = Some(self.origin.encoding).filter(|stated| stated.is_single_byte())?;
        let bytes = &self.buffer[..len.min(self.buffer.len())];
        // The window may end within a character.
        let end = if bytes.len() < len { bytes.len() } else { bytes.iter().rposition(|byte| *byte < b'0')? };
        let other = likely_encoding::instead_of(stated, str::from_utf8(&bytes[..end]).ok()?)?;
        Some(format!("the text is read as {}, but does not look so; set {CSV_ENCODING} to {other}", stated.name()))
    }

    /// A larger window, for a record that does not end within `len` bytes.
    pub fn widen(&self, len: usize, advice: &str) -> Result<usize> {
        if len >= MAX_RECORD_BYTES {
            let message = format!("the record is longer than the limit of {} MiB; {advice}", MAX_RECORD_BYTES >> 20);
            return Err(self.error(Fault::new(0, message)));
        }
        Ok((len * 4).min(MAX_RECORD_BYTES))
    }

    pub async fn next<C: Cutter>(&mut self, cutter: &mut C, max_rows: usize) -> Result<Option<Chunk>> {
        // Input that is always ready would never let other tasks run.
        tokio::task::yield_now().await;
        let mut len = CHUNK_BYTES;
        loop {
            let (bytes, last) = self.window(len).await?;
            let cut = cutter.cut(bytes, last, max_rows.max(1));
            let cut = cut.map_err(|fault| self.error(fault))?;
            if cut.len > 0 {
                return Ok(Some(Chunk { rows: cut.rows, ..self.take(cut.len) }));
            }
            if last {
                return Ok(None);
            }
            len = self.widen(len, C::ADVICE)?;
        }
    }
}

/// Groups the chunks of a file into splits.
pub struct Splits {
    splits: Vec<Split>,
    start: Start,
    size: u64,
}

impl Splits {
    /// For the rest of `chunks`. `divisible`: the format can be read from any record on.
    pub fn new(file: &SourceFile, chunks: &Chunks, divisible: bool) -> Self {
        let start = if divisible && chunks.seekable { Start::Range } else { Start::Offset(chunks.offset) };
        Self { splits: Vec::new(), start, size: file.size() }
    }

    pub fn start(&self) -> Start {
        self.start
    }

    pub fn add(&mut self, chunk: &Chunk) {
        let (len, rows, first) = (chunk.bytes.len() as u64, chunk.rows as u64, chunk.origin.line);
        match (self.start, self.splits.last_mut()) {
            (Start::Offset(_), Some(split)) => split.rows = split.rows.map(|before| before + rows),
            (Start::Offset(_), None) => {
                self.splits.push(Split { range: 0..self.size, first, rows: Some(rows), bytes: self.size });
            }
            (Start::Range, Some(split)) if split.bytes + len <= SPLIT_BYTES => {
                split.range.end += len;
                split.bytes += len;
                split.rows = split.rows.map(|before| before + rows);
            }
            (Start::Range, _) => {
                let range = chunk.offset..chunk.offset + len;
                self.splits.push(Split { range, first, rows: Some(rows), bytes: len });
            }
        }
    }

    /// If the file is one split and has rows, gives up counting them, so that the rest need not be read.
    pub fn stop_early(&mut self) -> bool {
        match (self.start, self.splits.last_mut()) {
            (Start::Offset(_), Some(split)) if split.rows != Some(0) => {
                split.rows = None;
                true
            }
            _ => false,
        }
    }

    pub fn finish(mut self) -> Vec<Split> {
        self.splits.retain(|split| split.rows != Some(0));
        self.splits
    }
}
