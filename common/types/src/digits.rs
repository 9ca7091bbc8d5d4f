//! The decimal digits of exact numeric types.

use arrow::datatypes::DataType;

/// What an integer or decimal type holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digits {
    /// Every number with this many digits before the point fits.
    pub always: i16,
    /// No value has more digits before the point.
    pub at_most: i16,
    /// Digits after the point.
    pub scale: i8,
}

/// `None` for other types.
#[must_use]
pub fn digits(data_type: &DataType) -> Option<Digits> {
    let integer = |at_most: i16| Some(Digits { always: at_most - 1, at_most, scale: 0 });
    match data_type {
        DataType::Int8 | DataType::UInt8 => integer(3),
        DataType::Int16 | DataType::UInt16 => integer(5),
        DataType::Int32 | DataType::UInt32 => integer(10),
        DataType::Int64 => integer(19),
        DataType::UInt64 => integer(20),
        DataType::Decimal32(precision, scale)
        | DataType::Decimal64(precision, scale)
        | DataType::Decimal128(precision, scale)
        | DataType::Decimal256(precision, scale) => {
            let whole = i16::from(*precision) - i16::from(*scale);
            Some(Digits { always: whole, at_most: whole, scale: *scale })
        }
        _ => None,
    }
}
