//! Which scans the keys of a hash join may filter.
//!
//! A key is followed down from the probe side through operators where removing the input rows with some value of it
//! removes only output rows with that value. An operator that is not known here ends the search, as does a stage boundary.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::{dialect::floats, workarounds::barrier::BarrierExec};
use ancho_types::{json_paths::PathColumn, key_filter::keeps_keys};
use arrow::datatypes::DataType;
use datafusion::{
    common::{JoinSide, JoinType, tree_node::TreeNodeRecursion},
    logical_expr::Operator,
    physical_expr::{
        PhysicalExpr, ScalarFunctionExpr,
        expressions::{BinaryExpr, CaseExpr, CastExpr, Column, IsNullExpr},
        window::WindowExpr,
    },
    physical_plan::{
        ExecutionPlan, ExecutionPlanProperties,
        aggregates::AggregateExec,
        coalesce_partitions::CoalescePartitionsExec,
        coop::CooperativeExec,
        filter::FilterExec,
        joins::{HashJoinExec, PartitionMode},
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
        union::UnionExec,
        windows::{BoundedWindowAggExec, WindowAggExec},
    },
};
use datafusion_distributed::{DistributedLeafExec, NetworkBoundaryExt};

use super::JoinKeysExec;
use crate::plan::{pace::PacedExec, scan::CayenneScanExec};

/// Operators that are visited for one join, so that a long chain of joins is planned in linear time.
const MAX_VISITS: usize = 256;

/// Functions that fail only by overflow.
const ONLY_OVERFLOW: [&str; 11] = [
    "ancho_add_interval",
    "ancho_subtract_interval",
    "ancho_timestamp_to_date",
    "ancho_decimal_check",
    "ancho_integer_to_decimal",
    "checked_add",
    "checked_subtract",
    "checked_multiply",
    "ancho_decimal_add",
    "ancho_decimal_subtract",
    "ancho_decimal_multiply",
];

type Plan = Arc<dyn ExecutionPlan>;
/// An operator and one of its output columns.
type Output<'a> = (&'a Plan, usize);
/// Whether a key may be followed through a cast between two types. Without a cast they are the same.
type Keeps = fn(&DataType, &DataType) -> bool;

/// A column of a scan, and the key of the build side whose values it must have.
pub(super) struct Target<'a> {
    /// A column of the build side; from [`by_position`], a position among the join's keys.
    pub(super) build: usize,
    pub(super) scan: &'a CayenneScanExec,
    pub(super) table_column: usize,
}

/// The local repartition that a build side ends in. None of its outputs ends before all its inputs have.
pub(super) fn build_repartition(join: &HashJoinExec) -> Option<&RepartitionExec> {
    unpaced(join.left()).downcast_ref()
}

pub(super) fn unpaced(mut node: &Plan) -> &Plan {
    while let (true, Some(input)) = (node.is::<PacedExec>(), node.children().pop()) {
        node = input;
    }
    node
}

/// Whether each stream of the join has a set of keys of its own.
pub(super) fn is_per_stream(join: &HashJoinExec) -> bool {
    join.left().output_partitioning().partition_count() > 1
        && build_repartition(join).is_none()
        && reads_whole_buckets(join.right())
}

/// Whether each stream of a probe side is made of whole buckets, so that a scan knows which stream a row is for.
fn reads_whole_buckets(mut node: &Plan) -> bool {
    while !node.is::<RepartitionExec>() && !node.is_network_boundary() {
        let leaf = node.downcast_ref::<DistributedLeafExec>().map_or(node, DistributedLeafExec::original);
        match leaf.children().pop() {
            Some(input) => node = input,
            None => {
                return leaf.downcast_ref::<CayenneScanExec>().is_some_and(|scan| scan.bucketed_columns().is_some());
            }
        }
    }
    false
}

/// The scans that a join may filter.
pub(super) fn of(join: &HashJoinExec) -> Vec<Target<'_>> {
    follow(join, keeps_keys, |position| Some(key(&join.on()[position].0, join.left(), keeps_keys)?.1))
}

/// The same for keys of other types, which the build side may compute.
pub(super) fn by_position(join: &HashJoinExec, keeps: Keeps) -> Vec<Target<'_>> {
    follow(join, keeps, Some)
}

