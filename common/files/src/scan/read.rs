//! The rows of a file in the columns of a scan.
use std::{iter::once, sync::Arc};

use ancho_core::{
    convert::{self, TextRules},
    error::{Error, Result},
    object_stores::SourceFile,
    source::ReadOptions,
};
use arrow::{
    array::{ArrayRef, RecordBatch, RecordBatchOptions, UInt32Array, new_null_array},
    compute::take,
    datatypes::{Field, Schema, SchemaRef},
};
use futures::{StreamExt, stream, stream::BoxStream};

use super::work::ScanFile;
use crate::ReadTask;

/// The value of a Hive directory as an array of one row.
///
/// # Errors
/// It is not of the column's type; the message names file and column.
pub fn directory_value(file: &str, field: &Field, value: &str) -> Result<ArrayRef> {
    // The options for CSV describe the content of files, not the names of directories.
    convert::parse(once(Some(value)), field.data_type(), &TextRules::default())
        .map_err(|bad| Error::invalid(format!("file {file}, directory column `{}`: {}", field.name(), bad.message)))
}

/// Where the values of a column come from.
enum Values {
    /// This column of the reader's batches.
    Read(usize),
    /// One value for all rows.
    Constant(ArrayRef),
}

/// Reads the splits one after the other.
///
/// # Errors
/// As [`directory_value`].
pub fn rows(
    source: SourceFile,
    file: &ScanFile,
    mapping: &[Option<usize>],
    schema: SchemaRef,
    options: Arc<ReadOptions>,
    batch_size: usize,
) -> Result<BoxStream<'static, Result<RecordBatch>>> {
    let (mut fields, mut columns, mut values) = (Vec::new(), Vec::new(), Vec::new());
    for (index, (field, column)) in schema.fields().iter().zip(mapping).enumerate() {
        let constant = file.constants.iter().find(|(at, _)| *at == index);
        values.push(match (column, constant) {
            (Some(column), _) => {
                fields.push(Arc::clone(field));
                columns.push(*column);
                Values::Read(columns.len() - 1)
            }
            (None, Some((_, value))) => Values::Constant(directory_value(source.name(), field, value)?),
            (None, None) => Values::Constant(new_null_array(field.data_type(), 1)),
        });
    }
    let (read, layout, name) = (Arc::new(Schema::new(fields)), file.layout.clone(), source.name().to_owned());
    let batches = stream::iter(file.splits.clone()).flat_map(move |split| {
        let (layout, schema, columns) = (layout.clone(), Arc::clone(&read), columns.clone());
        crate::read(source.clone(), Arc::clone(&options), ReadTask { split, layout, schema, columns, batch_size })
    });
    let complete = move |batch: Result<RecordBatch>| {
        completed(&batch?, &values, &schema).map_err(|e| Error::invalid(format!("file {name}: {e}")))
    };
    Ok(batches.map(complete).boxed())
}

fn completed(batch: &RecordBatch, values: &[Values], schema: &SchemaRef) -> arrow::error::Result<RecordBatch> {
    let rows = batch.num_rows();
    let columns = values.iter().map(|values| match values {
        Values::Read(index) => Ok(Arc::clone(batch.column(*index))),
        Values::Constant(value) => take(value.as_ref(), &UInt32Array::from(vec![0_u32; rows]), None),
    });
    let columns = columns.collect::<arrow::error::Result<Vec<ArrayRef>>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(rows));
    RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)
}
