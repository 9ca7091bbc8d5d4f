//! The server's columns in types that tables can store.
use std::sync::Arc;

use ancho_core::{
    convert::{convert, storable_type, without_null_types},
    error::{Error, Result},
    storable::check_column,
};
use arrow::{
    array::{ArrayRef, RecordBatch, RecordBatchOptions, StringViewArray},
    datatypes::{DataType, Field, IntervalUnit, SchemaRef},
    error::ArrowError,
    util::display::{ArrayFormatter, FormatOptions},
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
        if to.data_type().is_string() && stored(from).is_none() {
            columns.push(text(values)?);
            continue;
        }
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

fn text(values: &ArrayRef) -> Result<ArrayRef> {
    let (options, nulls) = (FormatOptions::new().with_null("NULL"), values.logical_nulls());
    let formatter = ArrayFormatter::try_new(values.as_ref(), &options)?;
    let texts = (0..values.len()).map(|row| {
        let is_valid = nulls.as_ref().is_none_or(|nulls| nulls.is_valid(row));
        is_valid.then(|| formatter.value(row).try_to_string()).transpose()
    });
    Ok(Arc::new(texts.collect::<Result<StringViewArray, ArrowError>>()?))
}

#[cfg(test)]
mod tests {
    use arrow::{
        array::{AsArray, UnionBuilder},
        datatypes::{Int32Type, Schema},
    };

    use super::*;

    #[test]
    fn a_type_without_a_stored_form_becomes_text() {
        let mut values = UnionBuilder::new_dense();
        values.append::<Int32Type>("a", 1).unwrap();
        values.append_null::<Int32Type>("a").unwrap();
        let sent = RecordBatch::try_from_iter([("u", Arc::new(values.build().unwrap()) as ArrayRef)]).unwrap();
        let read = converted(&sent, &Arc::new(Schema::new(vec![Field::new("u", DataType::Utf8View, true)]))).unwrap();
        assert_eq!(read.column(0).as_string_view().iter().collect::<Vec<_>>(), [Some("{a=1}"), None]);
    }
}
