//! Lets the elements of `[a, b]` refer to an outer query or a CTE. No report is known.
//!
//! DataFusion plans them without the statement's context, but plans the arguments of `make_array(a, b)` with it. Both
//! yield the same expression under the same name.
use std::ops::ControlFlow;

use ancho_core::walk::{Walk, walk_expressions_mut};
use datafusion::logical_expr::sqlparser::ast::{
    Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentList, FunctionArguments, Ident, ObjectName,
};

/// Turns array literals with other elements than constants into calls.
pub fn to_calls(statement: &mut impl Walk) {
    let _: ControlFlow<()> = walk_expressions_mut(statement, |expr| {
        if let Expr::Array(array) = expr
            && array.elem.iter().any(|element| !matches!(element, Expr::Value(_) | Expr::Array(_)))
        {
            *expr = make_array(std::mem::take(&mut array.elem));
        }
        ControlFlow::Continue(())
    });
}

fn make_array(elements: Vec<Expr>) -> Expr {
    let args = elements.into_iter().map(|element| FunctionArg::Unnamed(FunctionArgExpr::Expr(element))).collect();
    Expr::Function(Function {
        name: ObjectName::from(vec![Ident::new("make_array")]),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(FunctionArgumentList { duplicate_treatment: None, args, clauses: Vec::new() }),
        filter: None,
        null_treatment: None,
        over: None,
        within_group: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_element_does_not_see_the_outer_query() {
        let query = "SELECT id FROM u WHERE EXISTS (SELECT 1 FROM t WHERE array_has([u.id], t.x))";
        still_wrong_on_tables(query, &["1"], Fails("No field named u.id")).await;
    }
}
