//! Binds the names in `ORDER BY` when a column and an alias share one. No report is known.
//!
//! A name by itself is the alias; inside an expression it is the input column, if there is one. DataFusion always takes
//! the alias, and cannot sort by `t.a` beside an alias `a` at all. Here such keys are computed in the select list under
//! names of their own, and an outer query sorts by them and leaves them out.
use std::{ops::ControlFlow, sync::Arc};

use ancho_core::{
    dialect::folded,
    walk::{Walk, walk_expressions_mut},
};
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{
        Expr as Planned,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        sqlparser::{
            ast::{
                BinaryOperator, Distinct, Expr, GroupByExpr, Ident, OrderByExpr, OrderByKind, Query, Select,
                SelectItem, SetExpr, TableFactor, VisitorMut,
            },
            dialect::GenericDialect,
            parser::Parser,
        },
    },
};

use crate::workarounds::sort_keys::{COLUMN_OR, contains, function_name, is_volatile};

type IsAggregate<'a> = &'a dyn Fn(&str) -> bool;

/// Rewrites the queries of a statement whose sort keys may be misread. Its session needs [`expr_planner`].
pub fn separate(statement: &mut impl Walk, is_aggregate: IsAggregate<'_>) {
    struct Queries<'a>(IsAggregate<'a>);
    impl VisitorMut for Queries<'_> {
        type Break = ();

        fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
            if query.order_by.is_some() {
                drop_parentheses(&mut query.body);
            }
            if let (SetExpr::Select(select), Some(order)) = (query.body.as_mut(), &mut query.order_by)
                && let OrderByKind::Expressions(keys) = &mut order.kind
                && let Some(outer) = rewrite(select, keys, self.0)
            {
                *query.body = outer;
            }
            ControlFlow::Continue(())
        }
    }
    let _: ControlFlow<()> = statement.walk_mut(&mut Queries(is_aggregate));
}

/// `(SELECT …) ORDER BY …` is the same without the parentheses.
fn drop_parentheses(body: &mut SetExpr) {
    while let SetExpr::Query(inner) = body
        && let Query { with: None, order_by: None, limit_clause: None, fetch: None, pipe_operators, .. } =
            inner.as_ref()
        && pipe_operators.is_empty()
    {
        *body = inner.body.as_ref().clone();
    }
}

/// Plans what [`separate`] writes.
#[must_use]
pub fn expr_planner() -> Arc<dyn ExprPlanner> {
    Arc::new(ColumnOr)
}

#[derive(Debug)]
struct ColumnOr;

impl ExprPlanner for ColumnOr {
    fn plan_binary_op(&self, raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        if !matches!(&raw.op, BinaryOperator::Custom(name) if name == COLUMN_OR) {
            return Ok(PlannerResult::Original(raw));
        }
        let is_input = match &raw.left {
            Planned::Column(column) => schema.qualified_field_with_unqualified_name(&column.name).is_ok(),
            other => !matches!(other, Planned::OuterReferenceColumn(..)),
        };
        Ok(PlannerResult::Planned(if is_input { raw.left } else { raw.right }))
    }
}

/// The query that takes the place of `select`, if one is needed.
fn rewrite(select: &Select, keys: &mut [OrderByExpr], is_aggregate: IsAggregate<'_>) -> Option<SetExpr> {
    let mentions_alias = |key: &Expr| {
        !is_output(key, select) && contains(key, |part| last_name(part).is_some_and(|n| aliased(n, select).is_some()))
    };
    if !keys.iter().any(|key| mentions_alias(&key.expr)) {
        return None;
    }
    // A further column would change the rows of these.
    if matches!(select.distinct, Some(Distinct::Distinct | Distinct::On(_)))
        || matches!(select.group_by, GroupByExpr::All(_))
    {
        keys.iter_mut().filter(|key| mentions_alias(&key.expr)).for_each(|key| name_outputs(&mut key.expr, select));
        return None;
    }
    let mut binder = Binder::new(select, is_aggregate);
    let mut bound = keys.to_vec();
    for key in bound.iter_mut().filter(|key| !is_output(&key.expr, select)) {
        key.expr.walk_mut(&mut binder).continue_value()?;
    }
    if !binder.may_read_input {
        return None;
    }
    let outer = sorting_query(select.clone(), &mut bound)?;
    keys.swap_with_slice(&mut bound);
    Some(outer)
}

