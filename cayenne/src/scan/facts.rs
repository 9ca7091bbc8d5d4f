//! What statistics and indexes ruled out before a scan, for `EXPLAIN` and the metrics.

use std::fmt;

use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder};

use super::by_index::LookupFacts;
use super::by_key::KeyFacts;

/// How many files the versions have, and how many of them their statistics excluded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Pruning {
    pub(crate) total: usize,
    pub(crate) pruned: usize,
    /// How many rows are read, if the primary key says which.
    pub(crate) rows_by_key: Option<u64>,
    /// What the index of the primary key did, if the conditions fix the key.
    pub(crate) key: Option<KeyFacts>,
    /// What the files hold.
    pub(crate) stored: Stored,
    /// What an index did, in tables that have some.
    pub(crate) lookup: Option<LookupFacts>,
}

impl Pruning {
    /// Whether an index has found the rows for the keys of a join.
    pub(super) fn is_by_join(&self) -> bool {
        self.lookup.as_ref().is_some_and(|facts| facts.join_keys.is_some())
    }

    /// Adds its figures to a plan's metrics.
    pub(super) fn report(&self, metrics: &ExecutionPlanMetricsSet) {
        let Pruning { total, pruned, rows_by_key, key, stored, ref lookup } = *self;
        let number = |n: u64| usize::try_from(n).unwrap_or(usize::MAX);
        for (name, count) in [
            ("files_total", total),
            ("files_pruned", pruned),
            ("rows_total", number(stored.rows)),
            ("rows_pruned", number(stored.rows_pruned)),
            ("rows_deleted", number(stored.rows_deleted)),
            ("bytes_total", number(stored.bytes)),
        ] {
            MetricBuilder::new(metrics).global_counter(name).add(count);
        }
        for (how, count) in key.iter().flat_map(KeyFacts::counts) {
            MetricBuilder::new(metrics).global_counter(format!("key_lookup({how})")).add(count);
        }
        if let Some(rows) = rows_by_key {
            MetricBuilder::new(metrics).global_counter("rows_by_key").add(number(rows));
        }
        if let Some(facts) = lookup {
            // Metrics are all that comes back from another process: so the name says which index it was.
            let name = match (&facts.index, facts.reason) {
                (Some(index), _) => format!("lookup_index{index}"),
                (None, reason) => format!("lookup_index_none({})", reason.unwrap_or_default()),
            };
            MetricBuilder::new(metrics).global_counter(name).add(1);
            if let Some(keys) = facts.join_keys {
                MetricBuilder::new(metrics).global_counter("lookup_index_join_keys").add(keys);
            }
            let counts = [
                ("candidate_files", facts.candidate_files),
                ("candidate_rows", number(facts.candidate_rows)),
                ("uncovered_files", facts.uncovered_files),
            ];
            for (name, count) in counts.into_iter().filter(|_| facts.index.is_some()) {
                MetricBuilder::new(metrics).global_counter(name).add(count);
            }
        }
    }
}

/// What the files of a scan hold, and how much of it was ruled out before anything was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stored {
    /// Rows of all files, deleted ones included.
    pub(crate) rows: u64,
    /// Rows of the files that statistics excluded.
    pub(crate) rows_pruned: u64,
    /// Deleted rows of the others.
    pub(crate) rows_deleted: u64,
    /// Bytes of the others.
    pub(crate) bytes: u64,
}

impl fmt::Display for Pruning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "files_total={}, files_pruned={}", self.total, self.pruned)?;
        if let Some(rows) = self.rows_by_key {
            write!(f, ", rows_by_key={rows}")?;
        }
        for (how, _) in self.key.iter().flat_map(KeyFacts::counts) {
            write!(f, ", key_lookup={how}")?;
        }
        self.lookup.iter().try_for_each(|lookup| write!(f, "{lookup}"))
    }
}
