//! Converts the batches that a client sends to the columns of a table.
use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering},
};

use ancho_core::{
    convert::{convert, find_name, match_names},
    error::{Condition, Error, Result},
    text_types::normalized,
};
use arrow::{
    array::{Array, ArrayRef, RecordBatch, new_null_array},
    datatypes::{Field, Schema, SchemaRef},
};

/// Brings batches of other columns into those of a table, by name.
#[derive(Debug)]
pub struct Fitting {
    schema: SchemaRef,
    /// For each column of the table, the column of the batches; none is NULL.
    sources: Vec<Option<usize>>,
    /// Rows of the batches so far, by which errors number a row.
    rows: AtomicUsize,
}

impl Fitting {
    /// From `given` to `wanted`.
    ///
    /// # Errors
    /// `Invalid` for a column that the table does not have, or that must have a value and is missing.
    pub fn new(table: &str, given: &Schema, wanted: &SchemaRef) -> Result<Self> {
        let (given, columns) = (names(given), names(wanted));
        let sources = match_names(&given, &columns);
        if let Some((_, name)) = given.iter().enumerate().find(|(index, _)| !sources.contains(&Some(*index))) {
            return Err(match find_name(columns.iter().copied(), name) {
                Some(index) => Error::invalid(format!("column {} of table {table} is given twice", columns[index]))
                    .with(Condition::DuplicateColumn),
                None => Error::invalid(format!("table {table} has no column {name}")).with(Condition::UnknownColumn),
            });
        }
        match sources.iter().zip(wanted.fields()).find(|(source, field)| source.is_none() && !field.is_nullable()) {
            Some((_, field)) => {
                let text = format!("column {} of table {table} needs a value and is missing", field.name());
                Err(Error::invalid(text).with(Condition::NotNull))
            }
            None => Ok(Self { schema: Arc::clone(wanted), sources, rows: AtomicUsize::new(0) }),
        }
    }

    /// Counts rows that were converted elsewhere.
    pub fn skip(&self, rows: usize) {
        self.rows.fetch_add(rows, Ordering::Relaxed);
    }

    /// Whether strings of batches in `given` are parsed into another type.
    #[must_use]
    pub fn parses_strings(&self, given: &Schema) -> bool {
        self.sources.iter().zip(self.schema.fields()).any(|(source, field)| {
            source.is_some_and(|index| given.field(index).data_type().is_string()) && !field.data_type().is_string()
        })
    }

    /// The next batch in the table's columns.
    ///
    /// # Errors
    /// `Invalid` for a value that does not fit its column; names the column and the row, counted from 1.
    pub fn fit(&self, batch: &RecordBatch) -> Result<RecordBatch> {
        let first_row = self.rows.fetch_add(batch.num_rows(), Ordering::Relaxed) + 1;
        let columns = self
            .sources
            .iter()
            .zip(self.schema.fields())
            .map(|(source, field)| match source {
                None => Ok(new_null_array(field.data_type(), batch.num_rows())),
                Some(index) => fit_column(batch.column(*index), batch.schema_ref().field(*index), field, first_row),
            })
            .collect::<Result<Vec<ArrayRef>>>()?;
        let rows = RecordBatch::try_new(Arc::clone(&self.schema), columns)
            .map_err(|e| Error::invalid(format!("a row does not fit the table: {e}")))?;
        Ok(normalized(&self.schema, &rows)?.into_owned())
    }
}

fn names(schema: &Schema) -> Vec<&str> {
    schema.fields().iter().map(|field| field.name().as_str()).collect()
}

fn fit_column(array: &ArrayRef, from: &Field, to: &Field, first_row: usize) -> Result<ArrayRef> {
    let invalid =
        |row: usize, why: &str| Error::invalid(format!("column {}, row {}: {why}", to.name(), first_row + row));
    let array = convert(array, from, to.data_type()).map_err(|bad| invalid(bad.row, &bad.message))?;
    if !to.is_nullable()
        && let Some(nulls) = array.logical_nulls().filter(|nulls| nulls.null_count() > 0)
    {
        let row = nulls.iter().position(|is_valid| !is_valid).unwrap_or(0);
        return Err(invalid(row, "NULL in a NOT NULL column").with(Condition::NotNull));
    }
    Ok(array)
}

#[cfg(test)]
mod tests {
    use arrow::{array::Float64Array, datatypes::DataType};

    use super::*;

    fn frame(names: &[&str], values: &[Option<f64>]) -> RecordBatch {
        let column: ArrayRef = Arc::new(Float64Array::from(values.to_vec()));
        RecordBatch::try_from_iter(names.iter().map(|name| (*name, Arc::clone(&column)))).unwrap()
    }

    fn fitting(batch: &RecordBatch) -> Result<Fitting> {
        let fields = vec![Field::new("vendorid", DataType::Int32, false), Field::new("note", DataType::Utf8, true)];
        Fitting::new("t", batch.schema_ref(), &Arc::new(Schema::new(fields)))
    }

    #[test]
    fn errors_number_rows_over_all_batches() {
        for (value, message) in [
            (Some(1.9), "column vendorid, row 4: `1.9` has a fraction, which INT cannot hold"),
            (None, "column vendorid, row 4: NULL in a NOT NULL column"),
        ] {
            let first = frame(&["VendorID"], &[Some(1.0), Some(2.0)]);
            let fitting = fitting(&first).unwrap();
            assert_eq!(fitting.fit(&first.slice(0, 0)).unwrap().num_rows(), 0);
            assert_eq!(fitting.fit(&first).unwrap().column(1).null_count(), 2);
            assert_eq!(fitting.fit(&frame(&["VendorID"], &[Some(3.0), value])).unwrap_err().message, message);
        }
    }

    #[test]
    fn every_column_of_the_frame_needs_its_own_in_the_table() {
        for (names, message) in [
            (["vendorid", "other"], "table t has no column other"),
            (["vendorid", "VendorID"], "column vendorid of table t is given twice"),
        ] {
            assert_eq!(fitting(&frame(&names, &[])).unwrap_err().message, message);
        }
    }
}
