//! The literals of an `INSERT` as arrays, in the types that the planner gives them.
use std::sync::Arc;

use ancho_core::sql_text::Literal;
use arrow::{
    array::{ArrayRef, Decimal128Array, Int64Array, StringArray, StringViewArray},
    datatypes::{DECIMAL128_MAX_PRECISION, DataType},
};

/// Up to so many digits, a decimal is cast to a double in another way than beyond. Nothing else depends on its precision,
/// so two precisions stand for all, and a template plans few casts.
const SHORT_DECIMAL: u8 = 15;

/// `None` for a literal that the ordinary path is to read. `wanted` is the type of its column.
pub(super) fn array(literal: &Literal, wanted: &DataType) -> Option<ArrayRef> {
    match (literal, wanted) {
        (Literal::Number(text), _) => number(text),
        // It needs no cast then. A builder of views would allocate a whole block for each long string.
        (Literal::Text(text), DataType::Utf8View) => {
            Some(Arc::new(StringViewArray::from(&StringArray::from_iter_values([text]))))
        }
        (Literal::Text(text), _) => Some(Arc::new(StringArray::from_iter_values([text]))),
        (Literal::Date(_), DataType::Date32) | (Literal::Timestamp(_), DataType::Timestamp(_, None)) => {
            literal.exactly(wanted)?.to_array().ok()
        }
        _ => None,
    }
}

fn number(text: &str) -> Option<ArrayRef> {
    let Some((whole, fraction)) = text.split_once('.') else {
        return Some(Arc::new(Int64Array::from(vec![text.parse::<i64>().ok()?])));
    };
    if fraction.is_empty() || whole.len() + fraction.len() > usize::from(DECIMAL128_MAX_PRECISION) {
        return None;
    }
    let unscaled: i128 = [whole, fraction].concat().parse().ok()?;
    let is_short =
        fraction.len() <= usize::from(SHORT_DECIMAL) && unscaled.unsigned_abs() < 10_u128.pow(SHORT_DECIMAL.into());
    let precision = if is_short { SHORT_DECIMAL } else { DECIMAL128_MAX_PRECISION };
    let scale = i8::try_from(fraction.len()).ok()?;
    Some(Arc::new(Decimal128Array::from(vec![unscaled]).with_precision_and_scale(precision, scale).ok()?))
}

#[cfg(test)]
mod tests {
    use arrow::util::display::array_value_to_string;

    use super::*;

    #[test]
    fn numbers_keep_their_digits() {
        for (text, data_type) in [
            ("-9223372036854775808", DataType::Int64),
            ("-0.50", DataType::Decimal128(15, 2)),
            ("99999999.9999999", DataType::Decimal128(15, 7)),
            ("100000000.0000000", DataType::Decimal128(38, 7)),
            ("0.0000000000000001", DataType::Decimal128(38, 16)),
        ] {
            let array = number(text).unwrap();
            assert_eq!((array.data_type(), array_value_to_string(&array, 0).unwrap().as_str()), (&data_type, text));
        }
        assert!(number("9223372036854775808").is_none() && number(&format!("0.{}", "1".repeat(38))).is_none());
    }
}
