//! The estimated rows of each join and, once the plan has run, its true rows.
use std::sync::Arc;

use datafusion::{
    logical_expr::LogicalPlan,
    physical_expr::expressions::Column,
    physical_plan::{
        ExecutionPlan,
        joins::{CrossJoinExec, HashJoinExec, NestedLoopJoinExec},
    },
};

use crate::{optimizer::join_selection::builds_on_right, statistics::Estimator};

/// What a logical join is recognised by in the physical plan, where its inputs may have changed sides.
#[derive(Debug, PartialEq, Eq)]
struct Shape {
    joins_below: usize,
    /// The names of its key columns, sorted.
    keys: Vec<String>,
}

/// One line for each join of `logical`, indented below the join that reads it. `executed` is its plan with metrics.
pub fn joins(logical: &LogicalPlan, estimator: &Estimator, executed: Option<&Arc<dyn ExecutionPlan>>) -> String {
    let (mut estimated, mut measured) = (Vec::new(), Vec::new());
    estimate(logical, estimator, 0, &mut estimated);
    if let Some(executed) = executed {
        measure(executed, &mut measured);
    }
    if measured.len() != estimated.len() {
        measured.clear();
    }
    let mut lines = Vec::new();
    for (shape, line) in estimated {
        let same = measured.iter().position(|(other, _)| *other == shape);
        // Computed keys have other names.
        let found = same.or_else(|| measured.iter().position(|(other, _)| other.joins_below == shape.joins_below));
        lines.push(match found.and_then(|index| measured.remove(index).1) {
            Some(rows) => format!("{line}, actual_rows={rows}"),
            None => line,
        });
    }
    lines.join("\n")
}

/// Lists each join before its inputs, and its build side before its probe side, as the physical plan does.
fn estimate(plan: &LogicalPlan, estimator: &Estimator, depth: usize, found: &mut Vec<(Shape, String)>) {
    let mut inputs = plan.inputs();
    let LogicalPlan::Join(join) = plan else {
        inputs.into_iter().for_each(|input| estimate(input, estimator, depth, found));
        return;
    };
    if builds_on_right(join, estimator) {
        inputs.reverse();
    }
    let at = found.len();
    for input in inputs {
        estimate(input, estimator, depth + 1, found);
    }
    let columns = join.on.iter().flat_map(|(left, right)| [left, right]).filter_map(|key| key.try_as_col());
    let shape = shape(found.len() - at, columns.map(|column| column.name.clone()).collect());
    let line = format!("{}{}, estimated_rows={:.0}", "  ".repeat(depth), plan.display(), estimator.rows(plan));
    found.insert(at, (shape, line));
}

fn measure(plan: &Arc<dyn ExecutionPlan>, found: &mut Vec<(Shape, Option<usize>)>) {
    let at = found.len();
    for input in plan.children() {
        measure(input, found);
    }
    let keys = match plan.downcast_ref::<HashJoinExec>() {
        Some(join) => {
            let keys = join.on().iter().flat_map(|(left, right)| [left, right]);
            keys.filter_map(|key| key.downcast_ref::<Column>()).map(|column| column.name().to_owned()).collect()
        }
        None if plan.is::<NestedLoopJoinExec>() || plan.is::<CrossJoinExec>() => Vec::new(),
        None => return,
    };
    let shape = shape(found.len() - at, keys);
    found.insert(at, (shape, plan.metrics().and_then(|metrics| metrics.output_rows())));
}

fn shape(joins_below: usize, mut keys: Vec<String>) -> Shape {
    keys.sort_unstable();
    Shape { joins_below, keys }
}
