//! One measure of one group, to which values are added and from which they are removed.

use arrow::datatypes::i256;

/// A measure uses `count` and its own fields. A `remove_…` returns false if the result is no longer known exactly.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Cell {
    /// Values that are not NULL.
    pub(super) count: i64,
    /// The total of integers or decimals, or their extreme.
    pub(super) exact: i256,
    /// Values that equal the extreme.
    ties: i64,
    /// The total of floats is exactly `high + low`, unless `low` is NaN.
    high: f64,
    low: f64,
}

/// The rounded sum and its rounding error, which is NaN if the sum is not finite.
fn two_sum(a: f64, b: f64) -> (f64, f64) {
    let sum = a + b;
    let from_b = sum - a;
    (sum, (a - (sum - from_b)) + (b - from_b))
}

impl Cell {
    pub(super) fn add_exact(&mut self, value: i128) {
        self.count += 1;
        self.exact = self.exact.wrapping_add(i256::from_i128(value));
    }

    pub(super) fn remove_exact(&mut self, value: i128) -> bool {
        self.exact = self.exact.wrapping_sub(i256::from_i128(value));
        self.removed(true)
    }

    pub(super) fn add_float(&mut self, value: f64) {
        self.count += 1;
        self.shift(value);
    }

    pub(super) fn remove_float(&mut self, value: f64) -> bool {
        self.shift(-value);
        self.removed(!self.low.is_nan())
    }

    pub(super) fn float(&self) -> f64 {
        if self.low.is_nan() { self.high } else { self.high + self.low }
    }

    pub(super) fn add_extreme(&mut self, value: i128, is_max: bool) {
        let extreme = self.exact.as_i128();
        if self.count > 0 && value == extreme {
            self.ties += 1;
        } else if self.count == 0 || (value > extreme) == is_max {
            (self.exact, self.ties) = (i256::from_i128(value), 1);
        }
        self.count += 1;
    }

    pub(super) fn remove_extreme(&mut self, value: i128) -> bool {
        self.ties -= i64::from(value == self.exact.as_i128());
        self.removed(self.ties > 0)
    }

    /// Counts a value as removed. A cell without values is known, whatever it held.
    pub(super) fn removed(&mut self, is_known: bool) -> bool {
        self.count -= 1;
        if self.count == 0 {
            *self = Self::default();
            return true;
        }
        is_known && self.count > 0
    }

    fn shift(&mut self, value: f64) {
        let (high, error) = two_sum(self.high, value);
        let (low, lost) = two_sum(self.low, error);
        (self.high, self.low) = if lost == 0.0 { two_sum(high, low) } else { (high, f64::NAN) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn floats(values: &[f64]) -> Cell {
        let mut cell = Cell::default();
        values.iter().for_each(|value| cell.add_float(*value));
        cell
    }

    #[test]
    fn a_float_is_removed_only_if_that_is_exact() {
        let mut cell = floats(&[1e18, 0.25, 3.0]);
        assert!(cell.remove_float(1e18));
        assert_eq!(cell.float(), 3.25);
        assert!(!floats(&[1e300, 1e150, 1.0]).remove_float(1e300));
        for value in [f64::NAN, f64::INFINITY] {
            assert!(!floats(&[1.0, value]).remove_float(value));
            assert!(floats(&[value]).remove_float(value));
        }
        assert_eq!(floats(&[1.0, f64::INFINITY, 2.0]).float(), f64::INFINITY);
    }

    #[test]
    fn prices_can_be_removed() {
        let prices: Vec<f64> = (1..50_000).map(|n| f64::from(n * 7919 % 100_000) / 100.0).collect();
        let mut cell = floats(&prices);
        assert!(prices[1..].iter().all(|price| cell.remove_float(*price)));
        assert_eq!(cell.float(), prices[0]);
    }

    #[test]
    fn an_extreme_is_known_until_its_last_tie_is_removed() {
        for (is_max, extreme) in [(true, 9), (false, -9)] {
            let mut cell = Cell::default();
            [1, extreme, 2, extreme].into_iter().for_each(|value| cell.add_extreme(value, is_max));
            assert!(cell.remove_extreme(2) && cell.remove_extreme(extreme));
            assert_eq!(cell.exact.as_i128(), extreme);
            assert!(!cell.remove_extreme(extreme));
        }
    }
}
