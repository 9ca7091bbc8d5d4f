//! Turns the texts or the stored values of a path into the [`Part`] that a scan column has.

use std::sync::Arc;

use ancho_kernels::json_paths::numbers::{EXACT_DIGITS, Number, power_of_ten, print_double, print_integer};
use ancho_types::json_paths::Part;
use arrow::array::{
    Array, ArrayRef, AsArray, BooleanArray, Decimal128Array, Decimal256Array, Float64Array, Int64Array,
    StringViewArray, StringViewBuilder, new_null_array,
};
use arrow::compute::{cast, is_not_null, nullif};
use arrow::datatypes::{DataType, Decimal128Type, Decimal256Type, Float64Type, Int64Type, i256};
use datafusion::error::Result;

use crate::format::json_index::{Stored, StoredColumn};

/// What it takes to get a part from a path column.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conversion {
    Same,
    /// The same integers in a narrower type.
    Narrowed,
    /// Arithmetic on each value.
    Numeric,
    /// None of its values belongs to the part.
    Empty,
    ByText,
}

impl Conversion {
    pub(super) fn of(column: &StoredColumn, part: &Part) -> Self {
        match part {
            Part::Text if column.values == Stored::Text => Self::Same,
            Part::Text => Self::ByText,
            Part::Value(to) => Self::to_type(column, to),
            Part::Rest(to) if Self::to_type(column, to) == Self::ByText => Self::ByText,
            Part::Rest(_) => Self::Empty,
        }
    }

    /// All but `ByText` give a value for each one of the column.
    fn to_type(column: &StoredColumn, to: &DataType) -> Self {
        match (column.values, to) {
            (Stored::Integer, DataType::Int64) | (Stored::Double { .. }, DataType::Float64) => Self::Same,
            (Stored::Integer, DataType::Int32) if i32::try_from(column.largest).is_ok() => Self::Narrowed,
            (Stored::Integer, DataType::Int16) if i16::try_from(column.largest).is_ok() => Self::Narrowed,
            (Stored::Integer, DataType::Float64) => Self::Numeric,
            (Stored::Integer, _) if fits_decimal(column.largest, 0, to) => Self::Numeric,
            (Stored::Double { .. }, _)
                if fits_decimal(column.largest, column.fraction_digits, to)
                    && digits(column.largest) + column.fraction_digits <= EXACT_DIGITS =>
            {
                Self::Numeric
            }
            _ => Self::ByText,
        }
    }

    /// Of some of the column's `values`.
    pub(super) fn apply(self, column: &StoredColumn, values: &ArrayRef, part: &Part) -> Result<ArrayRef> {
        Ok(match (self, part, column.values) {
            (Self::Same, ..) => Arc::clone(values),
            (Self::Empty, ..) => new_null_array(&DataType::Utf8View, values.len()),
            (Self::Numeric, Part::Value(to), Stored::Double { .. }) => {
                let factor = power_of_ten(column.fraction_digits);
                let scaled = values.as_primitive::<Float64Type>().unary(|value| (value * factor).round() as i64);
                decimals(&scaled, column.fraction_digits, to)
            }
            (Self::Numeric, Part::Value(to), _) if to.is_decimal() => decimals(values.as_primitive(), 0, to),
            (Self::Numeric | Self::Narrowed, Part::Value(to), _) => cast(values, to)?,
            _ => part_of(&printed(values, column.values), part)?,
        })
    }
}

fn digits(whole: u64) -> u32 {
    whole.checked_ilog10().map_or(0, |log| log + 1)
}

fn precision_and_scale(to: &DataType) -> Option<(u32, u32)> {
    let (DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale)) = to else { return None };
    Some((u32::from(*precision), u32::try_from(*scale).ok()?))
}

fn fits_decimal(whole: u64, fraction_digits: u32, to: &DataType) -> bool {
    precision_and_scale(to)
        .is_some_and(|(precision, scale)| fraction_digits <= scale && digits(whole) + scale <= precision)
}

