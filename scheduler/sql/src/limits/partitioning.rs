//! The limit on a new table's partition expressions. They are stored as written, so no rewrite can make them cheaper.
use std::ops::ControlFlow;

use ancho_core::{
    dialect::{folded, with_dialect},
    error::Result,
    limits::too_complex,
    walk::Walk,
};
use datafusion::logical_expr::sqlparser::{
    ast::{Expr, Visitor},
    parser::Parser,
};

use super::aliases;

const MAX_DOUBLINGS: usize = 12;

/// # Errors
/// The expression is nested too deep. Other mistakes are left to the partitioner.
pub fn admit_partitioning(sql: &str) -> Result<()> {
    let parsed = with_dialect(sql.len(), |dialect| {
        Ok(Parser::new(dialect).try_with_sql(sql).and_then(|mut parser| parser.parse_expr()))
    })?;
    match parsed {
        Ok(expr) if expr.walk(&mut Doublings(0)).is_break() => Err(too_complex(format!(
            "a partition expression exceeds the limit of {MAX_DOUBLINGS} levels of CASE, BETWEEN, coalesce and the like"
        ))),
        _ => Ok(()),
    }
}

/// Whether DataFusion's work on the operands doubles here.
fn doubles(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return matches!(expr, Expr::Case { .. } | Expr::Between { .. }) };
    let name = call.name.0.last().and_then(|name| name.as_ident()).map(folded);
    aliases::own_name(expr).is_some() || matches!(name.as_deref(), Some("coalesce" | "nvl" | "nvl2"))
}

struct Doublings(usize);

impl Visitor for Doublings {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.0 += usize::from(doubles(expr));
        if self.0 > MAX_DOUBLINGS { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn post_visit_expr(&mut self, expr: &Expr) -> ControlFlow<()> {
        self.0 -= usize::from(doubles(expr));
        ControlFlow::Continue(())
    }
}
