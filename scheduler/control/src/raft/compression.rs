//! The encoding of snapshots: JSON in one zstd frame, with a checksum.
use std::io::{self, BufWriter, Read, Write};

use serde::Serialize;

use super::chunks::MAX_SNAPSHOT_BYTES;

/// The compressed JSON of a value, and the size of that JSON, which is never in memory as a whole. Blocks.
pub(crate) fn compress(value: &impl Serialize) -> io::Result<(Vec<u8>, u64)> {
    let mut encoder = zstd::Encoder::new(Vec::new(), zstd::DEFAULT_COMPRESSION_LEVEL)?;
    encoder.include_checksum(true)?;
    let mut writer = BufWriter::new(Counted { inner: encoder, bytes: 0 });
    serde_json::to_writer(&mut writer, value)?;
    let Counted { inner, bytes } = writer.into_inner().map_err(io::IntoInnerError::into_error)?;
    Ok((inner.finish()?, bytes))
}

/// The JSON in a frame. Blocks.
pub(super) fn decompress(frame: &[u8]) -> io::Result<String> {
    let mut text = String::new();
    let read = zstd::Decoder::with_buffer(frame)?.take(MAX_SNAPSHOT_BYTES + 1).read_to_string(&mut text);
    if read.map_err(|e| io::Error::other(format!("the snapshot is corrupt: {e}")))? as u64 > MAX_SNAPSHOT_BYTES {
        return Err(io::Error::other(format!("the snapshot exceeds the limit of {MAX_SNAPSHOT_BYTES} bytes")));
    }
    Ok(text)
}

struct Counted<W> {
    inner: W,
    bytes: u64,
}

impl<W: Write> Write for Counted<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_truncated_or_changed_frame_is_corrupt() {
        let (mut frame, bytes) = compress(&"some text").unwrap();
        assert_eq!((decompress(&frame).unwrap().as_str(), bytes), ("\"some text\"", 11));
        let last = frame.len() - 1;
        assert!(decompress(&frame[..last]).unwrap_err().to_string().contains("corrupt"));
        frame[last - 6] ^= 1;
        assert!(decompress(&frame).unwrap_err().to_string().contains("corrupt"));
    }
}
