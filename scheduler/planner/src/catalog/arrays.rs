//! Makes the columns of system tables: each has one value `of` each of the `rows`.
use std::sync::Arc;

use arrow::{
    array::{ArrayRef, BooleanArray, RecordBatch, StringArray, TimestampMillisecondArray, UInt64Array},
    datatypes::{DataType, Field, Schema, SchemaRef},
};
use datafusion::error::Result;

/// The columns of a table, with their names.
pub(super) type Columns = Vec<(&'static str, ArrayRef)>;

/// Every column of a system table is nullable.
pub(super) fn batch(columns: Columns) -> Result<RecordBatch> {
    Ok(RecordBatch::try_from_iter_with_nullable(columns.into_iter().map(|(name, values)| (name, values, true)))?)
}

pub(super) fn schema(columns: &[(&str, DataType)]) -> SchemaRef {
    let fields = columns.iter().map(|(name, data_type)| Field::new(*name, data_type.clone(), true));
    Arc::new(Schema::new(fields.collect::<Vec<_>>()))
}

pub(super) fn texts<'a, R, T: AsRef<str>>(rows: &'a [R], of: impl Fn(&'a R) -> T) -> ArrayRef {
    Arc::new(StringArray::from_iter_values(rows.iter().map(of)))
}

pub(super) fn optional_texts<'a, R, T: AsRef<str>>(rows: &'a [R], of: impl Fn(&'a R) -> Option<T>) -> ArrayRef {
    Arc::new(rows.iter().map(of).collect::<StringArray>())
}

/// All columns of a table that has only texts.
pub(super) fn text_columns<const N: usize>(names: [&'static str; N], rows: &[[Option<&str>; N]]) -> Columns {
    names.into_iter().enumerate().map(|(index, name)| (name, optional_texts(rows, |row| row[index]))).collect()
}

pub(super) fn numbers<R, T: Into<Option<u64>>>(rows: &[R], of: impl Fn(&R) -> T) -> ArrayRef {
    Arc::new(rows.iter().map(|row| -> Option<u64> { of(row).into() }).collect::<UInt64Array>())
}

pub(super) fn flags<R, T: Into<Option<bool>>>(rows: &[R], of: impl Fn(&R) -> T) -> ArrayRef {
    Arc::new(rows.iter().map(|row| -> Option<bool> { of(row).into() }).collect::<BooleanArray>())
}

/// From milliseconds since 1970. Those beyond the type's range are its last.
pub(super) fn times<R>(rows: &[R], of: impl Fn(&R) -> u64) -> ArrayRef {
    optional_times(rows, |row| Some(of(row).min(i64::MAX as u64)))
}

/// The same, with NULL for those beyond the range.
pub(super) fn optional_times<R>(rows: &[R], of: impl Fn(&R) -> Option<u64>) -> ArrayRef {
    let values = rows.iter().map(|row| i64::try_from(of(row)?).ok());
    Arc::new(values.collect::<TimestampMillisecondArray>().with_timezone("UTC"))
}
