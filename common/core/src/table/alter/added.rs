//! How the stored rows get a value in a new column: as a constant of the change, or by filling a hidden working column.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, AsArray, RecordBatch},
    compute::cast,
    datatypes::{DataType, Field, Float64Type, Int64Type, Schema, SchemaRef, TimeUnit},
    ipc::writer::StreamWriter,
};
use datafusion::scalar::ScalarValue;

use super::ColumnChange;
use crate::{
    runtime::{
        error::{Error, Result},
        ids::WriteId,
    },
    values::{
        ipc::read_batch,
        schema::{from_hex, to_hex},
    },
};

/// The key in an added field's metadata that holds the constant, as a hexadecimal IPC stream. Schemas never have it.
const INITIAL_VALUE: &str = "ancho.initial_value";
/// The change is copied into each partition's journal and assignment.
const MAX_ENCODED_BYTES: usize = 4 << 10;
/// Between a column's name and the 32 hexadecimal digits that end its working name.
const INCOMPLETE: &str = "__incomplete_";
/// Ends the names of the hidden columns in which an incremental materialized view keeps its state.
pub const VIEW_STATE: &str = "__ancho_view_state";
/// The last of them: a hash by which a refresh finds a row or a group.
pub const VIEW_HASH: &str = "hash__ancho_view_state";
/// From the year 1 to the last days of 9999, in seconds.
const ORDINARY_SECONDS: std::ops::Range<i64> = -62_135_596_800..253_402_207_200;

impl ColumnChange {
    /// Adds a column in which the stored rows have the one element of `value`. `None` if they must be rewritten for that.
    #[must_use]
    pub fn add_with_value(column: &Field, value: &ArrayRef) -> Option<Self> {
        let mut column = column.clone();
        let row = RecordBatch::try_from_iter([("value", Arc::clone(value))]).ok()?;
        let mut writer = StreamWriter::try_new(Vec::new(), row.schema_ref()).ok()?;
        writer.write(&row).ok()?;
        let bytes = writer.into_inner().ok().filter(|bytes| bytes.len() <= MAX_ENCODED_BYTES)?;
        column.metadata_mut().insert(INITIAL_VALUE.to_owned(), to_hex(&bytes));
        let (data_type, change) = (column.data_type().clone(), Self::Add { column });
        let stored = change.initial_value().ok()??;
        (stored.data_type() == data_type && !stored.is_null() && is_ordinary(value)).then_some(change)
    }

    /// Whether it adds a column that is not NULL in the stored rows.
    #[must_use]
    pub fn has_initial_value(&self) -> bool {
        if let Self::List(parts) = self {
            return parts.iter().any(Self::has_initial_value);
        }
        matches!(self, Self::Add { column } if column.metadata().contains_key(INITIAL_VALUE))
    }

    /// What the stored rows have in the column that it adds; `None` for NULL.
    ///
    /// # Errors
    /// `Corrupt` if the value cannot be read.
    pub fn initial_value(&self) -> Result<Option<ScalarValue>> {
        let Self::Add { column } = self else { return Ok(None) };
        let Some(text) = column.metadata().get(INITIAL_VALUE) else { return Ok(None) };
        let row = read_batch(&from_hex(text)?).ok().filter(|row| (row.num_rows(), row.num_columns()) == (1, 1));
        let value = row.and_then(|row| ScalarValue::try_from_array(row.column(0), 0).ok());
        value.map(Some).ok_or_else(|| Error::corrupt(format!("the default of column {} cannot be read", column.name())))
    }
}

/// An added field as the table's schema has it.
#[must_use]
pub fn without_initial_value(column: &Field) -> Field {
    let mut column = column.clone();
    column.metadata_mut().remove(INITIAL_VALUE);
    column
}

/// Whether every owner is sure to take these values: it cannot refuse a change that is committed.
fn is_ordinary(values: &ArrayRef) -> bool {
    let within = |unit: &TimeUnit, seconds: std::ops::Range<i64>| {
        let per_second = match unit {
            TimeUnit::Second => 1,
            TimeUnit::Millisecond => 1_000,
            TimeUnit::Microsecond => 1_000_000,
            TimeUnit::Nanosecond => 1_000_000_000,
        };
        let fits = |count: i64| count != i64::MIN && seconds.contains(&count.div_euclid(per_second));
        cast(values, &DataType::Int64).is_ok_and(|counts| counts.as_primitive::<Int64Type>().iter().flatten().all(fits))
    };
    match values.data_type() {
        DataType::Timestamp(unit, _) => within(unit, ORDINARY_SECONDS),
        DataType::Time32(unit) | DataType::Time64(unit) => within(unit, 0..86_400),
        DataType::List(_) => is_ordinary(values.as_list::<i32>().values()),
        // The value becomes the bounds of the stored files, and NaN bounds nothing.
        float if float.is_floating() => cast(values, &DataType::Float64)
            .is_ok_and(|doubles| !doubles.as_primitive::<Float64Type>().iter().flatten().any(f64::is_nan)),
        // A struct may get more fields later, which its constant would lack.
        other => !other.is_nested() && !matches!(other, DataType::Dictionary(..)),
    }
}

