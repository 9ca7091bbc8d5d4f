//! Conditions as predicates for the kernel's data skipping.
use arrow::datatypes::{DataType, Schema};
use delta_kernel::{Expression, Predicate, expressions::Scalar};

use crate::lake::{
    filter::{Comparison, Condition},
    value::Value,
};

/// Some writers record the bounds of decimals as doubles, which hold this many digits.
const EXACT_DIGITS: u8 = 15;

/// A predicate that `condition` implies.
pub(super) fn translate(condition: &Condition, schema: &Schema) -> Option<Predicate> {
    let column = |name: &str| Expression::column([name]);
    Some(match condition {
        Condition::All(parts) => Predicate::and_from(parts.iter().filter_map(|part| translate(part, schema))),
        Condition::Any(parts) => {
            Predicate::or_from(parts.iter().map(|part| translate(part, schema)).collect::<Option<Vec<_>>>()?)
        }
        // An empty partition value is NULL, but the kernel takes it for a value of a string or a binary.
        Condition::IsNull(name) => match schema.field_with_name(name).ok()?.data_type() {
            DataType::Utf8View => Predicate::or_from([
                Predicate::is_null(column(name)),
                Predicate::eq(column(name), Expression::literal(Scalar::String(String::new()))),
            ]),
            DataType::BinaryView => return None,
            _ => Predicate::is_null(column(name)),
        },
        Condition::IsNotNull(name) => Predicate::is_not_null(column(name)),
        Condition::Compare(name, comparison, value) => {
            let value = Expression::literal(scalar(value, schema.field_with_name(name).ok()?.data_type())?);
            match comparison {
                Comparison::Less => Predicate::lt(column(name), value),
                Comparison::AtMost => Predicate::le(column(name), value),
                Comparison::Equal => Predicate::eq(column(name), value),
                Comparison::AtLeast => Predicate::ge(column(name), value),
                Comparison::Greater => Predicate::gt(column(name), value),
            }
        }
    })
}

fn scalar(value: &Value, data_type: &DataType) -> Option<Scalar> {
    let number = match value {
        Value::Number(number) => *number,
        Value::Text(text) => return Some(Scalar::String(text.clone())),
        Value::Bytes(_) | Value::Float(_) => return None,
    };
    Some(match data_type {
        DataType::Boolean => Scalar::Boolean(number != 0),
        DataType::Int8 => Scalar::Byte(number.try_into().ok()?),
        DataType::Int16 => Scalar::Short(number.try_into().ok()?),
        DataType::Int32 => Scalar::Integer(number.try_into().ok()?),
        DataType::Int64 => Scalar::Long(number.try_into().ok()?),
        DataType::Date32 => Scalar::Date(number.try_into().ok()?),
        DataType::Timestamp(_, Some(_)) => Scalar::Timestamp(number.try_into().ok()?),
        DataType::Timestamp(_, None) => Scalar::TimestampNtz(number.try_into().ok()?),
        DataType::Decimal128(precision, scale) if *precision <= EXACT_DIGITS => {
            Scalar::decimal(number, *precision, u8::try_from(*scale).ok()?).ok()?
        }
        _ => return None,
    })
}
