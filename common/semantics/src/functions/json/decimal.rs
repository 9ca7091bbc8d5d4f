//! The exact arithmetic of paths, with the decimal places of PostgreSQL's `NUMERIC`.
use std::fmt;

use ancho_core::{dialect::Numeral, error::Result};
use num_bigint::{BigInt, Sign};

use crate::functions::numeric_rules::{division_by_zero, quotient_places, ten_to};

/// Most characters of an operand, and its greatest exponent.
pub(super) const MAX_DIGITS: usize = 1000;

pub(super) struct Decimal {
    unscaled: BigInt,
    scale: i32,
}

impl Decimal {
    /// `None` if it is no number, or too long.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let numeral = Numeral::parse(text)?;
        if text.len().max(numeral.exponent.unsigned_abs() as usize) > MAX_DIGITS {
            return None;
        }
        let (whole, fraction) = numeral.shifted();
        let unscaled = format!("{}0{whole}{fraction}", numeral.sign).parse::<BigInt>().ok()?;
        Some(Self { unscaled, scale: fraction.len() as i32 })
    }

    pub(super) fn negated(self) -> Self {
        Self { unscaled: -self.unscaled, scale: self.scale }
    }

    pub(super) fn abs(self) -> Self {
        if self.unscaled.sign() == Sign::Minus { self.negated() } else { self }
    }

    pub(super) fn floor(self) -> Self {
        let unit = ten_to(self.scale);
        let is_below = (&self.unscaled % &unit).sign() == Sign::Minus;
        Self { unscaled: self.unscaled / unit - BigInt::from(u8::from(is_below)), scale: 0 }
    }

    pub(super) fn ceiling(self) -> Self {
        self.negated().floor().negated()
    }

    /// Without its fraction, if that fits.
    pub(super) fn truncated(&self) -> Option<i32> {
        i32::try_from(&self.unscaled / ten_to(self.scale)).ok()
    }

    /// Applies `+`, `-`, `*`, `/` or `%`.
    pub(super) fn apply(&self, operator: char, other: &Self) -> Result<Self> {
        let scale = self.scale.max(other.scale);
        let aligned = |number: &Self| -> BigInt { &number.unscaled * ten_to(scale - number.scale) };
        let (left, right) = (aligned(self), aligned(other));
        Ok(match operator {
            '+' => Self { unscaled: left + right, scale },
            '-' => Self { unscaled: left - right, scale },
            '*' => Self { unscaled: &self.unscaled * &other.unscaled, scale: self.scale + other.scale },
            _ if right.sign() == Sign::NoSign => return division_by_zero(),
            '%' => Self { unscaled: left % right, scale },
            _ => {
                let places = quotient_places(self.first_digit(), other.first_digit());
                let scale = places.max(scale).min(MAX_DIGITS as i32);
                // Halves are rounded away from zero.
                let halves: BigInt = left * ten_to(scale) * BigInt::from(2_u8) / right;
                let away = BigInt::from(if halves.sign() == Sign::Minus { -1_i8 } else { 1_i8 });
                Self { unscaled: (halves + away) / BigInt::from(2_u8), scale }
            }
        })
    }

    /// The position and the value of its first digit in base 10,000, which decide the places of a quotient.
    fn first_digit(&self) -> (i32, u32) {
        if self.unscaled.sign() == Sign::NoSign {
            return (0, 0);
        }
        let digits = self.unscaled.magnitude().to_string();
        let exponent = digits.len() as i32 - 1 - self.scale;
        let group = digits.bytes().chain([b'0'; 3]).take(exponent.rem_euclid(4) as usize + 1);
        (exponent.div_euclid(4), group.fold(0_u32, |value, digit| value * 10 + u32::from(digit - b'0')))
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (digits, scale) = (self.unscaled.magnitude().to_string(), self.scale as usize);
        let digits = format!("{digits:0>width$}", width = scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - scale);
        let sign = if self.unscaled.sign() == Sign::Minus { "-" } else { "" };
        write!(f, "{sign}{whole}{}{fraction}", if scale > 0 { "." } else { "" })
    }
}
