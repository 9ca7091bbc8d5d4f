//! Whether sharing an optimized subplan is likely to be cheaper than running its copies.
use ancho_core::tree::Tree;
use datafusion::{
    common::Column,
    logical_expr::{Expr, LogicalPlan},
};

use crate::optimizer::cost::size::{Size, largest_input};

/// Rows of the subplan's largest table for each row of its result. Below this, sending the result saves too little.
const MIN_REDUCTION: f64 = 4.0;
/// The estimator takes group keys for independent. From this many on they rarely are, and it overestimates the groups.
const MANY_KEYS: usize = 4;
const OVERESTIMATE: f64 = 10.0;
/// Scanning and joining a row costs far less than grouping it, so many ungrouped rows need this reduction.
const MIN_UNGROUPED_REDUCTION: f64 = 64.0;
const FEW_ROWS: f64 = 16_384.0;

/// Whether the result is expected to be much smaller than the largest table, and within half of `max_bytes`.
pub(crate) fn is_small(plan: &LogicalPlan, size: &Size, max_bytes: usize) -> bool {
    // A wrong guess costs one run of the subplan, and the plan cache remembers it.
    let (likely_rows, reduction) = match group_keys(plan) {
        MANY_KEYS.. => (size.rows / OVERESTIMATE, MIN_REDUCTION / 2.0),
        0 if size.rows > FEW_ROWS && only_joins(plan) => (size.rows, MIN_UNGROUPED_REDUCTION),
        _ => (size.rows, MIN_REDUCTION),
    };
    size.rows * reduction <= size.unfiltered && likely_rows * size.width <= (max_bytes / 2) as f64
}

fn only_joins(plan: &LogicalPlan) -> bool {
    matches!(plan.exists(|node| Ok(matches!(node, LogicalPlan::Aggregate(_) | LogicalPlan::Window(_)))), Ok(false))
}

/// The number of keys of the aggregate whose groups are the plan's rows.
fn group_keys(mut plan: &LogicalPlan) -> usize {
    loop {
        plan = match plan {
            LogicalPlan::Aggregate(aggregate) => return aggregate.group_expr.len(),
            LogicalPlan::Projection(projection) => &projection.input,
            LogicalPlan::Filter(filter) => &filter.input,
            LogicalPlan::SubqueryAlias(alias) => &alias.input,
            LogicalPlan::Window(window) => &window.input,
            _ => return 0,
        };
    }
}

/// Whether the keys of a join with the result could filter the scan of a large table of the plan.
pub(crate) fn joins_can_prune(plan: &LogicalPlan, size: &Size) -> bool {
    let outputs: Vec<usize> = (0..plan.schema().fields().len()).collect();
    largest_source(plan, &outputs) * MIN_REDUCTION > size.unfiltered
}

/// The rows of the largest table that has one of these output columns, or a column that is joined to one.
fn largest_source(plan: &LogicalPlan, outputs: &[usize]) -> f64 {
    if outputs.is_empty() {
        return 0.0;
    }
    let read_by = |exprs: &[Expr]| -> Vec<Column> {
        outputs.iter().filter_map(|index| exprs.get(*index)).flat_map(Expr::column_refs).cloned().collect()
    };
    let mut columns = match plan {
        LogicalPlan::TableScan(_) => return largest_input(plan).unwrap_or(f64::INFINITY),
        LogicalPlan::SubqueryAlias(_) | LogicalPlan::Union(_) => {
            return plan.inputs().into_iter().map(|input| largest_source(input, outputs)).fold(0.0, f64::max);
        }
        LogicalPlan::Projection(projection) => read_by(&projection.expr),
        LogicalPlan::Aggregate(aggregate) => read_by(&aggregate.group_expr),
        _ => {
            let all = plan.schema().columns();
            outputs.iter().filter_map(|index| all.get(*index)).cloned().collect()
        }
    };
    if let LogicalPlan::Join(join) = plan {
        for (left, right) in &join.on {
            let keys: Vec<&Column> = left.column_refs().into_iter().chain(right.column_refs()).collect();
            if keys.iter().any(|key| columns.contains(key)) {
                columns.extend(keys.into_iter().cloned());
            }
        }
    }
    let of_input = |input: &LogicalPlan| {
        let mut read: Vec<usize> =
            columns.iter().filter_map(|column| input.schema().maybe_index_of_column(column)).collect();
        read.sort_unstable();
        read.dedup();
        largest_source(input, &read)
    };
    plan.inputs().into_iter().map(of_input).fold(0.0, f64::max)
}
