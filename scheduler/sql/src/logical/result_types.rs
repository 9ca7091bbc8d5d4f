//! The types of a plan's columns, for a write, which relies on them before the analyzer has run.
//!
//! Until type coercion DataFusion gives a `CASE` or a `UNION` the type of its first branch, and until constants are folded
//! it does not know the scale of `round(x, 0 + 1)`. The pass `unify_numbers` mends the former for numbers and dates only. No report
//! is known.
use std::sync::Arc;

use ancho_core::{
    storable::INTERVAL,
    tree::{PlanTree, Tree},
};
use ancho_semantics::workarounds::logical::simplify_expressions;
use arrow::datatypes::DataType;
use datafusion::{
    common::tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    error::Result,
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan, Projection, cast},
    optimizer::Optimizer,
};

/// The plan under a projection whose schema has the types that its rows will have, if its own has not. No value changes.
///
/// # Errors
/// The plan is not well typed.
pub fn resolve(plan: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    // A statement that is only prepared has no values for its parameters yet.
    if !may_change(&plan)? || !plan.get_parameter_names()?.is_empty() {
        return Ok(plan);
    }
    let folded = folded(&plan, session)?;
    with_types(plan, &Vec::from_iter(folded.schema().fields().iter().map(|field| field.data_type().clone())))
}

/// The plan with its differences of timestamps as intervals, which a table can store.
///
/// # Errors
/// The plan is not well typed.
pub fn without_durations(plan: LogicalPlan) -> Result<LogicalPlan> {
    let types = Vec::from_iter(plan.schema().fields().iter().map(|field| match field.data_type() {
        DataType::Duration(_) => INTERVAL,
        other => other.clone(),
    }));
    with_types(plan, &types)
}

fn with_types(plan: LogicalPlan, types: &[DataType]) -> Result<LogicalPlan> {
    let declared = plan.schema();
    if declared.fields().iter().zip(types).all(|(declared, to)| declared.data_type() == to) {
        return Ok(plan);
    }
    let columns = declared.iter().zip(types).map(|((table, field), to)| {
        let column = Expr::Column((table, field).into());
        if field.data_type() == to {
            column
        } else {
            cast(column, to.clone()).alias_qualified(table.cloned(), field.name())
        }
    });
    let columns = columns.collect();
    Projection::try_new(columns, Arc::new(plan)).map(LogicalPlan::Projection)
}

/// The plan after type coercion and constant folding, whose schema has the types of its rows.
///
/// # Errors
/// The plan is not well typed.
pub fn folded(plan: &LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    fold(session.analyzer().execute_and_check(plan.clone(), session.config_options(), |_, _| {})?, session)
}

/// The same for a plan that is analyzed already.
///
/// # Errors
/// A constant cannot be computed.
pub fn fold(analyzed: LogicalPlan, session: &SessionState) -> Result<LogicalPlan> {
    let folded = Optimizer::with_rules(vec![simplify_expressions()]).optimize(analyzed, session, |_, _| {})?;
    // Nodes keep the schema they were made with until they are told to look again.
    folded.transform_up(|node| node.recompute_schema().map(Transformed::yes)).data()
}

/// Whether the plan's rows may have other types than its schema says. It spares most writes a second analysis.
///
/// # Errors
/// Only what walking a plan can raise.
pub fn may_change(plan: &LogicalPlan) -> Result<bool> {
    let is_unsettled = |part: &Expr| {
        Ok(matches!(part, Expr::Case(_)) || matches!(part, Expr::ScalarFunction(call) if call.name() == "round"))
    };
    let stop_if = |found: bool| if found { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue };
    let end = plan.apply_plans(|node| match node {
        LogicalPlan::Union(_) => Ok(TreeNodeRecursion::Stop),
        other => other.apply_expressions(|expr| Ok(stop_if(expr.exists(is_unsettled)?))),
    })?;
    Ok(end == TreeNodeRecursion::Stop)
}

#[cfg(test)]
mod tests {
    use datafusion::prelude::SessionContext;

    use super::*;

    #[tokio::test]
    async fn canary_the_first_branch_decides_the_type() {
        let session = SessionContext::new().state();
        for sql in [
            "SELECT CASE WHEN value > 1 THEN CAST(1 AS INT) ELSE value END FROM generate_series(1, 2)",
            "SELECT CAST(1 AS INT) UNION ALL SELECT value FROM generate_series(1, 2)",
        ] {
            let plan = session.create_logical_plan(sql).await.unwrap();
            assert_eq!(plan.schema().field(0).data_type(), &DataType::Int32, "remove the workaround: {sql}");
            assert_eq!(resolve(plan, &session).unwrap().schema().field(0).data_type(), &DataType::Int64);
        }
    }
}
