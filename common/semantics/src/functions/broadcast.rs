//! Checks large constants before DataFusion copies them into every row of a batch.
use ancho_core::{expressions::rewrite_expressions, limits::bounded, tree::Tree};
use datafusion::{
    common::tree_node::Transformed,
    error::Result,
    logical_expr::{Expr, LogicalPlan, lit},
};

use super::{compiled, enums, marker::Marker};

/// Smaller constants fit a batch.
const LARGE: usize = 16 << 10;

/// The node with checks on its large constants. It is for plans whose constants are folded.
///
/// # Errors
/// Those of DataFusion's walk.
pub fn check_constants(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    // There a constant is one row.
    if matches!(node, LogicalPlan::Values(_)) {
        return Ok(Transformed::no(node));
    }
    rewrite_expressions(node, |expr| large(expr).is_some(), |expr, _| checked(expr))
}

fn large(expr: &Expr) -> Option<u64> {
    match expr {
        Expr::Literal(value, _) => Some(value.size()).filter(|size| *size > LARGE).map(|size| size as u64),
        _ => None,
    }
}

fn is_check(expr: &Expr) -> bool {
    matches!(expr, Expr::ScalarFunction(call) if call.name() == Marker::Broadcast.name())
}

/// Whether it takes constant operands as they are, or checks them itself.
fn takes_constants(expr: &Expr) -> bool {
    match expr {
        Expr::BinaryExpr(_) | Expr::Like(_) | Expr::SimilarTo(_) | Expr::InList(_) => true,
        Expr::ScalarFunction(call) => {
            is_check(expr)
                || compiled::is_call(expr)
                || enums::is_call(call)
                || bounded::is_checked(call.name())
                || call.name() == "array_has"
        }
        _ => false,
    }
}

pub(super) fn checked(mut expr: Expr) -> Result<Transformed<Expr>> {
    if let Some(bytes) = large(&expr) {
        return Ok(Transformed::yes(Marker::Broadcast.call(vec![expr, lit(bytes)])));
    }
    let arguments = match &mut expr {
        Expr::AggregateFunction(call) => Some(&mut call.params.args),
        Expr::WindowFunction(call) => Some(&mut call.params.args),
        _ => None,
    };
    let aggregates = arguments.is_some();
    let mut changed = false;
    // Later arguments, such as a delimiter, have to stay literals: the first one checks for all.
    if let Some(arguments) = arguments
        && let Some(bytes) = arguments.iter().filter_map(large).reduce(u64::saturating_add)
        && let Some(first) = arguments.first_mut().filter(|first| !is_check(first))
    {
        *first = Marker::Broadcast.call(vec![std::mem::take(first), lit(bytes)]);
        changed = true;
    }
    let keeps = aggregates || takes_constants(&expr);
    let expr = expr.map_children(|child| match child {
        Expr::Literal(..) if keeps => Ok(Transformed::no(child)),
        child => checked(child),
    })?;
    Ok(Transformed::new_transformed(expr.data, changed || expr.transformed))
}