fn last_name(expr: &Expr) -> Option<&Ident> {
    match expr {
        Expr::Identifier(name) => Some(name),
        Expr::CompoundIdentifier(names) => names.last(),
        _ => None,
    }
}

fn aliases(select: &Select) -> impl Iterator<Item = (&Ident, &Expr)> {
    select.projection.iter().flat_map(|item| match item {
        SelectItem::ExprWithAlias { expr, alias } => vec![(alias, expr)],
        SelectItem::Wildcard(options) | SelectItem::QualifiedWildcard(_, options) => {
            let replaced = options.opt_replace.iter().flat_map(|replace| &replace.items);
            replaced.map(|item| (&item.column_name, &item.expr)).collect()
        }
        _ => Vec::new(),
    })
}

/// The value that has this alias.
fn aliased<'a>(name: &Ident, select: &'a Select) -> Option<&'a Expr> {
    aliases(select).find(|(alias, _)| folded(alias) == folded(name)).map(|(_, value)| value)
}

/// Whether a key is the name or the position of an output column.
fn is_output(key: &Expr, select: &Select) -> bool {
    match key {
        Expr::Identifier(name) if aliased(name, select).is_some() => true,
        Expr::Identifier(name) => select.projection.iter().any(|item| match item {
            SelectItem::UnnamedExpr(column) => last_name(column).is_some_and(|column| folded(column) == folded(name)),
            _ => false,
        }),
        Expr::Nested(inner) => is_output(inner, select),
        key => matches!(key, Expr::Value(_)),
    }
}

/// Replaces the parts of a key that the select list computes by their aliases.
fn name_outputs(key: &mut Expr, select: &Select) {
    let _: ControlFlow<()> = walk_expressions_mut(key, |part| {
        if !matches!(part, Expr::Identifier(_) | Expr::Value(_))
            && let Some((alias, _)) = aliases(select).find(|(_, value)| *value == part)
        {
            *part = Expr::Identifier(alias.clone());
        }
        ControlFlow::Continue(())
    });
}

/// Writes a key so that it can stand in the select list. It breaks off at an alias whose value cannot be copied.
struct Binder<'a> {
    select: &'a Select,
    is_aggregate: IsAggregate<'a>,
    /// The members of `GROUP BY`, if the query has groups.
    groups: Option<Vec<&'a Expr>>,
    /// For each expression around the visited one, whether its operands are those of ungrouped rows.
    ungrouped: Vec<bool>,
    subqueries: usize,
    /// Whether a name may mean an input column that an alias hides.
    may_read_input: bool,
}

impl<'a> Binder<'a> {
    fn new(select: &'a Select, is_aggregate: IsAggregate<'a>) -> Self {
        let mut binder =
            Self { select, is_aggregate, groups: None, ungrouped: Vec::new(), subqueries: 0, may_read_input: false };
        let mut groups = Vec::new();
        if let GroupByExpr::Expressions(members, _) = &select.group_by {
            for member in members {
                match member {
                    Expr::GroupingSets(sets) | Expr::Rollup(sets) | Expr::Cube(sets) => {
                        groups.extend(sets.iter().flatten());
                    }
                    Expr::Tuple(set) => groups.extend(set),
                    member => groups.push(member),
                }
            }
        }
        let selected = |member: &&Expr| match member {
            Expr::Identifier(name) => aliased(name, select),
            _ => None,
        };
        groups.extend(groups.iter().filter_map(selected).collect::<Vec<_>>());
        // Positions cannot be counted past a `*`. But a column that is selected by itself is a key in any case.
        if groups.iter().any(|member| matches!(member, Expr::Value(_))) {
            groups.extend(values(select).filter(|value| last_name(value).is_some()));
        }
        let aggregates = values(select).any(|value| contains(value, |part| binder.aggregates(part)));
        binder.groups = (aggregates || select.having.is_some() || !groups.is_empty()).then_some(groups);
        binder
    }

