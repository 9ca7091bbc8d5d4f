//! Roots, logarithms and powers of exact numbers, with as many digits as PostgreSQL 15 gives them.
use std::f64::consts::LOG10_E;

use ancho_core::{
    dialect::NUMERIC_SCALE,
    error::{Condition, Error},
};
use arrow::datatypes::i256;
use datafusion::error::Result;
use num_bigint::{BigInt, Sign};

use super::numeric::{Number, in_range, joined, variance};
use crate::functions::numeric_rules::{SIGNIFICANT, division_by_zero, ten_to};

/// The binary places of intermediate results.
const BITS: usize = 384;
/// The power of e that is beyond any `NUMERIC`.
const MAX_EXPONENT: f64 = 130.0;
/// Powers up to this one are multiplied out.
const MAX_EXACT: f64 = 64.0;

fn require(holds: bool, message: &str, state: Condition) -> Result<()> {
    if holds { Ok(()) } else { Err(Error::invalid(message).with(state).into()) }
}

pub(super) fn positive(x: f64) -> Result<f64> {
    require(x > 0.0 || x.is_nan(), "only a positive number has a logarithm", Condition::BadLogarithm).map(|()| x)
}

pub(super) fn not_negative(x: f64) -> Result<f64> {
    require(x >= 0.0 || x.is_nan(), "a negative number has no square root", Condition::BadPower).map(|()| x)
}

pub(super) fn check_power(base: f64, exponent: f64, is_whole: bool) -> Result<()> {
    let is_undefined = (base == 0.0 && exponent < 0.0) || (base < 0.0 && !is_whole);
    require(!is_undefined, "zero has no negative power, and a negative number no fractional one", Condition::BadPower)
}

fn big(x: Number) -> BigInt {
    BigInt::from_signed_bytes_le(&x.digits.to_le_bytes())
}

fn double(x: Number) -> f64 {
    format!("{}e{}", x.digits, -x.scale).parse().unwrap_or(f64::NAN)
}

fn one() -> BigInt {
    BigInt::from(1_u32) << BITS
}

fn fixed(x: Number) -> BigInt {
    (big(x) << BITS) / ten_to(x.scale)
}

fn rounded(dividend: BigInt, divisor: BigInt, scale: i32) -> Result<Number> {
    let doubled = dividend * ten_to(scale) * 2_i32 / divisor;
    let half: i32 = if doubled.sign() == Sign::Minus { -1 } else { 1 };
    Ok(Number { digits: in_range(i256::from_string(&((doubled + half) / 2_i32).to_string()))?, scale })
}

/// The scale of a result whose first digit has about this power of ten.
fn scale_for(exponent: i32, operands: &[Number]) -> i32 {
    operands.iter().map(|operand| operand.scale).fold(SIGNIFICANT - exponent, i32::max)
}

/// A Taylor series of a small fraction of the argument, squared repeatedly.
fn fixed_exp(x: BigInt) -> BigInt {
    const HALVINGS: usize = 20;
    let (mut sum, mut term, mut n) = (one(), one(), 0_u32);
    while term.sign() != Sign::NoSign {
        n += 1;
        term = ((term * &x) >> (BITS + HALVINGS)) / n;
        sum += &term;
    }
    (0..HALVINGS).fold(sum, |power, _| (&power * &power) >> BITS)
}

/// The logarithm of the double, corrected by the series of `2 * artanh`.
fn fixed_ln(x: Number) -> Result<BigInt> {
    let guess = BigInt::from((positive(double(x))?.ln() * 2_f64.powi(64)) as i128) << (BITS - 64);
    let (exact, near) = (fixed(x), fixed_exp(guess.clone()));
    let mut term = ((&exact - &near) << BITS) / (exact + near);
    let (square, mut sum) = ((&term * &term) >> BITS, guess);
    for n in [1_u32, 3, 5, 7] {
        sum += &term * 2_u32 / n;
        term = (term * &square) >> BITS;
    }
    Ok(sum)
}

