//! Gives a `CASE` inside `VALUES` the common type of its branches.
//!
//! DataFusion types the columns of `VALUES` before type coercion, when a `CASE` still has the type of its first branch, and
//! rounds the other branches to it. So the `CASE` gets a first branch that is never taken and has the common type. No
//! upstream report is known.
use std::ops::ControlFlow;

use ancho_core::walk::{Walk, walk_expressions_mut};
use datafusion::logical_expr::sqlparser::ast::{CaseWhen, Expr, Value};

use super::parameters_in_values::each_list;
use crate::syntax::function;

/// Types the `CASE`s of all `VALUES` in a statement.
pub fn rewrite(statement: &mut impl Walk) {
    each_list(statement, |list| {
        let _ = walk_expressions_mut(list, |expr| {
            if let Expr::Case { operand, conditions, else_result, .. } = expr {
                let results = conditions.iter().map(|when| &when.result).chain(else_result.as_deref());
                let typed: Vec<Expr> = results.filter(|result| has_own_type(result)).map(of_same_type).collect();
                if typed.len() > 1 {
                    let never = if operand.is_some() { Value::Null } else { Value::Boolean(false) };
                    conditions
                        .insert(0, CaseWhen { condition: Expr::value(never), result: function("coalesce", typed) });
                }
            }
            ControlFlow::<()>::Continue(())
        });
    });
}

/// Strings, NULLs and parameters take their type from the other branches.
fn has_own_type(result: &Expr) -> bool {
    !matches!(result, Expr::Value(literal) if !matches!(literal.value, Value::Number(..)))
}

/// A copy in which each `CASE`, being typed already, is only its first typed branch. A whole copy would double the
/// expression with each level.
fn of_same_type(result: &Expr) -> Expr {
    let mut copy = result.clone();
    let _ = walk_expressions_mut(&mut copy, |expr| {
        if let Expr::Case { conditions, else_result, .. } = expr
            && let Some(first) = conditions
                .iter()
                .map(|when| &when.result)
                .chain(else_result.as_deref())
                .find(|result| has_own_type(result))
        {
            *expr = Expr::Nested(Box::new(first.clone()));
        }
        ControlFlow::<()>::Continue(())
    });
    copy
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::DataType;
    use datafusion::prelude::SessionContext;

    use super::*;
    use crate::parse::parse_query;

    #[tokio::test]
    async fn canary_the_first_branch_types_the_column() {
        let session = SessionContext::new().state();
        let mut query = parse_query("VALUES (CASE WHEN false THEN 1 ELSE 2.5 END)").unwrap();
        let column = async |sql: String| session.create_logical_plan(&sql).await.unwrap().schema().field(0).clone();
        assert_eq!(column(query.to_string()).await.data_type(), &DataType::Int64, "remove the workaround");
        rewrite(&mut query);
        assert_eq!(column(query.to_string()).await.data_type(), &DataType::Float64);
    }
}
