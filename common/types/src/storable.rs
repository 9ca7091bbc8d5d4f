//! Which column types a scan returns with the same type and values as were written.

use arrow::array::timezone::Tz;
use arrow::datatypes::{DataType, Field, IntervalUnit, TimeUnit};

const EXTENSION_NAME: &str = "ARROW:extension:name";
/// Extension types that files would give back as another type.
const EXTENSIONS: [&str; 2] = ["arrow.parquet.variant", "arrow.uuid"];

/// SQL's `INTERVAL`. A whole column can have it, although [`unstorable`] reports it: loads convert all intervals.
pub const INTERVAL: DataType = DataType::Interval(IntervalUnit::MonthDayNano);

/// Why a field cannot be stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unstorable<'a> {
    /// An unsupported extension type, by name.
    Extension(&'a str),
    /// A timestamp with an unknown time zone.
    TimeZone,
    /// A decimal with a negative scale.
    NegativeScale,
    /// A struct without fields.
    EmptyStruct,
    /// A dictionary whose keys are not integers of 32 or 64 bits.
    DictionaryKey,
    /// A dictionary whose values are not strings, binaries or integers.
    DictionaryValue,
    /// A binary of fixed size.
    FixedSizeBinary,
    /// An interval.
    Interval,
    /// A duration.
    Duration,
    /// A map.
    Map,
    /// Any other type that the file format lacks.
    Other,
}

/// Why a field cannot be stored, ignoring its children; [`try_for_each_field`] visits those.
#[must_use]
pub fn unstorable(field: &Field) -> Option<Unstorable<'_>> {
    if let Some(name) = field.metadata().get(EXTENSION_NAME)
        && EXTENSIONS.contains(&name.as_str())
    {
        return Some(Unstorable::Extension(name));
    }
    match field.data_type() {
        DataType::Boolean
        | DataType::Int8
        | DataType::Int16
        | DataType::Int32
        | DataType::Int64
        | DataType::UInt8
        | DataType::UInt16
        | DataType::UInt32
        | DataType::UInt64
        | DataType::Float16
        | DataType::Float32
        | DataType::Float64
        | DataType::Utf8
        | DataType::LargeUtf8
        | DataType::Utf8View
        | DataType::Binary
        | DataType::LargeBinary
        | DataType::BinaryView
        | DataType::Date32
        | DataType::Date64
        | DataType::Time32(TimeUnit::Second | TimeUnit::Millisecond)
        | DataType::Time64(TimeUnit::Microsecond | TimeUnit::Nanosecond)
        | DataType::Timestamp(_, None)
        | DataType::List(_)
        | DataType::LargeList(_)
        | DataType::FixedSizeList(_, _) => None,
        DataType::Timestamp(_, Some(zone)) => zone.parse::<Tz>().is_err().then_some(Unstorable::TimeZone),
        DataType::Decimal32(_, scale)
        | DataType::Decimal64(_, scale)
        | DataType::Decimal128(_, scale)
        | DataType::Decimal256(_, scale) => (*scale < 0).then_some(Unstorable::NegativeScale),
        DataType::Struct(fields) => fields.is_empty().then_some(Unstorable::EmptyStruct),
        DataType::Dictionary(key, value) => unstorable_dictionary(key, value),
        DataType::FixedSizeBinary(_) => Some(Unstorable::FixedSizeBinary),
        DataType::Interval(_) => Some(Unstorable::Interval),
        DataType::Duration(_) => Some(Unstorable::Duration),
        DataType::Map(_, _) => Some(Unstorable::Map),
        _ => Some(Unstorable::Other),
    }
}

fn unstorable_dictionary(key: &DataType, value: &DataType) -> Option<Unstorable<'static>> {
    // Rows of many batches share one dictionary, whose values could outnumber keys of fewer bits.
    if !matches!(key, DataType::Int32 | DataType::UInt32 | DataType::Int64 | DataType::UInt64) {
        return Some(Unstorable::DictionaryKey);
    }
    let plain = matches!(value, DataType::Utf8 | DataType::LargeUtf8 | DataType::Binary | DataType::LargeBinary);
    (!plain && !value.is_integer()).then_some(Unstorable::DictionaryValue)
}

/// Visits a column and the fields nested in it, parents first, each with its path, such as `steps[].took`.
///
/// # Errors
/// The first error of `visit`.
pub fn try_for_each_field<E>(column: &Field, visit: impl Fn(&Field, &str) -> Result<(), E>) -> Result<(), E> {
    descend(column, column.name(), &visit)
}

fn descend<E>(field: &Field, path: &str, visit: &impl Fn(&Field, &str) -> Result<(), E>) -> Result<(), E> {
    visit(field, path)?;
    match field.data_type() {
        DataType::List(item) | DataType::LargeList(item) | DataType::FixedSizeList(item, _) => {
            descend(item, &format!("{path}[]"), visit)
        }
        DataType::Struct(fields) => {
            fields.iter().try_for_each(|child| descend(child, &format!("{path}.{}", child.name()), visit))
        }
        _ => Ok(()),
    }
}
