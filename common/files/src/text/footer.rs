//! Leaves out the last lines of a text.
use ancho_core::{error::Error, parameters::CSV_SKIP_FOOTER};
use bytes::BytesMut;
use futures::{StreamExt, TryStreamExt, future};

use super::{ByteStream, MAX_RECORD_BYTES};

/// Holds back what would be the footer if the text ended there.
pub(super) fn without(lines: usize, name: &str, input: ByteStream) -> ByteStream {
    let (name, mut held) = (name.to_owned(), BytesMut::new());
    let pieces = input.and_then(move |piece| {
        held.extend_from_slice(&piece);
        let before = start(&held, lines);
        future::ready(if held.len() - before > MAX_RECORD_BYTES {
            let limit = MAX_RECORD_BYTES >> 20;
            Err(Error::invalid(format!(
                "file {name}: the lines of {CSV_SKIP_FOOTER} are longer than the limit of {limit} MiB"
            )))
        } else {
            Ok(held.split_to(before).freeze())
        })
    });
    pieces.boxed()
}

/// Where the last `lines` lines start. Empty lines at the end do not count.
fn start(text: &[u8], lines: usize) -> usize {
    let end = text.iter().rposition(|byte| !matches!(byte, b'\n' | b'\r' | 0x1a)).unwrap_or(0);
    let mut breaks = memchr::memrchr2_iter(b'\n', b'\r', &text[..end]).filter(|at| !text[*at..].starts_with(b"\r\n"));
    breaks.nth(lines - 1).map_or(0, |at| at + 1)
}
