//! Casts that must show in the planner's names.
//!
//! The planner leaves casts out of the names of expressions, and refuses two columns of one name inside of a plan: `sum(a)`
//! beside `sum(CAST(a AS DOUBLE))`, or grouping by `a` and by `CAST(a AS DATE)`. Where expressions of a SELECT differ in casts
//! only, the casts become calls of a function that is named and does nothing more.
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::ControlFlow,
};

use ancho_core::{
    dialect::folded,
    walk::{Walk, walk_any_mut, walk_expressions, walk_expressions_mut},
};
use ancho_semantics::exact::named_cast;
use datafusion::logical_expr::sqlparser::ast::{
    Expr, GroupByExpr, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr, Value, VisitMut, VisitorMut,
};

use crate::syntax::function;

/// Names the casts of a query where it has to be.
pub fn name_casts(query: &mut impl VisitMut) {
    // Nothing breaks off the walk.
    let _: ControlFlow<()> = walk_any_mut(query, &mut NameCasts);
}

struct NameCasts;

impl VisitorMut for NameCasts {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        let SetExpr::Select(select) = query.body.as_mut() else {
            name_in_branches(&mut query.body);
            return ControlFlow::Continue(());
        };
        let mut ambiguous = ambiguous_casts(select);
        if let Some(OrderByKind::Expressions(by)) = query.order_by.as_ref().map(|order| &order.kind) {
            ambiguous.extend(casts_of_sort_keys(select, by));
        }
        if !ambiguous.is_empty() {
            let _: ControlFlow<()> = select.walk_mut(&mut Rename(&ambiguous));
            if let Some(order) = &mut query.order_by
                && let OrderByKind::Expressions(by) = &mut order.kind
            {
                let _: ControlFlow<()> = by.walk_mut(&mut Rename(&ambiguous));
            }
        }
        ControlFlow::Continue(())
    }
}

/// The branches of a set operation are no queries of their own, unless they stand in parentheses.
fn name_in_branches(body: &mut SetExpr) {
    let mut open = vec![body];
    while let Some(branch) = open.pop() {
        match branch {
            SetExpr::SetOperation { left, right, .. } => open.extend([left.as_mut(), right.as_mut()]),
            SetExpr::Select(select) => {
                let ambiguous = ambiguous_casts(select);
                if !ambiguous.is_empty() {
                    let _: ControlFlow<()> = select.walk_mut(&mut Rename(&ambiguous));
                }
            }
            _ => {}
        }
    }
}

/// The casts in groups and calls of a SELECT that others differ from in casts only.
pub(crate) fn ambiguous_casts(select: &Select) -> BTreeSet<String> {
    let mut compared = Compared::default();
    if let GroupByExpr::Expressions(groups, _) = &select.group_by {
        groups.iter().for_each(|group| compared.add_group(group, &select.projection));
    }
    for item in &select.projection {
        if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
            let _: ControlFlow<()> = expr.clone().walk_mut(&mut compared);
        }
    }
    if let Some(having) = &select.having {
        let _: ControlFlow<()> = having.clone().walk_mut(&mut compared);
    }
    let several = compared.0.into_values().filter(|written| written.len() > 1);
    several.flat_map(|written| written.into_values().flatten()).collect()
}

/// The casts in columns without an alias that would be named like a part of a sort key.
pub(crate) fn casts_of_sort_keys(select: &Select, by: &[OrderByExpr]) -> Vec<String> {
    let mut parts = Vec::new();
    for key in by {
        let _: ControlFlow<()> = walk_expressions(&key.expr, |part| {
            parts.push(part.clone());
            ControlFlow::Continue(())
        });
    }
    let unnamed = select.projection.iter().filter_map(|item| match item {
        SelectItem::UnnamedExpr(expr) => Some(expr),
        _ => None,
    });
    let clashing = unnamed.filter_map(|expr| {
        let (name, casts) = planned_name(expr);
        let clashes =
            !casts.is_empty() && !parts.contains(expr) && parts.iter().any(|part| planned_name(part).0 == name);
        clashes.then_some(casts)
    });
    clashing.flatten().collect()
}

/// An expression without casts and table names, and its casts.
fn planned_name(expr: &Expr) -> (String, Vec<String>) {
    let (mut plain, mut casts) = (expr.clone(), Casts::default());
    let _: ControlFlow<()> = plain.walk_mut(&mut casts);
    let _: ControlFlow<()> = walk_expressions_mut(&mut plain, |part| {
        if let Expr::CompoundIdentifier(names) = part
            && let Some(column) = names.pop()
        {
            *part = Expr::Identifier(column);
        }
        ControlFlow::Continue(())
    });
    (plain.to_string().to_lowercase(), casts.0)
}

