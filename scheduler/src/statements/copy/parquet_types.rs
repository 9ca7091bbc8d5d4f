//! The types that a Parquet file is written with. Where Parquet has no logical type, the writer stores bare integers,
//! which only readers of the embedded Arrow schema understand.
use std::sync::Arc;

use arrow::datatypes::{DataType, FieldRef, Fields, Schema, SchemaRef, TimeUnit};

/// The schema with types that Parquet has, at any depth, and a notice for each column that has to be an integer or a string.
pub(super) fn portable(schema: &Schema) -> (SchemaRef, Vec<String>) {
    let mut notices = Vec::new();
    let fields: Fields =
        schema.fields().iter().map(|field| portable_field(field, field.name(), &mut notices)).collect();
    (Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone())), notices)
}

fn portable_field(field: &FieldRef, column: &str, notices: &mut Vec<String>) -> FieldRef {
    Arc::new(field.as_ref().clone().with_data_type(portable_type(field.data_type(), column, notices)))
}

fn portable_type(data_type: &DataType, column: &str, notices: &mut Vec<String>) -> DataType {
    let mut inner = |field: &FieldRef| portable_field(field, column, notices);
    match data_type {
        DataType::Timestamp(TimeUnit::Second, zone) => DataType::Timestamp(TimeUnit::Millisecond, zone.clone()),
        DataType::Time32(TimeUnit::Second) => DataType::Time32(TimeUnit::Millisecond),
        DataType::Date64 => DataType::Date32,
        DataType::List(item) => DataType::List(inner(item)),
        DataType::LargeList(item) => DataType::LargeList(inner(item)),
        DataType::ListView(item) => DataType::ListView(inner(item)),
        DataType::LargeListView(item) => DataType::LargeListView(inner(item)),
        DataType::FixedSizeList(item, length) => DataType::FixedSizeList(inner(item), *length),
        DataType::Struct(fields) => DataType::Struct(fields.iter().map(inner).collect()),
        DataType::Map(entries, sorted) => DataType::Map(inner(entries), *sorted),
        DataType::RunEndEncoded(_, values) => inner(values).data_type().clone(),
        DataType::Dictionary(keys, values) => {
            DataType::Dictionary(keys.clone(), Box::new(portable_type(values, column, notices)))
        }
        // Parquet's INTERVAL has no sign and no fractions of a millisecond.
        DataType::Interval(_) => {
            notices
                .push(format!("Parquet has no type for the intervals in column {column}; they are stored as strings"));
            DataType::Utf8
        }
        DataType::Duration(unit) => {
            let unit = format!("{unit:?}s").to_lowercase();
            notices
                .push(format!("Parquet has no type for the durations in column {column}; they are stored as {unit}"));
            data_type.clone()
        }
        _ => data_type.clone(),
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::Field;

    use super::*;

    #[test]
    fn a_duration_keeps_its_type_and_gets_a_notice() {
        let durations = DataType::new_list(DataType::Duration(TimeUnit::Microsecond), true);
        let schema = Schema::new(vec![Field::new("k", DataType::Int64, false), Field::new("took", durations, true)]);
        let (written, notices) = portable(&schema);
        assert_eq!(*written, schema);
        assert_eq!(notices, ["Parquet has no type for the durations in column took; they are stored as microseconds"]);
    }
}
