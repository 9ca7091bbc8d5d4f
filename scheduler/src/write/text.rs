//! Expressions as the SQL text that the cluster state keeps, and the columns that they name.
use std::ops::ControlFlow;

use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Error, Result},
    walk::walk_expressions_mut,
};
use ancho_sql::parse::parse_query;
use datafusion::logical_expr::sqlparser::ast::{Expr, Ident, SetExpr};

/// Text that parses as the same expression.
pub(crate) fn to_sql(expr: &Expr) -> String {
    ancho_core::table_options::aggregates::to_sql(expr.clone())
}

/// A stored expression for use inside a statement, whose dialect must not apply to it.
pub(crate) fn isolated(sql: &str) -> String {
    SqlDialect::FormerAncho.expression(&format!("({sql})"))
}

/// Reads what [`to_sql`] wrote.
pub(crate) fn parse(sql: &str) -> Result<Expr> {
    let value = match parse_query(&format!("VALUES ({sql})"))?.body.as_mut() {
        SetExpr::Values(values) => values.rows.pop().and_then(|mut row| row.content.pop()),
        _ => None,
    };
    value.ok_or_else(|| Error::internal("a stored expression cannot be read"))
}

/// Calls `each` with every identifier that may be a column: one that stands alone or before the field of a struct.
pub(crate) fn each_column(expr: &mut Expr, mut each: impl FnMut(&mut Ident)) {
    let _: ControlFlow<()> = walk_expressions_mut(expr, |part| {
        match part {
            Expr::Identifier(name) => each(name),
            Expr::CompoundIdentifier(names) => names.iter_mut().take(1).for_each(&mut each),
            _ => {}
        }
        ControlFlow::Continue(())
    });
}

/// The expression with another name for a column.
pub(crate) fn renamed(sql: &str, from: &str, to: &str) -> Result<String> {
    let mut expr = parse(sql)?;
    each_column(&mut expr, |name| {
        if folded(name) == from {
            *name = Ident::with_quote('"', to);
        }
    });
    Ok(to_sql(&expr))
}

/// The expression with other names for any number of columns.
pub(crate) fn with_names(sql: &str, names: &std::collections::BTreeMap<String, String>) -> Result<String> {
    let (mut expr, mut is_changed) = (parse(sql)?, false);
    each_column(&mut expr, |name| {
        let column = folded(name);
        if let Some(to) = names.get(&column).filter(|to| **to != column) {
            (*name, is_changed) = (Ident::with_quote('"', to), true);
        }
    });
    Ok(if is_changed { to_sql(&expr) } else { sql.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_keep_their_quotes() {
        for sql in ["'it''s'", "a <> ''''''", r"'\'''"] {
            assert_eq!(to_sql(&parse(sql).unwrap()), sql);
        }
    }

    #[test]
    fn only_the_column_is_renamed() {
        assert_eq!(renamed("A.a > 0 AND b <> 'a'", "a", "New").unwrap(), "\"New\".a > 0 AND b <> 'a'");
    }
}
