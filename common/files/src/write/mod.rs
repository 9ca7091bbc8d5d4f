//! Writes rows as a new file.
mod csv_lines;
mod encoding;
mod json_lines;
mod logical_types;
mod partitions;
mod sheet;
mod workbook;

use ancho_core::{
    error::Result,
    object_stores::NewFile,
    source::{Compression, ReadOptions},
};
use arrow::datatypes::SchemaRef;
use datafusion::{
    datasource::file_format::file_compression_type::FileCompressionType, execution::SendableRecordBatchStream,
};
use futures::TryStreamExt;

use self::encoding::Encoding;
pub(crate) use self::json_lines::json_texts;
pub use self::partitions::HiveLayout;
use crate::listing::names::extensions;

/// How a file is written, beyond the options that its readers need.
#[derive(Debug, Clone, Copy, Default)]
pub struct Style {
    /// In CSV, no string can be taken for a formula.
    pub escapes_formulas: bool,
    pub framing: Framing,
}

/// What surrounds the rows. Plans do not carry it, so the files of a directory are all `Plain`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Framing {
    #[default]
    Plain,
    /// CSV begins with a byte order mark.
    Bom,
    /// JSON is one array of objects.
    Array,
    /// The rows that CSV would have are the sheet of an `.xlsx` workbook.
    Workbook,
}

/// Writes the rows with the names and types of `schema`, finishes the file, and says how many they were.
///
/// # Errors
/// Those of the rows and of the store; `Unsupported` if the format cannot hold the columns. No file appears then.
pub async fn write_file(
    mut file: NewFile,
    rows: SendableRecordBatchStream,
    schema: SchemaRef,
    options: &ReadOptions,
    style: Style,
) -> Result<u64> {
    let encoding = Encoding::new(rows, schema, options, style)?;
    match write(encoding, options.compression, &mut file).await {
        Ok(count) => file.finish().await.map(|()| count),
        Err(error) => {
            file.close().await;
            Err(error)
        }
    }
}

/// The end of a name by which readers of a directory recognize such a file.
#[must_use]
pub fn suffix(options: &ReadOptions) -> String {
    let compression = match options.compression {
        None | Some(Compression::None) => "",
        Some(Compression::Gzip) => ".gz",
        Some(Compression::Zstd) => ".zst",
    };
    format!(".{}{compression}", extensions(options)[0])
}

/// Says how many rows were written. The file is not finished.
async fn write(mut encoding: Encoding, compression: Option<Compression>, file: &mut NewFile) -> Result<u64> {
    let compression = match compression {
        None | Some(Compression::None) => FileCompressionType::UNCOMPRESSED,
        Some(Compression::Gzip) => FileCompressionType::GZIP,
        Some(Compression::Zstd) => FileCompressionType::ZSTD,
    };
    let mut chunks = compression.convert_to_compress_stream(encoding.chunks())?;
    while let Some(chunk) = chunks.try_next().await? {
        file.write(chunk).await?;
    }
    drop(chunks);
    encoding.outcome()
}
