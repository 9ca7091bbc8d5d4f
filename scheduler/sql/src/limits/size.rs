//! Limits on the size of a logical plan, which bound the memory that planning takes.
use ancho_core::{
    limits::{too_complex, types, watch},
    tree::{PlanTree, Tree},
};
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::Result,
    logical_expr::{Cast, Expr, LogicalPlan, TryCast},
};

/// Most operators of a plan.
const MAX_OPERATORS: usize = 100_000;

/// Stops at the first excess, so it is quick also where shared parts make a plan huge.
pub(super) fn check(plan: &LogicalPlan) -> Result<()> {
    let max_expressions = super::max_tokens();
    let (mut operators, mut expressions, mut constants) = (0, 0, 0);
    plan.apply_plans(|node| {
        operators += 1;
        within(operators, MAX_OPERATORS, "operators")?;
        if matches!(node, LogicalPlan::Projection(_)) {
            check_columns(node)?;
        }
        node.apply_expressions(|expr| {
            expr.apply(|part| {
                expressions += 1;
                if let Expr::Literal(value, _) = part {
                    constants += value.size().saturating_sub(size_of_val(value)) as u64;
                }
                if let Expr::Cast(Cast { field, .. }) | Expr::TryCast(TryCast { field, .. }) = part {
                    types::check_target(field.data_type())?;
                }
                within(expressions, max_expressions, "expressions for this scheduler's --memory")?;
                Ok(TreeNodeRecursion::Continue)
            })
        })
    })?;
    Ok(watch::measured_constants(constants)?)
}

/// Checks the types of a node's columns.
pub(crate) fn check_columns(node: &LogicalPlan) -> Result<()> {
    Ok(types::check_row(node.schema().fields().iter().map(|field| field.data_type()))?)
}

fn within(value: usize, limit: usize, what: &str) -> Result<()> {
    if value <= limit {
        return Ok(());
    }
    Err(too_complex(format!("the plan of the statement exceeds the limit of {limit} {what}")).into())
}
