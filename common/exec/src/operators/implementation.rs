//! Says which implementation ran a join, aggregate, sort or window, and whether it can spill.
//!
//! The process that runs a node chooses, so Ancho's operators report it among their metrics.
use std::sync::Arc;

use datafusion::physical_plan::{
    ExecutionPlan, InputOrderMode,
    aggregates::{AggregateExec, AggregateMode},
    metrics::{Count, Metric, MetricValue, MetricsSet},
};

const PREFIX: &str = "implementation=";

fn text(name: &str, can_spill: bool) -> String {
    format!("{PREFIX}{name}, can_spill={can_spill}")
}

/// The metric of the operator of this rule.
pub(super) fn metric(rule: &str, can_spill: bool) -> Arc<Metric> {
    let count = Count::new();
    count.add(1);
    Arc::new(Metric::new(MetricValue::Count { name: text(rule, can_spill).into(), count }, None))
}

/// What ran a node that has these metrics, and the metrics without that report.
#[must_use]
pub fn of(node: &Arc<dyn ExecutionPlan>, metrics: &MetricsSet) -> (Option<String>, MetricsSet) {
    let (mut reported, mut others) = (None, MetricsSet::new());
    for metric in metrics.iter() {
        match metric.value().name() {
            name if name.starts_with(PREFIX) => reported = Some(name.to_owned()),
            _ => others.push(Arc::clone(metric)),
        }
    }
    (reported.or_else(|| Some(text("datafusion", datafusion_can_spill(node)?))), others)
}

/// `None` for other kinds of nodes.
fn datafusion_can_spill(node: &Arc<dyn ExecutionPlan>) -> Option<bool> {
    if let Some(aggregate) = node.downcast_ref::<AggregateExec>() {
        let is_partial = matches!(aggregate.mode(), AggregateMode::Partial | AggregateMode::PartialReduce);
        let is_top_k = aggregate.limit_options().is_some() && !aggregate.is_unordered_unfiltered_group_by_distinct();
        let is_sorted = *aggregate.input_order_mode() == InputOrderMode::Sorted;
        return Some(!(is_partial || is_top_k || is_sorted || aggregate.group_expr().is_true_no_grouping()));
    }
    match node.name() {
        "SortExec" | "SortMergeJoinExec" => Some(true),
        "SortExec(TopK)" | "HashJoinExec" | "CrossJoinExec" | "WindowAggExec" | "BoundedWindowAggExec" => Some(false),
        _ => None,
    }
}
