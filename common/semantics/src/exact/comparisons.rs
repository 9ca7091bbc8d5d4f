//! Exact numbers are compared in a type that holds them all.
//!
//! DataFusion's common type stops at 38 digits, so a `BIGINT` may overflow beside a `DECIMAL(38, 20)`. Constants count by
//! their values, so that a column keeps its type, and a filter on it still prunes.
use ancho_core::dialect::Numeral;
use arrow::{
    array::Array,
    datatypes::{DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType},
    util::display::array_value_to_string,
};
use datafusion::{
    common::ScalarValue,
    logical_expr::{Expr, Operator},
};

use super::{
    named_cast,
    operands::{Operand, cast_each, element_type},
};

/// How many digits numbers may have before and after the point.
#[derive(Debug, Clone, Copy, Default)]
struct Digits {
    whole: usize,
    scale: usize,
}

impl Digits {
    fn of_type(data_type: &DataType) -> Option<Self> {
        let (precision, scale) = match element_type(data_type) {
            DataType::Decimal128(precision, scale) | DataType::Decimal256(precision, scale) => (*precision, *scale),
            DataType::Null => (0, 0),
            DataType::Int8 | DataType::UInt8 => (3, 0),
            DataType::Int16 | DataType::UInt16 => (5, 0),
            DataType::Int32 | DataType::UInt32 => (10, 0),
            DataType::Int64 | DataType::UInt64 => (20, 0),
            _ => return None,
        };
        let scale = usize::try_from(scale).ok()?;
        Some(Self { whole: usize::from(precision).saturating_sub(scale), scale })
    }

    fn of_values(values: &dyn Array) -> Option<Self> {
        if !values.data_type().is_string() {
            Self::of_type(values.data_type())?;
        }
        (0..values.len()).filter(|row| values.is_valid(*row)).try_fold(Self::default(), |all, row| {
            let text = array_value_to_string(values, row).ok()?;
            let number = Numeral::parse(text.trim()).filter(|number| i8::try_from(number.exponent).is_ok())?;
            let (whole, fraction) = number.shifted();
            let (whole, scale) = (whole.trim_start_matches('0').len(), fraction.trim_end_matches('0').len());
            Some(all.with(Self { whole, scale }))
        })
    }

    /// An upper bound, if the expression is a simple constant.
    fn of_constant(expr: &Expr) -> Option<Self> {
        match expr {
            Expr::Literal(value, _) if value.is_null() => Some(Self::default()),
            Expr::Literal(ScalarValue::List(list), _) => Self::of_values(list.value(0).as_ref()),
            Expr::Literal(value, _) => Self::of_values(value.to_array().ok()?.as_ref()),
            Expr::Negative(inner) => Self::of_constant(inner),
            Expr::Cast(cast) => {
                let (own, to) = (Self::of_constant(&cast.expr)?, Self::of_type(cast.field.data_type())?);
                // Rounding may carry.
                Some(if own.scale > to.scale { Self { whole: own.whole + 1, scale: to.scale } } else { own })
            }
            Expr::BinaryExpr(pair) => {
                let (a, b) = (Self::of_constant(&pair.right)?, Self::of_constant(&pair.left)?);
                match pair.op {
                    Operator::Plus | Operator::Minus => Some(Self { whole: a.with(b).whole + 1, ..a.with(b) }),
                    Operator::Multiply => Some(Self { whole: a.whole + b.whole, scale: a.scale + b.scale }),
                    _ => None,
                }
            }
            Expr::ScalarFunction(call) if call.name() == named_cast::NAME => Self::of_constant(call.args.first()?),
            Expr::ScalarFunction(call) if call.name() == "make_array" => {
                call.args.iter().try_fold(Self::default(), |all, item| Some(all.with(Self::of_constant(item)?)))
            }
            _ => None,
        }
    }

    fn with(self, other: Self) -> Self {
        Self { whole: self.whole.max(other.whole), scale: self.scale.max(other.scale) }
    }

    fn fits_128_bits(self) -> bool {
        self.whole + self.scale <= usize::from(DECIMAL128_MAX_PRECISION)
    }

    fn data_type(self) -> Option<DataType> {
        let precision = u8::try_from(self.whole + self.scale).ok()?.clamp(1, DECIMAL256_MAX_PRECISION);
        let scale = i8::try_from(self.scale).ok()?;
        Some(match self.fits_128_bits() {
            true => DataType::Decimal128(precision, scale),
            false => DataType::Decimal256(precision, scale),
        })
    }
}

/// Casts the operands of a comparison, if DataFusion's type for them would lose a value.
pub(super) fn widen(operands: &mut [Operand<'_>]) -> bool {
    common_type(operands).is_some_and(|common| cast_each(operands, |own| (*own != common).then(|| common.clone())))
}

fn common_type(operands: &[Operand<'_>]) -> Option<DataType> {
    operands.iter().flatten().find(|(_, own)| element_type(own).is_decimal())?;
    let (mut declared, mut is_inferred) = (Digits::default(), true);
    for operand in operands {
        let (expr, own) = operand.as_ref().filter(|(expr, _)| !matches!(expr, Expr::Placeholder(_)))?;
        // A string is rounded to the scale of the numbers.
        let of_text = || Some(Digits { scale: 0, ..Digits::of_constant(expr).filter(|_| own.is_string())? });
        declared = declared.with(Digits::of_type(own).or_else(of_text)?);
        // DataFusion looks for no wider type where a number meets a list or a string.
        is_inferred &= !own.is_nested() && !own.is_string();
    }
    if is_inferred && declared.fits_128_bits() {
        return None;
    }
    let each = operands.iter().flatten().filter_map(|(expr, own)| Digits::of_constant(expr).or(Digits::of_type(own)));
    let Digits { whole, scale } = each.fold(Digits::default(), Digits::with);
    if is_inferred && (Digits { whole, ..declared }).fits_128_bits() {
        return None;
    }
    Digits { whole, scale: scale.min(declared.scale) }.data_type()
}