    fn aggregates(&self, expr: &Expr) -> bool {
        matches!(expr, Expr::Function(call) if call.over.is_none() && (self.is_aggregate)(&function_name(call)))
    }

    /// Whether the input column of this name, if there is one, has a value here.
    fn sees_input(&self, name: &Ident) -> bool {
        let is_key = |member: &&Expr| last_name(member).is_some_and(|key| folded(key) == folded(name));
        self.ungrouped.contains(&true) || self.groups.as_ref().is_none_or(|groups| groups.iter().any(is_key))
    }
}

fn values(select: &Select) -> impl Iterator<Item = &Expr> {
    select.projection.iter().filter_map(|item| match item {
        SelectItem::ExprWithAlias { expr, .. } | SelectItem::UnnamedExpr(expr) => Some(expr),
        _ => None,
    })
}

/// A second evaluation may give another value, or costs a query.
fn cannot_be_copied(part: &Expr) -> bool {
    match part {
        Expr::Function(call) => is_volatile(part) || function_name(call) == "unnest",
        part => matches!(part, Expr::Subquery(_) | Expr::InSubquery { .. } | Expr::Exists { .. }),
    }
}

impl VisitorMut for Binder<'_> {
    type Break = ();

    fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.subqueries += 1;
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
        self.subqueries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        let expr = &*expr;
        let is_computed = values(self.select).chain(self.groups.iter().flatten().copied()).any(|value| value == expr);
        self.ungrouped.push(is_computed || self.aggregates(expr));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        self.ungrouped.pop();
        let Some((name, value)) = last_name(expr).and_then(|name| Some((name, aliased(name, self.select)?))) else {
            return ControlFlow::Continue(());
        };
        if value == &*expr {
            return ControlFlow::Continue(());
        }
        if matches!(expr, Expr::CompoundIdentifier(_)) {
            self.may_read_input = true;
        } else if self.subqueries > 0 {
            // The subquery's tables could capture a copy of the value, so this is for names that are surely an input's.
            let is_input = contains(value, |part| last_name(part).is_some_and(|read| folded(read) == folded(name)));
            self.may_read_input |= is_input && self.sees_input(name);
        } else {
            if contains(value, cannot_be_copied) {
                return ControlFlow::Break(());
            }
            let value = Expr::Nested(Box::new(value.clone()));
            *expr = if self.sees_input(name) {
                self.may_read_input = true;
                let op = BinaryOperator::Custom(COLUMN_OR.to_owned());
                Expr::Nested(Box::new(Expr::BinaryOp { left: Box::new(expr.clone()), op, right: Box::new(value) }))
            } else {
                value
            };
        }
        ControlFlow::Continue(())
    }
}

fn sorting_query(mut select: Select, keys: &mut [OrderByExpr]) -> Option<SetExpr> {
    let computed: Vec<&mut Expr> =
        keys.iter_mut().map(|key| &mut key.expr).filter(|key| !is_output(key, &select)).collect();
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
    use crate::workarounds::canary::{Fails, Rows, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_sort_key_clashes_with_an_alias() {
        still_wrong_on_tables(
            "SELECT -id AS id FROM u ORDER BY u.id",
            &["-1", "-2", "-3", "-4"],
            Fails("field name id which would be ambiguous"),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_an_alias_hides_a_column_in_an_expression() {
        still_wrong_on_tables(
            "SELECT -id AS id FROM u ORDER BY id + 1",
            &["-1", "-2", "-3", "-4"],
            Rows(&["-4", "-3", "-2", "-1"]),
        )
        .await;
    }
}
