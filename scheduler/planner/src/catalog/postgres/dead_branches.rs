//! Drops the subqueries of `CASE` branches that no row of the catalog takes.
//!
//! The rows are known while planning. Clients ask about domains, triggers and the like in correlated subqueries, which
//! are costly to plan, and cannot be planned at all if they are recursive.
use ancho_core::tree::{PlanTree, Tree};
use datafusion::{
    common::{
        Column, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, expr_rewriter::NamePreserver, lit},
};

use super::{provider::CatalogTable, value::Value};

pub(super) fn remove(plan: LogicalPlan) -> Result<LogicalPlan> {
    let rewritten = plan.transform_plans_down(|node| {
        let LogicalPlan::Projection(projection) = &node else { return Ok(Transformed::no(node)) };
        let (input, names) = (projection.input.clone(), NamePreserver::new(&node));
        node.map_exprs(|root| {
            let name = names.save(&root);
            Ok(root.transform_down(|expr| pruned(expr, &input))?.update_data(|root| name.restore(root)))
        })
    });
    rewritten.data()
}

fn pruned(mut expr: Expr, input: &LogicalPlan) -> Result<Transformed<Expr>> {
    let mut is_changed = false;
    if let Expr::Case(case) = &mut expr
        && case.expr.is_none()
    {
        for (condition, result) in &mut case.when_then_expr {
            if matches!(**result, Expr::ScalarSubquery(_)) && never_holds(condition, input) {
                **result = lit(ScalarValue::try_from(&result.get_type(input.schema())?)?);
                is_changed = true;
            }
        }
    }
    Ok(Transformed::new_transformed(expr, is_changed))
}

/// These conditions do not hold for the NULLs of an outer join either.
fn never_holds(condition: &Expr, input: &LogicalPlan) -> bool {
    let (operand, wanted) = match condition {
        Expr::IsNotNull(operand) => (operand, None),
        Expr::BinaryExpr(binary) if binary.op == Operator::NotEq => (&binary.left, None),
        Expr::BinaryExpr(binary) if binary.op == Operator::Eq => {
            (&binary.left, binary.right.as_literal().and_then(|value| value.try_as_str().flatten()))
        }
        _ => return false,
    };
    let fails =
        |value: &Value| *value == Value::Null || value.text().zip(wanted).is_some_and(|(own, wanted)| own != wanted);
    operand.try_as_col().and_then(|column| values(column, input)).is_some_and(|values| values.iter().all(fails))
}

/// All values of a column that comes straight from a table of the catalog.
fn values(column: &Column, plan: &LogicalPlan) -> Option<Vec<Value>> {
    let scan = match plan {
        _ if !plan.schema().has_column(column) => return None,
        LogicalPlan::Filter(_) | LogicalPlan::Join(_) => {
            return values(column, plan.inputs().into_iter().find(|input| input.schema().has_column(column))?);
        }
        LogicalPlan::SubqueryAlias(alias) => alias.input.as_ref(),
        other => other,
    };
    if let LogicalPlan::TableScan(scan) = scan { CatalogTable::of(scan)?.column(&column.name) } else { None }
}
