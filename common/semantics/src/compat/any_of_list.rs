//! `x > ANY(list)` and its like are false where a NULL element makes them unknown. No report is known.
//!
//! DataFusion gets `ALL` right, so they are written as `NOT (x <= ALL(list))`. `= ANY` is mended with `array_has`.
use std::{mem, ops::ControlFlow};

use ancho_core::walk::{Walk, walk_expressions_mut};
use datafusion::logical_expr::sqlparser::ast::{BinaryOperator, Expr, UnaryOperator, Value};

/// Rewrites such comparisons.
pub fn as_all(statement: &mut impl Walk) {
    let _: ControlFlow<()> = walk_expressions_mut(statement, |expr| {
        if let Expr::AnyOp { left, compare_op, right, .. } = expr
            && !matches!(**right, Expr::Subquery(_))
            && let Some(compare_op) = opposite(compare_op)
        {
            let [left, right] = [left, right].map(|operand| mem::replace(operand, Box::new(Expr::value(Value::Null))));
            let all = Expr::Nested(Box::new(Expr::AllOp { left, compare_op, right }));
            *expr = Expr::UnaryOp { op: UnaryOperator::Not, expr: Box::new(all) };
        }
        ControlFlow::Continue(())
    });
}

fn opposite(op: &BinaryOperator) -> Option<BinaryOperator> {
    use BinaryOperator::{Eq, Gt, GtEq, Lt, LtEq, NotEq};
    Some(match op {
        NotEq => Eq,
        Gt => LtEq,
        GtEq => Lt,
        Lt => GtEq,
        LtEq => Gt,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_any_is_false_beside_a_null() {
        still_wrong(&["SELECT 1 > ANY([1, NULL])"], &["NULL"], Rows(&["false"])).await;
    }
}