/// A name under which a column is filled. It is unique, so a statement never renames a column that another one fills.
#[must_use]
pub fn working_name(column: &str) -> String {
    numbered_working_name(column, WriteId::new().0.as_u128())
}

/// The same with a unique number that the caller chooses.
#[must_use]
pub fn numbered_working_name(column: &str, number: u128) -> String {
    format!("{column}{INCOMPLETE}{number:032x}")
}

/// Whether it is a name that [`working_name`] gives.
#[must_use]
pub fn is_working_name(name: &str) -> bool {
    let digits = name.rsplit_once(INCOMPLETE).map(|(_, digits)| digits);
    digits.is_some_and(|digits| digits.len() == 32 && digits.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Refuses the name of a user's column if [`visible`] would take it for the state of a view.
///
/// # Errors
/// `Invalid`, naming the column.
pub fn check_visible_name(name: &str) -> Result<()> {
    if name.ends_with(VIEW_STATE) {
        let text = format!("column {name}: names that end in {VIEW_STATE} are reserved; choose another one");
        return Err(Error::invalid(text));
    }
    Ok(())
}

/// [`check_visible_name`] for each column.
///
/// # Errors
/// `Invalid`, naming the column.
pub fn check_visible_names(schema: &Schema) -> Result<()> {
    schema.fields().iter().try_for_each(|field| check_visible_name(field.name()))
}

/// The columns that clients see. Working columns and the state of a view are the last, so the others keep their positions.
#[must_use]
pub fn visible(schema: &SchemaRef) -> SchemaRef {
    let fields = schema.fields();
    match fields.iter().rposition(|field| !is_working_name(field.name()) && !field.name().ends_with(VIEW_STATE)) {
        Some(last) if last + 1 < fields.len() => {
            Arc::new(Schema::new_with_metadata(fields[..=last].to_vec(), schema.metadata().clone()))
        }
        _ => Arc::clone(schema),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added(value: &ScalarValue) -> Option<ColumnChange> {
        ColumnChange::add_with_value(&Field::new("c", value.data_type(), true), &value.to_array().unwrap())
    }

    #[test]
    fn the_value_is_in_the_change_and_not_in_the_schema() {
        for value in [ScalarValue::Int32(Some(7)), ScalarValue::Utf8View(Some("longer than one view".into()))] {
            let text = serde_json::to_string(&added(&value).unwrap()).unwrap();
            let change: ColumnChange = serde_json::from_str(&text).unwrap();
            assert_eq!(change.apply(&Schema::empty()).unwrap().field(0), &Field::new("c", value.data_type(), true));
            assert_eq!(change.initial_value().unwrap(), Some(value));
        }
    }

    #[test]
    fn a_stored_change_keeps_its_value() {
        let change: ColumnChange = serde_json::from_str(include_str!("add_with_value.json")).unwrap();
        assert_eq!(change.initial_value().unwrap(), Some(ScalarValue::Int32(Some(7))));
    }

    #[test]
    fn values_that_an_owner_might_refuse_are_written_instead() {
        for value in [
            ScalarValue::Float64(Some(f64::NAN)),
            ScalarValue::TimestampSecond(Some(i64::MAX), None),
            ScalarValue::Time64Microsecond(Some(86_400_000_000)),
            ScalarValue::Utf8View(Some("x".repeat(MAX_ENCODED_BYTES))),
        ] {
            assert!(added(&value).is_none(), "{}", value.data_type());
        }
    }

    #[test]
    fn only_a_working_column_is_hidden() {
        let count = |name: &str| {
            let fields = ["k", name].map(|name| Field::new(name, DataType::Int8, true));
            visible(&Arc::new(Schema::new(fields.to_vec()))).fields().len()
        };
        assert_ne!(working_name("size"), working_name("size"));
        assert_eq!(count(&working_name("size")), 1);
        assert_eq!(["size", "size__incomplete_", "size__incomplete_2024"].map(count), [2; 3]);
    }
}