fn follow(join: &HashJoinExec, keeps: Keeps, build: impl Fn(usize) -> Option<usize>) -> Vec<Target<'_>> {
    use JoinType::{Inner, Left, LeftAnti, LeftMark, LeftSemi, RightSemi};
    let ignores_unmatched = matches!(join.join_type(), Inner | Left | LeftSemi | LeftAnti | LeftMark | RightSemi);
    if !ignores_unmatched || join.null_aware {
        return Vec::new();
    }
    let per_stream = is_per_stream(join);
    let keys = join.on().iter().enumerate();
    let keys = keys.filter_map(|(position, (_, probe))| Some((build(position)?, key(probe, join.right(), keeps)?)));
    let fallible = join.on().iter().any(|(_, probe)| is_fallible(probe));
    let mut open: Vec<_> = keys.map(|(build, output)| (build, output, fallible)).collect();
    let mut targets = Vec::new();
    for _ in 0..MAX_VISITS {
        let Some((build, (node, column), fallible)) = open.pop() else { break };
        let leaf = node.downcast_ref::<DistributedLeafExec>().map_or(node, DistributedLeafExec::original);
        match leaf.downcast_ref::<CayenneScanExec>() {
            Some(scan) if per_stream && scan.bucketed_columns().is_none() => {}
            Some(scan) => {
                let table_column = scan.filterable_column(column);
                targets.extend(table_column.map(|table_column| Target { build, scan, table_column }));
            }
            // A filter may remove only some rows of a group. The join drops that group, but `sum(a) / sum(b)` sees it first.
            None if node.downcast_ref::<AggregateExec>().is_some_and(|a| fallible || returns_text(a)) => {}
            // The same holds for the rows of a window's partition.
            None if window_functions(node).is_some_and(|all| fallible || !all.iter().all(returns_primitive)) => {}
            None => {
                let fallible = fallible || has_fallible(node);
                let inputs = sources(node, column, per_stream, keeps);
                open.extend(inputs.into_iter().map(|source| (build, source, fallible)));
            }
        }
    }
    targets
}

/// Whether an expression can fail other than by overflow.
fn is_fallible(expr: &Arc<dyn PhysicalExpr>) -> bool {
    let fails = |part: &Arc<dyn PhysicalExpr>| match part.downcast_ref::<ScalarFunctionExpr>() {
        Some(call) => !ONLY_OVERFLOW.contains(&call.name()),
        None => {
            part.downcast_ref::<BinaryExpr>().is_some_and(|b| matches!(b.op(), Operator::Divide | Operator::Modulo))
        }
    };
    expr.exists(|part| Ok(fails(part))).unwrap_or(true)
}

/// Whether an aggregate function returns something that a cast may fail to parse, such as `min` of strings.
fn returns_text(aggregate: &AggregateExec) -> bool {
    aggregate.aggr_expr().iter().any(|function| !function.field().data_type().is_primitive())
}

fn returns_primitive(function: &Arc<dyn WindowExpr>) -> bool {
    function.field().is_ok_and(|field| field.data_type().is_primitive())
}

fn window_functions(node: &Plan) -> Option<&[Arc<dyn WindowExpr>]> {
    let bounded = node.downcast_ref::<BoundedWindowAggExec>().map(BoundedWindowAggExec::window_expr);
    bounded.or_else(|| node.downcast_ref::<WindowAggExec>().map(WindowAggExec::window_expr))
}

fn has_fallible(node: &Plan) -> bool {
    let mut found = false;
    let visited = node.apply_expressions(&mut |expr| {
        found |= is_fallible(expr);
        Ok(TreeNodeRecursion::Continue)
    });
    found || visited.is_err()
}

/// The column of `input` whose values an expression has, if it is of a type that can be filtered.
fn key<'a>(expr: &Arc<dyn PhysicalExpr>, input: &'a Plan, keeps: Keeps) -> Option<Output<'a>> {
    let expr = float_key_argument(expr).unwrap_or(expr);
    let cast = expr.downcast_ref::<CastExpr>();
    let index = cast.map_or(expr, CastExpr::expr).downcast_ref::<Column>()?.index();
    let schema = input.schema();
    let data_type = schema.fields().get(index)?.data_type();
    keeps(data_type, cast.map_or(data_type, CastExpr::cast_type)).then_some((input, index))
}

/// As [`key`], but the cast of a JSON path counts as its column of values. A scan keeps the rows that this column lacks.
fn computed_key<'a>(expr: &Arc<dyn PhysicalExpr>, input: &'a Plan, keeps: Keeps) -> Option<Output<'a>> {
    let cast = expr.downcast_ref::<CastExpr>();
    let Some(values) = path_values(cast.map_or(expr, CastExpr::expr)) else { return key(expr, input, keeps) };
    let (_, index) = key(values, input, keeps)?;
    cast.is_none_or(|cast| keeps(input.schema().field(index).data_type(), cast.cast_type())).then_some((input, index))
}

/// Of `CASE WHEN rest IS NULL THEN values ELSE … END`.
fn path_values(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    let case = expr.downcast_ref::<CaseExpr>()?;
    let (None, [(condition, values)]) = (case.expr(), case.when_then_expr()) else { return None };
    let path = |column: &Arc<dyn PhysicalExpr>| PathColumn::of(column.downcast_ref::<Column>()?.name());
    (path(values)?.rest()? == path(condition.downcast_ref::<IsNullExpr>()?.arg())?).then_some(values)
}

