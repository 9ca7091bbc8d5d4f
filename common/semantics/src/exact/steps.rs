//! Names the operators and functions that are plain arithmetic on integers and unscaled decimals.
use arrow::datatypes::DataType;
use datafusion::logical_expr::Operator;

/// Each is NULL if an operand is, and exact wherever the result fits its type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    Add,
    Subtract,
    Multiply,
    Negate,
    /// The operand's value, in the result's type.
    Convert,
}

impl Step {
    pub fn of_operator(operator: Operator) -> Option<Self> {
        match operator {
            Operator::Plus => Some(Self::Add),
            Operator::Minus => Some(Self::Subtract),
            Operator::Multiply => Some(Self::Multiply),
            _ => None,
        }
    }

    pub fn of_function(name: &str) -> Option<Self> {
        match name {
            "checked_add" | "ancho_decimal_add" => Some(Self::Add),
            "checked_subtract" | "ancho_decimal_subtract" => Some(Self::Subtract),
            "checked_multiply" | "ancho_decimal_multiply" => Some(Self::Multiply),
            "checked_negate" => Some(Self::Negate),
            "ancho_decimal_check" | "ancho_integer_to_decimal" => Some(Self::Convert),
            _ => None,
        }
    }
}

/// The scale of an integer or a `Decimal128`.
pub fn scale_of(data_type: &DataType) -> Option<i32> {
    match data_type {
        DataType::Decimal128(_, scale) => Some(i32::from(*scale)),
        other => other.is_integer().then_some(0),
    }
}

/// The largest unscaled value that fits both the type and an `i64`, with either sign. `None` for other types than signed
/// integers and `Decimal128`.
pub fn limit_of(data_type: &DataType) -> Option<u64> {
    match data_type {
        DataType::Decimal128(precision @ ..=18, _) => Some(10_u64.pow(u32::from(*precision)) - 1),
        DataType::Decimal128(..) => Some(u64::MAX >> 1),
        other if other.is_signed_integer() => Some((1_u64 << (8 * other.primitive_width()? - 1)) - 1),
        _ => None,
    }
}
