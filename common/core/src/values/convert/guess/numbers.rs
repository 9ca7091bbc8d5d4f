//! The narrowest type that keeps the numbers of a column.
use arrow::datatypes::DataType;

use crate::values::convert::{
    number::{MAX_EXACT_INTEGER, Number},
    types::{decimal_digits, integer_range},
};

const MAX_PRECISION: u8 = 38;

/// What the numbers of a column need.
#[derive(Debug, Clone, Default)]
pub(super) struct Numbers {
    has_finite: bool,
    has_nan_or_infinity: bool,
    /// One is written with a point or an exponent.
    has_point: bool,
    beyond_double: bool,
    /// Bounds that include 0 and, unless one has a fraction, all numbers.
    min: i128,
    max: i128,
    /// Most digits before the point, of the numbers that the bounds do not cover.
    whole: i64,
    /// Most digits after the point, without and with trailing zeros.
    scale: i64,
    written_scale: i64,
}

impl Numbers {
    #[inline]
    pub(super) fn observe_integer(&mut self, value: i64) {
        self.has_finite = true;
        self.beyond_double |= value.unsigned_abs() > MAX_EXACT_INTEGER;
        self.include(i128::from(value));
    }

    /// False if the text is not a number, or no numeric type keeps it.
    pub(super) fn observe(&mut self, text: &str) -> bool {
        let Some(number) = Number::scan(text) else {
            self.has_nan_or_infinity = true;
            return matches!(text, "NaN" | "nan" | "inf" | "-inf" | "Inf" | "-Inf" | "Infinity" | "-Infinity");
        };
        // Most values of a column need nothing that an earlier one did not.
        if self.scale > 0 && number.is_within(self.whole, self.scale) {
            return !number.is_code();
        }
        let (whole, scale) = number.extent();
        self.has_finite = true;
        self.has_point |= !number.is_plain_integer();
        self.whole = self.whole.max(whole);
        self.scale = self.scale.max(scale);
        self.written_scale = self.written_scale.max(number.written_scale());
        if self.scale == 0 {
            self.include(number.integer().unwrap_or(i128::MAX));
        }
        let is_ordinary = whole + scale <= 15 && (-15..=15).contains(&whole);
        self.beyond_double = self.beyond_double || (!is_ordinary && !number.survives_as_double());
        !number.is_code()
    }

    #[inline]
    fn include(&mut self, value: i128) {
        self.min = self.min.min(value);
        self.max = self.max.max(value);
    }

    pub(super) fn merge(&mut self, other: &Self) {
        self.has_finite |= other.has_finite;
        self.has_nan_or_infinity |= other.has_nan_or_infinity;
        self.has_point |= other.has_point;
        self.beyond_double |= other.beyond_double;
        self.include(other.min);
        self.include(other.max);
        self.whole = self.whole.max(other.whole);
        self.scale = self.scale.max(other.scale);
        self.written_scale = self.written_scale.max(other.written_scale);
    }

    pub(super) fn data_type(&self) -> Option<DataType> {
        let room = (i64::from(MAX_PRECISION) - self.whole_digits()).max(0);
        let decimal = DataType::Decimal128(MAX_PRECISION, self.written_scale.min(room) as i8);
        let integer = (!self.has_point).then_some(DataType::Int64);
        integer
            .into_iter()
            .chain([DataType::Float64, decimal])
            .find(|candidate| self.has_finite && self.fits(candidate))
    }

    pub(super) fn fits(&self, data_type: &DataType) -> bool {
        if let Some((min, max)) = integer_range(data_type) {
            return !self.has_nan_or_infinity && self.scale == 0 && min <= self.min && self.max <= max;
        }
        if let Some((whole, scale)) = decimal_digits(data_type) {
            return !self.has_nan_or_infinity && self.whole_digits() <= whole && self.scale <= scale;
        }
        match data_type {
            DataType::Float64 => !self.beyond_double,
            DataType::Float32 => self.whole_digits() + self.scale <= 6,
            _ => false,
        }
    }

    fn whole_digits(&self) -> i64 {
        let largest = self.min.unsigned_abs().max(self.max.unsigned_abs());
        largest.checked_ilog10().map_or(0, |log| i64::from(log) + 1).max(self.whole)
    }
}
