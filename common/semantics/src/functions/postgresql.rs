//! The functions that the binder calls where PostgreSQL's dialect has other results than the engine's operators.
use std::{
    borrow::Cow,
    sync::{Arc, LazyLock},
};

use ancho_core::{
    dialect::{NUMERIC, NUMERIC_SCALE},
    error::{Condition, Error},
    postgres::{Encoder, Format, PgType},
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Decimal256Array, Float64Array},
    compute::cast,
    datatypes::{DataType, Decimal256Type, Float64Type, Int64Type, i256},
};
use datafusion::{
    error::{DataFusionError, Result},
    logical_expr::{AggregateUDF, Expr, ScalarUDF},
};

use super::scalar::{Scalar, Takes, text_at, text_column, texts, written_column};

/// One of them.
#[derive(Debug, Clone, Copy)]
pub enum Function {
    /// Of integers and decimals, to at least 16 significant digits.
    DivideNumeric,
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
}

/// In the order of [`Function`].
static FUNCTIONS: LazyLock<[Arc<ScalarUDF>; 9]> = LazyLock::new(|| {
    use DataType::{Float64, Utf8View};
    [
        Scalar::new("ancho_numeric_divide", &[Takes::Any, Takes::Any], NUMERIC, divide_numeric),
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
    FUNCTIONS.to_vec()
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

/// The text of a timestamp without its offset from UTC, which a cast to a local time ignores.
#[must_use]
pub fn without_offset(text: &str) -> &str {
    let Some(time) = text.find(':') else { return text };
    let Some(start) = text[time..].find(['+', '-']).map(|sign| time + sign) else { return text };
    let offset = text[start + 1..].trim_end();
    let is_offset = !offset.is_empty() && offset.bytes().all(|byte| byte.is_ascii_digit() || byte == b':');
    if is_offset { text[..start].trim_end() } else { text }
}

fn refused<T>(message: &str, condition: Condition) -> Result<T> {
    Err(Error::invalid(message).with(condition).into())
}

fn floats(values: &ArrayRef) -> Result<Float64Array> {
    Ok(cast(values, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
}

fn of_float(arguments: &[ArrayRef], each: fn(f64) -> Result<f64>) -> Result<ArrayRef> {
    Ok(Arc::new(floats(&arguments[0])?.try_unary::<_, Float64Type, _>(each)?))
}

fn of_floats(arguments: &[ArrayRef], each: fn(f64, f64) -> Result<f64>) -> Result<ArrayRef> {
    let (left, right) = (floats(&arguments[0])?, floats(&arguments[1])?);
    let checked = |(a, b): (f64, f64)| -> Result<f64> {
        let value = each(a, b)?;
        match value.is_infinite() && a.is_finite() && b.is_finite() {
            true => Err(Error::out_of_range("the result does not fit type DOUBLE").into()),
            false => Ok(value),
        }
    };
    let values = left.iter().zip(right.iter()).map(|(a, b)| a.zip(b).map(checked).transpose());
    Ok(Arc::new(values.collect::<Result<Float64Array>>()?))
}

fn of_text(arguments: &[ArrayRef], each: fn(&str) -> Result<Cow<'_, str>>) -> Result<ArrayRef> {
    let given = texts(&arguments[0])?;
    text_column(given.len(), &mut |row| text_at(given, row).map(each).transpose())
}

fn divide_float(a: f64, b: f64) -> Result<f64> {
    if b == 0.0 && !a.is_nan() { refused("division by zero", Condition::DivisionByZero) } else { Ok(a / b) }
}

fn power(base: f64, exponent: f64) -> Result<f64> {
    if (base == 0.0 && exponent < 0.0) || (base < 0.0 && exponent.is_finite() && exponent.fract() != 0.0) {
        return refused("zero has no negative power, and a negative number no fractional one", Condition::BadPower);
    }
    Ok(base.powf(exponent))
}

fn positive(x: f64) -> Result<f64> {
    if x <= 0.0 { refused("only a positive number has a logarithm", Condition::BadLogarithm) } else { Ok(x) }
}

fn not_negative(x: f64) -> Result<f64> {
    if x < 0.0 { refused("a negative number has no square root", Condition::BadPower) } else { Ok(x) }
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

fn text_form(arguments: &[ArrayRef], rows: usize) -> Result<ArrayRef> {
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

static POWERS: LazyLock<Vec<i256>> = LazyLock::new(|| (0..=76).map(|n| i256::from_i128(10).wrapping_pow(n)).collect());

/// `value * 10^shift`, truncated.
fn shifted(value: i256, shift: i32) -> Option<i256> {
    let power = *POWERS.get(shift.unsigned_abs() as usize)?;
    if shift < 0 { value.checked_div(power) } else { value.checked_mul(power) }
}

/// `digits / 10^scale`.
#[derive(Clone, Copy)]
struct Number {
    digits: i256,
    scale: i32,
}

impl Number {
    fn trimmed(mut self) -> Self {
        for step in [16, 8, 4, 2, 1] {
            let power = POWERS[step as usize];
            if self.scale >= step && self.digits.wrapping_rem(power) == i256::ZERO {
                self = Self { digits: self.digits.wrapping_div(power), scale: self.scale - step };
            }
        }
        self
    }

    /// The position and the value of its first digit in base 10,000, by which PostgreSQL sizes a quotient.
    fn first_digit(self) -> Option<(i32, i256)> {
        let magnitude = self.digits.wrapping_abs();
        let length = POWERS.partition_point(|power| *power <= magnitude) as i32;
        let position = (length - 1 - self.scale).div_euclid(4);
        Some((position, shifted(magnitude, -self.scale - 4 * position)?))
    }

    /// The digits of the quotient as a [`NUMERIC`], unless it overflows.
    fn divided(self, by: Self) -> Option<i256> {
        let (own, other) = (self.first_digit()?, by.first_digit()?);
        let position = own.0 - other.0 - i32::from(own.1 <= other.1);
        let scale = (16 - 4 * position).max(self.scale).max(by.scale).clamp(0, NUMERIC_SCALE.into());
        let tenfold = shifted(self.digits, scale + 1 - self.scale + by.scale)?.checked_div(by.digits)?;
        let half = i256::from_i128(if tenfold < i256::ZERO { -5 } else { 5 });
        let rounded = shifted(tenfold.checked_add(half)?, -1)?;
        shifted(rounded, i32::from(NUMERIC_SCALE) - scale).filter(|digits| digits.wrapping_abs() < POWERS[76])
    }
}

fn numbers(values: &ArrayRef) -> Result<Vec<Option<Number>>> {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256};
    let scale = match values.data_type() {
        Decimal32(_, scale) | Decimal64(_, scale) | Decimal128(_, scale) | Decimal256(_, scale) => *scale,
        integer if integer.is_integer() => 0,
        _ => NUMERIC_SCALE,
    };
    let wide = cast(values, &Decimal256(76, scale))?;
    let number = |digits| {
        let number = Number { digits, scale: scale.into() };
        if scale == NUMERIC_SCALE { number.trimmed() } else { number }
    };
    Ok(wide.as_primitive::<Decimal256Type>().iter().map(|digits| digits.map(number)).collect())
}

fn divide_numeric(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let divide = |(a, b): (Number, Number)| -> Result<i256> {
        if b.digits == i256::ZERO {
            return refused("division by zero", Condition::DivisionByZero);
        }
        a.divided(b).ok_or_else(|| Error::out_of_range("a quotient does not fit type NUMERIC").into())
    };
    let pairs = numbers(&arguments[0])?.into_iter().zip(numbers(&arguments[1])?);
    let quotients = pairs.map(|(a, b)| a.zip(b).map(divide).transpose()).collect::<Result<Decimal256Array>>()?;
    Ok(Arc::new(quotients.with_data_type(NUMERIC)))
}
