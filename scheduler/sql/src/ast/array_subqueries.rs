//! Subqueries that stand for several values, as scalar ones: `ARRAY(SELECT …)` and `SET (a, b) = (SELECT …)`.
use ancho_core::{
    dialect::{folded, quoted},
    error::{Error, Result},
    limits::too_complex,
};
use ancho_semantics::workarounds::sort_keys::has_volatile_part;
use datafusion::logical_expr::sqlparser::ast::{
    Distinct, Expr, GroupByExpr, Ident, OrderBy, OrderByExpr, OrderByKind, OrderByOptions, Query, Select, SelectItem,
    SetExpr, TableFactor, Value,
};

use super::{clauses::SCALAR_FUNCTIONS, set_functions};
use crate::{
    parse::parse_query,
    syntax::{contains, function_name},
};

/// Most bytes of SQL in all copies of a row's subquery.
const MAX_ROW_BYTES: usize = 1 << 20;

/// `array_agg` in the order of the query, whose sort keys become further columns.
pub(super) fn array(query: &Query) -> Result<Expr> {
    if let (SetExpr::Query(inner), None, None, None) = (&*query.body, &query.with, &query.order_by, &query.limit_clause)
    {
        return array(inner);
    }
    let mut query = query.clone();
    let (mut width, mut order) = (1, Vec::new());
    let keys = match (query.order_by.as_ref().map(|order| &order.kind), query.body.as_mut()) {
        (Some(OrderByKind::Expressions(keys)), _) => keys.clone(),
        (None, SetExpr::Select(select)) => element_position(select).map(ascending).into_iter().collect(),
        _ => Vec::new(),
    };
    for key in keys {
        if query.body.as_select().is_none() && !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_)) {
            return Err(Error::unsupported("this ARRAY(…) can be ordered only by its column"));
        }
        let mut column = 1;
        if let SetExpr::Select(select) = query.body.as_mut()
            && !is_output(&key.expr, select)
        {
            width += 1;
            column = width;
            select.projection.push(SelectItem::ExprWithAlias { expr: key.expr, alias: quoted(&name(column)) });
        }
        order.push(format!("{}{}", name(column), key.options));
    }
    if query.limit_clause.is_none() && !has_distinct_on(&query) {
        query.order_by = None;
    }
    let order = if order.is_empty() { String::new() } else { format!(" ORDER BY {}", order.join(", ")) };
    select_from(&format!("coalesce(array_agg({}{order}), make_array()) AS \"array\"", name(1)), query, width)
}

/// A scalar subquery for each of the query's `width` columns.
///
/// # Errors
/// The query is too long, or its copies could read different rows.
pub fn row(query: &Query, width: usize) -> Result<Vec<Expr>> {
    if has_volatile_part(query) {
        return Err(Error::unsupported(
            "SET (…) = (SELECT …) with a volatile function is not supported; use UPDATE … FROM",
        ));
    }
    if query.to_string().len() * width > MAX_ROW_BYTES {
        return Err(too_complex("the subquery of SET (…) is too long for so many columns; use UPDATE … FROM"));
    }
    let mut query = query.clone();
    // Each copy must break ties in the same way.
    if query.limit_clause.is_some() || query.fetch.is_some() || has_distinct_on(&query) {
        let unordered = OrderBy { kind: OrderByKind::Expressions(Vec::new()), interpolate: None };
        if let OrderByKind::Expressions(keys) = &mut query.order_by.get_or_insert(unordered).kind {
            keys.extend((1..=width).map(|column| ascending(Expr::value(Value::Number(column.to_string(), false)))));
        }
    }
    (1..=width).map(|column| select_from(&name(column), query.clone(), width)).collect()
}

fn name(column: usize) -> String {
    format!("__ancho_value_{column}")
}

fn ascending(expr: Expr) -> OrderByExpr {
    OrderByExpr { expr, options: OrderByOptions { asc: None, nulls_first: None }, with_fill: None }
}

fn has_distinct_on(query: &Query) -> bool {
    matches!(&*query.body, SetExpr::Select(select) if matches!(select.distinct, Some(Distinct::On(_))))
}

fn select_from(item: &str, rows: Query, width: usize) -> Result<Expr> {
    let names = (1..=width).map(name).collect::<Vec<_>>().join(", ");
    let mut query = parse_query(&format!("SELECT {item} FROM (SELECT 1) AS __ancho_rows ({names})"))?;
    if let SetExpr::Select(select) = query.body.as_mut()
        && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
    {
        **subquery = rows;
    }
    Ok(Expr::Subquery(query))
}

fn is_output(key: &Expr, select: &Select) -> bool {
    match (key, select.projection.first()) {
        (Expr::Value(value), _) => matches!(&value.value, Value::Number(position, _) if position == "1"),
        (Expr::Identifier(name), Some(SelectItem::ExprWithAlias { alias, .. })) if folded(name) == folded(alias) => {
            true
        }
        (Expr::Identifier(name), Some(SelectItem::UnnamedExpr(Expr::CompoundIdentifier(names)))) => {
            names.last().map(folded) == Some(folded(name))
        }
        (_, Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. })) => expr == key,
        _ => false,
    }
}

/// Numbers the rows of a query that only maps or filters the rows of one function, since users rely on their order.
fn element_position(select: &mut Select) -> Option<Expr> {
    let may_aggregate = |part: &Expr| matches!(part, Expr::Function(call) if function_name(call).is_none_or(|name| !SCALAR_FUNCTIONS.contains(&name)));
    let is_plain = select.distinct.is_none()
        && select.having.is_none()
        && matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
        && matches!(select.projection.as_slice(), [SelectItem::UnnamedExpr(_) | SelectItem::ExprWithAlias { .. }])
        && !contains(&select.projection, may_aggregate);
    let [from] = select.from.as_mut_slice() else { return None };
    let (function, _) = set_functions::called(&from.relation)?;
    let is_sampled = matches!(from.relation, TableFactor::Table { sample: Some(_), .. });
    let (is_numbered, _) = set_functions::clauses_of(&mut from.relation)?;
    if !is_plain || is_sampled || *is_numbered || !from.joins.is_empty() || !set_functions::returns_rows(&function) {
        return None;
    }
    *is_numbered = true;
    Some(Expr::Identifier(Ident::new(set_functions::ORDINALITY)))
}
