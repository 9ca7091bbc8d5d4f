//! Follows a column down to the scan whose bucket column it holds, which tells on which executor each row is.
use std::sync::Arc;

use ancho_exec::plan::{group_top_n::GroupTopNExec, scan::CayenneScanExec};
use ancho_semantics::workarounds::barrier::BarrierExec;
use ancho_types::key_filter::keeps_keys;
use datafusion::{
    common::{JoinSide, JoinType},
    physical_expr::{
        PhysicalExpr,
        expressions::{CastExpr, Column},
    },
    physical_plan::{
        ExecutionPlan,
        aggregates::AggregateExec,
        coalesce_partitions::CoalescePartitionsExec,
        coop::CooperativeExec,
        filter::FilterExec,
        joins::HashJoinExec,
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::sort::SortExec,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use datafusion_distributed::DistributedLeafExec;

use super::bucket_owners::BucketOwners;

type Plan = Arc<dyn ExecutionPlan>;

pub(super) fn column_index(expr: &Arc<dyn PhysicalExpr>) -> Option<usize> {
    expr.downcast_ref::<Column>().map(Column::index)
}

/// The column of `input` that has the same buckets as `expr`. The bucket hash ignores the width of an integer.
pub(super) fn key_column(expr: &Arc<dyn PhysicalExpr>, input: &Plan) -> Option<usize> {
    let Some(cast) = expr.downcast_ref::<CastExpr>() else { return column_index(expr) };
    let column = column_index(cast.expr())?;
    keeps_keys(input.schema().fields().get(column)?.data_type(), cast.cast_type()).then_some(column)
}

/// The input columns that an output column of a join equals in every row: the one that it shows, unless that side is
/// padded with NULLs, and the key that an inner join compares it with.
pub(super) fn join_sources(join: &HashJoinExec, output: usize) -> Vec<(JoinSide, usize)> {
    use JoinType::{Inner, Left, LeftAnti, LeftSemi, Right, RightAnti, RightSemi};
    let column = match join.projection.as_ref() {
        Some(projection) => projection.get(output).copied(),
        None => Some(output),
    };
    let left_width = join.left().schema().fields().len();
    let (side, column) = match (*join.join_type(), column) {
        (Inner | Left | LeftSemi | LeftAnti, Some(column)) if column < left_width => (JoinSide::Left, column),
        (Inner | Right, Some(column)) if column >= left_width => (JoinSide::Right, column - left_width),
        (RightSemi | RightAnti, Some(column)) => (JoinSide::Right, column),
        _ => return Vec::new(),
    };
    let partner = join.on().iter().find_map(|(left, right)| {
        let (own, other) = if side == JoinSide::Left { (left, right) } else { (right, left) };
        column_index(other).filter(|_| *join.join_type() == Inner && column_index(own) == Some(column))
    });
    std::iter::once((side, column)).chain(partner.map(|partner| (side.negate(), partner))).collect()
}

/// Whether rows of `build` and of the join's probe side that have equal keys are on the same executor. Both are parts of a
/// distributed plan, in stages with the same number of tasks.
pub(super) fn inputs_are_colocated(join: &HashJoinExec, build: &Plan) -> bool {
    let colocated = |left: &Arc<dyn PhysicalExpr>, right: &Arc<dyn PhysicalExpr>| {
        placed_alike(bucketed_scan(build, column_index(left)?)?, bucketed_scan(join.right(), column_index(right)?)?)
    };
    !join.null_aware && join.on().iter().any(|(left, right)| colocated(left, right) == Some(true))
}

/// The scan in the node's own stage that reads the bucket of each row's value in `column` in the task that gives the row.
pub(super) fn bucketed_scan(node: &Plan, column: usize) -> Option<&CayenneScanExec> {
    if let Some(leaf) = node.downcast_ref::<DistributedLeafExec>() {
        let scan = leaf.original().downcast_ref::<CayenneScanExec>()?;
        return (*scan.projection().get(column)? == scan.source().layout.as_ref()?.column).then_some(scan);
    }
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        return join_sources(join, column).into_iter().find_map(|(side, column)| {
            bucketed_scan(if side == JoinSide::Left { join.left() } else { join.right() }, column)
        });
    }
    let below = if let Some(filter) = node.downcast_ref::<FilterExec>() {
        match filter.projection() {
            Some(projection) => *projection.get(column)?,
            None => column,
        }
    } else if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        key_column(&projection.expr().get(column)?.expr, projection.input())?
    } else if let Some(aggregate) = node.downcast_ref::<AggregateExec>().filter(|a| a.group_expr().is_single()) {
        column_index(&aggregate.group_expr().expr().get(column)?.0)?
    } else if node.is::<BoundedWindowAggExec>() || node.is::<WindowAggExec>() {
        (column < node.children().pop()?.schema().fields().len()).then_some(column)?
    } else if node.is::<RepartitionExec>()
        || node.is::<SortExec>()
        || node.is::<GroupTopNExec>()
        || node.is::<BarrierExec>()
        || node.is::<CooperativeExec>()
        || node.is::<CoalescePartitionsExec>()
    {
        column
    } else {
        return None;
    };
    bucketed_scan(node.children().pop()?, below)
}

/// Whether both scans read equal values in the same task.
fn placed_alike(a: &CayenneScanExec, b: &CayenneScanExec) -> Option<bool> {
    let merged = BucketOwners::of(a.source())?.merged(&BucketOwners::of(b.source())?);
    Some(merged.is_some() && a.slots()? == b.slots()?)
}
