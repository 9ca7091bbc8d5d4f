//! Changes that make a result safe for other programs to read.
use std::{borrow::Cow, collections::HashSet, sync::Arc};

use arrow::{
    array::{ArrayRef, AsArray, LargeStringArray, RecordBatch, RecordBatchOptions},
    compute::cast,
    datatypes::{DataType, Schema, SchemaRef},
};

use super::storable::value_type;
use crate::runtime::error::Result;

/// The columns with distinct names: a second `id` becomes `id_2`.
#[must_use]
pub fn with_distinct_names(schema: &Schema) -> SchemaRef {
    let originals: HashSet<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
    let mut taken = HashSet::new();
    renamed(schema, |name| {
        let (mut unique, mut number) = (name.to_owned(), 2);
        while taken.contains(&unique) || (unique != name && originals.contains(unique.as_str())) {
            unique = format!("{name}_{number}");
            number += 1;
        }
        taken.insert(unique.clone());
        unique
    })
}

/// The columns with names that a spreadsheet does not take for formulas.
#[must_use]
pub fn escape_formula_names(schema: &Schema) -> SchemaRef {
    renamed(schema, |name| escaped(name).into_owned())
}

/// The same for the values of string columns.
pub fn escape_formulas(batch: &RecordBatch) -> Result<RecordBatch> {
    let escape = |column: &ArrayRef| -> Result<ArrayRef> {
        if !value_type(column.data_type()).is_string() {
            return Ok(Arc::clone(column));
        }
        let strings = cast(column, &DataType::LargeUtf8)?;
        let strings: LargeStringArray = strings.as_string::<i64>().iter().map(|value| value.map(escaped)).collect();
        Ok(cast(&strings, column.data_type())?)
    };
    let columns = batch.columns().iter().map(escape).collect::<Result<_>>()?;
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(batch.schema(), columns, &options)?)
}

fn escaped(text: &str) -> Cow<'_, str> {
    // Some spreadsheets skip leading white space.
    let is_formula = text.starts_with(['\t', '\r']) || text.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula { format!("'{text}").into() } else { text.into() }
}

fn renamed(schema: &Schema, mut name: impl FnMut(&str) -> String) -> SchemaRef {
    let fields = schema.fields().iter().map(|field| field.as_ref().clone().with_name(name(field.name())));
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<_>>(), schema.metadata().clone()))
}
