//! Products, quotients and variances of exact numbers, with as many digits as PostgreSQL gives them.
use std::sync::{Arc, LazyLock};

use ancho_core::{
    dialect::{NUMERIC_SCALE, QUOTIENT, quotient_scale},
    error::Error,
};
use arrow::{
    array::{Array, ArrayRef, AsArray, Decimal256Array},
    datatypes::{DataType, Decimal256Type, i256},
};
use datafusion::error::Result;
use num_bigint::BigInt;

use crate::functions::{
    numeric_rules::{division_by_zero, quotient_places, ten_to},
    scalar::strict_cast,
};

static POWERS: LazyLock<Vec<i256>> = LazyLock::new(|| (0..=76).map(|n| i256::from_i128(10).wrapping_pow(n)).collect());

/// `value * 10^shift`, truncated.
fn shifted(value: i256, shift: i32) -> Option<i256> {
    let power = *POWERS.get(shift.unsigned_abs() as usize)?;
    if shift < 0 { value.checked_div(power) } else { value.checked_mul(power) }
}

fn without_last_digit(tenfold: i256) -> Option<i256> {
    shifted(tenfold.checked_add(i256::from_i128(if tenfold < i256::ZERO { -5 } else { 5 }))?, -1)
}

pub(super) fn in_range<T>(result: Option<T>) -> Result<T> {
    result.ok_or_else(|| Error::out_of_range("a result does not fit type NUMERIC; cast the values to FLOAT").into())
}

/// `digits / 10^scale`.
#[derive(Clone, Copy)]
pub(super) struct Number {
    pub(super) digits: i256,
    pub(super) scale: i32,
}

impl Number {
    pub(super) const ZERO: Self = Self { digits: i256::ZERO, scale: 0 };

    pub(super) fn is_zero(self) -> bool {
        self.digits == i256::ZERO
    }

    /// Without the zeros that end it, down to a scale.
    pub(super) fn trimmed(mut self, least: i32) -> Self {
        for step in [32, 16, 8, 4, 2, 1] {
            let power = POWERS[step as usize];
            if self.scale - step >= least && self.digits.wrapping_rem(power) == i256::ZERO {
                self = Self { digits: self.digits.wrapping_div(power), scale: self.scale - step };
            }
        }
        self
    }

    /// The power of ten of its first digit.
    pub(super) fn exponent(self) -> i32 {
        POWERS.partition_point(|power| *power <= self.digits.wrapping_abs()) as i32 - 1 - self.scale
    }

    /// The position and the value of its first digit in base 10,000, by which PostgreSQL sizes a quotient.
    fn first_digit(self) -> Option<(i32, i256)> {
        let position = self.exponent().div_euclid(4);
        Some((position, shifted(self.digits.wrapping_abs(), -self.scale - 4 * position)?))
    }

    fn digits_at(self, scale: i32) -> Option<i256> {
        match scale - self.scale {
            more @ 0.. => shifted(self.digits, more),
            fewer => without_last_digit(shifted(self.digits, fewer + 1)?),
        }
    }

    pub(super) fn minus(self, other: Self) -> Option<Self> {
        let scale = self.scale.max(other.scale);
        Some(Self { digits: self.digits_at(scale)?.checked_sub(other.digits_at(scale)?)?, scale })
    }

    fn times(self, other: Self) -> Option<Self> {
        Some(Self { digits: self.digits.checked_mul(other.digits)?, scale: self.scale + other.scale })
    }

    /// The product, with at most the places of a `NUMERIC`.
    fn rounded_times(self, other: Self) -> Option<Self> {
        let scale = (self.scale + other.scale).min(NUMERIC_SCALE.into());
        if let Some(exact) = self.times(other) {
            return Some(Self { digits: exact.digits_at(scale)?, scale });
        }
        let wide = |number: Self| BigInt::from_signed_bytes_le(&number.digits.to_le_bytes());
        let dropped = Some(self.scale + other.scale - scale - 1).filter(|dropped| *dropped >= 0)?;
        let tenfold = wide(self) * wide(other) / ten_to(dropped);
        Some(Self { digits: without_last_digit(i256::from_string(&tenfold.to_string())?)?, scale })
    }

    fn divided(self, by: Self) -> Option<Self> {
        let scale = quotient_places(self.first_digit()?, by.first_digit()?).max(self.scale).max(by.scale);
        let tenfold = shifted(self.digits, scale + 1 - self.scale + by.scale)?.checked_div(by.digits)?;
        Some(Self { digits: without_last_digit(tenfold)?, scale })
    }