/// About the power of ten of the logarithm's first digit.
fn ln_exponent(x: Number) -> i32 {
    let value = double(x);
    if !(0.9..=1.1).contains(&value) {
        return value.ln().abs().log10() as i32;
    }
    x.minus(Number { digits: i256::ONE, scale: 0 }).filter(|rest| !rest.is_zero()).map_or(0, Number::exponent)
}

/// The power of e, and about the power of ten of its first digit. All that are too small for a `NUMERIC` are alike.
fn bounded_exp(x: BigInt) -> Result<(BigInt, i32)> {
    let x = x.max(BigInt::from(-MAX_EXPONENT as i32) << BITS);
    let estimate = i64::try_from(&x >> (BITS - 52)).ok().map(|scaled| scaled as f64 / 2_f64.powi(52));
    let estimate = in_range(estimate.filter(|estimate| *estimate < MAX_EXPONENT))?;
    Ok((fixed_exp(x), (estimate * LOG10_E) as i32))
}

fn root(x: Number, scale: i32) -> Result<Number> {
    not_negative(double(x))?;
    rounded((big(x) * ten_to(2 * scale + 2 - x.scale)).sqrt(), ten_to(scale + 1), scale)
}

pub(super) fn sqrt([x]: [Number; 1]) -> Result<Number> {
    root(x, scale_for(2 * x.exponent().div_euclid(4) + 1, &[x]))
}

/// Takes the arguments of [`joined`], also where the squares have too many digits for that.
pub(super) fn wide_variance(totals: [Number; 5]) -> Result<Number> {
    joined(totals).and_then(variance).or_else(|_| {
        let [count, degrees, sum, squares, rest] = totals;
        let scale = i32::from(NUMERIC_SCALE);
        let units = |x: Number| big(x) * ten_to(scale - x.scale);
        let spread = big(count) * (units(squares) * ten_to(scale) + units(rest)) - units(sum) * units(sum);
        let divisor = big(count) * big(degrees) * ten_to(2 * scale);
        rounded(spread.clone(), divisor.clone(), 2 * scale).or_else(|_| rounded(spread, divisor, scale))
    })
}

/// The root of a variance.
pub(super) fn deviation(square: Number) -> Result<Number> {
    root(square, square.scale)
}

pub(super) fn exp([x]: [Number; 1]) -> Result<Number> {
    let (power, exponent) = bounded_exp(fixed(x))?;
    rounded(power, one(), scale_for(exponent, &[x]))
}

pub(super) fn ln([x]: [Number; 1]) -> Result<Number> {
    rounded(fixed_ln(x)?, one(), scale_for(ln_exponent(x), &[x]))
}

pub(super) fn log([base, x]: [Number; 2]) -> Result<Number> {
    let (dividend, divisor) = (fixed_ln(x)?, fixed_ln(base)?);
    if divisor.sign() == Sign::NoSign {
        return division_by_zero();
    }
    rounded(dividend, divisor, scale_for(ln_exponent(x) - ln_exponent(base), &[base, x]))
}

pub(super) fn power([base, exponent]: [Number; 2]) -> Result<Number> {
    let (whole, times) = (exponent.trimmed(0), double(exponent));
    check_power(double(base), times, whole.scale == 0)?;
    let is_int = whole.scale == 0 && i32::try_from(times as i64).is_ok();
    if is_int && times.abs() <= MAX_EXACT {
        let count = times.abs() as u32;
        let (digits, unit) = (big(base).pow(count), ten_to(base.scale).pow(count));
        let (dividend, divisor) = if times < 0.0 { (unit, digits) } else { (digits, unit) };
        return rounded(dividend, divisor, scale_for(0, &[base]));
    }
    if base.is_zero() {
        return Ok(base);
    }
    let logarithm = fixed_ln(Number { digits: base.digits.wrapping_abs(), ..base })?;
    let (power, size) = bounded_exp(logarithm * big(exponent) / ten_to(exponent.scale))?;
    let scale = if is_int { scale_for(0, &[base]) } else { scale_for(size, &[base, exponent]) };
    rounded(if base.digits < i256::ZERO && big(whole).bit(0) { -power } else { power }, one(), scale)
}
