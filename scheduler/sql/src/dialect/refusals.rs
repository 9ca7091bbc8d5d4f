//! Forms that would get another result than in PostgreSQL.
use ancho_core::{
    dialect::folded,
    error::{Error, Result},
};
use datafusion::logical_expr::sqlparser::ast::{DataType, Expr, GroupByExpr, Ident, Select, SelectItem};

use crate::syntax::contains;

pub(crate) fn check_cast(expr: &Expr) -> Result<()> {
    let Expr::Cast { data_type, .. } = expr else { return Ok(()) };
    match data_type {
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
