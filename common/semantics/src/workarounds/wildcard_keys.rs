//! Binds `k` in `SELECT t.* FROM t JOIN u … ORDER BY k` to the output column `t.k`. No report is known.
//!
//! Where `u` has a `k` too, DataFusion finds the name ambiguous and takes the `k` of an outer query.
use std::ops::ControlFlow;

use ancho_core::dialect::folded;
use datafusion::{
    common::{DFSchema, ScalarValue, TableReference},
    logical_expr::{
        Expr as Planned,
        planner::RawBinaryExpr,
        sqlparser::ast::{
            BinaryOperator, Expr, Ident, OrderByExpr, Select, SelectItem, SelectItemQualifiedWildcardKind, Value,
            WildcardAdditionalOptions,
        },
    },
};

/// `name <this> 'table'` is the table's column of that name, if it has one. Only the planner knows.
const COLUMN_OF: &str = "ancho_column_of";

/// Marks the keys that can be output columns only through a `t.*`.
pub(super) fn mark(select: &Select, keys: &mut [OrderByExpr]) {
    if select.from.len() < 2 && select.from.iter().all(|from| from.joins.is_empty()) {
        return;
    }
    for key in keys {
        let Expr::Identifier(name) = &key.expr else { continue };
        let ControlFlow::Continue(tables) = tables_that_may_have(name, select) else { continue };
        key.expr = tables.into_iter().fold(key.expr.clone(), |key, table| Expr::BinaryOp {
            left: Box::new(key),
            op: BinaryOperator::Custom(COLUMN_OF.to_owned()),
            right: Box::new(Expr::value(Value::SingleQuotedString(table))),
        });
    }
}

/// Breaks off if another item of the select list may have the name.
fn tables_that_may_have(name: &Ident, select: &Select) -> ControlFlow<(), Vec<String>> {
    let is_name = |other: &Ident| folded(other) == folded(name);
    let mut tables = Vec::new();
    for item in &select.projection {
        match item {
            SelectItem::QualifiedWildcard(SelectItemQualifiedWildcardKind::ObjectName(table), options)
                if *options == WildcardAdditionalOptions::default() =>
            {
                tables.extend(table.0.last().and_then(|part| part.as_ident()).map(folded));
            }
            SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) if parts.last().is_some_and(is_name) => {
                return ControlFlow::Break(());
            }
            SelectItem::UnnamedExpr(Expr::Identifier(alias)) | SelectItem::ExprWithAlias { alias, .. }
                if is_name(alias) =>
            {
                return ControlFlow::Break(());
            }
            SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. } => {}
            _ => return ControlFlow::Break(()),
        }
    }
    ControlFlow::Continue(tables)
}

/// The key that [`mark`] wrote, if this is one.
pub(super) fn plan(raw: &RawBinaryExpr, schema: &DFSchema) -> Option<Planned> {
    if !matches!(&raw.op, BinaryOperator::Custom(name) if name == COLUMN_OF) {
        return None;
    }
    let (Planned::Column(column) | Planned::OuterReferenceColumn(_, column)) = &raw.left else { return None };
    let table = raw.right.as_literal().and_then(ScalarValue::try_as_str).flatten()?;
    let found = schema.qualified_field_with_name(Some(&TableReference::bare(table)), &column.name);
    Some(found.map_or_else(|_| raw.left.clone(), |found| Planned::Column(found.into())))
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_a_sort_key_from_a_wildcard_is_taken_from_the_outer_query() {
        let inner = "SELECT a.* FROM u a JOIN u b ON a.id = b.id ORDER BY id DESC LIMIT 1";
        still_wrong_on_tables(
            &format!("SELECT (SELECT max(id) FROM ({inner})) FROM u o"),
            &["4"; 4],
            Fails("does not support logical expression ScalarSubquery"),
        )
        .await;
    }
}
