//! Aggregates and window functions in places where DataFusion does not notice that they do not belong.
use ancho_core::{
    error::{Condition, Error, Refinement, Result},
    tree::{PlanTree, Tree},
};
use ancho_semantics::workarounds::correlated::{outer_references, subquery_of};
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    logical_expr::{Expr, LogicalPlan},
};

/// Checks a plan as it comes from the SQL planner.
///
/// # Errors
/// `Invalid` for a window function in a condition or a group; `Unsupported` for an aggregate of an outer query.
pub(crate) fn check(plan: &LogicalPlan) -> Result<()> {
    plan.apply_plans(|node| {
        if !matches!(node, LogicalPlan::Filter(_) | LogicalPlan::Join(_) | LogicalPlan::Aggregate(_)) {
            return Ok(TreeNodeRecursion::Continue);
        }
        node.apply_expressions(|expr| {
            expr.apply(|part| Ok(check_part(part, node).map(|()| TreeNodeRecursion::Continue)?))
        })
    })?;
    Ok(())
}

/// Whether an expression of `node` reads columns of an outer query and none of its own, counting its subqueries.
fn reads_only_outer(expr: &Expr, node: &LogicalPlan) -> Result<bool> {
    if expr.any_column_refs() {
        return Ok(false);
    }
    let mut nested = Vec::new();
    expr.apply(|part| {
        if let Some(subquery) = subquery_of(part) {
            nested.extend(outer_references(&subquery.subquery)?);
        }
        Ok(TreeNodeRecursion::Continue)
    })?;
    let is_own = |reference: &Expr| match reference {
        Expr::OuterReferenceColumn(_, column) => node.inputs().iter().any(|input| input.schema().has_column(column)),
        _ => false,
    };
    Ok((expr.contains_outer() || !nested.is_empty()) && !nested.iter().any(is_own))
}

fn check_part(expr: &Expr, node: &LogicalPlan) -> Result<()> {
    match expr {
        Expr::WindowFunction(_) => Err(Error::invalid(
            "window functions are not allowed in WHERE, ON, GROUP BY, HAVING or an aggregate; use QUALIFY or a subquery",
        )
        .with(Condition::Grouping).in_postgresql(Refinement::Windowing)),
        // It belongs to the outer query, but would be computed over the subquery's rows.
        Expr::AggregateFunction(_) if reads_only_outer(expr, node)? => Err(Error::unsupported(
            "an aggregate in a subquery that reads only the outer query's columns is not supported; compute it in the \
             outer query",
        )),
        _ => Ok(()),
    }
}
