//! The windows of a plan whose keys are worth sampling, since one partition may be too large for one stream.
use ancho_semantics::workarounds::logical::unaliased;
use datafusion::{
    common::{Column, ScalarValue},
    logical_expr::{BinaryExpr, Expr, LogicalPlan, Operator, Window, utils::split_conjunction},
};

use super::table::row_count;
use crate::catalog::table::scanned_table;

/// Fewer rows are sorted in no time.
pub(crate) const LARGE_WINDOW_ROWS: f64 = 32_768.0;
/// Most windows of a plan that are looked at. Each takes a pass over its input.
const MAX_WINDOWS: usize = 32;

/// The windows over a large table, except ranks below a filter that may limit them: those lose most rows before their sort.
pub(crate) fn large_windows(plan: &LogicalPlan) -> Vec<&Window> {
    let (mut windows, mut stack) = (Vec::new(), vec![(plan, false)]);
    while let Some((node, is_limited)) = stack.pop() {
        if let LogicalPlan::Window(window) = node
            && !(is_limited && window.window_expr.iter().all(is_rank))
        {
            windows.push(window);
        }
        let limits = match node {
            LogicalPlan::Filter(filter) => {
                split_conjunction(&filter.predicate).into_iter().any(|condition| upper_bound(condition).is_some())
            }
            LogicalPlan::Projection(_) | LogicalPlan::SubqueryAlias(_) => is_limited,
            _ => false,
        };
        stack.extend(node.inputs().into_iter().map(|input| (input, limits)));
    }
    windows.truncate(MAX_WINDOWS);
    windows.retain(|window| reads_large_table(&window.input));
    windows
}

/// The column that a condition compares with an integer, and the greatest value that passes.
pub(crate) fn upper_bound(condition: &Expr) -> Option<(&Column, i64)> {
    let Expr::BinaryExpr(BinaryExpr { left, op, right }) = condition else { return None };
    let (column, op, limit) = match left.try_as_col() {
        Some(column) => (column, *op, right),
        None => (right.try_as_col()?, op.swap()?, left),
    };
    let &ScalarValue::Int64(Some(limit)) = limit.as_literal()? else { return None };
    match op {
        Operator::Eq | Operator::LtEq => Some((column, limit)),
        Operator::Lt => Some((column, limit.checked_sub(1)?)),
        _ => None,
    }
}

fn is_rank(expr: &Expr) -> bool {
    let Expr::WindowFunction(call) = unaliased(expr) else { return false };
    matches!(call.fun.name(), "row_number" | "rank" | "dense_rank")
}

fn reads_large_table(plan: &LogicalPlan) -> bool {
    let mut stack = vec![plan];
    while let Some(node) = stack.pop() {
        if let LogicalPlan::TableScan(scan) = node
            && scanned_table(scan).is_some_and(|table| row_count(table) >= LARGE_WINDOW_ROWS)
        {
            return true;
        }
        stack.extend(node.inputs());
    }
    false
}
