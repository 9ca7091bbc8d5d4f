//! Forms that would get another result than in PostgreSQL.
use ancho_core::{
    dialect::folded,
    error::{Error, Result},
};
use datafusion::logical_expr::sqlparser::ast::{DataType, Expr, GroupByExpr, Ident, Select, SelectItem, SetExpr};

use crate::syntax::{contains, function_name};

fn calls(expr: &Expr, name: &str) -> bool {
    matches!(expr, Expr::Function(call) if function_name(call).as_deref() == Some(name))
}

/// A row has JSON for its text.
fn check_shown(value: &Expr) -> Result<()> {
    let is_row_of_set = calls(value, "named_struct") && contains(value, |part| calls(part, "unnest"));
    if is_row_of_set || calls(value, "row") || matches!(value, Expr::Tuple(_)) {
        return Err(Error::unsupported("the text of a row is not supported; select its fields, or use to_json"));
    }
    Ok(())
}

pub(crate) fn check_result(body: &SetExpr) -> Result<()> {
    body.as_select().iter().flat_map(|select| &select.projection).try_for_each(|item| match item {
        SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => check_shown(expr),
        _ => Ok(()),
    })
}

pub(crate) fn check_cast(expr: &Expr) -> Result<()> {
    let Expr::Cast { expr: value, data_type, .. } = expr else { return Ok(()) };
    match data_type {
        DataType::Text | DataType::Varchar(_) => check_shown(value),
        DataType::Interval { precision: Some(_), .. } | DataType::Interval { fields: Some(_), .. } => {
            Err(Error::unsupported(format!("type {data_type} is not supported; use INTERVAL")))
        }
        _ => Ok(()),
    }
}

/// The engine would take two aliases of one value for one key.
pub(crate) fn check_grouping_sets(select: &Select) -> Result<()> {
    let GroupByExpr::Expressions(groups, _) = &select.group_by else { return Ok(()) };
    if !groups.iter().any(|group| matches!(group, Expr::GroupingSets(_) | Expr::Rollup(_) | Expr::Cube(_))) {
        return Ok(());
    }
    let is_key = |alias: &Ident| {
        contains(groups, |part| matches!(part, Expr::Identifier(name) if folded(name) == folded(alias)))
    };
    let mut keys: Vec<&Expr> = Vec::new();
    for item in &select.projection {
        if let SelectItem::ExprWithAlias { expr, alias } = item
            && is_key(alias)
        {
            if keys.contains(&expr) {
                return Err(Error::unsupported("grouping sets over two aliases of one value are not supported"));
            }
            keys.push(expr);
        }
    }
    Ok(())
}
