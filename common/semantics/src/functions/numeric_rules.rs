//! What the arithmetic of `NUMERIC` and that of JSON paths have in common.
use ancho_core::error::{Condition, Error};
use num_bigint::BigInt;

/// The significant digits that an inexact result should have.
pub(super) const SIGNIFICANT: i32 = 16;

pub(super) fn ten_to(power: i32) -> BigInt {
    BigInt::from(10_u32).pow(power.unsigned_abs())
}

pub(super) fn division_by_zero<T, E: From<Error>>() -> Result<T, E> {
    Err(E::from(Error::invalid("division by zero").with(Condition::DivisionByZero)))
}

/// The places that PostgreSQL gives a quotient, unless an operand has more. Each operand is given as the position and
/// the value of its first digit in base 10,000.
pub(super) fn quotient_places<T: Ord>(dividend: (i32, T), divisor: (i32, T)) -> i32 {
    SIGNIFICANT - 4 * (dividend.0 - divisor.0 - i32::from(dividend.1 <= divisor.1))
}
