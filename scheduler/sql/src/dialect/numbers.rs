//! PostgreSQL's types of numbers.
use ancho_core::dialect::{NUMERIC, Numeral, QUOTIENT};
pub(crate) use ancho_core::expressions::type_of;
use arrow::datatypes::{DataType, TimeUnit, i256};
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{BinaryExpr, Expr, Operator, cast, lit, type_coercion::binary::type_union_coercion},
};

/// A `NUMERIC` that holds any integer.
pub(super) const WHOLE: DataType = DataType::Decimal128(20, 0);
const MAX_DIGITS: usize = 38;

pub(super) fn is_exact(data_type: &DataType) -> bool {
    data_type.is_integer() || data_type.is_decimal()
}

pub(crate) fn text_of(expr: &Expr) -> Option<&str> {
    expr.as_literal()?.try_as_str()?
}

/// The decimal type of the same width with another scale.
pub(super) fn with_scale(decimal: &DataType, scale: i8) -> DataType {
    match decimal {
        DataType::Decimal256(..) => DataType::Decimal256(76, scale),
        _ => DataType::Decimal128(38, scale),
    }
}

pub(super) fn replace(expr: &mut Expr, change: impl FnOnce(Expr) -> Expr) {
    *expr = change(std::mem::take(expr));
}

pub(super) fn cast_in_place(expr: &mut Expr, to: DataType) {
    replace(expr, |value| cast(value, to));
}

/// Makes an integer literal an `INT` if it fits.
pub(crate) fn narrow(expr: &mut Expr) {
    match expr {
        Expr::Negative(inner) => narrow(inner),
        Expr::Literal(ScalarValue::Int64(Some(value)), _) => {
            if let Ok(value) = i32::try_from(*value) {
                *expr = lit(value);
            }
        }
        Expr::Literal(ScalarValue::UInt64(Some(_)), _) => cast_in_place(expr, WHOLE),
        _ => {}
    }
}

pub(crate) fn widened(expr: Expr, schema: &DFSchema) -> Expr {
    match type_of(&expr, schema) {
        DataType::Int16 | DataType::Int32 => cast(expr, DataType::Int64),
        _ => expr,
    }
}

pub(crate) fn negated(expr: Expr, schema: &DFSchema) -> Expr {
    match (type_of(&expr, schema), expr) {
        (DataType::Duration(_), Expr::BinaryExpr(pair)) if pair.op == Operator::Minus => *pair.right - *pair.left,
        (_, other) => Expr::Negative(Box::new(other)),
    }
}

/// Whether it is an `INT` or a `SMALLINT`.
pub(crate) fn is_int(expr: &Expr, schema: &DFSchema) -> bool {
    let mut expr = expr.clone();
    narrow(&mut expr);
    matches!(type_of(&expr, schema), DataType::Int16 | DataType::Int32)
}

/// A computed decimal in the first term of a recursion, whose later terms may need more digits.
pub(crate) fn unconstrained(expr: Expr, schema: &DFSchema) -> Expr {
    if !matches!(expr, Expr::Column(_)) && type_of(&expr, schema).is_decimal() { cast(expr, NUMERIC) } else { expr }
}

/// `None` unless all are numbers or NULL.
fn common_type(types: &[DataType]) -> Option<DataType> {
    let known = || types.iter().filter(|own| !own.is_null());
    if !known().all(DataType::is_numeric) {
        return None;
    }
    let float = [DataType::Float64, DataType::Float32].into_iter().find(|float| types.contains(float));
    let exact = || known().cloned().map(Some).reduce(|a, b| type_union_coercion(&a?, &b?)).flatten();
    let is_mixed = types.contains(&QUOTIENT) && known().any(|own| *own != QUOTIENT);
    float.or(is_mixed.then_some(NUMERIC)).or_else(exact)
}

/// For a choice among values of these types: the type that a number or a date is converted to, if any.
pub(super) fn promotion(types: &[DataType]) -> impl Fn(&DataType) -> Option<DataType> + use<> {
    let number = common_type(types);
    let time = types.iter().find_map(|own| match own {
        DataType::Timestamp(_, zone) => Some(DataType::Timestamp(TimeUnit::Microsecond, zone.clone())),
        _ => None,
    });
    move |own: &DataType| match own {
        // A parameter has no type yet.
        DataType::Null => None,
        DataType::Date32 => time.clone(),
        _ => number.clone().filter(|common| common != own),
    }
}

