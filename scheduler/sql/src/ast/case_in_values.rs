//! Gives a `CASE` inside `VALUES` the common type of its branches.
//!
//! DataFusion types the columns of `VALUES` before type coercion, when a `CASE` still has the type of its first branch, and
//! rounds the other branches to it. So the `CASE` gets a first branch that is never taken and has the common type. No
//! upstream report is known.
use std::ops::ControlFlow;

use datafusion::logical_expr::sqlparser::ast::{CaseWhen, Expr, Query, SetExpr, Value, VisitMut, VisitorMut};

use crate::syntax::function;

/// Types the outermost `CASE`s of all `VALUES` in a query.
pub fn rewrite(query: &mut Query) {
    let _ = query.visit(&mut Lists);
}

struct Lists;

impl VisitorMut for Lists {
    type Break = ();

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let mut bodies = vec![query.body.as_mut()];
        while let Some(body) = bodies.pop() {
            match body {
                SetExpr::Values(values) => values.visit(&mut Outermost { depth: 0 })?,
                SetExpr::SetOperation { left, right, .. } => bodies.extend([left.as_mut(), right.as_mut()]),
                _ => {}
            }
        }
        ControlFlow::Continue(())
    }
}

/// Copying the branches at every level would double the expression with each.
struct Outermost {
    depth: usize,
}

impl VisitorMut for Outermost {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.depth += usize::from(matches!(expr, Expr::Case { .. }));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.depth -= usize::from(matches!(expr, Expr::Case { .. }));
        if self.depth == 0 && matches!(expr, Expr::Case { .. }) {
            let typed = typed_results(expr);
            if let (Expr::Case { operand, conditions, .. }, 2..) = (expr, typed.len()) {
                let never = if operand.is_some() { Value::Null } else { Value::Boolean(false) };
                conditions.insert(0, CaseWhen { condition: Expr::value(never), result: function("coalesce", typed) });
            }
        }
        ControlFlow::Continue(())
    }
}

/// What an expression can result in, apart from the literals and parameters that take their type from the others.
fn typed_results(expr: &Expr) -> Vec<Expr> {
    match expr {
        Expr::Case { conditions, else_result, .. } => {
            conditions.iter().map(|when| &when.result).chain(else_result.as_deref()).flat_map(typed_results).collect()
        }
        Expr::Nested(inner) => typed_results(inner),
        Expr::Value(literal) if !matches!(literal.value, Value::Number(..)) => Vec::new(),
        other => vec![other.clone()],
    }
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
