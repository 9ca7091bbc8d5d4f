//! Makes the SQL planner group by exactly what a statement says. No reports are known.
//!
//! DataFusion appends to a `GROUP BY` every column that it believes to depend on the keys. That defeats a `ROLLUP` of
//! such a column, and splits groups where the belief is false (see `logical::dependencies`); a window over a key that it
//! believes unique counts rows instead of peers. [`mark`] adds a marker to each list of keys. No query selects it, so the
//! planner sees no dependencies. [`unmark`] removes it from the plan, with whatever was appended after it.
//!
//! DataFusion also rejects a `HAVING` without aggregates or `GROUP BY`, which in SQL makes one group of all rows.
use std::ops::ControlFlow;

use ancho_core::{
    tree::PlanTree,
    walk::{Walk, walk_expressions},
};
use datafusion::{
    common::{
        ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{
        Expr, GroupingSet, LogicalPlan,
        sqlparser::{
            ast::{self, GroupByExpr, Select, Value, VisitorMut},
            dialect::GenericDialect,
            parser::Parser,
        },
    },
};

const MARKER: &str = "__ancho_end_of_keys";

/// Gives each `HAVING` without a `GROUP BY` an aggregate, in a condition that always holds.
pub fn group_all_rows(statement: &mut impl Walk) {
    let always = || Parser::new(&GenericDialect).try_with_sql("count(*) >= 0")?.parse_expr();
    visit_selects(statement, |select| {
        if let (false, Some(having)) = (is_grouped(select), &mut select.having)
            && let Ok(always) = always()
        {
            let written = std::mem::replace(having, ast::Expr::value(Value::Null));
            let left = Box::new(ast::Expr::Nested(Box::new(written)));
            *having = ast::Expr::BinaryOp { left, op: ast::BinaryOperator::And, right: Box::new(always) };
        }
    });
}

/// A marked copy of a statement, if it needs one: a dependency comes from one `GROUP BY`, and does harm only with
/// another one or with an `unnest`.
pub fn mark<S: Walk + Clone>(statement: &mut S) -> Option<S> {
    let mut grouped = 0;
    visit_selects(statement, |select| grouped += usize::from(is_grouped(select)));
    let find_unnest = |expr: &ast::Expr| match expr {
        ast::Expr::Function(call) if call.name.to_string().eq_ignore_ascii_case("unnest") => ControlFlow::Break(()),
        _ => ControlFlow::Continue(()),
    };
    if grouped == 0 || (grouped == 1 && walk_expressions(&*statement, find_unnest).is_continue()) {
        return None;
    }
    let mut marked = statement.clone();
    visit_selects(&mut marked, |select| {
        let is_set = |key: &ast::Expr| {
            matches!(key, ast::Expr::Rollup(_) | ast::Expr::Cube(_) | ast::Expr::GroupingSets(_) | ast::Expr::Tuple(_))
        };
        if let GroupByExpr::Expressions(keys, _) = &mut select.group_by
            && !keys.iter().all(is_set)
        {
            keys.push(ast::Expr::value(Value::SingleQuotedString(MARKER.to_owned())));
        }
    });
    Some(marked)
}

fn is_grouped(select: &Select) -> bool {
    !matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
}

fn visit_selects(statement: &mut impl Walk, visit: impl FnMut(&mut Select)) {
    struct Selects<F>(F);
    impl<F: FnMut(&mut Select)> VisitorMut for Selects<F> {
        type Break = ();

        fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
            (self.0)(select);
            ControlFlow::Continue(())
        }
    }
    let _: ControlFlow<()> = statement.walk_mut(&mut Selects(visit));
}

/// The plan of a marked statement, grouped by its own keys.
///
/// # Errors
/// The statement selects a column that it does not group by.
pub fn unmark(plan: LogicalPlan) -> Result<LogicalPlan> {
    let unmarked = plan.transform_plans_up(|mut node| {
        if let LogicalPlan::Aggregate(aggregate) = &mut node {
            match aggregate.group_expr.as_mut_slice() {
                [Expr::GroupingSet(GroupingSet::GroupingSets(sets))] => sets.iter_mut().for_each(cut_at_marker),
                _ => cut_at_marker(&mut aggregate.group_expr),
            }
        }
        node.recompute_schema().map(Transformed::yes)
    });
    unmarked.data()
}

fn cut_at_marker(keys: &mut Vec<Expr>) {
    let is_marker = |key: &Expr| key.as_literal().and_then(ScalarValue::try_as_str) == Some(Some(MARKER));
    keys.truncate(keys.iter().rposition(is_marker).unwrap_or(keys.len()));
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_dependent_column_is_grouped_by() {
        let query = "SELECT k, b FROM (SELECT k, count(x) b FROM t WHERE k = 2 GROUP BY k) a GROUP BY k, ROLLUP(b)";
        still_wrong_on_tables(query, &["2|1", "2|NULL"], Rows(&["2|1", "2|1"])).await;
    }

    #[tokio::test]
    async fn canary_having_without_groups() {
        still_wrong_on_tables(
            "SELECT 1 FROM t HAVING starts_with('ab', 'a')",
            &["1"],
            Fails("must appear in the GROUP BY clause"),
        )
        .await;
    }
}
