//! Which schemas can be stored. What is let through here comes back from a scan with the same type
//! and the same values; the round-trip tests cover every entry of the list in `ancho-types`.

use std::collections::HashSet;

use ancho_types::{INTERVAL, Unstorable, try_for_each_field, unstorable};
use arrow::datatypes::{DataType, Field, Fields, Schema};
use vortex::arrow::ArrowSessionExt;
use vortex::scalar::{PValue, Scalar, ScalarValue};

use crate::error::{Error, Result};
use crate::format::row_id::{FILE_COLUMN, ROW_COLUMN};
use crate::format::session::write_session;

/// Refuses schemas that cannot be stored without loss, naming the column.
///
/// # Errors
/// [`Error::UnsupportedType`] for a column, [`Error::BadSchema`] for the schema as a whole.
pub fn check_schema(schema: &Schema) -> Result<()> {
    if schema.fields().is_empty() {
        return Err(Error::BadSchema { detail: "a table needs at least one column".to_owned() });
    }
    check_names(schema.fields(), "")?;
    schema.fields().iter().filter(|field| *field.data_type() != INTERVAL).try_for_each(|field| check_column(field))
}

/// Refuses a column whose type the file format lacks.
pub(crate) fn check_column(field: &Field) -> Result<()> {
    try_for_each_field(field, check_field)
}

fn check_names(fields: &Fields, parent: &str) -> Result<()> {
    let mut seen = HashSet::new();
    for field in fields {
        if parent.is_empty() && [FILE_COLUMN, ROW_COLUMN].contains(&field.name().as_str()) {
            return Err(Error::BadSchema {
                detail: format!("column '{}' has a name that is reserved for the engine; choose another", field.name()),
            });
        }
        if !seen.insert(field.name()) {
            return Err(Error::BadSchema {
                detail: format!("column '{parent}{}' occurs twice; rename one of them", field.name()),
            });
        }
    }
    Ok(())
}

fn check_field(field: &Field, path: &str) -> Result<()> {
    let refuse = |reason: &str| {
        Err(Error::UnsupportedType {
            column: path.to_owned(),
            data_type: field.data_type().clone(),
            reason: reason.to_owned(),
        })
    };
    if let Some(reason) = unstorable(field) {
        return refuse(&explain(reason));
    }
    // The first two rules are Cayenne's own.
    match field.data_type() {
        DataType::Timestamp(_, Some(_)) if !storable_zone(field) => refuse(&explain(Unstorable::TimeZone)),
        // Arrow's own kernels lose count of the rows of such lists.
        DataType::FixedSizeList(_, size) if *size <= 0 => refuse("a list of fixed size needs at least one item"),
        DataType::Struct(fields) => check_names(fields, &format!("{path}.")),
        _ => Ok(()),
    }
}

fn explain(reason: Unstorable<'_>) -> String {
    let text = match reason {
        Unstorable::Extension(name) => return format!("the extension type {name} is not supported"),
        Unstorable::TimeZone => "the time zone is not known (named zones need the system's time zone database)",
        Unstorable::NegativeScale => "decimals with a negative scale are not supported",
        Unstorable::EmptyStruct => "a struct needs at least one field",
        Unstorable::DictionaryKey => "dictionary keys must have 32 or 64 bits",
        Unstorable::DictionaryValue => "dictionary values must be text, binary or integers",
        Unstorable::FixedSizeBinary => "use a variable-length binary type",
        Unstorable::Interval => "store the number of months, days or microseconds as an integer",
        Unstorable::Duration => "store it as a 64-bit integer",
        Unstorable::Map => "use a list of structs",
        Unstorable::Other => "the file format has no such type",
    };
    text.to_owned()
}

/// The file format has its own idea of time zones, which shows when it makes a value.
fn storable_zone(field: &Field) -> bool {
    let epoch = ScalarValue::Primitive(PValue::I64(0));
    write_session().arrow().from_arrow_field(field).and_then(|dtype| Scalar::try_new(dtype, Some(epoch))).is_ok()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::datatypes::{IntervalUnit, TimeUnit, UnionFields};

    use super::*;

    fn check(data_type: DataType) -> Result<()> {
        check_schema(&Schema::new(vec![Field::new("id", DataType::Int64, false), Field::new("c", data_type, true)]))
    }

    #[test]
    fn refuses_what_cannot_be_stored_naming_the_column() {
        let run_ends = Arc::new(Field::new("run_ends", DataType::Int32, false));
        let values = Arc::new(Field::new("values", DataType::Utf8, true));
        for data_type in [
            DataType::Interval(IntervalUnit::DayTime),
            DataType::new_list(INTERVAL, true),
            DataType::Duration(TimeUnit::Second),
            DataType::FixedSizeBinary(16),
            DataType::Union(UnionFields::empty(), arrow::datatypes::UnionMode::Dense),
            DataType::RunEndEncoded(run_ends, values),
            DataType::Timestamp(TimeUnit::Second, Some("No/Where".into())),
            DataType::Dictionary(Box::new(DataType::Int8), Box::new(DataType::Utf8)),
            DataType::Null,
            DataType::FixedSizeList(Arc::new(Field::new_list_field(DataType::Int8, true)), 0),
            DataType::Struct(Fields::empty()),
            DataType::new_list(DataType::Duration(TimeUnit::Second), true),
        ] {
            let message = check(data_type.clone()).expect_err(&data_type.to_string()).to_string();
            assert!(message.contains("column 'c"), "{message}");
        }
    }

    #[test]
    fn takes_known_zones_and_refuses_repeated_names() {
        for zone in ["+00:00", "-03:30", "Etc/UTC", "Europe/Madrid"] {
            check(DataType::Timestamp(TimeUnit::Nanosecond, Some(zone.into()))).unwrap();
        }
        let twice = Schema::new(vec![Field::new("a", DataType::Int64, false), Field::new("a", DataType::Int64, false)]);
        assert!(matches!(check_schema(&twice), Err(Error::BadSchema { .. })));
        assert!(check_schema(&Schema::empty()).is_err());
    }
}
