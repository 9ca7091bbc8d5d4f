//! How a partition is scanned, and which order would pay for that.

use std::collections::{BTreeMap, BTreeSet};

use super::overlap::Overlap;

/// Scans of further kinds only protect the order that there is.
const MAX_KINDS: usize = 256;
/// Counts are halved so often.
const HALF_LIFE_MS: u64 = 24 * 60 * 60 * 1_000;
/// A selective filter keeps at most this share of the rows.
const KEPT: f64 = 0.25;
/// A scan that would lose its order outweighs so many that would gain one.
const LOSS: f64 = 64.0;
const MAX_COLUMNS: usize = 3;

/// Scans that use the same columns.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    /// Those with a selective filter.
    filtered: Vec<String>,
    /// Those whose order helps the scan in another way.
    others: Vec<String>,
}

impl Kind {
    fn columns(&self) -> impl Iterator<Item = &String> {
        self.filtered.iter().chain(&self.others)
    }
}

/// See the module.
#[derive(Debug, Clone, Default)]
pub(crate) struct Usage {
    scans: BTreeMap<Kind, u64>,
    /// Filtered scans since they were last weighed.
    fresh: u64,
    halved_ms: Option<u64>,
}

/// An order that pays.
#[derive(Debug, PartialEq)]
pub(crate) struct Choice {
    pub(crate) columns: Vec<String>,
    /// Those that filter on the first column.
    pub(crate) scans: u64,
    /// What they would have skipped, in scans of all rows.
    pub(crate) spared: f64,
}

impl Usage {
    pub(crate) fn add(&mut self, filtered: Vec<String>, others: Vec<String>, scans: u64, now_ms: u64) {
        let halved_ms = self.halved_ms.get_or_insert(now_ms);
        let halvings = now_ms.saturating_sub(*halved_ms) / HALF_LIFE_MS;
        if halvings > 0 {
            *halved_ms += halvings * HALF_LIFE_MS;
            self.scans.values_mut().for_each(|count| *count >>= halvings.min(63));
            self.scans.retain(|_, count| *count > 0);
        }
        let kind = Kind { filtered, others };
        if kind.filtered.is_empty() || (self.scans.len() >= MAX_KINDS && !self.scans.contains_key(&kind)) {
            self.protect(&kind, scans);
        } else {
            self.fresh += scans;
            *self.scans.entry(kind).or_default() += scans;
        }
    }

    fn protect(&mut self, kind: &Kind, scans: u64) {
        for column in kind.columns() {
            *self.scans.entry(Kind { filtered: Vec::new(), others: vec![column.clone()] }).or_default() += scans;
        }
    }

    /// The scans so far have paid for an order. From now on they only protect it.
    pub(crate) fn settle(&mut self) {
        for (kind, scans) in std::mem::take(&mut self.scans) {
            self.protect(&kind, scans);
        }
    }

    pub(crate) fn columns(&self) -> BTreeSet<String> {
        self.scans.keys().flat_map(Kind::columns).cloned().collect()
    }

    /// Whether an order may pay, and enough scans have come since the last look.
    pub(crate) fn is_due(&self, price: u64) -> bool {
        let filtered = self.count(|kind| !kind.filtered.is_empty());
        filtered >= price && self.fresh >= filtered / 16
    }

    /// A copy to [`choose`](Self::choose) from.
    pub(crate) fn take_for_weighing(&mut self) -> Self {
        self.fresh = 0;
        self.clone()
    }

    fn count(&self, is_counted: impl Fn(&Kind) -> bool) -> u64 {
        self.scans.iter().filter(|(kind, _)| is_counted(kind)).map(|(_, scans)| *scans).sum()
    }

    /// The order that gains most, if that is `price` scans beyond what others would lose.
    pub(crate) fn choose(&self, overlaps: &BTreeMap<String, Overlap>, price: u64) -> Option<Choice> {
        let prunes = |column: &String| overlaps.get(column).is_some_and(|overlap| overlap.prunes());
        let (mut best, mut most) = (None, price as f64);
        for (column, overlap) in overlaps {
            let scans = self.count(|kind| kind.filtered.contains(column));
            let losing = self.count(|kind| kind.columns().any(|other| other != column && prunes(other)));
            let spared = scans as f64 * (overlap.mixed - KEPT);
            let balance = spared - LOSS * losing as f64;
            if balance >= most {
                (best, most) = (Some((column, scans, spared)), balance);
            }
        }
        let (first, scans, spared) = best?;
        let mut columns = vec![first.clone()];
        for other in overlaps.keys().filter(|other| *other != first) {
            let together = self.count(|kind| kind.filtered.contains(first) && kind.filtered.contains(other));
            if together > scans / 2 && columns.len() < MAX_COLUMNS {
                columns.push(other.clone());
            }
        }
        Some(Choice { columns, scans, spared })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRICE: u64 = 256;

    fn names(list: &str) -> Vec<String> {
        list.split_whitespace().map(str::to_owned).collect()
    }

    /// For rows that are in the order of `at`, and random in `a` and `b`.
    fn chosen(usage: &Usage) -> Option<String> {
        let overlap = |share: f64| Overlap { mean: share, mixed: share, least: share };
        let overlaps: BTreeMap<_, _> = names("at a b").into_iter().zip([0.0, 1.0, 1.0].map(overlap)).collect();
        usage.choose(&overlaps, PRICE).map(|choice| choice.columns.join(" "))
    }

    #[test]
    fn an_order_must_pay_for_the_rewrite_and_for_the_scans_that_lose_theirs() {
        let cases: [(&[(&str, &str, u64)], Option<&str>); 8] = [
            (&[("a", "", 341)], None),
            (&[("a", "", 342)], Some("a")),
            (&[("a", "", 400), ("b", "", 500)], Some("b")),
            (&[("a", "", 100), ("a b", "", 300)], Some("a b")),
            (&[("at", "", 9_000)], None),
            (&[("a at", "", 9_000)], None),
            (&[("a", "", 9_000), ("", "at", 110)], None),
            (&[("a", "", 9_000), ("at", "", 100)], Some("a")),
        ];
        for (scans, expected) in cases {
            let mut usage = Usage::default();
            for (filtered, others, count) in scans {
                usage.add(names(filtered), names(others), *count, 0);
            }
            assert_eq!(chosen(&usage).as_deref(), expected, "{scans:?}");
        }
    }

    #[test]
    fn counts_fade_with_the_days_and_kinds_are_bounded() {
        let mut usage = Usage::default();
        usage.add(names("at"), Vec::new(), 100, 5);
        usage.add(names("a"), Vec::new(), 1_000, HALF_LIFE_MS);
        assert!(usage.is_due(PRICE) && chosen(&usage.take_for_weighing()).is_none() && !usage.is_due(PRICE));
        usage.add(names("a"), Vec::new(), 1_000, 5 + 4 * HALF_LIFE_MS);
        assert_eq!(chosen(&usage).as_deref(), Some("a"));
        usage.settle();
        assert!(!usage.is_due(PRICE) && usage.columns().len() == 2);
        for pair in 0..900 {
            usage.add(vec![format!("x{}", pair / 30), format!("y{}", pair % 30)], Vec::new(), 1, 0);
        }
        assert!(usage.scans.len() <= MAX_KINDS + 60, "{}", usage.scans.len());
    }
}
