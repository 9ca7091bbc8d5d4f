//! Filters the input of a window whose `row_number()` or `rank()` is only wanted up to a constant.
//!
//! DataFusion's `WindowTopN` is not used: it misses `= 1` and filters with a projection, runs after the shuffle, and
//! changes the results of other functions in the same window node.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_exec::plan::group_top_n::{GroupTopN, GroupTopNExec};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    config::ConfigOptions,
    error::Result,
    logical_expr::Operator,
    physical_expr::{
        Partitioning, PhysicalExpr,
        expressions::{BinaryExpr, Column, Literal},
        split_conjunction,
    },
    physical_optimizer::PhysicalOptimizerRule,
    physical_plan::{
        ChildrenPropertiesMode, ExecutionPlan, ExecutionPlanProperties, ReplaceChildrenOptions,
        coalesce_partitions::CoalescePartitionsExec,
        filter::FilterExec,
        projection::ProjectionExec,
        repartition::RepartitionExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
        windows::{BoundedWindowAggExec, StandardWindowExpr, WindowExpr, WindowUDFExpr},
    },
};

type Plan = Arc<dyn ExecutionPlan>;

/// Above this limit few groups are large enough to lose rows.
const MAX_N: u64 = 100_000;

/// The rule. It runs after sorts and exchanges are placed.
#[derive(Debug)]
pub struct TopNPerGroup;

impl PhysicalOptimizerRule for TopNPerGroup {
    fn name(&self) -> &'static str {
        "ancho_top_n_per_group"
    }

    fn schema_check(&self) -> bool {
        true
    }

    fn optimize(&self, plan: Plan, _: &ConfigOptions) -> Result<Plan> {
        plan.transform_up(|node| {
            let Some(filter) = node.downcast_ref::<FilterExec>() else { return Ok(Transformed::no(node)) };
            for (column, n) in split_conjunction(filter.predicate()).into_iter().filter_map(upper_bound) {
                if let Some(input) = limited(filter.input(), column, n)? {
                    return with_input(&node, input).map(Transformed::yes);
                }
            }
            Ok(Transformed::no(node))
        })
        .data()
    }
}

/// The column that a predicate compares with an integer, and the greatest value that passes.
fn upper_bound(predicate: &Arc<dyn PhysicalExpr>) -> Option<(usize, usize)> {
    let binary = predicate.downcast_ref::<BinaryExpr>()?;
    let (column, op, limit) = match binary.left().downcast_ref::<Column>() {
        Some(column) => (column, *binary.op(), binary.right()),
        None => (binary.right().downcast_ref::<Column>()?, binary.op().swap()?, binary.left()),
    };
    let limit = limit.downcast_ref::<Literal>().filter(|limit| limit.value().data_type().is_integer())?;
    let Ok(ScalarValue::UInt64(Some(limit))) = limit.value().cast_to(&DataType::UInt64) else { return None };
    let n = match op {
        Operator::Eq | Operator::LtEq => limit,
        Operator::Lt => limit.checked_sub(1)?,
        _ => return None,
    };
    (n <= MAX_N).then_some((column.index(), usize::try_from(n).ok()?))
}

/// The plan without most rows whose `column` would exceed `n`; `None` if that column is no rank.
fn limited(plan: &Plan, column: usize, n: usize) -> Result<Option<Plan>> {
    let input = if let Some(window) = plan.downcast_ref::<BoundedWindowAggExec>() {
        match wanted_rows(window, column, n) {
            Some(top) => below_sort(window.input(), &top)?,
            None => None,
        }
    } else if let Some(projection) = plan.downcast_ref::<ProjectionExec>() {
        match projection.expr().get(column).and_then(|output| output.expr.downcast_ref::<Column>()) {
            Some(source) => limited(projection.input(), source.index(), n)?,
            None => None,
        }
    } else if let Some(repartition) = plan.downcast_ref::<RepartitionExec>() {
        limited(repartition.input(), column, n)?
    } else {
        None
    };
    input.map(|input| with_input(plan, input)).transpose()
}

/// All functions of the node must depend only on the rows before the current one in the same order: those are kept.
fn wanted_rows(window: &BoundedWindowAggExec, column: usize, n: usize) -> Option<GroupTopN> {
    let (schema, functions) = (window.input().schema(), window.window_expr());
    let filtered = functions.get(column.checked_sub(schema.fields().len())?)?;
    let with_ties = match function_name(filtered)? {
        "row_number" => false,
        "rank" => true,
        "dense_rank" if n == 1 => true,
        _ => return None,
    };
    let (partition_by, order_by) = (filtered.partition_by().to_vec(), filtered.order_by().to_vec());
    let is_unchanged = |function: &Arc<dyn WindowExpr>| {
        matches!(function_name(function), Some("row_number" | "rank" | "dense_rank"))
            && function.partition_by() == partition_by.as_slice()
            && function.order_by() == order_by.as_slice()
    };
    if !functions.iter().all(is_unchanged) || (with_ties && order_by.is_empty()) {
        return None;
    }
    Some(GroupTopN { partition_by, order_by, n, with_ties }).filter(|top| top.supports(&schema))
}

fn function_name(function: &Arc<dyn WindowExpr>) -> Option<&str> {
    let standard = function.as_any().downcast_ref::<StandardWindowExpr>()?;
    Some(standard.get_standard_func_expr().as_any().downcast_ref::<WindowUDFExpr>()?.fun().name())
}

/// Filters before the sort, and also before the exchange that feeds it: there each stream sees only part of a group.
fn below_sort(plan: &Plan, top: &GroupTopN) -> Result<Option<Plan>> {
    if plan.fetch().is_some() {
        return Ok(None);
    }
    if let Some(merge) = plan.downcast_ref::<SortPreservingMergeExec>() {
        return below_sort(merge.input(), top)?.map(|input| with_input(plan, input)).transpose();
    }
    let Some(sort) = plan.downcast_ref::<SortExec>() else { return Ok(None) };
    let filtered = |input: &Plan| -> Plan { Arc::new(GroupTopNExec::new(Arc::clone(input), top.clone())) };
    let input = match sort.input().children().as_slice() {
        [source] if is_exchange(sort.input()) => with_input(sort.input(), filtered(source))?,
        _ => Arc::clone(sort.input()),
    };
    with_input(plan, filtered(&input)).map(Some)
}

fn is_exchange(plan: &Plan) -> bool {
    (plan.is::<RepartitionExec>() && matches!(plan.output_partitioning(), Partitioning::Hash(..)))
        || (plan.is::<CoalescePartitionsExec>() && plan.fetch().is_none())
}

fn with_input(plan: &Plan, input: Plan) -> Result<Plan> {
    Arc::clone(plan).replace_children(vec![input], ReplaceChildrenOptions::new(ChildrenPropertiesMode::Recompute))
}
