//! What a maintained aggregate keeps for each group, and for which column types.

use arrow::datatypes::DataType;

/// One value that is kept for each group. Columns are indices into the table's schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// The number of rows.
    Rows,
    /// The number of values that are not NULL.
    Count(usize),
    /// Their total.
    Sum(usize),
    /// The smallest.
    Min(usize),
    /// The largest.
    Max(usize),
}

impl Measure {
    /// The column that it reads.
    #[must_use]
    pub fn column(self) -> Option<usize> {
        match self {
            Self::Rows => None,
            Self::Count(column) | Self::Sum(column) | Self::Min(column) | Self::Max(column) => Some(column),
        }
    }

    /// Whether it can be kept for a column of this type.
    #[must_use]
    pub fn accepts(self, data_type: &DataType) -> bool {
        use DataType::{Date32, Date64, Decimal32, Decimal64, Decimal128, Float32, Float64, Timestamp};
        let is_exact = data_type.is_integer() || matches!(data_type, Decimal32(..) | Decimal64(..) | Decimal128(..));
        match self {
            Self::Rows | Self::Count(_) => true,
            Self::Sum(_) => is_exact || matches!(data_type, Float32 | Float64),
            Self::Min(_) | Self::Max(_) => is_exact || matches!(data_type, Date32 | Date64 | Timestamp(..)),
        }
    }
}
