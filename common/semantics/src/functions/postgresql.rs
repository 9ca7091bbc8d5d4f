//! The functions that the binder calls where PostgreSQL's dialect has other results than the engine's operators.
mod numeric;
mod powers;
mod scales;

use std::{
    borrow::Cow,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    calendar::offsets::without_offset,
    dialect::{NUMERIC, QUOTIENT},
    error::Error,
    postgres::{Encoder, Format, PgType},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Float64Array},
    compute::cast,
    datatypes::{DataType, Float64Type, Int64Type},
};
use datafusion::{
    error::{DataFusionError, Result},
    logical_expr::{AggregateUDF, Expr, ScalarUDF},
};

use self::{
    numeric::each,
    powers::{not_negative, positive},
};
use super::{
    numeric_rules::division_by_zero,
    scalar::{Scalar, Takes, text_at, text_column, texts, written_column},
};

/// One of them.
#[derive(Debug, Clone, Copy)]
pub enum Function {
    /// Of integers and decimals, to at least 16 significant digits.
    DivideNumeric,
    /// From a count, the degrees of freedom, a sum, a sum of squares, and optionally a sum of [`Self::SquareRest`].
    Variance,
    /// The standard deviation, from the same.
    Deviation,
    SqrtNumeric,
    ExpNumeric,
    LnNumeric,
    /// Takes the base first.
    LogNumeric,
    PowerNumeric,
    /// Fails where the result is out of range.
    Exp,
    /// Its argument, unless that is infinite.
    Finite,
    /// Its argument, if that is a sine.
    WithinOne,
    /// Its argument, if that is in the range of `REAL`.
    FitsReal,
    /// Fails for a divisor of zero.
    DivideFloat,
    /// Fails where the result is undefined.
    Power,
    /// Its argument, if that has a logarithm.
    Positive,
    /// Its argument, if that has a square root.
    NotNegative,
    /// Rounds a tie to the even integer.
    RoundEven,
    /// A float as text, with so many significant digits and no exponent.
    Digits,
    /// The text form of any value.
    Text,
    /// See [`without_offset`].
    WithoutOffset,
    /// Of decimals, rounded to a `NUMERIC`.
    MultiplyNumeric,
    /// What that rounds off the square of a `NUMERIC`.
    SquareRest,
}

/// In the order of [`Function`].
static FUNCTIONS: LazyLock<[Arc<ScalarUDF>; 22]> = LazyLock::new(|| {
    use DataType::{Float64, Utf8View};
    [
        Scalar::new("ancho_numeric_divide", &[Takes::Any, Takes::Any], QUOTIENT, |all, _| {
            each(all, QUOTIENT, numeric::divide)
        }),
        Scalar::new("ancho_numeric_variance", &[Takes::Any; 5], QUOTIENT, |all, _| match all.len() {
            4 => each(all, QUOTIENT, numeric::variance),
            _ => each(all, QUOTIENT, powers::wide_variance),
        })
        .optional(1),
        Scalar::new("ancho_numeric_stddev", &[Takes::Any; 5], NUMERIC, |all, _| match all.len() {
            4 => each::<4>(all, NUMERIC, |totals| powers::deviation(numeric::variance(totals)?)),
            _ => each::<5>(all, NUMERIC, |totals| powers::deviation(powers::wide_variance(totals)?)),
        })
        .optional(1),
        Scalar::new("ancho_numeric_sqrt", &[Takes::Any], NUMERIC, |all, _| each(all, NUMERIC, powers::sqrt)),
        Scalar::new("ancho_numeric_exp", &[Takes::Any], NUMERIC, |all, _| each(all, NUMERIC, powers::exp)),
        Scalar::new("ancho_numeric_ln", &[Takes::Any], NUMERIC, |all, _| each(all, NUMERIC, powers::ln)),
        Scalar::new("ancho_numeric_log", &[Takes::Any; 2], NUMERIC, |all, _| each(all, NUMERIC, powers::log)),
        Scalar::new("ancho_numeric_power", &[Takes::Any; 2], NUMERIC, |all, _| each(all, NUMERIC, powers::power)),
        Scalar::new("ancho_exp", &[Takes::Any], Float64, |all, _| of_float(all, |x| in_range(x.exp(), &[x]))),
        Scalar::new("ancho_finite", &[Takes::Any], Float64, |all, _| of_float(all, |x| within(x, f64::MAX))),
        Scalar::new("ancho_within_one", &[Takes::Any], Float64, |all, _| of_float(all, |x| within(x, 1.0))),
        Scalar::new("ancho_fits_real", &[Takes::Any], Float64, |all, _| {
            of_float(all, |x| in_range(f64::from(x as f32), &[x]))
        }),
        Scalar::new("ancho_float_divide", &[Takes::Any, Takes::Any], Float64, |all, _| of_floats(all, divide_float)),
        Scalar::new("ancho_power", &[Takes::Any, Takes::Any], Float64, |all, _| of_floats(all, power)),
        Scalar::new("ancho_positive", &[Takes::Any], Float64, |all, _| of_float(all, positive)),
        Scalar::new("ancho_not_negative", &[Takes::Any], Float64, |all, _| of_float(all, not_negative)),
        Scalar::new("ancho_round_even", &[Takes::Any], Float64, |all, _| of_float(all, |x| Ok(x.round_ties_even()))),
        Scalar::new("ancho_float_digits", &[Takes::Any, Takes::Integer], Utf8View, digits),
        Scalar::new("ancho_text_form", &[Takes::Any], Utf8View, text_form),
        Scalar::new("ancho_without_offset", &[Takes::Text], Utf8View, |all, _| {
            of_text(all, |text| Ok(without_offset(text).into()))
        }),
        Scalar::new("ancho_numeric_multiply", &[Takes::Any; 2], NUMERIC, |all, _| {
            each(all, NUMERIC, numeric::multiply)
        }),
        Scalar::new("ancho_numeric_square_rest", &[Takes::Any], NUMERIC, |all, _| {
            each(all, NUMERIC, numeric::square_rest)
        }),
    ]
    .map(Scalar::function)
});

