//! What Delta Lake and Iceberg share. Both list Parquet files: a scheduler cuts the files that a filter leaves into
//! splits, and an executor reads a split, drops its deleted rows and maps the file's columns to the table's.
#[cfg(any(feature = "databricks", feature = "iceberg"))]
mod expiring;
pub mod filter;
pub mod mapping;
pub mod reader;
#[cfg(any(feature = "databricks", feature = "iceberg"))]
pub mod rest;
pub mod split;
pub mod storage;
mod text;
#[cfg(any(feature = "databricks", feature = "iceberg"))]
mod tokens;
pub mod value;
#[cfg(any(feature = "databricks", feature = "iceberg"))]
pub mod vending;

use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::datatypes::{DataType, Field, TimeUnit};

/// A top-level column. Files that are older than a column have no values for it, so all are nullable.
pub fn column(name: &str, data_type: DataType) -> Field {
    let data_type = match data_type {
        DataType::Utf8 => DataType::Utf8View,
        DataType::Binary => DataType::BinaryView,
        other => other,
    };
    Field::new(name, data_type, true)
}

/// Both formats count microseconds.
pub fn timestamp_type(utc: bool) -> DataType {
    DataType::Timestamp(TimeUnit::Microsecond, utc.then(|| Arc::from("UTC")))
}

/// Tables cannot store maps, so a map is a list of its entries, as it is for file sources.
pub fn map_type(key: DataType, value: DataType) -> DataType {
    let entry = vec![Field::new("key", key, true), Field::new("value", value, true)];
    DataType::new_list(DataType::Struct(entry.into()), true)
}

/// Runs work that blocks or decodes much metadata off the async threads.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<T> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|error| Err(Error::invalid(format!("the table's metadata cannot be decoded: {error}"))))
}
