//! Recognizes compressed and binary files by their first bytes, and decompresses gzip and zstd.
use std::error::Error as StdError;

use ancho_core::{
    error::{Error, Result},
    parameters::{FILE_COMPRESSION_TYPE, FILE_FORMAT},
    source::Compression,
};
use datafusion::{datasource::file_format::file_compression_type::FileCompressionType, error::DataFusionError};
use futures::{StreamExt, TryStreamExt};

use super::{ByteStream, zstd};

/// By the first bytes, else by the extension, so that a corrupt `.gz` file is reported as such.
pub(super) fn detect(name: &str, head: &[u8]) -> Compression {
    let extension = name.rsplit_once('.').map(|(_, extension)| extension.to_ascii_lowercase());
    match (head, extension.as_deref()) {
        ([0x1f, 0x8b, ..], _) => Compression::Gzip,
        ([0x28, 0xb5, 0x2f, 0xfd, ..] | [0x50..=0x5f, 0x2a, 0x4d, 0x18, ..], _) => Compression::Zstd,
        (_, Some("gz")) => Compression::Gzip,
        (_, Some("zst")) => Compression::Zstd,
        _ => Compression::None,
    }
}

/// Refuses what is known not to be text.
pub(super) fn check_is_text(name: &str, head: &[u8]) -> Result<()> {
    const RECOMPRESS: &str = "decompress it, or use gzip or zstd";
    let check = || format!("check {FILE_COMPRESSION_TYPE}, and that it is compressed only once");
    let (what, advice) = match head {
        [0x1f, 0x8b, ..] => ("gzip data", check()),
        [0x28, 0xb5, 0x2f, 0xfd, ..] => ("zstd data", check()),
        [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..] if rest.starts_with(b"1AY&SY") || rest.starts_with(b"\x17rE") => {
            ("bzip2 data, which is not supported", RECOMPRESS.to_owned())
        }
        [0xfd, b'7', b'z', b'X', b'Z', ..] => ("xz data, which is not supported", RECOMPRESS.to_owned()),
        [0x04, 0x22, 0x4d, 0x18, ..] => ("lz4 data, which is not supported", RECOMPRESS.to_owned()),
        [0xff, 6, 0, 0, b's', b'N', ..] => ("snappy data, which is not supported", RECOMPRESS.to_owned()),
        [b'7', b'z', 0xbc, 0xaf, ..] => ("a 7z archive, which is not supported", "extract it".to_owned()),
        [b'P', b'K', 3, 4, ..] | [b'P', b'K', 5, 6, ..] => (
            "a zip archive or an xlsx workbook, which are not supported here",
            "load it with `ancho import`, extract it, or save the sheet as CSV".to_owned(),
        ),
        [0xd0, 0xcf, 0x11, 0xe0, ..] => ("an xls workbook, which is not supported", "save the sheet as CSV".to_owned()),
        [b'P', b'A', b'R', b'1', 0x15, ..] => ("Parquet, not text", format!("set {FILE_FORMAT} to parquet")),
        [b'V', b'T', b'X', b'F', rest @ ..] if rest.contains(&0) => {
            ("Vortex, not text", format!("set {FILE_FORMAT} to vortex"))
        }
        _ => return Ok(()),
    };
    Err(Error::invalid(format!("file {name} is {what}; {advice}")))
}

pub(super) fn decompress(name: &str, compression: Compression, input: ByteStream) -> Result<ByteStream> {
    let input = input.map_err(|error| DataFusionError::External(Box::new(error))).boxed();
    let (label, output) = match compression {
        Compression::None => ("text", input),
        Compression::Gzip => ("gzip", FileCompressionType::GZIP.convert_stream(input)?),
        Compression::Zstd => ("zstd", zstd::decompress(input)),
    };
    let name = name.to_owned();
    let output = output.map_err(move |error| {
        store_error(&error).unwrap_or_else(|| {
            let cause = error.source().map_or_else(|| error.to_string(), ToString::to_string);
            Error::invalid(format!("file {name} cannot be decompressed as {label}: {cause}"))
        })
    });
    Ok(output.boxed())
}

/// The store's error inside a decoder's, which keeps its kind: it is not the file's fault.
fn store_error(error: &(dyn StdError + 'static)) -> Option<Error> {
    if let Some(own) = error.downcast_ref::<Error>() {
        return Some(own.clone());
    }
    match error.downcast_ref::<std::io::Error>() {
        Some(io) => store_error(io.get_ref()?),
        None => store_error(error.source()?),
    }
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;
    use bytes::Bytes;
    use futures::stream;

    use super::*;

    #[tokio::test]
    async fn an_error_of_the_store_keeps_its_kind() {
        for compression in [Compression::Gzip, Compression::Zstd] {
            let input = stream::iter([Err::<Bytes, _>(Error::unavailable("no connection"))]).boxed();
            let error = decompress("t", compression, input).unwrap().try_next().await.unwrap_err();
            assert_eq!((error.kind, error.message.as_str()), (ErrorKind::Unavailable, "no connection"));
        }
    }
}
