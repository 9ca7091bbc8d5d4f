//! Finds the value that keeps a column of files from having a type. It reads the column again, so it is for errors.
use std::sync::Arc;

use ancho_core::{
    convert::type_name,
    error::{ErrorKind, Result},
};
use ancho_files::{first_changed, is_text};
use arrow::{
    array::AsArray,
    datatypes::{DataType, Field, Schema, TimeUnit},
};
use datafusion::catalog::TableProvider;
use futures::TryStreamExt;

use super::{FileTable, Splits};

/// Names the file and the line or row of a value of the column that `to` does not keep, if there is one.
///
/// # Errors
/// The files cannot be read.
pub async fn first_misfit(files: &dyn TableProvider, column: &str, to: &DataType) -> Result<Option<String>> {
    let Some((table, index)) = locate(files, column) else { return Ok(None) };
    match check(table, index, to).await {
        Err(error) if error.kind == ErrorKind::Invalid => Ok(Some(error.message)),
        other => other,
    }
}

/// Why the values of a column are no timestamps, dates or integers, and what to do; `None` if its type says it all.
/// `stored` is the type that it has had so far.
///
/// # Errors
/// The files cannot be read.
pub async fn why_no_time(files: &dyn TableProvider, column: &str, stored: Option<&DataType>) -> Result<Option<String>> {
    let Some((table, index)) = locate(files, column) else { return Ok(None) };
    let own = table.schema.field(index).data_type();
    if !own.is_string() && !own.is_numeric() {
        return Ok(None);
    }
    let Some(first) = first_value(table, index).await? else {
        return Ok(Some("it has no value to tell its type by; declare the types in `columns`, or add rows".to_owned()));
    };
    let likely = match stored {
        Some(stored) => stored.clone(),
        None if first.parse::<f64>().is_ok() => DataType::Int64,
        None => DataType::Timestamp(TimeUnit::Microsecond, None),
    };
    let advice = "correct the file, set csv_null if the value means NULL, or declare the column's type to convert it";
    Ok(first_misfit(files, column, &likely).await?.map(|misfit| format!("{misfit}. To go on, {advice}")))
}

fn locate<'t>(files: &'t dyn TableProvider, column: &str) -> Option<(&'t FileTable, usize)> {
    let table = FileTable::of(files)?;
    Some((table, table.schema.index_of(column).ok()?))
}

/// One column of the table, read as another type.
fn read_as(table: &FileTable, index: usize, to: &DataType) -> FileTable {
    let field = Field::new(table.schema.field(index).name(), to.clone(), true);
    table.select(Arc::new(Schema::new(vec![field])), &[Some(index)])
}

/// A value that does not convert is an error, and so is text that would change. A typed value that would is returned.
async fn check(table: &FileTable, index: usize, to: &DataType) -> Result<Option<String>> {
    let mut converted = read_as(table, index, to);
    Splits::of(converted.clone()).check().await?;
    if is_text(&table.origin.options) {
        converted.origin.options.text.lossless = true;
        return Splits::of(converted).check().await.map(|()| None);
    }
    let field = table.schema.field(index);
    if field.data_type().is_string() {
        return Ok(None);
    }
    for split in Splits::of(read_as(table, index, field.data_type())).splits {
        let (file, mut first) = split.start();
        let mut batches = split.read()?;
        while let Some(batch) = batches.try_next().await? {
            if let Some(row) = first_changed(batch.column(0), to) {
                let (row, name, sql) = (first + row as u64, field.name(), type_name(to));
                return Ok(Some(format!("file {file}, row {row}, column `{name}`: {sql} does not keep the value")));
            }
            first += batch.num_rows() as u64;
        }
    }
    Ok(None)
}

async fn first_value(table: &FileTable, index: usize) -> Result<Option<String>> {
    for split in Splits::of(read_as(table, index, &DataType::Utf8View)).splits {
        let mut batches = split.read()?;
        while let Some(batch) = batches.try_next().await? {
            if let Some(value) = batch.column(0).as_string_view().iter().flatten().find(|value| !value.is_empty()) {
                return Ok(Some(value.to_owned()));
            }
        }
    }
    Ok(None)
}
