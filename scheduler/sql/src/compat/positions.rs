//! Positions inside of `GROUPING SETS`, `ROLLUP` and `CUBE` are columns of the SELECT, as they are in a plain `GROUP BY`.
//! So are those in `DISTINCT ON`, and those in parentheses in `ORDER BY`.
//!
//! The engine would group by the number itself, which is one group, without a word.
use std::ops::ControlFlow;

use ancho_core::{
    dialect::folded,
    error::{Error, Result},
    walk::walk_any_mut,
};
use datafusion::logical_expr::sqlparser::ast::{
    CastKind, DataType, Distinct, Expr, Function, FunctionArgumentClause, FunctionArguments, GroupByExpr, Ident,
    OrderBy, OrderByExpr, OrderByKind, OrderByOptions, Query, Select, SelectItem, SetExpr, Value, VisitMut, VisitorMut,
};

/// Puts the columns in place of their positions.
///
/// # Errors
/// A position that is no column of the SELECT, or that of a `*`.
pub fn resolve(statement: &mut impl VisitMut) -> Result<()> {
    match walk_any_mut(statement, &mut Resolve) {
        ControlFlow::Continue(()) => Ok(()),
        ControlFlow::Break(error) => Err(error),
    }
}

struct Resolve;

impl VisitorMut for Resolve {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let Some(OrderBy { kind: OrderByKind::Expressions(keys), .. }) = &mut query.order_by else {
            return ControlFlow::Continue(());
        };
        keys.iter_mut().for_each(|key| drop_parentheses(&mut key.expr));
        if let SetExpr::Select(select) = query.body.as_mut()
            && let Select { distinct: Some(Distinct::On(on)), projection, .. } = select.as_mut()
        {
            on.iter_mut().try_for_each(|key| name_output(key, projection))?;
            // DataFusion resolves the positions that follow a `*`.
            keys.iter_mut().for_each(|key| drop(name_output(&mut key.expr, projection)));
            align(on, keys);
        }
        if let SetExpr::Select(select) = query.body.as_ref() {
            keys.iter_mut().for_each(|key| qualify(&mut key.expr, select));
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        if let Some(Distinct::On(on)) = &mut select.distinct {
            on.iter_mut().try_for_each(|key| name_output(key, &select.projection))?;
        }
        let Select { group_by: GroupByExpr::Expressions(groups, _), projection, .. } = select else {
            return ControlFlow::Continue(());
        };
        for item in projection.iter_mut() {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && is_integer(expr)
                && groups.iter().any(|group| matches!(group, Expr::Identifier(name) if folded(name) == folded(alias)))
            {
                // DataFusion puts the number in place of its alias, and then reads it as a position.
                let (kind, data_type) = (CastKind::Cast, DataType::BigInt(None));
                *expr = Expr::Cast { kind, expr: Box::new(expr.clone()), data_type, array: false, format: None };
            }
        }
        for group in groups {
            let (Expr::GroupingSets(sets) | Expr::Rollup(sets) | Expr::Cube(sets)) = group else { continue };
            for expr in sets.iter_mut().flatten() {
                match item(expr, projection, "GROUP BY") {
                    Ok(Some((column, _))) => *expr = column.clone(),
                    Ok(None) => {}
                    Err(error) => return ControlFlow::Break(error),
                }
            }
        }
        ControlFlow::Continue(())
    }

    /// In the `ORDER BY` of an aggregate a number is a constant; DataFusion reads it as a position in the input.
    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(Function { args: FunctionArguments::List(list), .. }) = expr {
            list.clauses.retain_mut(|clause| {
                let FunctionArgumentClause::OrderBy(keys) = clause else { return true };
                keys.retain(|key| !is_integer(&key.expr));
                !keys.is_empty()
            });
        }
        ControlFlow::Continue(())
    }
}

fn is_integer(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_integer(inner),
        Expr::Value(value) => matches!(&value.value, Value::Number(digits, _) if digits.parse::<i64>().is_ok()),
        _ => false,
    }
}

/// Writes a sort key that names one output column `t.k` as that. Where a join has several `k`, DataFusion would rather
/// take the `k` of an outer query.
fn qualify(key: &mut Expr, select: &Select) {
    let Expr::Identifier(name) = &*key else { return };
    let is_name = |other: &Ident| folded(other) == folded(name);
    let mut named = select.projection.iter().filter(|item| match item {
        SelectItem::UnnamedExpr(Expr::CompoundIdentifier(parts)) => parts.last().is_some_and(is_name),
        SelectItem::UnnamedExpr(Expr::Identifier(alias)) | SelectItem::ExprWithAlias { alias, .. } => is_name(alias),
        SelectItem::UnnamedExpr(_) => false,
        _ => true,
    });
    let joins = select.from.len() > 1 || select.from.iter().any(|from| !from.joins.is_empty());
    if let (true, Some(SelectItem::UnnamedExpr(column)), None) = (joins, named.next(), named.next()) {
        *key = column.clone();
    }
}

