//! PostgreSQL's types of numbers.
use ancho_core::dialect::NUMERIC;
use ancho_semantics::functions::postgresql::Function;
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{Expr, ExprSchemable, cast, lit, type_coercion::binary::type_union_coercion},
};

/// A `NUMERIC` that holds any integer.
pub(super) const WHOLE: DataType = DataType::Decimal128(20, 0);
const MAX_DIGITS: usize = 38;

/// `Null` where it is not known, which leaves the expression to DataFusion.
pub(super) fn type_of(expr: &Expr, schema: &DFSchema) -> DataType {
    match expr.get_type(schema) {
        Ok(DataType::Dictionary(_, values)) => *values,
        other => other.unwrap_or(DataType::Null),
    }
}

pub(super) fn is_exact(data_type: &DataType) -> bool {
    data_type.is_integer() || data_type.is_decimal()
}

pub(super) fn text_of(expr: &Expr) -> Option<&str> {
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
pub(super) fn narrow(expr: &mut Expr) {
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

pub(super) fn widened(expr: Expr, schema: &DFSchema) -> Expr {
    match type_of(&expr, schema) {
        DataType::Int16 | DataType::Int32 => cast(expr, DataType::Int64),
        _ => expr,
    }
}

/// Whether it is an `INT` or a `SMALLINT`.
pub(super) fn is_int(expr: &Expr, schema: &DFSchema) -> bool {
    let mut expr = expr.clone();
    narrow(&mut expr);
    matches!(type_of(&expr, schema), DataType::Int16 | DataType::Int32)
}

/// A computed decimal in the first term of a recursion, whose later terms may need more digits.
pub(super) fn unconstrained(expr: Expr, schema: &DFSchema) -> Expr {
    if !matches!(expr, Expr::Column(_)) && type_of(&expr, schema).is_decimal() { cast(expr, NUMERIC) } else { expr }
}

/// `None` unless all are numbers or NULL.
pub(super) fn common_type(types: &[DataType]) -> Option<DataType> {
    let known = || types.iter().filter(|own| !own.is_null());
    if !known().all(DataType::is_numeric) {
        return None;
    }
    let float = [DataType::Float64, DataType::Float32].into_iter().find(|float| types.contains(float));
    let exact = || known().cloned().map(Some).reduce(|a, b| type_union_coercion(&a?, &b?)).flatten();
    float.or_else(exact)
}

/// Gives the values of which an expression chooses one their common type, if they are numbers.
pub(super) fn unify(mut values: Vec<&mut Expr>, schema: &DFSchema) {
    values.iter_mut().for_each(|value| narrow(value));
    let types: Vec<DataType> = values.iter().map(|value| type_of(value, schema)).collect();
    let Some(common) = common_type(&types) else { return };
    for (value, own) in values.into_iter().zip(&types) {
        if *own != common && !own.is_null() {
            cast_in_place(value, common.clone());
        }
    }
}

/// A result that PostgreSQL computes as a `NUMERIC`, from the double that stands in for it.
pub(super) fn approximated(value: Expr) -> Expr {
    cast(Function::Digits.call(vec![value, lit(16_i64)]), NUMERIC)
}

/// The digits of an unsigned number with a point and no exponent, if a decimal holds them.
pub(super) fn without_exponent(text: &str) -> Option<String> {
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    let point = whole.len() as isize + isize::from(exponent.parse::<i8>().ok()?);
    let zeros = "0".repeat(point.min(0).unsigned_abs());
    let point = point.max(0).unsigned_abs();
    if digits.len().max(point) + zeros.len() > MAX_DIGITS {
        return None;
    }
    let digits = format!("{zeros}{digits:0<point$}");
    Some(format!("{}.{}", &digits[..point], &digits[point..]))
}
