//! The type that `ALTER COLUMN … TYPE` means when it gives a struct one more field.
use std::sync::Arc;

use ancho_core::{alter::added_field, convert::type_name};
use arrow::datatypes::{DataType, Field, FieldRef, Schema};

/// The written column, in which the fields that exist keep their stored types. SQL has one name for several Arrow
/// types, so it cannot repeat those of a struct that was loaded from files. Any other change stays as it is written.
pub(super) fn with_stored_fields(table: &Schema, column: Field) -> Field {
    let Ok(stored) = table.field_with_name(column.name()) else { return column };
    let kept = keeping(stored.data_type(), column.data_type());
    if added_field(stored.data_type(), &kept).is_some() { column.with_data_type(kept) } else { column }
}

fn keeping(stored: &DataType, written: &DataType) -> DataType {
    let field = |stored: &FieldRef, written: &FieldRef| -> FieldRef {
        Arc::new(stored.as_ref().clone().with_data_type(keeping(stored.data_type(), written.data_type())))
    };
    match (stored, written) {
        (DataType::List(stored), DataType::List(written)) => DataType::List(field(stored, written)),
        (DataType::Struct(stored), DataType::Struct(written)) => {
            let fields = written.iter().enumerate().map(|(at, written)| match stored.get(at) {
                Some(stored) if stored.name() == written.name() => field(stored, written),
                _ => Arc::clone(written),
            });
            DataType::Struct(fields.collect())
        }
        _ if type_name(stored) == type_name(written) => stored.clone(),
        _ => written.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn column(data_type: &str) -> Field {
        Field::new("c", data_type.parse::<DataType>().unwrap(), true)
    }

    #[test]
    fn only_a_struct_that_gains_a_field_keeps_its_stored_types() {
        let table = Schema::new(vec![column(r#"List(Struct("s": Utf8, "t": non-null Timestamp(s, "UTC")))"#)]);
        let written = column(r#"List(Struct("s": Utf8View, "t": Timestamp(s, "+00:00"), "n": Int64))"#);
        let kept = column(r#"List(Struct("s": Utf8, "t": non-null Timestamp(s, "UTC"), "n": Int64))"#);
        assert_eq!(with_stored_fields(&table, written), kept);
        for other in [
            r#"List(Struct("s": Int64, "t": Timestamp(s, "+00:00"), "n": Int64))"#,
            r#"List(Struct("s": Utf8View, "t": Timestamp(s), "n": Int64))"#,
            r#"List(Struct("s": Utf8View, "t": Timestamp(s, "+00:00")))"#,
        ] {
            assert_eq!(with_stored_fields(&table, column(other)), column(other), "{other}");
        }
    }
}
