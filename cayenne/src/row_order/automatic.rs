//! What an open partition remembers for choosing its own order.

use std::collections::HashSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::usage::Usage;

/// Sorting a partition is taken to cost as much as scanning it so often …
const REWRITE_SCANS: u64 = 256;
/// … and each further order must pay this many times as well as the one before.
const BACKOFF: u64 = 4;

/// An order that a partition has taken on for its scans, and why.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LearnedOrder {
    /// Rows are sorted by these.
    pub columns: Vec<String>,
    /// The column in whose order they were.
    pub former: Option<String>,
    /// The scans that filtered on the first column.
    pub scans: u64,
    /// About how many rows they would have skipped.
    pub skippable_rows: u64,
    /// The rows of the partition at the time.
    pub rows: u64,
    /// How many orders it has taken on, this one included.
    pub changes: u32,
    /// When, in milliseconds since 1970.
    pub changed_ms: u64,
    /// Files up to this generation were written without it.
    pub(crate) generation: u64,
}

/// See the module. Columns go by their stored names.
#[derive(Debug, Default)]
pub(crate) struct AutomaticOrder {
    pub(crate) is_off: bool,
    /// The partition's `row_order` is a guess, which a learned one overrides.
    pub(crate) is_inferred: bool,
    pub(crate) learned: Option<LearnedOrder>,
    pub(crate) usage: Usage,
    /// Files that are not to be rewritten only for their order.
    pub(crate) examined: HashSet<Uuid>,
}

impl AutomaticOrder {
    /// Counts are not stored, so the scans that led to an order stand in for those that use it.
    pub(crate) fn new(learned: Option<LearnedOrder>, now_ms: u64) -> Self {
        let mut usage = Usage::default();
        if let Some(learned) = &learned {
            usage.add(Vec::new(), learned.columns.clone(), learned.scans, now_ms);
        }
        Self { learned, usage, ..Self::default() }
    }

    pub(crate) fn changes(&self) -> u32 {
        self.learned.as_ref().map_or(0, |learned| learned.changes)
    }

    /// How many whole scans a new order must have spared.
    pub(crate) fn price(&self) -> u64 {
        REWRITE_SCANS.saturating_mul(BACKOFF.saturating_pow(self.changes()))
    }

    pub(crate) fn is_due(&self) -> bool {
        self.usage.is_due(self.price())
    }

    pub(crate) fn adopt(&mut self, learned: LearnedOrder) {
        self.learned = Some(learned);
        self.usage.settle();
        self.examined.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_order_keeps_its_format_and_raises_the_price_of_the_next() {
        let stored = include_str!("../../fixtures/learned_order_1.json").trim_end();
        let learned: LearnedOrder = serde_json::from_str(stored).unwrap();
        assert_eq!(serde_json::to_string(&learned).unwrap(), stored);
        assert_eq!((AutomaticOrder::default().price(), AutomaticOrder::new(Some(learned), 1).price()), (256, 4_096));
    }
}