/// What turns digits with so many after the point into those of a decimal type.
fn factor(fraction_digits: u32, to: &DataType) -> i128 {
    10_i128.pow(precision_and_scale(to).map_or(0, |(_, scale)| scale.saturating_sub(fraction_digits)))
}

/// Of numbers that fit. What lies under a NULL may wrap.
fn decimals(scaled: &Int64Array, fraction_digits: u32, to: &DataType) -> ArrayRef {
    let factor = factor(fraction_digits, to);
    if matches!(to, DataType::Decimal128(..)) {
        let values = scaled.unary::<_, Decimal128Type>(|value| i128::from(value).wrapping_mul(factor));
        return Arc::new(values.with_data_type(to.clone()));
    }
    let widened = |value: i64| i256::from_i128(value.into()).wrapping_mul(i256::from_i128(factor));
    Arc::new(scaled.unary::<_, Decimal256Type>(widened).with_data_type(to.clone()))
}

fn printed(values: &ArrayRef, stored: Stored) -> StringViewArray {
    let mut texts = StringViewBuilder::with_capacity(if stored == Stored::Text { 0 } else { values.len() });
    match stored {
        Stored::Text => return values.as_string_view().clone(),
        Stored::Integer => {
            let mut buffer = [0; 20];
            for value in values.as_primitive::<Int64Type>() {
                match value {
                    Some(value) => texts.append_value(print_integer(value, &mut buffer)),
                    None => texts.append_null(),
                }
            }
        }
        Stored::Double { padding } => {
            let mut text = String::new();
            for value in values.as_primitive::<Float64Type>() {
                text.clear();
                let printed = value.map(|value| print_double(value, padding, &mut text));
                texts.append_option(printed.map(|()| &text));
            }
        }
    }
    texts.finish()
}

/// Of the texts that `->>` gives.
pub(super) fn part_of(texts: &StringViewArray, part: &Part) -> Result<ArrayRef> {
    Ok(match part {
        Part::Text => Arc::new(texts.clone()),
        Part::Value(to) => plain_values(texts, to)?,
        Part::Rest(to) => nullif(texts, &is_not_null(&plain_values(texts, to)?)?)?,
    })
}

/// NULL for each text that a cast would have to trim, round or refuse.
fn plain_values(texts: &StringViewArray, to: &DataType) -> Result<ArrayRef> {
    let numbers = texts.iter().map(|text| text.and_then(|text| Some((Number::parse(text)?, text))));
    let fitting = |number: &Number| fits_decimal(number.whole, number.fraction_digits, to);
    let scaled = |number: Number| Some((number.scaled(number.fraction_digits)?, factor(number.fraction_digits, to)));
    let decimal = |found: Option<(Number, &str)>| found.map(|(number, _)| number).filter(fitting).and_then(scaled);
    Ok(match to {
        DataType::Boolean => Arc::new(texts.iter().map(|text| text?.parse::<bool>().ok()).collect::<BooleanArray>()),
        DataType::Float64 => Arc::new(
            numbers.map(|found| found.and_then(|(number, text)| number.double(text))).collect::<Float64Array>(),
        ),
        DataType::Decimal128(..) => {
            let values = numbers.map(|found| decimal(found).map(|(digits, factor)| digits * factor));
            Arc::new(values.collect::<Decimal128Array>().with_data_type(to.clone()))
        }
        DataType::Decimal256(..) => {
            let product =
                |(digits, factor): (i128, i128)| i256::from_i128(digits).wrapping_mul(i256::from_i128(factor));
            let values = numbers.map(|found| decimal(found).map(product));
            Arc::new(values.collect::<Decimal256Array>().with_data_type(to.clone()))
        }
        // This cast makes NULL of what is out of range.
        _ => cast(&numbers.map(|found| found?.0.integer()).collect::<Int64Array>(), to)?,
    })
}