/// Gives the values of which an expression chooses one their common type, if they are numbers or dates.
pub(super) fn unify(mut values: Vec<&mut Expr>, schema: &DFSchema) {
    values.iter_mut().for_each(|value| narrow(value));
    let types: Vec<DataType> = values.iter().map(|value| type_of(value, schema)).collect();
    let promoted = promotion(&types);
    for (value, own) in values.into_iter().zip(&types) {
        if let Some(common) = promoted(own) {
            cast_in_place(value, common);
        }
    }
}

/// Gives constant operands 76 digits if their result has over 38. Any other result keeps its type, since it may fit.
pub(super) fn widen_constants(pair: &mut BinaryExpr, schema: &DFSchema) {
    let has_128_bits = |operand: &Expr| matches!(type_of(operand, schema), DataType::Decimal128(..));
    let (Some(left), Some(right)) = (constant(&pair.left), constant(&pair.right)) else { return };
    let limit = i256::from_i128(10).wrapping_pow(MAX_DIGITS as u32);
    if computed(left, pair.op, right).is_some_and(|(digits, _)| digits.wrapping_abs() >= limit)
        && (has_128_bits(&pair.left) || has_128_bits(&pair.right))
    {
        cast_in_place(&mut pair.left, DataType::Decimal256(76, left.1));
        cast_in_place(&mut pair.right, DataType::Decimal256(76, right.1));
    }
}

/// The digits and the scale of a sum or product of integers and decimals of 128 bits that are written out.
fn constant(expr: &Expr) -> Option<(i256, i8)> {
    let of = |value: &ScalarValue| match *value {
        ScalarValue::Decimal128(Some(digits), _, scale) => Some((i256::from_i128(digits), scale)),
        ScalarValue::Int32(Some(whole)) => Some((i256::from_i128(whole.into()), 0)),
        ScalarValue::Int64(Some(whole)) => Some((i256::from_i128(whole.into()), 0)),
        _ => None,
    };
    match expr {
        Expr::Literal(value, _) => of(value),
        Expr::Cast(own) => of(&own.expr.as_literal()?.cast_to(own.field.data_type()).ok()?),
        Expr::Negative(inner) => constant(inner).map(|(digits, scale)| (digits.wrapping_neg(), scale)),
        Expr::BinaryExpr(pair) => computed(constant(&pair.left)?, pair.op, constant(&pair.right)?),
        _ => None,
    }
}

fn computed(left: (i256, i8), op: Operator, right: (i256, i8)) -> Option<(i256, i8)> {
    let scale = left.1.max(right.1);
    let aligned = |(digits, own): (i256, i8)| {
        digits.checked_mul(i256::from_i128(10).checked_pow(u32::from(scale.abs_diff(own)))?)
    };
    match op {
        Operator::Multiply => left.0.checked_mul(right.0).zip(left.1.checked_add(right.1)),
        Operator::Plus => Some((aligned(left)?.checked_add(aligned(right)?)?, scale)),
        Operator::Minus => Some((aligned(left)?.checked_sub(aligned(right)?)?, scale)),
        _ => None,
    }
}

/// Whether a number would become an infinity or a zero as a double.
pub(crate) fn exceeds_double(text: &str) -> bool {
    let is_zero = text.split(['e', 'E']).next().is_some_and(|digits| digits.trim_matches(['0', '.']).is_empty());
    text.starts_with(|first: char| first.is_ascii_digit() || first == '.')
        && text.parse::<f64>().is_ok_and(|value| value.is_infinite() || (value == 0.0 && !is_zero))
}

/// The digits of an unsigned number with a point and no exponent, if a decimal holds them.
pub(crate) fn without_exponent(text: &str) -> Option<String> {
    let number =
        Numeral::parse(text).filter(|number| number.sign.is_empty() && i8::try_from(number.exponent).is_ok())?;
    let (whole, fraction) = number.shifted();
    (whole.len() + fraction.len() <= MAX_DIGITS).then(|| format!("{whole}.{fraction}"))
}