fn drop_parentheses(key: &mut Expr) {
    while let Expr::Nested(inner) = key
        && is_integer(inner)
    {
        *key = inner.as_ref().clone();
    }
}

/// Replaces a position by the name or the expression of that output column.
fn name_output(key: &mut Expr, projection: &[SelectItem]) -> ControlFlow<Error> {
    drop_parentheses(key);
    match item(key, projection, "DISTINCT ON") {
        Ok(Some((_, Some(alias)))) => *key = Expr::Identifier(alias.clone()),
        // A constant would be read as another position.
        Ok(Some((column, None))) if !is_integer(column) => *key = column.clone(),
        Ok(_) => {}
        Err(error) => return ControlFlow::Break(error),
    }
    ControlFlow::Continue(())
}

/// DataFusion wants the sort keys to begin with all keys of `DISTINCT ON`, in their order. PostgreSQL takes them in any
/// order, or only some.
fn align(on: &mut [Expr], keys: &mut Vec<OrderByExpr>) {
    for at in 0..on.len() {
        let Some(key) = keys.get(at) else {
            keys.push(OrderByExpr { expr: on[at].clone(), options: OrderByOptions::default(), with_fill: None });
            continue;
        };
        let Some(found) = on[at..].iter().position(|expr| *expr == key.expr) else { return };
        on.swap(at, at + found);
    }
}

/// The expression and the alias of the output column, if `expr` is a position.
fn item<'a>(expr: &Expr, projection: &'a [SelectItem], clause: &str) -> Result<Option<(&'a Expr, Option<&'a Ident>)>> {
    let Expr::Value(value) = expr else { return Ok(None) };
    let Value::Number(text, _) = &value.value else { return Ok(None) };
    let wrong = |why: &str| Error::invalid(format!("position {text} in {clause} {why}"));
    let place = text.parse::<usize>().ok().and_then(|place| place.checked_sub(1));
    let before = &projection[..place.map_or(0, |place| place.min(projection.len()))];
    if before.iter().any(|item| !matches!(item, SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. })) {
        return Err(wrong("comes after a `*`; write the column's name"));
    }
    match place.and_then(|place| projection.get(place)) {
        Some(SelectItem::UnnamedExpr(expr)) => Ok(Some((expr, None))),
        Some(SelectItem::ExprWithAlias { expr, alias }) => Ok(Some((expr, Some(alias)))),
        Some(_) => Err(wrong("is that of a `*`; write the column's name")),
        None => Err(wrong(&format!("is not between 1 and {}, the number of columns", projection.len()))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_query;

    fn resolved(sql: &str) -> Result<String> {
        let mut query = parse_query(sql).unwrap();
        resolve(&mut query).map(|()| query.to_string())
    }

    #[test]
    fn positions_are_columns_wherever_groups_are_listed() {
        for (sql, expected) in [
            ("SELECT a, b AS x, count(*) FROM t GROUP BY ROLLUP (1, 2)", "ROLLUP (a, b)"),
            (
                "SELECT a + 1, b FROM t GROUP BY GROUPING SETS ((1), (1, 2), (), (b))",
                "GROUPING SETS ((a + 1), (a + 1, b), (), (b))",
            ),
            ("SELECT a FROM t GROUP BY CUBE (1, '1')", "CUBE (a, '1')"),
            ("SELECT 1 FROM (SELECT a FROM t GROUP BY ROLLUP (1)) UNION ALL SELECT 1", "ROLLUP (a)"),
        ] {
            let query = resolved(sql).unwrap();
            assert!(query.contains(expected), "{query}");
        }
        for sql in [
            "SELECT a FROM t GROUP BY ROLLUP (2)",
            "SELECT a FROM t GROUP BY ROLLUP (0)",
            "SELECT *, a FROM t GROUP BY CUBE (2)",
            "SELECT * FROM t GROUP BY CUBE (1)",
        ] {
            let error = resolved(sql).unwrap_err();
            assert!(error.message.starts_with("position "), "{sql}: {error}");
        }
    }
}
