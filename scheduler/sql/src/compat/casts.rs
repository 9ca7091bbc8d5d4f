//! Makes [casts](crate::ast::casts) calls of a function that is named and does nothing more, since DataFusion's planner
//! refuses two columns of one name.
use std::{collections::BTreeSet, ops::ControlFlow};

use ancho_core::walk::{Walk, walk_any_mut};
use ancho_semantics::exact::named_cast;
use datafusion::logical_expr::sqlparser::ast::{Expr, OrderByKind, Query, SetExpr, Value, VisitMut, VisitorMut};

use crate::{
    ast::casts::{ambiguous_casts, casts_of_sort_keys},
    syntax::function,
};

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
