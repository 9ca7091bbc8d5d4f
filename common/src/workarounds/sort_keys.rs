//! Lets a query sort by `t.a` while another of its columns has the alias `a`. No report is known.
//!
//! DataFusion adds the sort key to the select list, where the two names clash. Here the keys are computed under names of
//! their own, and an outer query sorts by them and leaves them out.
use std::ops::ControlFlow;

use datafusion::logical_expr::sqlparser::{
    ast::{
        Expr, Ident, OrderByExpr, OrderByKind, Query, Select, SelectItem, SetExpr, TableFactor, VisitMut, VisitorMut,
        visit_expressions,
    },
    dialect::GenericDialect,
    parser::Parser,
};

/// Rewrites the queries of a statement that have such a clash.
pub fn separate(statement: &mut impl VisitMut) {
    struct Queries;
    impl VisitorMut for Queries {
        type Break = ();

        fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
            if let (SetExpr::Select(select), Some(order)) = (query.body.as_mut(), &mut query.order_by)
                && let OrderByKind::Expressions(keys) = &mut order.kind
                && select.distinct.is_none()
                && keys.iter().any(|key| clashes(&key.expr, select))
                && let Some(outer) = sorting_query(select.as_ref().clone(), keys)
            {
                *query.body = outer;
            }
            ControlFlow::Continue(())
        }
    }
    let _: ControlFlow<()> = statement.visit(&mut Queries);
}

fn clashes(key: &Expr, select: &Select) -> bool {
    let find = |part: &Expr| match part {
        Expr::CompoundIdentifier(names)
            if names.last().and_then(|name| aliased(name, select)).is_some_and(|value| value != part) =>
        {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    };
    visit_expressions(key, find).is_break()
}

/// The value that has this alias.
fn aliased<'a>(name: &Ident, select: &'a Select) -> Option<&'a Expr> {
    select.projection.iter().find_map(|item| match item {
        SelectItem::ExprWithAlias { expr, alias } if alias.value.eq_ignore_ascii_case(&name.value) => Some(expr),
        _ => None,
    })
}

fn sorting_query(mut select: Select, keys: &mut [OrderByExpr]) -> Option<SetExpr> {
    let is_output = |key: &Expr| match key {
        Expr::Identifier(name) => aliased(name, &select).is_some(),
        key => matches!(key, Expr::Value(_)),
    };
    let computed: Vec<&mut Expr> = keys.iter_mut().map(|key| &mut key.expr).filter(|key| !is_output(key)).collect();
    let names: Vec<String> = (0..computed.len()).map(|number| format!("__ancho_sort_{number}")).collect();
    let template = format!("SELECT * EXCEPT ({}) FROM (SELECT 1)", names.join(", "));
    let mut outer = *Parser::new(&GenericDialect).try_with_sql(&template).ok()?.parse_query().ok()?.body;
    let SetExpr::Select(wrapper) = &mut outer else { return None };
    let TableFactor::Derived { subquery, .. } = &mut wrapper.from.first_mut()?.relation else { return None };
    for (key, name) in computed.into_iter().zip(names) {
        let expr = std::mem::replace(key, Expr::Identifier(Ident::new(&name)));
        select.projection.push(SelectItem::ExprWithAlias { expr, alias: Ident::new(name) });
    }
    *subquery.body = SetExpr::Select(Box::new(select));
    Some(outer)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::still_wrong_on_tables;

    #[tokio::test]
    async fn canary_sort_key_clashes_with_an_alias() {
        still_wrong_on_tables("SELECT -id AS id FROM u ORDER BY u.id", &["-1", "-2", "-3", "-4"]).await;
    }
}
