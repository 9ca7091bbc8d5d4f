//! The rule `ancho_plan_recursion`: keeps work out of the iterations of a recursive query.
//!
//! Subplans that do not read the work table run once, on the executors. Joins build on their rows, and keep the hash table
//! for all iterations; other joins build on the work table. The work table is not spread over streams,
//! which starts tasks each time.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_semantics::asof::is_marked;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{
        JoinType,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    datasource::{MemTable, provider_as_source},
    error::Result,
    logical_expr::{Expr, LogicalPlan, LogicalPlanBuilder, Projection},
    physical_plan::{
        ExecutionPlan, Partitioning,
        joins::{HashJoinExec, PartitionMode},
        recursive_query::RecursiveQueryExec,
        repartition::RepartitionExec,
        work_table::WorkTableExec,
    },
};

use super::join_distribution::{emits_build_side, rows};
use crate::catalog::table::scanned_table;

pub(crate) const NAME: &str = "ancho_plan_recursion";
/// A hash table of so few rows is built in no time, while the work table may be large.
const FEW_ROWS: usize = 4096;

type Plan = Arc<dyn ExecutionPlan>;

/// Replaces the largest subplans of recursive queries that give the same rows in each iteration, in a fixed order.
pub(crate) fn map_invariants(
    plan: LogicalPlan,
    replace: &mut dyn FnMut(LogicalPlan) -> LogicalPlan,
) -> Result<LogicalPlan> {
    plan.transform_down(|node| {
        if !matches!(node, LogicalPlan::RecursiveQuery(_)) {
            return Ok(Transformed::no(node));
        }
        let query = node.transform_down(|inner| {
            Ok(match is_invariant(&inner)? {
                true => Transformed::new(replace(inner), true, TreeNodeRecursion::Jump),
                false => Transformed::no(inner),
            })
        })?;
        Ok(Transformed::new(query.data, query.transformed, TreeNodeRecursion::Jump))
    })
    .data()
}

/// Whether it reads stored tables only, and does more with them than a scan does.
fn is_invariant(plan: &LogicalPlan) -> Result<bool> {
    let (mut scans, mut works) = (false, false);
    let varies = plan.exists(|node| {
        match node {
            LogicalPlan::TableScan(scan) if scanned_table(scan).is_some() => scans = true,
            LogicalPlan::TableScan(_) | LogicalPlan::RecursiveQuery(_) => return Ok(true),
            LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => {}
            _ => works = true,
        }
        Ok(node.expressions().iter().any(Expr::is_volatile))
    })?;
    Ok(scans && works && !varies && !plan.schema().fields().is_empty())
}

/// A plan with the columns of `subplan` that reads its rows from memory.
pub(crate) fn reading(subplan: &LogicalPlan, schema: SchemaRef, batches: Vec<RecordBatch>) -> Result<LogicalPlan> {
    let source = provider_as_source(Arc::new(MemTable::try_new(schema, vec![batches])?));
    let scan = LogicalPlanBuilder::scan("invariant", source, None)?.build()?;
    let columns = scan.schema().columns().into_iter().zip(subplan.schema().columns());
    let columns = columns.map(|(held, own)| Expr::Column(held).alias_qualified(own.relation, own.name)).collect();
    Projection::try_new(columns, Arc::new(scan)).map(LogicalPlan::Projection)
}

/// Chooses the build sides of the iterations, before shuffles are added.
pub(super) fn plan_joins(plan: Plan) -> Result<Plan> {
    replace_nodes(plan, with_build_side)
}

/// Keeps the work table in one stream, after that.
pub(super) fn plan_streams(plan: Plan) -> Result<Plan> {
    replace_nodes(plan, |node| Ok(in_one_stream(node)))
}

fn replace_nodes(plan: Plan, replacement: fn(&Plan) -> Result<Option<Plan>>) -> Result<Plan> {
    if !plan.exists(|node| Ok(node.is::<WorkTableExec>()))? {
        return Ok(plan);
    }
    plan.transform_up(|node| Ok(replacement(&node)?.map_or(Transformed::no(node), Transformed::yes))).data()
}

fn with_build_side(node: &Plan) -> Result<Option<Plan>> {
    let Some(join) = node.downcast_ref::<HashJoinExec>().filter(|join| !join.null_aware) else { return Ok(None) };
    if join.filter().is_some_and(is_marked) {
        return Ok(None);
    }
    let kind = *join.join_type();
    if reads_work_table(join.right()) && is_held(join.left()) && !emits_build_side(kind) {
        return join.builder().with_partition_mode(PartitionMode::CollectLeft).build_exec().map(Some);
    }
    if reads_work_table(join.left()) && is_held(join.right()) && !emits_build_side(kind.swap()) {
        return join.swap_inputs(PartitionMode::CollectLeft).map(Some);
    }
    if kind != JoinType::Inner {
        return Ok(None);
    }
    if reads_work_table(join.left()) {
        return join.builder().with_partition_mode(PartitionMode::CollectLeft).build_exec().map(Some);
    }
    let swaps = reads_work_table(join.right()) && rows(join.left()).is_some_and(|rows| rows > FEW_ROWS);
    swaps.then(|| join.swap_inputs(PartitionMode::CollectLeft)).transpose()
}

/// Whether it only filters and projects gathered rows.
fn is_held(plan: &Plan) -> bool {
    matches!(plan.name(), "DataSourceExec" | "ProjectionExec" | "FilterExec")
        && plan.children().into_iter().all(is_held)
}

fn in_one_stream(node: &Plan) -> Option<Plan> {
    let spread = node.downcast_ref::<RepartitionExec>()?;
    let is_optional = matches!(spread.partitioning(), Partitioning::RoundRobinBatch(_));
    (is_optional && reads_work_table(node)).then(|| Arc::clone(spread.input()))
}

/// Whether it reads the work table of a query above it.
fn reads_work_table(plan: &Plan) -> bool {
    let mut stack = vec![plan];
    while let Some(node) = stack.pop() {
        if node.is::<WorkTableExec>() {
            return true;
        }
        if !node.is::<RecursiveQueryExec>() {
            stack.extend(node.children());
        }
    }
    false
}
