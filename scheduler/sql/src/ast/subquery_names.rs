//! Numbers subqueries in the planner's names, as [`casts`](super::casts) does for casts.
//!
//! DataFusion names `x IN (…)` just `IN`, and a scalar subquery after its column. It refuses aggregates, windows and group
//! keys that differ in nothing else, and gives such calls of `unnest` the same values. A number also shows in the name
//! of a result column, so it is added only where needed.
use std::{collections::BTreeSet, mem, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    walk::{Walk, walk_expressions},
};
use ancho_semantics::exact::named_cast;
use datafusion::logical_expr::sqlparser::ast::{
    Expr, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, Value, VisitorMut,
};

use crate::syntax::function;

/// Whether there are several subqueries in expressions.
pub(crate) fn may_clash(statement: &Statement) -> bool {
    let mut count = 0;
    let second = walk_expressions(statement, |part| {
        count += usize::from(is_subquery(part));
        if count > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    second.is_break()
}

/// For a statement that could not be planned.
pub(crate) fn number_all(statement: &mut Statement) {
    let _ = statement.walk_mut(&mut Selects(subqueries));
}

/// For every statement, since these clashes raise no error.
pub(crate) fn number_unnested(statement: &mut Statement) {
    let _ = statement.walk_mut(&mut Selects(unnested));
}

fn is_subquery(expr: &Expr) -> bool {
    match expr {
        Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } => matches!(**right, Expr::Subquery(_)),
        other => matches!(other, Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. }),
    }
}

fn is_unnest(expr: &Expr) -> bool {
    let Expr::Function(call) = expr else { return false };
    call.name.0.last().and_then(|part| part.as_ident()).is_some_and(|name| folded(name) == "unnest")
}

fn subqueries(node: &impl Walk) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let _: ControlFlow<()> = walk_expressions(node, |part| {
        found.extend(is_subquery(part).then(|| part.to_string()));
        ControlFlow::Continue(())
    });
    found
}

/// The subqueries in calls of `unnest`, if there are several calls. A column without an alias keeps its name if it is
/// just a call, or if only one call has subqueries.
fn unnested(select: &Select) -> BTreeSet<String> {
    let mut calls = Vec::new();
    for item in &select.projection {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { continue };
        let _: ControlFlow<()> = walk_expressions(expr, |part| {
            calls.extend(is_unnest(part).then(|| (item, subqueries(part))));
            ControlFlow::Continue(())
        });
    }
    if calls.len() < 2 {
        return BTreeSet::new();
    }
    calls.retain(|(_, found)| !found.is_empty());
    let is_alone = calls.len() == 1;
    calls.retain(|(item, _)| !matches!(item, SelectItem::UnnamedExpr(expr) if is_alone || is_unnest(expr)));
    calls.into_iter().flat_map(|(_, found)| found).collect()
}

/// Numbers the chosen subqueries of each `SELECT`, and their copies in its `ORDER BY`.
struct Selects(fn(&Select) -> BTreeSet<String>);

impl VisitorMut for Selects {
    type Break = ();

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if let SetExpr::Select(select) = query.body.as_ref()
            && let Some(OrderByKind::Expressions(keys)) = query.order_by.as_mut().map(|order| &mut order.kind)
        {
            keys.walk_mut(&mut Numbering { chosen: self.0(select), depth: 0 })?;
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let chosen = self.0(select);
        if !chosen.is_empty() {
            // Conditions have no names, and must stay recognizable as joins.
            let conditions = (mem::take(&mut select.from), select.selection.take());
            select.walk_mut(&mut Numbering { chosen, depth: 0 })?;
            (select.from, select.selection) = conditions;
        }
        ControlFlow::Continue(())
    }
}

struct Numbering {
    chosen: BTreeSet<String>,
    /// Of subqueries around the current expression. Inner ones belong to other `SELECT`s.
    depth: usize,
}

impl VisitorMut for Numbering {
    type Break = ();

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.depth += usize::from(is_subquery(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if !is_subquery(expr) {
            return ControlFlow::Continue(());
        }
        self.depth -= 1;
        let text = (self.depth == 0).then(|| expr.to_string());
        if let Some(number) = self.chosen.iter().position(|chosen| Some(chosen) == text.as_ref()) {
            let name = Expr::value(Value::SingleQuotedString(format!("subquery {number}")));
            *expr = function(named_cast::NAME, vec![expr.clone(), name]);
        }
        ControlFlow::Continue(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse::parse_query;

    #[test]
    fn a_single_subquery_is_numbered_only_under_an_alias() {
        for (alias, is_numbered) in [("", false), ("AS a", true)] {
            let query = parse_query(&format!("SELECT unnest([(SELECT 1)]) + unnest([2]) {alias}")).unwrap();
            let mut statement = Statement::Query(query);
            number_unnested(&mut statement);
            assert_eq!(statement.to_string().contains(named_cast::NAME), is_numbered);
        }
    }
}
