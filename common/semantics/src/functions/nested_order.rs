//! In a comparison of lists or structs, a NULL element is greater than any value, as in PostgreSQL and DuckDB.
//!
//! DataFusion's operators and `greatest` take it for the smallest, although its `min`, `max` and `least` do not.
use ancho_core::{error::Error, expressions::rewrite_expressions, tree::Tree};
use datafusion::{
    common::{
        DFSchema, Result,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::{Between, BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, binary_expr, lit},
};

use super::postgresql::call;

const COMPARE: &str = "ancho_pg_compare";
/// Most such comparisons in the operand of a `BETWEEN`. It is copied, so each level of nesting doubles them.
const MAX_COPIED: usize = 256;

/// The rule. It runs after type coercion.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    rewrite_expressions(node, orders, |expr, schema| expr.transform_up(|part| rewrite(part, schema)))
}

fn orders(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(binary) => matches!(binary.op, Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq),
        Expr::Between(_) => true,
        Expr::ScalarFunction(function) => function.name() == "greatest",
        _ => false,
    }
}

fn rewrite(expr: Expr, schema: &DFSchema) -> Result<Transformed<Expr>> {
    if !orders(&expr) {
        return Ok(Transformed::no(expr));
    }
    let is_nested = |operand: &Expr| operand.get_type(schema).is_ok_and(|data_type| data_type.is_nested());
    Ok(Transformed::yes(match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) if is_nested(&right) && is_nested(&left) => {
            compared(*left, op, *right)?
        }
        Expr::Between(range) if is_nested(&range.low) && is_nested(&range.high) && is_nested(&range.expr) => {
            between(range)?
        }
        Expr::ScalarFunction(function) if function.args.iter().all(is_nested) => greatest(function.args)?,
        other => return Ok(Transformed::no(other)),
    }))
}

fn compared(left: Expr, op: Operator, right: Expr) -> Result<Expr> {
    Ok(binary_expr(call(COMPARE, vec![left, right])?, op, lit(0_i32)))
}

fn between(range: Between) -> Result<Expr> {
    let mut copied = 0;
    range.expr.apply(|part| {
        copied += usize::from(matches!(part, Expr::ScalarFunction(function) if function.name() == COMPARE));
        Ok(TreeNodeRecursion::Continue)
    })?;
    if copied > MAX_COPIED {
        return Err(Error::unsupported("BETWEEN on lists or structs is nested too deeply").into());
    }
    let from_low = compared(range.expr.as_ref().clone(), Operator::GtEq, *range.low)?;
    let within = from_low.and(compared(*range.expr, Operator::LtEq, *range.high)?);
    Ok(if range.negated { !within } else { within })
}

/// The first in descending order of the values that are not NULL. `array_max` ignores a struct's NULL fields.
fn greatest(values: Vec<Expr>) -> Result<Expr> {
    let known = call("array_compact", vec![call("make_array", values)?])?;
    let sorted = call("array_sort", vec![known, lit("DESC"), lit("NULLS FIRST")])?;
    call("array_element", vec![sorted, lit(1_i64)])
}