impl Function {
    #[must_use]
    pub fn call(self, arguments: Vec<Expr>) -> Expr {
        FUNCTIONS[self as usize].call(arguments)
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        FUNCTIONS[self as usize].name()
    }
}

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    FUNCTIONS.iter().cloned().chain(scales::functions()).collect()
}

/// A call of the function that every session has under this name.
pub fn call(name: &str, arguments: Vec<Expr>) -> Result<Expr> {
    let function = super::session::SESSION.scalar_functions().get(name).ok_or_else(|| missing(name))?;
    Ok(function.call(arguments))
}

/// The aggregate that every session has under this name.
pub fn aggregate(name: &str) -> Result<Arc<AggregateUDF>> {
    super::session::SESSION.aggregate_functions().get(name).cloned().ok_or_else(|| missing(name))
}

fn missing(name: &str) -> DataFusionError {
    Error::internal(format!("function {name} is not registered")).into()
}

fn floats(values: &ArrayRef) -> Result<Float64Array> {
    Ok(cast(values, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
}

fn of_float(arguments: &[ArrayRef], each: fn(f64) -> Result<f64>) -> Result<ArrayRef> {
    Ok(Arc::new(floats(&arguments[0])?.try_unary::<_, Float64Type, _>(each)?))
}

fn of_floats(arguments: &[ArrayRef], each: fn(f64, f64) -> Result<f64>) -> Result<ArrayRef> {
    let (left, right) = (floats(&arguments[0])?, floats(&arguments[1])?);
    let checked = |(a, b): (f64, f64)| in_range(each(a, b)?, &[a, b]);
    let values = left.iter().zip(right.iter()).map(|(a, b)| a.zip(b).map(checked).transpose());
    Ok(Arc::new(values.collect::<Result<Float64Array>>()?))
}

fn of_text(arguments: &[ArrayRef], each: fn(&str) -> Result<Cow<'_, str>>) -> Result<ArrayRef> {
    let given = texts(&arguments[0])?;
    text_column(given.len(), &mut |row| text_at(given, row).map(each).transpose())
}

fn divide_float(a: f64, b: f64) -> Result<f64> {
    if b == 0.0 && !a.is_nan() { division_by_zero() } else { Ok(a / b) }
}

fn power(base: f64, exponent: f64) -> Result<f64> {
    powers::check_power(base, exponent, !exponent.is_finite() || exponent.fract() == 0.0)?;
    Ok(base.powf(exponent))
}

/// Fails for an infinity or a zero that no operand accounts for.
fn in_range(result: f64, operands: &[f64]) -> Result<f64> {
    if (result.is_infinite() || result == 0.0) && operands.iter().all(|x| x.is_finite() && *x != 0.0) {
        return Err(Error::out_of_range("a result is too large or too small for its floating-point type").into());
    }
    Ok(result)
}

fn within(x: f64, limit: f64) -> Result<f64> {
    if x.abs() > limit { Err(Error::out_of_range(format!("the argument {x} is out of range")).into()) } else { Ok(x) }
}

fn digits(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let (values, counts) = (floats(&arguments[0])?, arguments[1].as_primitive::<Int64Type>());
    text_column(rows, &mut |row| {
        if values.is_null(row) {
            return Ok(None);
        }
        let (value, fraction) = (values.value(row), counts.value(row).clamp(1, 17) as usize - 1);
        if !value.is_finite() {
            return Err(Error::unsupported("NaN and infinities are not supported in a NUMERIC").into());
        }
        Ok(Some(format!("{value:.fraction$e}").parse::<f64>().unwrap_or(value).to_string().into()))
    })
}

pub(super) fn text_form(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
    let values = &arguments[0];
    let zone = match values.data_type() {
        DataType::Utf8View => return Ok(Arc::clone(values)),
        DataType::Timestamp(_, zone) => zone.as_deref(),
        _ => None,
    };
    let encoder = Encoder::new(values, PgType::of_type(values.data_type()), Format::Text, zone)?;
    let mut bytes = Vec::new();
    written_column(rows, &mut |row, text| {
        if encoder.is_null(row) {
            return Ok(false);
        }
        bytes.clear();
        encoder.write(row, &mut bytes)?;
        text.push_str(&String::from_utf8_lossy(&bytes));
        Ok(true)
    })
}
