//! The rule `ancho_keep_sort_order`. The order of an `ORDER BY` reaches the result, a `LIMIT`, a write or
//! `row_number() OVER ()` also through projections, filters and `unnest`. DataFusion would drop such a sort, or deal its
//! batches to several streams.
use std::sync::Arc;

use ancho_core::tree::Tree;
use ancho_exec::plan::write::PartitionWriteExec;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult},
    error::Result,
    physical_expr::{Distribution, Partitioning},
    physical_optimizer::output_requirements::OutputRequirementExec,
    physical_plan::{
        ExecutionPlan,
        coalesce_partitions::CoalescePartitionsExec,
        execution_plan::replace_children_if_necessary,
        filter::FilterExec,
        limit::{GlobalLimitExec, LocalLimitExec},
        projection::ProjectionExec,
        repartition::RepartitionExec,
        scalar_subquery::ScalarSubqueryExec,
        sorts::{sort::SortExec, sort_preserving_merge::SortPreservingMergeExec},
        unnest::UnnestExec,
        windows::BoundedWindowAggExec,
    },
};

type Plan = Arc<dyn ExecutionPlan>;

/// Before `EnsureRequirements`: requires the order of each sort that is observed.
pub(super) fn keep_sorts(plan: Plan) -> Result<Plan> {
    require_sorts(plan, Observer::Adjacent)
}

/// After it: keeps the rows above such a sort in one stream.
pub(super) fn keep_streams(plan: Plan) -> Result<Plan> {
    plan.transform_up(|node| Ok(without_exchange(node))).data()
}

/// What sees the order of a node's rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Observer {
    None,
    /// The result or a limit, for which DataFusion keeps the sort.
    Adjacent,
    /// A write, a window that numbers rows, or one of those behind other nodes.
    Distant,
}

fn require_sorts(node: Plan, observer: Observer) -> Result<Plan> {
    let first = match observer {
        _ if node.is::<PartitionWriteExec>() || numbers_rows(&node) => Observer::Distant,
        Observer::Distant if is_limit(&node) => Observer::Distant,
        _ if is_limit(&node) => Observer::Adjacent,
        _ if required_order(&node) => Observer::None,
        _ if node.is::<OutputRequirementExec>() || node.is::<ScalarSubqueryExec>() => observer,
        Observer::Adjacent | Observer::Distant if is_row_wise(&node) => Observer::Distant,
        _ => Observer::None,
    };
    let observers = std::iter::once(first).chain(std::iter::repeat(Observer::None));
    let children = node.children().into_iter().zip(observers);
    let children =
        children.map(|(child, observer)| require_sorts(Arc::clone(child), observer)).collect::<Result<_>>()?;
    let node = replace_children_if_necessary(node, children)?;
    let Some(sort) = node.downcast_ref::<SortExec>().filter(|_| observer == Observer::Distant) else { return Ok(node) };
    let (order, fetch) = (sort.expr().clone().into(), sort.fetch());
    Ok(Arc::new(OutputRequirementExec::new(node, Some(order), Distribution::SinglePartition, fetch)))
}

/// The input of `node`, if that only deals or gathers rows that are in a required order.
fn without_exchange(node: Plan) -> Transformed<Plan> {
    let deals = |exchange: &RepartitionExec| matches!(exchange.partitioning(), Partitioning::RoundRobinBatch(_));
    let gathers = node.is::<CoalescePartitionsExec>() || node.is::<SortPreservingMergeExec>();
    let is_exchange = node.downcast_ref::<RepartitionExec>().is_some_and(deals) || (gathers && node.fetch().is_none());
    match node.children().first() {
        Some(input) if is_exchange && is_in_order(input) => Transformed::yes(Arc::clone(input)),
        _ => Transformed::no(node),
    }
}

fn is_in_order(mut node: &Plan) -> bool {
    while is_row_wise(node) || is_limit(node) {
        node = node.children()[0];
    }
    required_order(node)
}

fn required_order(node: &Plan) -> bool {
    node.is::<OutputRequirementExec>() && node.required_input_ordering().iter().any(Option::is_some)
}

/// Whether it is a window over the rows as they arrive, by which `ON CONFLICT DO NOTHING` finds the first of a key.
fn numbers_rows(node: &Plan) -> bool {
    node.downcast_ref::<BoundedWindowAggExec>().is_some_and(|window| {
        window.window_expr().iter().all(|expr| expr.partition_by().is_empty() && expr.order_by().is_empty())
    })
}

fn is_row_wise(node: &Plan) -> bool {
    node.is::<ProjectionExec>() || node.is::<FilterExec>() || node.is::<UnnestExec>()
}

fn is_limit(node: &Plan) -> bool {
    node.is::<GlobalLimitExec>() || node.is::<LocalLimitExec>()
}
