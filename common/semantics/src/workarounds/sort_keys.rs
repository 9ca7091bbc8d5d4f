//! Tells which written expressions can be copied.
use std::ops::ControlFlow;

use ancho_core::{dialect::folded, walk::Walk};
use datafusion::logical_expr::sqlparser::ast::{Expr, Function, TableFactor, Visitor};

const VOLATILE: [&str; 7] = ["random", "rand", "uuid", "gen_random_uuid", "uuidv4", "uuidv7", "nextval"];

pub(crate) fn function_name(call: &Function) -> String {
    call.name.0.last().and_then(|name| name.as_ident()).map(folded).unwrap_or_default()
}

/// Whether it is a call that gives another value each time.
#[must_use]
pub fn is_volatile(expr: &Expr) -> bool {
    matches!(expr, Expr::Function(call) if VOLATILE.contains(&function_name(call).as_str()))
}

/// Whether it has such a call, or a `TABLESAMPLE`.
#[must_use]
pub fn has_volatile_part(node: &impl Walk) -> bool {
    node.walk(&mut FindsVolatile).is_break()
}

struct FindsVolatile;

impl Visitor for FindsVolatile {
    type Break = ();

    fn pre_visit_table_factor(&mut self, table: &TableFactor) -> ControlFlow<()> {
        match table {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        }
    }

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        if is_volatile(expr) { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }
}
