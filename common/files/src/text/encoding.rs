//! Finds a file's character encoding and converts it to UTF-8.
use ancho_core::{
    error::{Error, Result},
    parameters::CSV_ENCODING,
};
use bytes::Bytes;
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};
use futures::{StreamExt, TryStreamExt, stream};

use super::ByteStream;

/// The encoding, and the length of its byte order mark. The mark wins over the option.
pub(super) fn detect(name: &str, head: &[u8], label: Option<&str>) -> Result<(&'static Encoding, usize)> {
    let refuse = |why: &str| Error::invalid(format!("file {name} {why}"));
    if matches!(head, [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..]) {
        return Err(refuse(&format!("is in UTF-32, which {CSV_ENCODING} does not support; save it as UTF-8")));
    }
    if let Some(marked) = Encoding::for_bom(head) {
        return Ok(marked);
    }
    match (label, head) {
        (Some(label), _) => match Encoding::for_label_no_replacement(label.as_bytes()) {
            Some(encoding) => Ok((encoding, 0)),
            None => Err(refuse(&format!("cannot be read: {CSV_ENCODING} `{label}` is not a known encoding"))),
        },
        (None, [1..=255, 0, 1..=255, 0, ..]) => Err(refuse(&format!(
            "at line 1: the text looks like UTF-16 without a byte order mark; set {CSV_ENCODING} to utf-16le"
        ))),
        (None, [0, 1..=255, 0, 1..=255, ..]) => Err(refuse(&format!(
            "at line 1: the text looks like UTF-16 without a byte order mark; set {CSV_ENCODING} to utf-16be"
        ))),
        (None, _) => Ok((UTF_8, 0)),
    }
}

/// The text in UTF-8, without a byte order mark.
pub(super) fn transcode(encoding: &'static Encoding, input: ByteStream) -> ByteStream {
    let mut decoder = encoding.new_decoder_with_bom_removal();
    let pieces = input.map_ok(Some).chain(stream::iter([Ok(None)]));
    pieces.map_ok(move |piece| decode(&mut decoder, piece.as_deref())).boxed()
}

/// `None` ends the input. Malformed input becomes invalid UTF-8, which is reported later, when its line is known.
fn decode(decoder: &mut Decoder, piece: Option<&[u8]>) -> Bytes {
    let mut rest = piece.unwrap_or_default();
    let mut output = Vec::with_capacity(rest.len());
    let mut buffer = [0; 4096];
    loop {
        let (result, read, written) = decoder.decode_to_utf8_without_replacement(rest, &mut buffer, piece.is_none());
        output.extend_from_slice(&buffer[..written]);
        rest = &rest[read..];
        match result {
            DecoderResult::InputEmpty => return output.into(),
            DecoderResult::OutputFull => {}
            DecoderResult::Malformed(..) => output.push(0xff),
        }
    }
}
