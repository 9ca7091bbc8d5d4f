//! Which column types a table can have: those that the storage engine gives back as they went in.
//!
//! The rules are those of `ancho-types`, which Cayenne follows too; here they are applied before a table is created.
//! Cayenne also rejects fixed-size lists without items, and time zones that its file format does not know.
use std::collections::HashSet;

pub use ancho_types::{INTERVAL, is_text, value_type};
pub use ancho_types::{
    MAX_CLUSTER_COLUMNS, MAX_INDEX_COLUMNS, is_cluster_type, is_index_type, is_key_type, is_sort_type, is_time_type,
};
use ancho_types::{Unstorable, try_for_each_field, unstorable};
use arrow::datatypes::{DataType, Field, Fields, Schema};

use crate::{
    runtime::error::{Condition, Error, Result},
    values::{limits::too_large, row_ids},
};

/// Most columns of a table: as many as a select list may have.
const MAX_COLUMNS: usize = 10_000;

/// Refuses too many columns. It is not part of [`check`], since a wider table of an earlier release must stay usable.
///
/// # Errors
/// `Invalid`, naming the limit.
pub fn check_width(columns: usize) -> Result<()> {
    if columns <= MAX_COLUMNS {
        return Ok(());
    }
    Err(too_large(format!(
        "the table would have {columns} columns, and the limit is {MAX_COLUMNS}; keep some in an array or a JSON column"
    )))
}

/// Refuses schemas that cannot be stored without loss.
///
/// # Errors
/// `Invalid`, naming the column (with the path inside a nested one), its type and what to use instead.
pub fn check(schema: &Schema) -> Result<()> {
    if schema.fields().is_empty() {
        return Err(Error::invalid("a table needs at least one column"));
    }
    check_names(schema.fields(), "")?;
    row_ids::check_names(schema)?;
    schema.fields().iter().filter(|field| *field.data_type() != INTERVAL).try_for_each(|field| check_column(field))
}

/// As [`check`], of one column, but it also refuses an `INTERVAL`: loads and `unsupported_type_action` convert those.
///
/// # Errors
/// As [`check`].
pub fn check_column(field: &Field) -> Result<()> {
    try_for_each_field(field, check_field)
}

fn check_names(fields: &Fields, parent: &str) -> Result<()> {
    let mut seen = HashSet::new();
    match fields.iter().find(|field| !seen.insert(field.name())) {
        Some(twice) => {
            let text = format!("column {parent}{} occurs twice; rename one of them", twice.name());
            Err(Error::invalid(text).with(Condition::DuplicateColumn))
        }
        None => Ok(()),
    }
}

fn check_field(field: &Field, path: &str) -> Result<()> {
    if let Some(instead) = unstorable(field).map(advice) {
        let error = Error::invalid(format!("column {path}: type {} cannot be stored: {instead}", field.data_type()));
        let is_interval = matches!(field.data_type(), DataType::Interval(_));
        return Err(if is_interval { error.with(Condition::NotSupported) } else { error });
    }
    match field.data_type() {
        DataType::Struct(fields) => check_names(fields, &format!("{path}.")),
        _ => Ok(()),
    }
}

/// What to use instead, in SQL's terms.
fn advice(reason: Unstorable<'_>) -> &'static str {
    match reason {
        Unstorable::Extension(_) => "extension types are not offered; cast it to text or BYTEA",
        Unstorable::TimeZone => "its time zone is not known; use one like Europe/Madrid or +02:00",
        Unstorable::NegativeScale => "use a decimal with a scale of at least 0",
        Unstorable::EmptyStruct => "give the struct at least one field",
        Unstorable::DictionaryKey => "use dictionary keys of 32 or 64 bits",
        Unstorable::DictionaryValue => "use a dictionary of texts, binaries or integers, or the plain type",
        Unstorable::FixedSizeBinary => "use BYTEA (Arrow: Binary)",
        Unstorable::Interval => {
            "store the number of months, days or microseconds as BIGINT, or declare a plain INTERVAL column in SQL"
        }
        Unstorable::Duration => "store the number of seconds or smaller units as BIGINT",
        Unstorable::Map => "use a list of structs",
        Unstorable::Other => "use another type",
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow::datatypes::TimeUnit;

    use super::*;

    #[test]
    fn a_table_has_at_most_ten_thousand_columns() {
        check_width(10_000).unwrap();
        assert!(check_width(10_001).unwrap_err().has_condition(Condition::LimitExceeded));
    }

    #[test]
    fn the_place_inside_a_column_and_a_way_out_are_named() {
        let inner = Field::new("took", DataType::Duration(TimeUnit::Second), true);
        let step = DataType::Struct(vec![Field::new("name", DataType::Utf8, true), inner].into());
        let steps = DataType::List(Arc::new(Field::new("item", step, true)));
        let error = check(&Schema::new(vec![Field::new("steps", steps, true)])).unwrap_err();
        assert_eq!(
            error.message,
            "column steps[].took: type Duration(s) cannot be stored: store the number of seconds or smaller units as \
             BIGINT"
        );
        let twice = vec![Field::new("a", DataType::Int64, true), Field::new("a", DataType::Int64, true)];
        assert!(check(&Schema::new(twice)).unwrap_err().message.contains("column a occurs twice"));
        assert!(check(&Schema::empty()).is_err());
    }
}
