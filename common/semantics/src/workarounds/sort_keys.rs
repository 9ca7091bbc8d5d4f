//! Tells which written expressions can be copied, and names the operator that a released rewrite of sort keys writes.
use std::ops::ControlFlow;

use ancho_core::{
    dialect::folded,
    walk::{Walk, walk_expressions},
};
use datafusion::logical_expr::sqlparser::ast::{Expr, Function};

pub use crate::compat::sort_keys::{expr_planner, separate};

/// `name <this> value` is the input column of that name, or the value if there is none. Only the planner knows which.
pub const COLUMN_OR: &str = "ancho_column_or";

const VOLATILE: [&str; 6] = ["random", "rand", "uuid", "gen_random_uuid", "uuidv4", "uuidv7"];

pub(crate) fn contains(node: &impl Walk, wanted: impl Fn(&Expr) -> bool) -> bool {
    walk_expressions(node, |part| if wanted(part) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        .is_break()
}

pub(crate) fn function_name(call: &Function) -> String {
    call.name.0.last().and_then(|name| name.as_ident()).map(folded).unwrap_or_default()
}

/// Whether it is a call that gives another value each time.
#[must_use]
pub fn is_volatile(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if VOLATILE.contains(&function_name(call).as_str()))
}
