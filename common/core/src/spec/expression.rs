//! Parses the SQL expressions of a spec, within limits on their size and nesting.
use std::ops::ControlFlow;

use datafusion::sql::sqlparser::{
    ast::{Expr, Visitor},
    parser::Parser,
    tokenizer::Token,
};

use crate::values::{dialect::with_dialect, walk::Walk};

/// Longest expression. The parser builds chains of operators in a loop, but they are dropped recursively.
pub(super) const MAX_EXPRESSION_BYTES: usize = 4096;
/// Most levels of an expression. Planning takes more than linear time in them.
const MAX_EXPRESSION_DEPTH: usize = 128;

/// Stops at the first expression below [`MAX_EXPRESSION_DEPTH`] levels.
struct Depth(usize);

impl Visitor for Depth {
    type Break = ();

    fn pre_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.0 += 1;
        if self.0 > MAX_EXPRESSION_DEPTH { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    fn post_visit_expr(&mut self, _: &Expr) -> ControlFlow<()> {
        self.0 -= 1;
        ControlFlow::Continue(())
    }
}

/// The one expression that the text consists of.
pub(super) fn parse(sql: &str) -> Result<Expr, String> {
    if sql.len() > MAX_EXPRESSION_BYTES {
        return Err(format!("the expression has {} bytes, and the limit is {MAX_EXPRESSION_BYTES}", sql.len()));
    }
    let parsed = with_dialect(sql.len(), |dialect| {
        let parser = Parser::new(dialect).try_with_sql(sql);
        Ok(parser.and_then(|mut parser| Ok((parser.parse_expr()?, parser.peek_token()))))
    });
    let (expr, rest) = parsed.map_err(|e| e.message)?.map_err(|e| format!("`{sql}` is not an expression: {e}"))?;
    if rest.token != Token::EOF {
        return Err(format!("`{sql}` is not one expression: `{}` is left over", rest.token));
    }
    if expr.walk(&mut Depth(0)).is_break() {
        return Err(format!("the expression is nested too deep: the limit is {MAX_EXPRESSION_DEPTH} operators"));
    }
    Ok(expr)
}