/// Joins compare floats in a canonical form, which is also the one that indexes hash.
fn float_key_argument(expr: &Arc<dyn PhysicalExpr>) -> Option<&Arc<dyn PhysicalExpr>> {
    expr.downcast_ref::<ScalarFunctionExpr>().filter(|call| floats::is_key_function(call.name()))?.args().first()
}

/// The input columns to which a filter on an output column may move. With `per_stream`, rows must stay in their stream.
fn sources(node: &Plan, column: usize, per_stream: bool, keeps: Keeps) -> Vec<Output<'_>> {
    // A limit counts the rows that come before the filter.
    if node.fetch().is_some() {
        return Vec::new();
    }
    if let Some(join) = node.downcast_ref::<HashJoinExec>() {
        let mut sides = join_sources(join, column, keeps).unwrap_or_default();
        // All streams share the build side of a broadcast join, and a left semi join emits it from any one of them.
        if per_stream && *join.partition_mode() != PartitionMode::Partitioned {
            sides.retain(|(side, _)| *side == JoinSide::Right && *join.join_type() != JoinType::LeftSemi);
        }
        return sides.into_iter().map(|(_, source)| source).collect();
    }
    let keeps_streams = node.is::<PacedExec>()
        || node.is::<CooperativeExec>()
        || node.is::<BarrierExec>()
        || node.is::<JoinKeysExec>()
        || node.downcast_ref::<SortExec>().is_some_and(SortExec::preserve_partitioning);
    let mixes_streams = node.is::<RepartitionExec>()
        || node.is::<CoalescePartitionsExec>()
        || node.is::<SortExec>()
        || node.is::<SortPreservingMergeExec>()
        || node.is::<UnionExec>()
        || node.name() == "ChildrenIsolatorUnionExec";
    if keeps_streams || (mixes_streams && !per_stream) {
        return node.children().into_iter().map(|child| (child, column)).collect();
    }
    single_source(node, column, keeps).into_iter().collect()
}

pub(super) fn single_source(node: &Plan, column: usize, keeps: Keeps) -> Option<Output<'_>> {
    if let Some(filter) = node.downcast_ref::<FilterExec>() {
        return match filter.projection() {
            Some(projection) => Some((filter.input(), *projection.get(column)?)),
            None => Some((filter.input(), column)),
        };
    }
    if let Some(projection) = node.downcast_ref::<ProjectionExec>() {
        return computed_key(&projection.expr().get(column)?.expr, projection.input(), keeps);
    }
    if let Some(functions) = window_functions(node) {
        let is_key = |key: &Arc<dyn PhysicalExpr>| key.downcast_ref::<Column>().is_some_and(|c| c.index() == column);
        let input = node.children().pop()?;
        return functions.iter().all(|function| function.partition_by().iter().any(is_key)).then_some((input, column));
    }
    let aggregate = node.downcast_ref::<AggregateExec>()?;
    if !aggregate.group_expr().is_single() || aggregate.limit_options().is_some() {
        return None;
    }
    computed_key(&aggregate.group_expr().expr().get(column)?.0, aggregate.input(), keeps)
}

/// The side that a column comes from, unless that side is padded with NULLs; and the key that it equals on the other
/// side, if every output row has a match.
fn join_sources(join: &HashJoinExec, column: usize, keeps: Keeps) -> Option<Vec<(JoinSide, Output<'_>)>> {
    use JoinType::{Full, Inner, Left, LeftAnti, LeftMark, LeftSemi, Right, RightAnti, RightMark, RightSemi};
    if join.null_aware {
        return None;
    }
    let column = match join.projection.as_ref() {
        Some(projection) => *projection.get(column)?,
        None => column,
    };
    let left_width = join.left().schema().fields().len();
    let (side, column) = match join.join_type() {
        Inner if column < left_width => (JoinSide::Left, column),
        Inner | Right => (JoinSide::Right, column.checked_sub(left_width)?),
        Left | LeftSemi | LeftAnti | LeftMark => (JoinSide::Left, column),
        RightSemi | RightAnti | RightMark => (JoinSide::Right, column),
        Full => return None,
    };
    let (own, other) = if side == JoinSide::Left { (join.left(), join.right()) } else { (join.right(), join.left()) };
    if column >= own.schema().fields().len() {
        return None;
    }
    let mut sources = vec![(side, (own, column))];
    if matches!(join.join_type(), Inner | LeftSemi | RightSemi) {
        let partner = join.on().iter().find_map(|(left, right)| {
            let (own_key, other_key) = if side == JoinSide::Left { (left, right) } else { (right, left) };
            key(own_key, own, keeps).filter(|(_, index)| *index == column).and_then(|_| key(other_key, other, keeps))
        });
        sources.extend(partner.map(|partner| (side.negate(), partner)));
    }
    Some(sources)
}
