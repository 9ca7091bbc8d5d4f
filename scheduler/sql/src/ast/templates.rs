//! Builds syntax trees from SQL templates.
use std::ops::ControlFlow;

use ancho_core::{
    error::{Error, Result},
    walk::walk_expressions_mut,
};
use datafusion::logical_expr::sqlparser::ast::{Expr, Query, SelectItem, SetExpr, Value};

use crate::parse::parse_query;

/// A query of Ancho's own, with the arguments in place of `$1`, `$2`, …
pub(crate) fn filled_query(template: &str, arguments: &[Expr]) -> Result<Box<Query>> {
    let mut query = parse_query(template)?;
    let _: ControlFlow<()> = walk_expressions_mut(&mut query, |part| {
        if let Expr::Value(value) = &*part
            && let Value::Placeholder(name) = &value.value
            && let Ok(number) = name[1..].parse::<usize>()
        {
            *part = match &arguments[number - 1] {
                argument @ (Expr::Value(_) | Expr::Function(_)) => argument.clone(),
                argument => Expr::Nested(Box::new(argument.clone())),
            };
        }
        ControlFlow::Continue(())
    });
    Ok(query)
}

/// The same for an expression.
pub(crate) fn filled(template: &str, arguments: &[Expr]) -> Result<Expr> {
    if let SetExpr::Select(select) = filled_query(&format!("SELECT {template}"), arguments)?.body.as_mut()
        && let Some(SelectItem::UnnamedExpr(expr)) = select.projection.pop()
    {
        return Ok(expr);
    }
    Err(Error::internal(format!("{template} is no expression")))
}