/// For each expression without its casts: as it is written, with its casts.
#[derive(Default)]
struct Compared(BTreeMap<String, BTreeMap<String, Vec<String>>>);

impl Compared {
    /// What is grouped by, which may stand in the SELECT list and here by its position or alias only.
    fn add_group(&mut self, group: &Expr, items: &[SelectItem]) {
        match group {
            Expr::Rollup(sets) | Expr::Cube(sets) | Expr::GroupingSets(sets) => {
                sets.iter().flatten().for_each(|group| self.add_group(group, items));
                return;
            }
            Expr::Nested(group) => return self.add_group(group, items),
            Expr::Tuple(groups) => return groups.iter().for_each(|group| self.add_group(group, items)),
            _ => self.add(group),
        }
        let position = match group {
            Expr::Value(value) => value.to_string().parse::<usize>().ok(),
            _ => None,
        };
        if let Some(SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) =
            position.and_then(|position| items.get(position.checked_sub(1)?))
        {
            self.add(expr);
        }
        let Expr::Identifier(name) = group else { return };
        for item in items {
            if let SelectItem::ExprWithAlias { expr, alias } = item
                && folded(alias) == folded(name)
            {
                self.add(expr);
            }
        }
    }

    fn add(&mut self, expr: &Expr) {
        let mut plain = expr.clone();
        let mut casts = Casts::default();
        let _: ControlFlow<()> = plain.walk_mut(&mut casts);
        self.0.entry(plain.to_string()).or_default().insert(expr.to_string(), casts.0);
    }
}

impl VisitorMut for Compared {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if let Expr::Function(_) = expr {
            self.add(expr);
        }
        ControlFlow::Continue(())
    }
}

/// Takes casts away, and remembers them.
#[derive(Default)]
struct Casts(Vec<String>);

impl VisitorMut for Casts {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        while let Expr::Cast { expr: inner, .. } | Expr::Nested(inner) = expr {
            let inner = inner.as_ref().clone();
            if let Expr::Cast { .. } = expr {
                self.0.push(expr.to_string());
            }
            *expr = inner;
        }
        ControlFlow::Continue(())
    }
}

/// Names these casts.
struct Rename<'a>(&'a BTreeSet<String>);

impl VisitorMut for Rename<'_> {
    type Break = ();

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let Expr::Cast { data_type, .. } = &*expr else { return ControlFlow::Continue(()) };
        if self.0.contains(&expr.to_string()) {
            let name = Expr::value(Value::SingleQuotedString(data_type.to_string()));
            *expr = function(named_cast::NAME, vec![expr.clone(), name]);
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_query;

    fn named(sql: &str) -> String {
        let mut query = parse_query(sql).unwrap();
        name_casts(&mut query);
        query.to_string()
    }

    #[test]
    fn casts_are_named_where_nothing_else_differs() {
        for (sql, expected) in [
            ("SELECT sum(a), sum(CAST(b AS INT)) FROM t", "SELECT sum(a), sum(CAST(b AS INT)) FROM t"),
            (
                "SELECT sum(a), sum(CAST(a AS INT)) FROM t ORDER BY sum(CAST(a AS INT))",
                "SELECT sum(a), sum(ancho_cast(CAST(a AS INT), 'INT')) FROM t ORDER BY sum(ancho_cast(CAST(a AS INT), 'INT'))",
            ),
            (
                "SELECT max(a::INT) - max(a::DATE) FROM t",
                "SELECT max(ancho_cast(a::INT, 'INT')) - max(ancho_cast(a::DATE, 'DATE')) FROM t",
            ),
            (
                "SELECT a::DATE, count(*) FROM t GROUP BY a, a::DATE HAVING a::DATE > b",
                "SELECT ancho_cast(a::DATE, 'DATE'), count(*) FROM t GROUP BY a, ancho_cast(a::DATE, 'DATE') HAVING \
                 ancho_cast(a::DATE, 'DATE') > b",
            ),
            ("SELECT a, a::INT FROM t", "SELECT a, a::INT FROM t"),
            (
                "SELECT a::INT AS x, a::DATE FROM t GROUP BY x, 2",
                "SELECT ancho_cast(a::INT, 'INT') AS x, ancho_cast(a::DATE, 'DATE') FROM t GROUP BY x, 2",
            ),
            (
                "SELECT count(*) FROM t GROUP BY ROLLUP (a::INT, (a::DATE, b))",
                "SELECT count(*) FROM t GROUP BY ROLLUP (ancho_cast(a::INT, 'INT'), (ancho_cast(a::DATE, 'DATE'), b))",
            ),
        ] {
            assert_eq!(named(sql), expected);
        }
    }
}
