//! The rule `ancho_spread_not_in`. `NOT IN` over nullable values is a join that needs both inputs in one task, because one
//! NULL anywhere decides all rows. An ordinary anti join and two counts of the subquery give the same rows on all executors.
use std::sync::Arc;

use datafusion::{
    common::JoinType,
    error::Result,
    functions_aggregate::expr_fn::count,
    logical_expr::{Expr, Join, LogicalPlan, LogicalPlanBuilder, col, lit},
};

use super::{
    copies::{is_repeatable, processed_rows},
    expressions::is_deterministic,
    lineage::names_clash,
    rewrite_candidates,
};
use crate::statistics::Estimator;

/// Fewer rows are gathered sooner than the stages of the counts start.
const MIN_GATHERED_ROWS: f64 = 10_000.0;
/// The rows that a second run of the subquery may process in each task, for each row that is no longer gathered.
const PROCESSED_PER_GATHERED: f64 = 16.0;

const ROWS: &str = "__ancho_not_in_rows";
const VALUES: &str = "__ancho_not_in_values";

/// The rule. It runs before anti joins are moved.
///
/// The `tasks` share the second run, whereas gathering gets no faster with more of them.
pub(crate) fn rewrite(plan: LogicalPlan, estimator: &Estimator, tasks: usize) -> Result<LogicalPlan> {
    let is_candidate = |node: &LogicalPlan| matches!(node, LogicalPlan::Join(join) if join.null_aware);
    rewrite_candidates(plan, is_candidate, |node| match node {
        LogicalPlan::Join(join)
            if is_deterministic(node) && is_repeatable(&join.right) && pays(join, tasks, estimator) =>
        {
            with_counts(join)
        }
        _ => Ok(None),
    })
}

fn pays(join: &Join, tasks: usize, estimator: &Estimator) -> bool {
    let gathered = estimator.rows(&join.left) + estimator.rows(&join.right);
    gathered >= MIN_GATHERED_ROWS
        && processed_rows(&join.right, estimator) <= PROCESSED_PER_GATHERED * tasks.max(2) as f64 * gathered
}

fn with_counts(join: &Join) -> Result<Option<LogicalPlan>> {
    let (JoinType::LeftAnti, [(value, member)], None) = (join.join_type, join.on.as_slice(), &join.filter) else {
        return Ok(None);
    };
    let counts = [count(lit(1_i64)).alias(ROWS), count(member.clone()).alias(VALUES)];
    let counts = LogicalPlanBuilder::from(Arc::clone(&join.right)).aggregate(Vec::<Expr>::new(), counts)?.build()?;
    if names_clash(join.left.schema(), counts.schema()) {
        return Ok(None);
    }
    let has_no_null = col(ROWS).eq(col(VALUES)).and(value.clone().is_not_null());
    let is_known = col(ROWS).eq(lit(0_i64)).or(has_no_null);
    let unmatched = LogicalPlanBuilder::from(LogicalPlan::Join(Join { null_aware: false, ..join.clone() }));
    unmatched.join_on(counts, JoinType::LeftSemi, [is_known])?.build().map(Some)
}
