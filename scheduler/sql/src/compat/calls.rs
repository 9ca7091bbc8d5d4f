//! Writes the forms of [`calls`](crate::ast::calls) into a syntax tree.
use std::ops::ControlFlow;

use ancho_core::{
    error::{Error, Result},
    walk::{Walk, walk_any_mut, walk_expressions},
};
use datafusion::logical_expr::sqlparser::ast::{Expr, Ident, Select, SelectItem, Value, VisitMut, VisitorMut};

use crate::ast::calls::{bad_escape, chosen_default, with_backslashes};

/// Puts others in place of such calls.
///
/// # Errors
/// `Invalid` for an escape that is not one character, or a pattern that ends in it.
pub fn rewrite(query: &mut impl VisitMut) -> Result<()> {
    match walk_any_mut(query, &mut Rewrite) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Rewrite;

impl VisitorMut for Rewrite {
    type Break = Error;

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        for item in &mut select.projection {
            let SelectItem::UnnamedExpr(expr) = item else { continue };
            // The item is visited again below; twice at each level of subqueries would be exponential.
            if !has_rewritten_part(expr) {
                continue;
            }
            let name = expr.to_string();
            let mut expr = expr.clone();
            expr.walk_mut(self)?;
            if expr.to_string() != name {
                // Clients see the text that they wrote.
                *item = SelectItem::ExprWithAlias { expr, alias: Ident::with_quote('"', name) };
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        let rewritten = match expr {
            Expr::Like { pattern, escape_char, .. } | Expr::ILike { pattern, escape_char, .. } => {
                match escape_char.take().map(|escape| escape.value) {
                    None => Ok(()),
                    Some(Value::SingleQuotedString(escape)) => with_backslashes(pattern, &escape),
                    Some(other) => Err(bad_escape(&other.to_string())),
                }
            }
            _ => Ok(()),
        };
        if let Err(error) = rewritten {
            return ControlFlow::Break(error);
        }
        if let Expr::Function(call) = expr
            && let Some(chosen) = chosen_default(call)
        {
            *expr = chosen;
        }
        ControlFlow::Continue(())
    }
}

fn has_rewritten_part(expr: &Expr) -> bool {
    let found = walk_expressions(expr, |part| match part {
        Expr::Like { escape_char: Some(_), .. } | Expr::ILike { escape_char: Some(_), .. } => ControlFlow::Break(()),
        Expr::Function(call) if chosen_default(call).is_some() => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    });
    found.is_break()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_query;

    fn rewritten(sql: &str) -> Result<String> {
        let mut query = parse_query(sql).unwrap();
        rewrite(&mut query).map(|()| query.to_string())
    }

    #[test]
    fn escapes_become_backslashes() {
        for (sql, expected) in [
            (r"SELECT a FROM t WHERE a LIKE 'x!%!!!_\%' ESCAPE '!'", r"SELECT a FROM t WHERE a LIKE 'x\%!\_\\%'"),
            (r"SELECT a FROM t WHERE a NOT ILIKE '\%' ESCAPE ''", r"SELECT a FROM t WHERE a NOT ILIKE '\\%'"),
            (r"SELECT a FROM t WHERE a LIKE '\%' ESCAPE '\'", r"SELECT a FROM t WHERE a LIKE '\%'"),
            (r"SELECT a FROM t WHERE a LIKE 'x\%'", r"SELECT a FROM t WHERE a LIKE 'x\%'"),
            (
                r"SELECT a LIKE b ESCAPE '#' FROM t",
                "SELECT a LIKE replace(replace(replace(replace(b, '\\', '\\\\'), '##', '\u{2064}'), '#', '\\'), '\u{2064}', '#') \
                 AS \"a LIKE b ESCAPE '#'\" FROM t",
            ),
        ] {
            assert_eq!(rewritten(sql).unwrap(), expected);
        }
        for sql in ["SELECT a LIKE 'x!' ESCAPE '!' FROM t", "SELECT a LIKE 'x' ESCAPE 'ab' FROM t"] {
            assert!(rewritten(sql).is_err(), "{sql}");
        }
    }

    #[test]
    fn defaults_of_lag_and_lead_may_depend_on_the_row() {
        for (sql, expected) in [
            ("SELECT lag(a, 1, -1) OVER (ORDER BY a) FROM t", "SELECT lag(a, 1, -1) OVER (ORDER BY a) FROM t"),
            (
                "SELECT lag(a, 2, b) OVER w + 1 AS x FROM t WINDOW w AS (ORDER BY a)",
                "SELECT CASE WHEN lag(1, 2) OVER w IS NULL THEN b ELSE lag(a, 2) OVER w END + 1 AS x FROM t WINDOW w AS (ORDER BY a)",
            ),
            (
                "SELECT lead(a, 1, b) IGNORE NULLS OVER (ORDER BY c) FROM t",
                "SELECT CASE WHEN lead(CASE WHEN (a) IS NOT NULL THEN 1 END, 1) IGNORE NULLS OVER (ORDER BY c) IS NULL THEN b ELSE \
                 lead(a, 1) IGNORE NULLS OVER (ORDER BY c) END AS \"lead(a, 1, b) IGNORE NULLS OVER (ORDER BY c)\" FROM t",
            ),
        ] {
            assert_eq!(rewritten(sql).unwrap(), expected);
        }
    }
}