    fn stored(self) -> Result<i256> {
        let digits = self.digits_at(NUMERIC_SCALE.into()).filter(|digits| digits.wrapping_abs() < POWERS[75]);
        if digits == Some(i256::ZERO) && !self.is_zero() {
            let message = format!("a NUMERIC below 1e-{NUMERIC_SCALE} is not supported; cast the values to FLOAT");
            return Err(Error::unsupported(message).into());
        }
        in_range(digits)
    }
}

/// Each with the scale that it is printed with.
pub(super) fn numbers(values: &ArrayRef) -> Result<Vec<Option<Number>>> {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256};
    let (scale, is_fixed) = match values.data_type() {
        Decimal256(_, scale @ NUMERIC_SCALE..) => (*scale, false),
        Decimal32(_, scale) | Decimal64(_, scale) | Decimal128(_, scale) | Decimal256(_, scale) => {
            ((*scale).max(0), true)
        }
        integer if integer.is_integer() => (0, true),
        _ => (NUMERIC_SCALE, false),
    };
    let (wide, is_quotient) = (strict_cast(values, &Decimal256(76, scale))?, *values.data_type() == QUOTIENT);
    let number = |digits: i256| {
        let number = Number { digits, scale: scale.into() };
        let least = if is_quotient { quotient_scale(&digits.to_string()) } else { 0 };
        if is_fixed { number } else { number.trimmed(least.into()) }
    };
    Ok(wide.as_primitive::<Decimal256Type>().iter().map(|digits| digits.map(number)).collect())
}

/// Computes the rows in which no argument is NULL.
pub(super) fn each<const N: usize>(
    arguments: &[ArrayRef],
    result: DataType,
    compute: fn([Number; N]) -> Result<Number>,
) -> Result<ArrayRef> {
    let columns = arguments.iter().map(numbers).collect::<Result<Vec<_>>>()?;
    let of_row = |row: usize| -> Result<Option<i256>> {
        let mut operands = [Number::ZERO; N];
        for (operand, column) in operands.iter_mut().zip(&columns) {
            let Some(number) = column[row] else { return Ok(None) };
            *operand = number;
        }
        compute(operands)?.stored().map(Some)
    };
    let values = (0..arguments[0].len()).map(of_row).collect::<Result<Decimal256Array>>()?;
    Ok(Arc::new(values.with_data_type(result)))
}

pub(super) fn divide([dividend, divisor]: [Number; 2]) -> Result<Number> {
    if divisor.is_zero() { division_by_zero() } else { in_range(dividend.divided(divisor)) }
}

/// Rounded toward zero.
pub(super) fn whole_quotient([dividend, divisor]: [Number; 2]) -> Result<Number> {
    if divisor.is_zero() {
        return division_by_zero();
    }
    let scale = dividend.scale.max(divisor.scale);
    let digits = dividend.digits_at(scale).zip(divisor.digits_at(scale)).and_then(|(a, b)| a.checked_div(b));
    Ok(Number { digits: in_range(digits)?, scale: 0 })
}

pub(super) fn multiply([left, right]: [Number; 2]) -> Result<Number> {
    in_range(left.rounded_times(right))
}

/// What [`multiply`] rounds off a square, in units of its last place.
pub(super) fn square_rest([value]: [Number; 1]) -> Result<Number> {
    let rounded = multiply([value, value])?;
    let scale = 2 * value.scale - rounded.scale;
    let power = *in_range(POWERS.get(scale as usize))?;
    // The difference is small, so it is right even if its operands wrap around.
    let digits = value.digits.wrapping_mul(value.digits).wrapping_sub(rounded.digits.wrapping_mul(power));
    Ok(Number { digits, scale })
}

/// The arguments of [`variance`], where the squares were summed in two parts: by [`multiply`] and by [`square_rest`].
pub(super) fn joined([count, degrees, sum, squares, rest]: [Number; 5]) -> Result<[Number; 4]> {
    let negated = Number { digits: rest.digits.wrapping_neg(), scale: rest.scale + i32::from(NUMERIC_SCALE) };
    Ok([count, degrees, sum, in_range(squares.minus(negated.trimmed(0)))?.trimmed(0)])
}

/// `degrees` is the count for a population, and one less for a sample.
pub(super) fn variance([count, degrees, sum, squares]: [Number; 4]) -> Result<Number> {
    let spread = in_range(count.times(squares))?.minus(in_range(sum.times(sum))?);
    divide([in_range(spread)?, in_range(count.times(degrees))?])
}
