//! Division of scaled integers, rounded half away from zero.
use arrow::{array::ArrowNativeTypeOp, datatypes::i256, error::ArrowError};

/// Computes `dividend * 10^shift / divisor`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Division {
    /// What the dividend and the divisor are multiplied by.
    factors: (i256, i256),
    /// The same, if 128 bits hold them.
    narrow_factors: Option<(i128, i128)>,
}

impl Division {
    pub(super) fn new(shift: i32) -> Result<Self, ArrowError> {
        let power = i256::from_i128(10).pow_checked(shift.unsigned_abs())?;
        let factors = if shift < 0 { (i256::ONE, power) } else { (power, i256::ONE) };
        Ok(Self { factors, narrow_factors: factors.0.to_i128().zip(factors.1.to_i128()) })
    }

    /// Fails only for a divisor of zero, or if the quotient itself is too large.
    pub(super) fn of_128(&self, dividend: i128, divisor: i128) -> Result<i128, ArrowError> {
        let scaled = self.narrow_factors.and_then(|(a, b)| dividend.checked_mul(a).zip(divisor.checked_mul(b)));
        match scaled {
            Some((dividend, divisor)) => rounded(dividend, divisor),
            None => narrowed(self.of_256(i256::from_i128(dividend), i256::from_i128(divisor))?),
        }
    }

    pub(super) fn of_256(&self, dividend: i256, divisor: i256) -> Result<i256, ArrowError> {
        rounded(dividend.mul_checked(self.factors.0)?, divisor.mul_checked(self.factors.1)?)
    }
}

/// The same value in 128 bits.
pub(super) fn narrowed(value: i256) -> Result<i128, ArrowError> {
    value.to_i128().ok_or_else(|| ArrowError::ArithmeticOverflow(format!("{value} does not fit 128 bits")))
}

fn rounded<N: ArrowNativeTypeOp>(dividend: N, divisor: N) -> Result<N, ArrowError> {
    let quotient = dividend.div_checked(divisor)?;
    // Magnitudes are compared as negative numbers, since the least integer has no positive counterpart.
    let negative = |value: N| if value > N::ZERO { value.neg_wrapping() } else { value };
    let remainder = negative(dividend.sub_wrapping(quotient.mul_wrapping(divisor)));
    if remainder > negative(divisor).sub_wrapping(remainder) {
        Ok(quotient)
    } else if (dividend < N::ZERO) == (divisor < N::ZERO) {
        quotient.add_checked(N::ONE)
    } else {
        quotient.sub_checked(N::ONE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn halves_are_rounded_away_from_zero() {
        let division = Division::new(0).unwrap();
        for dividend in -50..=50 {
            for divisor in (-12..=12).filter(|divisor| *divisor != 0) {
                let expected = (f64::from(dividend) / f64::from(divisor)).round() as i128;
                assert_eq!(division.of_128(dividend.into(), divisor.into()).unwrap(), expected, "{dividend}/{divisor}");
            }
        }
        assert_eq!(division.of_128(i128::MAX, i128::MIN).unwrap(), -1);
        assert_eq!(Division::new(-1).unwrap().of_128(25, 1).unwrap(), 3);
    }

    #[test]
    fn only_the_quotient_has_to_fit() {
        let (division, large) = (Division::new(4).unwrap(), 10_i128.pow(37));
        assert_eq!(division.of_128(2 * large, 3 * large).unwrap(), 6667);
        assert!(matches!(division.of_128(large, 1), Err(ArrowError::ArithmeticOverflow(_))));
        assert!(matches!(division.of_128(large, 0), Err(ArrowError::DivideByZero)));
        assert!(matches!(division.of_128(1, 0), Err(ArrowError::DivideByZero)));
    }
}
