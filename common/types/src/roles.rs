//! Which types can be used in a primary key, as a time column, in an index and in a row order.

use arrow::datatypes::DataType;

/// The type without its dictionary encoding.
pub fn value_type(data_type: &DataType) -> &DataType {
    match data_type {
        DataType::Dictionary(_, values) => value_type(values),
        other => other,
    }
}

/// Whether the values are strings, in any encoding.
pub fn is_text(data_type: &DataType) -> bool {
    value_type(data_type).is_string()
}

/// Whether values of a type can be a primary key: those whose equality is the same for SQL and for bytes. Floats have two
/// zeros and many NaN.
#[must_use]
pub fn is_key_type(data_type: &DataType) -> bool {
    match data_type {
        DataType::Boolean
        | DataType::Utf8
        | DataType::LargeUtf8
        | DataType::Utf8View
        | DataType::Binary
        | DataType::LargeBinary
        | DataType::BinaryView
        | DataType::Date32
        | DataType::Date64
        | DataType::Time32(_)
        | DataType::Time64(_)
        | DataType::Timestamp(..) => true,
        DataType::Dictionary(_, values) => is_key_type(values),
        other => other.is_integer() || other.is_decimal(),
    }
}

/// Whether values of a type can say which of several rows of a key is the newest.
#[must_use]
pub fn is_time_type(data_type: &DataType) -> bool {
    data_type.is_integer() || matches!(data_type, DataType::Date32 | DataType::Date64 | DataType::Timestamp(..))
}

/// Whether rows can be sorted by values of a type when files are rewritten.
#[must_use]
pub fn is_sort_type(data_type: &DataType) -> bool {
    !data_type.is_nested() && !matches!(data_type, DataType::Interval(_))
}

/// Whether rows can be looked up by values of a type in a secondary index.
#[must_use]
pub fn is_index_type(data_type: &DataType) -> bool {
    match data_type {
        DataType::Dictionary(_, values) => is_index_type(values),
        DataType::Null | DataType::Interval(_) => false,
        other => !other.is_nested(),
    }
}

/// Most columns of a secondary index.
pub const MAX_INDEX_COLUMNS: usize = 16;

/// Whether rows can be clustered by values of a type when files are rewritten.
#[must_use]
pub fn is_cluster_type(data_type: &DataType) -> bool {
    match data_type {
        DataType::Decimal256(_, _) | DataType::Interval(_) | DataType::Duration(_) => false,
        DataType::Dictionary(_, values) => is_cluster_type(values),
        other => {
            other.is_numeric()
                || other.is_temporal()
                || other.is_string()
                || other.is_binary()
                || *other == DataType::Boolean
        }
    }
}

/// Most columns that rows can be clustered by.
pub const MAX_CLUSTER_COLUMNS: usize = 16;
