//! Statements whose meaning the engine misses: it would answer with wrong rows, so they are refused, with another form.
//!
//! Each check says what the engine makes of the statement. One that a later release gets right goes, with its cases in the
//! differential corpus.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    tree::{PlanTree, Tree},
};
use datafusion::{
    catalog::cte_worktable::CteWorkTable,
    common::{JoinConstraint, JoinType, tree_node::TreeNodeRecursion},
    datasource::source_as_provider,
    logical_expr::{Expr, LogicalPlan},
    optimizer::{Optimizer, OptimizerContext, optimize_projections::OptimizeProjections},
};

/// Checks a plan before subqueries become joins.
///
/// # Errors
/// `Unsupported`, with what to write instead.
pub fn check(plan: &LogicalPlan) -> Result<()> {
    let (mut found, mut recursions) = (None, Vec::new());
    plan.apply_plans(|node| {
        if let LogicalPlan::RecursiveQuery(query) = node {
            recursions.push(query.name.clone());
        }
        found = merged_column(node).or_else(|| stray_work_table(node, &recursions));
        Ok(if found.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    })?;
    found.or_else(|| unused_assertion(plan)).map_or(Ok(()), |what| Err(Error::unsupported(what)))
}

/// A column that nobody reads is not computed, so its assertion would pass whatever the rows are.
fn unused_assertion(plan: &LogicalPlan) -> Option<&'static str> {
    let written = assertions(plan).filter(|count| *count > 0)?;
    let pruning = Optimizer::with_rules(vec![Arc::new(OptimizeProjections::new())]);
    let pruned = pruning.optimize(plan.clone(), &OptimizerContext::new(), |_, _| {}).ok()?;
    (assertions(&pruned)? < written)
        .then_some("assert is in a column that is not used, and would not be checked: put it among those of the result")
}

fn assertions(plan: &LogicalPlan) -> Option<usize> {
    let mut count = 0;
    let mut look = |expr: &Expr| {
        count += usize::from(matches!(expr, Expr::ScalarFunction(call) if call.name() == "assert"));
        Ok(TreeNodeRecursion::Continue)
    };
    plan.apply_plans(|node| node.apply_expressions(|expr| expr.apply(&mut look))).ok()?;
    Some(count)
}

/// The merged column is taken from the left side, where rows of the right side have NULL.
fn merged_column(node: &LogicalPlan) -> Option<&'static str> {
    let LogicalPlan::Join(join) = node else { return None };
    (join.join_constraint == JoinConstraint::Using && matches!(join.join_type, JoinType::Right | JoinType::Full)).then_some(
        "USING and NATURAL are not offered for a RIGHT or FULL join, of whose sides the columns cannot be told: write ON \
         a.k = b.k, and coalesce(a.k, b.k) for the merged column",
    )
}

/// A query that reads itself only in subqueries of expressions is planned as a plain union, so nothing fills its work table.
fn stray_work_table(node: &LogicalPlan, recursions: &[String]) -> Option<&'static str> {
    let LogicalPlan::TableScan(scan) = node else { return None };
    let provider = source_as_provider(&scan.source).ok()?;
    let name = provider.downcast_ref::<CteWorkTable>()?.name();
    (!recursions.iter().any(|known| known == name))
        .then_some("a recursive query cannot refer to itself in IN, EXISTS or a scalar subquery: join it in FROM")
}
