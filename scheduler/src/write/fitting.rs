//! Converts the batches that a client sends to the columns of a table.
use std::sync::Arc;

use ancho_common::error::{Condition, Error, Result};
use arrow::{
    array::{ArrayRef, RecordBatch, new_null_array},
    compute::{CastOptions, cast_with_options},
    datatypes::{Schema, SchemaRef},
};

use ancho_common::error::beyond_nanoseconds;
use arrow::datatypes::DataType;
use arrow::datatypes::TimeUnit;
use arrow::error::ArrowError;

/// Brings batches of other columns into those of a table, by name.
#[derive(Debug)]
pub(super) struct Fitting {
    schema: SchemaRef,
    /// For each column of the table, the column of the batches; none is NULL.
    sources: Vec<Option<usize>>,
}

impl Fitting {
    /// From `given` to `wanted`.
    ///
    /// # Errors
    /// `Invalid` for a column that the table does not have, or that must have a value and is missing.
    pub(super) fn new(table: &str, given: &Schema, wanted: &SchemaRef) -> Result<Self> {
        if let Some(unknown) = given.fields().iter().find(|f| wanted.index_of(f.name()).is_err()) {
            let text = format!("table {table} has no column {}", unknown.name());
            return Err(Error::invalid(text).with(Condition::UnknownColumn));
        }
        let sources: Vec<Option<usize>> =
            wanted.fields().iter().map(|field| given.index_of(field.name()).ok()).collect();
        match sources.iter().zip(wanted.fields()).find(|(source, field)| source.is_none() && !field.is_nullable()) {
            Some((_, field)) => {
                let text = format!("column {} of table {table} needs a value and is missing", field.name());
                Err(Error::invalid(text).with(Condition::NotNull))
            }
            None => Ok(Self { schema: Arc::clone(wanted), sources }),
        }
    }

    /// A batch in the table's columns.
    ///
    /// # Errors
    /// `Invalid` for a value that does not fit its column.
    pub(super) fn fit(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let strict = CastOptions { safe: false, ..CastOptions::default() };
        let columns = self
            .sources
            .iter()
            .zip(self.schema.fields())
            .map(|(source, field)| match source {
                None => Ok(new_null_array(field.data_type(), batch.num_rows())),
                Some(index) => cast_with_options(batch.column(*index), field.data_type(), &strict)
                    .map_err(|e| cast_error(e, field.data_type()).context(&format!("column {}", field.name()))),
            })
            .collect::<Result<Vec<ArrayRef>>>()?;
        RecordBatch::try_new(Arc::clone(&self.schema), columns)
            .map_err(|e| Error::invalid(format!("a row does not fit the table: {e}")))
    }
}

fn cast_error(error: ArrowError, wanted: &DataType) -> Error {
    match (error, wanted) {
        (ArrowError::ArithmeticOverflow(_), DataType::Timestamp(TimeUnit::Nanosecond, _)) => beyond_nanoseconds(),
        (error, _) => error.into(),
    }
}
