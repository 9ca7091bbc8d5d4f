//! Clauses that are short for others. The binder expands a copy of each where it meets it.
use std::{mem, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    error::{Error, Result},
    walk::Walk,
};
use datafusion::logical_expr::sqlparser::ast::{
    BinaryOperator, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArgumentClause, FunctionArguments,
    GroupByExpr, GroupByWithModifier, OrderByExpr, Query, Select, SelectFlavor, SelectItem, SetExpr, TableFactor,
    VisitorMut, WildcardAdditionalOptions,
};

use super::{clauses::is_set_with_clauses, sampling};
use crate::{
    parse::parse_query,
    syntax::{contains, is_subquery},
};

/// The standard form of `FROM` without `SELECT`, `PREWHERE`, `GROUP BY ()`, `WITH ROLLUP` and `WITH CUBE`.
pub(crate) fn of_select(select: &Select) -> Option<Box<Select>> {
    let has_short_keys = match &select.group_by {
        GroupByExpr::All(_) => false,
        GroupByExpr::Expressions(keys, modifiers) => !modifiers.is_empty() || keys.iter().any(is_empty),
    };
    (has_short_keys || select.prewhere.is_some() || select.flavor == SelectFlavor::FromFirstNoSelect).then(|| {
        let mut standard = Box::new(select.clone());
        expand_select(&mut standard);
        standard
    })
}

fn expand_select(select: &mut Select) {
    if select.flavor == SelectFlavor::FromFirstNoSelect {
        select.flavor = SelectFlavor::Standard;
        // `ARRAY(…)` and `SEARCH` may have added items.
        select.projection.insert(0, SelectItem::Wildcard(WildcardAdditionalOptions::default()));
    }
    if let Some(first) = select.prewhere.take() {
        let nested = |condition: Expr| Box::new(Expr::Nested(Box::new(condition)));
        select.selection = Some(match select.selection.take() {
            Some(second) => Expr::BinaryOp { left: nested(first), op: BinaryOperator::And, right: nested(second) },
            None => first,
        });
    }
    let GroupByExpr::Expressions(keys, modifiers) = &mut select.group_by else { return };
    if keys.iter().any(is_empty) {
        keys.retain(|key| !is_empty(key));
        if keys.is_empty() {
            keys.push(Expr::GroupingSets(vec![Vec::new()]));
        }
    }
    let sets = match mem::take(modifiers).as_slice() {
        [GroupByWithModifier::Rollup] => Expr::Rollup,
        [GroupByWithModifier::Cube] => Expr::Cube,
        _ => return,
    };
    *keys = vec![sets(mem::take(keys).into_iter().map(|key| vec![key]).collect())];
}

fn is_empty(key: &Expr) -> bool {
    matches!(key, Expr::Tuple(values) if values.is_empty())
}

/// With an `ORDER BY` among their arguments, these aggregate its key in place of the first argument.
const PERCENTILES: [&str; 5] = [
    "percentile_cont",
    "quantile_cont",
    "approx_percentile",
    "approx_percentile_cont",
    "approx_percentile_cont_with_weight",
];

fn is_same(a: &Expr, b: &Expr) -> bool {
    match (a, b) {
        (Expr::Identifier(a), Expr::Identifier(b)) => folded(a) == folded(b),
        (Expr::Identifier(name), Expr::CompoundIdentifier(parts))
        | (Expr::CompoundIdentifier(parts), Expr::Identifier(name)) => parts.last().map(folded) == Some(folded(name)),
        _ => a.to_string().eq_ignore_ascii_case(&b.to_string()),
    }
}

/// The `ORDER BY` among the arguments of a percentile, if it is not by the percentile's value and so has no effect.
pub(super) fn other_order(call: &Function) -> Option<&[OrderByExpr]> {
    let FunctionArguments::List(list) = &call.args else { return None };
    let [FunctionArg::Unnamed(FunctionArgExpr::Expr(value)), _, ..] = list.args.as_slice() else { return None };
    let keys = list.clauses.iter().find_map(|clause| match clause {
        FunctionArgumentClause::OrderBy(keys) => Some(keys.as_slice()),
        _ => None,
    })?;
    let name = folded(call.name.0.last()?.as_ident()?);
    (PERCENTILES.contains(&name.as_str()) && keys.iter().any(|key| !is_same(&key.expr, value))).then_some(keys)
}

/// A percentile without such an order.
pub(crate) fn of_call(call: &Function) -> Option<Box<Function>> {
    other_order(call)?;
    let mut unordered = Box::new(call.clone());
    if let FunctionArguments::List(list) = &mut unordered.args {
        list.clauses.retain(|clause| !matches!(clause, FunctionArgumentClause::OrderBy(_)));
    }
    Some(unordered)
}

/// The text of an expression as the name of a column, which shows these clauses expanded.
pub(crate) fn column_name(written: &Expr) -> Result<String> {
    let may_have =
        |part: &Expr| is_subquery(part) || matches!(part, Expr::Function(call) if other_order(call).is_some());
    if !contains(written, may_have) {
        return Ok(written.to_string());
    }
    let mut expanded = written.clone();
    expand_all(&mut expanded)?;
    Ok(expanded.to_string())
}

/// Expands them in place, as DataFusion's planner needs them.
pub(crate) fn expand_all(node: &mut impl Walk) -> Result<()> {
    node.walk_mut(&mut Expand).break_value().map_or(Ok(()), Err)
}

struct Expand;

impl VisitorMut for Expand {
    type Break = Error;

    /// Of a set operation under `WITH RECURSIVE` that planner keeps the operands only.
    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        let tables = query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables);
        for cte in tables.filter(|cte| is_set_with_clauses(&cte.query)) {
            let outer = parse_query("SELECT 1").map_or_else(ControlFlow::Break, ControlFlow::Continue)?;
            let inner = mem::replace(&mut cte.query, outer);
            *cte.query.body = SetExpr::Query(inner);
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        expand_select(select);
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        if let Some(filtered) = sampling::expanded(table).map_or_else(ControlFlow::Break, ControlFlow::Continue)? {
            *table = *filtered;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Expr::Function(call) = expr
            && let Some(unordered) = of_call(call)
        {
            *call = *unordered;
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ast::clauses::resolve;

    #[test]
    fn clauses_stay_as_written_until_they_are_expanded() {
        for (sql, expected) in [
            ("FROM t", "SELECT * FROM t"),
            ("SELECT a FROM t PREWHERE a OR b WHERE c", "SELECT a FROM t WHERE (a OR b) AND (c)"),
            ("SELECT a FROM t GROUP BY a, b WITH CUBE", "SELECT a FROM t GROUP BY CUBE (a, b)"),
            ("SELECT quantile_cont(a, 0.5 ORDER BY b) FROM t", "SELECT quantile_cont(a, 0.5) FROM t"),
            (
                "WITH RECURSIVE c AS (SELECT 1 UNION SELECT 2 LIMIT 1) SELECT * FROM c",
                "WITH RECURSIVE c AS ((SELECT 1 UNION SELECT 2 LIMIT 1)) SELECT * FROM c",
            ),
            (
                "SELECT a FROM s.t TABLESAMPLE SYSTEM (2.5)",
                "SELECT a FROM (SELECT * FROM s.t WHERE random() * 100 < 2.5) AS t",
            ),
        ] {
            let mut query = parse_query(sql).unwrap();
            let written = query.clone();
            resolve(&mut query).unwrap();
            assert_eq!(query, written);
            for _ in 0..2 {
                expand_all(&mut query).unwrap();
                assert_eq!(query.to_string(), expected);
            }
        }
    }
}
