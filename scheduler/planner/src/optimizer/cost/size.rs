//! The size of a join's input, and what follows from it: the build side and the exchange.
//!
//! Join ordering and physical planning both decide here, so that the plan that runs is the one that was costed.
use ancho_control::placement::groups::line_up;
use ancho_core::tree::Tree;
use ancho_exec::plan::scan::estimated_width;
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    datasource::source_as_provider,
    logical_expr::{LogicalPlan, TableScan},
};

use crate::{
    catalog::table::AnchoTable,
    statistics::{Estimator, row_count},
};

/// A build side of fewer rows is broadcast in any case: then the scan on the other side can skip by its keys.
pub const FEW_ROWS: usize = 1 << 17;
/// With fewer tasks, half of the rows stay on their executor anyway, and sending rows to buckets saves little.
pub(crate) const MIN_ROUTED_TASKS: usize = 3;
/// Bytes that a hash table adds to each row.
const ROW_OVERHEAD: f64 = 32.0;

/// The estimated size of a relation.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Size {
    /// Its cardinality.
    pub rows: f64,
    /// The rows of the largest table that it reads. Unlike `rows`, these are known.
    pub unfiltered: f64,
    /// Bytes per row.
    pub width: f64,
}

impl Size {
    /// `None` if the plan reads something of unknown size.
    #[must_use]
    pub fn of(plan: &LogicalPlan, estimator: &Estimator) -> Option<Self> {
        let unfiltered = largest_input(plan)?;
        let width: usize = plan.schema().fields().iter().map(|field| estimated_width(field.data_type())).sum();
        Some(Self { rows: estimator.rows(plan), unfiltered, width: width as f64 })
    }

    /// Whether a hash table of this takes less memory than one of `other`.
    #[must_use]
    pub fn is_smaller_than(&self, other: &Self) -> bool {
        self.cautious_rows() * (self.width + ROW_OVERHEAD) < other.cautious_rows() * (other.width + ROW_OVERHEAD)
    }

    /// A build side must fit in memory, and the more a cardinality rests on selectivities, the further off it can be.
    /// So an estimated reduction to 1/10,000 counts as one to 1/1,000.
    fn cautious_rows(&self) -> f64 {
        self.rows * (self.unfiltered / self.rows).max(1.0).powf(0.25)
    }
}

/// The rows of the largest table that the plan reads; `None` if one has no row count, or rows multiply unpredictably.
#[must_use]
pub fn largest_input(plan: &LogicalPlan) -> Option<f64> {
    let mut largest = Some(1.0_f64);
    let walk = plan.apply(|node| {
        let rows = match node {
            LogicalPlan::TableScan(scan) => table_rows(scan),
            LogicalPlan::Values(values) => Some(values.values.len() as f64),
            LogicalPlan::Unnest(_) | LogicalPlan::RecursiveQuery(_) => None,
            _ => return Ok(TreeNodeRecursion::Continue),
        };
        largest = largest.zip(rows).map(|(largest, rows)| largest.max(rows));
        Ok(if largest.is_some() { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    walk.ok().and(largest)
}

fn table_rows(scan: &TableScan) -> Option<f64> {
    let provider = source_as_provider(&scan.source).ok()?;
    match provider.downcast_ref::<AnchoTable>() {
        Some(table) => Some(row_count(table.table())),
        None => provider.statistics()?.num_rows.get_value().map(|rows| *rows as f64),
    }
}

/// How the inputs of a hash join meet.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Hash)]
pub enum Exchange {
    /// The build side goes to every executor.
    Broadcast,
    /// The same, unless both sides are bucketed alike on the key.
    BroadcastUnlessColocated,
    /// Both sides are shuffled, unless they are bucketed alike on the key.
    Partitioned,
}

/// What the choice of an exchange depends on, besides sizes.
#[derive(Debug, Clone, Copy)]
pub struct Cluster {
    /// Tasks of a stage.
    pub tasks: usize,
    /// A build side of this many bytes is not broadcast.
    pub broadcast_bytes: usize,
    /// Joins may rely on where buckets lie.
    pub colocate: bool,
}

impl Cluster {
    /// Whether tables with these numbers of buckets are expected to be co-located.
    pub(crate) fn aligns(&self, a: u32, b: u32) -> bool {
        self.colocate && line_up(a, b, self.tasks)
    }

    /// The exchange for a join that may be broadcast.
    #[must_use]
    pub fn exchange(&self, build: &Size, probe: &Size) -> Exchange {
        // The other executors' copies cost about as much as shuffling twice as many rows.
        let copies = 2.0 * build.rows * self.tasks.saturating_sub(1) as f64;
        if build.cautious_rows() * build.width >= self.broadcast_bytes as f64 {
            Exchange::Partitioned
        } else if build.rows < FEW_ROWS as f64 {
            Exchange::Broadcast
        } else if copies > probe.rows {
            Exchange::Partitioned
        } else if self.colocate {
            Exchange::BroadcastUnlessColocated
        } else {
            Exchange::Broadcast
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: Cluster = Cluster { tasks: 2, broadcast_bytes: 16 << 20, colocate: true };

    fn size(rows: f64, unfiltered: f64) -> Size {
        Size { rows, unfiltered, width: 16.0 }
    }

    #[test]
    fn a_known_size_is_preferred_to_a_slightly_smaller_guess() {
        assert!(size(1e6, 1e6).is_smaller_than(&size(5e5, 1e9)));
        assert!(size(3e4, 6e6).is_smaller_than(&size(1.5e6, 1.5e6)));
    }

    #[test]
    fn only_what_is_surely_small_is_broadcast() {
        let probe = size(1e9, 1e9);
        assert_eq!(CLUSTER.exchange(&size(1e5, 1e5), &probe), Exchange::Broadcast);
        assert_eq!(CLUSTER.exchange(&size(1e5, 1e10), &probe), Exchange::Partitioned);
        assert_eq!(CLUSTER.exchange(&size(2e5, 2e5), &probe), Exchange::BroadcastUnlessColocated);
        assert_eq!(CLUSTER.exchange(&size(2e5, 2e5), &size(3e5, 3e5)), Exchange::Partitioned);
    }
}
