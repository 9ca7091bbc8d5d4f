//! The server's columns in types that tables can store.
use std::sync::Arc;

use ancho_common::{
    convert::{convert, storable_type, without_null_types},
    error::{Error, Result},
    storable::check_column,
};
use arrow::{
    array::{RecordBatch, RecordBatchOptions},
    datatypes::{DataType, Field, IntervalUnit, SchemaRef},
};

/// `None` if its type has no such form. Servers do not keep what they announce about NULLs.
pub(super) fn stored(field: &Field) -> Option<Field> {
    let data_type = match field.data_type() {
        DataType::Dictionary(_, values) => return stored(&field.clone().with_data_type(values.as_ref().clone())),
        interval @ DataType::Interval(IntervalUnit::MonthDayNano) => {
            return Some(Field::new(field.name(), interval.clone(), true));
        }
        other if other.is_string() => DataType::Utf8View,
        _ => without_null_types(&storable_type(field)),
    };
    Some(Field::new(field.name(), data_type, true)).filter(|stored| check_column(stored).is_ok())
}

pub(super) fn converted(batch: &RecordBatch, schema: &SchemaRef) -> Result<RecordBatch> {
    let mut columns = Vec::new();
    for ((values, from), to) in batch.columns().iter().zip(batch.schema_ref().fields()).zip(schema.fields()) {
        let name = to.name();
        if !from.data_type().is_null() && stored(from).is_none_or(|now| now.data_type() != to.data_type()) {
            return Err(Error::unavailable(format!("the type of column `{name}` has changed to {}", from.data_type())));
        }
        let values = convert(values, from, to.data_type());
        columns.push(values.map_err(|bad| Error::out_of_range(format!("column `{name}`: {}", bad.message)))?);
    }
    let options = RecordBatchOptions::new().with_row_count(Some(batch.num_rows()));
    Ok(RecordBatch::try_new_with_options(Arc::clone(schema), columns, &options)?)
}
