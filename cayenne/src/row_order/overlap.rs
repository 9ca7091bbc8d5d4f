//! How well the bounds of zones keep the values of a column apart.

use datafusion::common::ScalarValue;

/// A zone's bounds in one column. In a sample it also stands for its neighbours.
#[derive(Debug, Clone)]
pub(crate) struct Zone {
    /// Tells the zones of different files apart.
    pub(crate) file: usize,
    pub(crate) rows: f64,
    pub(crate) min: ScalarValue,
    pub(crate) max: ScalarValue,
}

/// The share of the other rows that a filter on the values of one zone reads too.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Overlap {
    /// On average: near 0 for ordered rows, and 1 for random ones.
    pub(crate) mean: f64,
    /// The part of that which sorting removes. The rest is of values that fill whole zones.
    pub(crate) mixed: f64,
    /// For the zone that stands apart most.
    pub(crate) least: f64,
}

impl Overlap {
    /// `None` for fewer than two zones.
    pub(crate) fn of(zones: &[Zone]) -> Option<Self> {
        if zones.len() < 2 {
            return None;
        }
        let total: f64 = zones.iter().map(|zone| zone.rows).sum();
        let (mut pairs, mut overlap) = (0.0, Self { mean: 0.0, mixed: 0.0, least: 1.0 });
        for (index, zone) in zones.iter().enumerate() {
            let (mut mixed, mut tied) = (0.0, 0.0);
            for other in zones[..index].iter().chain(&zones[index + 1..]) {
                if zone.max > other.min && other.max > zone.min {
                    mixed += other.rows;
                } else if zone.is_tied_with(other) || other.is_tied_with(zone) {
                    tied += other.rows;
                }
            }
            pairs += zone.rows * (total - zone.rows);
            overlap.mean += zone.rows * (mixed + tied);
            overlap.mixed += zone.rows * mixed;
            overlap.least = overlap.least.min((mixed + tied) / (total - zone.rows));
        }
        Some(Self { mean: overlap.mean / pairs, mixed: overlap.mixed / pairs, ..overlap })
    }

    /// Whether filters on some values of the column skip at least half of the rows.
    pub(crate) fn prunes(self) -> bool {
        self.least <= 0.5
    }
}

impl Zone {
    fn is_tied_with(&self, other: &Self) -> bool {
        self.min == self.max && (self.min == other.min || self.min == other.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn overlap(bounds: &[(i64, i64)]) -> Option<(f64, f64, f64)> {
        let zone = |(min, max): &(i64, i64)| Zone { file: 0, rows: 8.0, min: (*min).into(), max: (*max).into() };
        let found = Overlap::of(&bounds.iter().map(zone).collect::<Vec<_>>())?;
        Some((found.mean, found.mixed, found.least))
    }

    #[test]
    fn ordered_zones_are_apart_and_equal_values_are_not_mixed() {
        assert_eq!(overlap(&[(0, 9)]), None);
        assert_eq!(overlap(&[(5, 9), (0, 5), (10, 20)]), Some((0.0, 0.0, 0.0)));
        assert_eq!(overlap(&[(0, 9), (1, 8), (4, 4)]), Some((1.0, 1.0, 1.0)));
        assert_eq!(overlap(&[(0, 0), (0, 0), (0, 1)]), Some((1.0, 0.0, 1.0)));
        assert_eq!(overlap(&[(0, 3), (4, 6), (7, 9), (0, 9)]), Some((0.5, 0.5, 1.0 / 3.0)));
    }
}
