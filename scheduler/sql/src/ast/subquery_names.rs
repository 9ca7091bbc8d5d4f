//! Numbers subqueries in the planner's names, as [`casts`](super::casts) does for casts.
//!
//! DataFusion names `x IN (…)` just `IN`, and a scalar subquery after its column. It refuses aggregates, windows and group
//! keys that differ in nothing else, and gives such calls of `unnest` the same values. There, the type of a literal such as
//! `DATE '…'` is lost too.
use std::{collections::BTreeSet, mem, ops::ControlFlow};

use ancho_core::{
    dialect::folded,
    error::Result,
    walk::{Walk, walk_expressions},
};
use ancho_semantics::exact::named_cast;
use datafusion::logical_expr::{
    self, LogicalPlan, Projection,
    sqlparser::ast::{Expr, OrderByKind, Query, Select, SelectItem, SetExpr, Statement, Value, VisitorMut},
};

use crate::syntax::function;

/// Whether there are several subqueries in expressions.
pub(crate) fn may_clash(statement: &Statement) -> bool {
    has_several(statement, is_subquery)
}

fn has_several(statement: &Statement, is_counted: fn(&Expr) -> bool) -> bool {
    let mut count = 0;
    let second = walk_expressions(statement, |part| {
        count += usize::from(is_counted(part));
        if count > 1 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    });
    second.is_break()
}

/// For a statement that could not be planned.
pub(crate) fn number_all(statement: &mut Statement) {
    let _ = statement.walk_mut(&mut Selects(|select| texts(select, is_subquery)));
}

/// A numbered copy, if calls of `unnest` may clash. They raise no error.
pub(crate) fn with_numbered_unnests(statement: &Statement) -> Option<Box<Statement>> {
    let mut copy = has_several(statement, is_unnest).then(|| Box::new(statement.clone()))?;
    let _ = copy.as_mut().walk_mut(&mut Selects(unnested));
    (*copy != *statement).then_some(copy)
}

/// Takes the numbers out of the result's names.
pub(crate) fn named_like(plan: LogicalPlan, written: &LogicalPlan) -> Result<LogicalPlan> {
    let (columns, names) = (plan.schema().columns(), written.schema().columns());
    if columns == names {
        return Ok(plan);
    }
    let columns = columns.into_iter().map(logical_expr::Expr::Column).zip(names);
    let renamed = columns.map(|(column, like)| column.alias_qualified(like.relation, like.name)).collect();
    Ok(LogicalPlan::Projection(Projection::try_new(renamed, plan.into())?))
}

fn has_partial_name(expr: &Expr) -> bool {
    is_subquery(expr) || matches!(expr, Expr::TypedString(_))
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

fn texts(node: &impl Walk, is_wanted: fn(&Expr) -> bool) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    let _: ControlFlow<()> = walk_expressions(node, |part| {
        found.extend(is_wanted(part).then(|| part.to_string()));
        ControlFlow::Continue(())
    });
    found
}

/// The subqueries and typed literals in calls of `unnest`, if there are several calls.
fn unnested(select: &Select) -> BTreeSet<String> {
    let mut calls = Vec::new();
    for item in &select.projection {
        let (SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) = item else { continue };
        let _: ControlFlow<()> = walk_expressions(expr, |part| {
            calls.extend(is_unnest(part).then(|| texts(part, has_partial_name)));
            ControlFlow::Continue(())
        });
    }
    if calls.len() < 2 {
        return BTreeSet::new();
    }
    calls.into_iter().flatten().collect()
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
        self.depth += usize::from(has_partial_name(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        if !has_partial_name(expr) {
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
    use datafusion::prelude::SessionContext;

    #[tokio::test]
    async fn canary_aggregates_over_different_subqueries_have_one_name() {
        let sql = "SELECT count(k IN (SELECT 1)) AS a, count(k IN (SELECT 2)) AS b FROM (VALUES (1)) AS t(k)";
        let error = SessionContext::new().sql(sql).await.map(drop).expect_err("remove `number_all`").to_string();
        assert!(error.contains("duplicate"), "{error}");
    }

    #[tokio::test]
    async fn canary_different_unnests_get_the_same_values() {
        for (one, other) in [("(SELECT 1 AS k)", "(SELECT 2 AS k)"), ("DATE '2024-01-01'", "TIMESTAMP '2024-01-01'")] {
            let sql = format!("SELECT unnest([{one}]) AS a, unnest([{other}]) AS b");
            let rows = SessionContext::new().sql(&sql).await.unwrap().collect().await.unwrap();
            assert_eq!(rows[0].column(0), rows[0].column(1), "remove the workaround for {sql}");
        }
    }
}
