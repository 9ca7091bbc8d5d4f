//! Arrow batches and file contents for the cases.
use std::{fs, path::Path, sync::Arc};

use arrow::{
    array::{ArrayRef, Int64Array, RecordBatch, StringArray},
    compute::{CastOptions, cast_with_options},
    datatypes::DataType,
};
use bytes::Bytes;
use datafusion::{datasource::file_format::file_compression_type::FileCompressionType, parquet::arrow::ArrowWriter};
use futures::{StreamExt, TryStreamExt, stream};
use vortex::{
    VortexSessionDefault, array::stream::ArrayStreamAdapter, arrow::ArrowSessionExt, file::WriteOptionsSessionExt,
    io::session::RuntimeSessionExt, session::VortexSession,
};

/// A file of `fixtures/files`, whose README lists the values.
pub fn fixture(name: &str) -> Vec<u8> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/files").join(name);
    fs::read(&path).unwrap_or_else(|error| panic!("read {}: {error}", path.display()))
}

pub fn integers(values: &[i64]) -> ArrayRef {
    Arc::new(Int64Array::from(values.to_vec()))
}

pub fn strings(values: &[&str]) -> ArrayRef {
    Arc::new(StringArray::from(values.to_vec()))
}

/// Values of any type that Arrow parses from strings.
pub fn parsed(values: &[&str], data_type: &DataType) -> ArrayRef {
    cast_with_options(&strings(values), data_type, &CastOptions { safe: false, ..CastOptions::default() }).unwrap()
}

pub fn batch<const N: usize>(columns: [(&str, ArrayRef); N]) -> RecordBatch {
    RecordBatch::try_from_iter_with_nullable(columns.map(|(name, values)| (name, values, true))).unwrap()
}

pub fn parquet(rows: &RecordBatch) -> Vec<u8> {
    let mut writer = ArrowWriter::try_new(Vec::new(), rows.schema(), None).unwrap();
    writer.write(rows).unwrap();
    writer.into_inner().unwrap()
}

/// A Parquet file with the one column `id`.
pub fn ids(values: &[i64]) -> Vec<u8> {
    parquet(&batch([("id", integers(values))]))
}

pub async fn vortex_file(rows: RecordBatch) -> anyhow::Result<Vec<u8>> {
    let session = <VortexSession as VortexSessionDefault>::default().with_tokio();
    let schema = rows.schema();
    let array = session.arrow().from_arrow_record_batch(rows, &schema)?;
    let arrays = ArrayStreamAdapter::new(array.dtype().clone(), stream::iter([Ok(array)]));
    let mut file = Vec::new();
    session.write_options().write(&mut file, arrays).await?;
    Ok(file)
}

pub async fn compress(text: &str, compression: FileCompressionType) -> anyhow::Result<Vec<u8>> {
    let plain = stream::iter([Ok(Bytes::copy_from_slice(text.as_bytes()))]).boxed();
    let pieces: Vec<Bytes> = compression.convert_to_compress_stream(plain)?.try_collect().await?;
    Ok(pieces.concat())
}

/// For text whose characters are all in Latin-1, where the two encodings agree.
pub fn windows_1252(text: &str) -> Vec<u8> {
    text.chars().map(|c| u8::try_from(c).unwrap()).collect()
}

pub fn utf16_le(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_le_bytes).collect()
}

pub fn utf16_be(text: &str) -> Vec<u8> {
    text.encode_utf16().flat_map(u16::to_be_bytes).collect()
}
