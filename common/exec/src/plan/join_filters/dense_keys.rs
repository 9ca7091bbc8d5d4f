//! Finds the join filters that would remove next to nothing, and that every task would still build from a broadcast.
//!
//! A whole table may well filter another, so the row counts and bounds of both decide. A wrong guess costs only the filter.
use std::sync::Arc;

use ancho_semantics::workarounds::barrier::BarrierExec;
use ancho_types::key_filter::keeps_keys;
use arrow::datatypes::DataType;
use datafusion::{
    common::ScalarValue,
    physical_plan::{
        ExecutionPlan, coalesce_partitions::CoalescePartitionsExec, coop::CooperativeExec, joins::HashJoinExec,
        projection::ProjectionExec,
    },
};
use datafusion_distributed::{BroadcastExec, DistributedLeafExec, NetworkBroadcastExec, NetworkCoalesceExec};

use super::targets::{Target, single_source};
use crate::plan::{exchange::SendExec, scan::CayenneScanExec};

/// A filter of fewer keys costs too little to do without.
const MIN_KEYS: usize = 1 << 17;

/// Whether the build side seems to have every integer between the bounds of the target, which has few NULLs.
pub(super) fn cover(join: &HashJoinExec, target: &Target<'_>) -> bool {
    let build = broadcast_column(join.left(), target.build).and_then(|(scan, column)| Integers::of(scan, column));
    build.filter(Integers::is_dense).is_some_and(|build| {
        Integers::of(target.scan, target.table_column)
            .is_some_and(|probe| build.min <= probe.min && probe.max <= build.max && probe.nulls <= probe.rows / 10)
    })
}

/// The scan and the table's column behind a column of `node`, if that broadcasts all rows of the table.
fn broadcast_column(mut node: &Arc<dyn ExecutionPlan>, mut column: usize) -> Option<(&CayenneScanExec, usize)> {
    let mut is_broadcast = false;
    while !node.is::<DistributedLeafExec>() {
        is_broadcast |= node.is::<NetworkBroadcastExec>();
        (node, column) = if node.is::<ProjectionExec>() {
            single_source(node, column, keeps_keys)?
        } else {
            (node.children().pop().filter(|_| passes_all_rows(node))?, column)
        };
    }
    let scan = node.downcast_ref::<DistributedLeafExec>()?.original().downcast_ref::<CayenneScanExec>()?;
    let is_whole = scan.predicates().is_empty() && scan.source().partitions.len() == scan.source().total_partitions;
    let column = scan.filterable_column(column)?;
    (is_broadcast && is_whole).then_some((scan, column))
}

fn passes_all_rows(node: &Arc<dyn ExecutionPlan>) -> bool {
    node.fetch().is_none()
        && (node.is::<NetworkBroadcastExec>()
            || node.is::<BroadcastExec>()
            || node.is::<NetworkCoalesceExec>()
            || node.is::<CoalescePartitionsExec>()
            || node.is::<SendExec>()
            || node.is::<CooperativeExec>()
            || node.is::<BarrierExec>())
}

/// What the commits of a table say about an integer column.
struct Integers {
    rows: usize,
    nulls: usize,
    min: i64,
    max: i64,
}

impl Integers {
    fn of(scan: &CayenneScanExec, column: usize) -> Option<Self> {
        let statistics = &scan.source().statistics;
        let known = statistics.column_statistics.get(column)?;
        Some(Self {
            rows: *statistics.num_rows.get_value()?,
            nulls: *known.null_count.get_value()?,
            min: integer(known.min_value.get_value()?)?,
            max: integer(known.max_value.get_value()?)?,
        })
    }

    /// Whether it has many values, and exactly one for each integer between its bounds.
    fn is_dense(&self) -> bool {
        let keys = self.rows.saturating_sub(self.nulls);
        keys >= MIN_KEYS && self.max.abs_diff(self.min) == (keys - 1) as u64
    }
}

fn integer(value: &ScalarValue) -> Option<i64> {
    match value.data_type().is_integer().then(|| value.cast_to(&DataType::Int64)) {
        Some(Ok(ScalarValue::Int64(number))) => number,
        _ => None,
    }
}
