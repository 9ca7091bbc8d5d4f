//! The steps of one `SELECT`. All clauses are bound to the input first; each step then replaces what it computes by columns.
use std::{cell::RefCell, collections::HashSet, mem::take, sync::Arc};

use ancho_core::{dialect::folded, error::Error, tree::Tree};
use datafusion::{
    common::tree_node::{Transformed, TreeNodeRecursion},
    logical_expr::{
        Expr, Filter, LogicalPlan,
        sqlparser::{
            ast::{self, Distinct, GroupByExpr, SelectItem, Spanned},
            keywords::Keyword,
            tokenizer::{Span, Token},
        },
    },
};

use super::{
    Binder,
    error::{At, Result, unsupported},
    expr::{Bound, has, is_aggregate, is_unnest, is_window, misplaced_window},
    group::{Grouping, computed_keys},
    items::Item,
    join::has_outer_join,
    order::Key,
    query::{Ordering, Role},
    scope::{Outputs, Relation, Scope},
};
use crate::{
    ast::{casts, named_windows, short_clauses},
    dialect::{comparisons::without_text_casts, refusals},
    syntax::{contains, is_subquery},
};

/// The clauses after `FROM`.
pub(super) struct Clauses<'a> {
    pub(super) items: &'a [SelectItem],
    pub(super) filter: Option<&'a ast::Expr>,
    pub(super) group_by: Option<&'a GroupByExpr>,
    pub(super) having: Option<&'a ast::Expr>,
    pub(super) qualify: Option<&'a ast::Expr>,
    pub(super) distinct: Option<&'a Distinct>,
    pub(super) windows: Option<&'a named_windows::Windows>,
    pub(super) ordering: Ordering<'a>,
    pub(super) role: Role<'a>,
    /// See [`Scope::change`].
    pub(super) change: Option<&'a str>,
    pub(super) has_outer_join: bool,
    /// Columns are named as in the dialect `ancho`, whatever the dialect.
    pub(super) has_planned_names: bool,
}

impl<'a> Clauses<'a> {
    pub(super) fn of(items: &'a [SelectItem]) -> Self {
        Self {
            items,
            filter: None,
            group_by: None,
            having: None,
            qualify: None,
            distinct: None,
            windows: None,
            ordering: Ordering::default(),
            role: Role::Inner,
            change: None,
            has_outer_join: false,
            has_planned_names: false,
        }
    }
}

/// What is computed after `WHERE`.
pub(super) struct Selected {
    pub(super) items: Vec<Item>,
    pub(super) having: Option<Bound>,
    pub(super) qualify: Option<Bound>,
    pub(super) distinct_on: Vec<Key>,
    pub(super) order: Vec<Key>,
}

impl Selected {
    pub(super) fn values(&mut self) -> impl Iterator<Item = (&mut Expr, Span)> {
        let keys = self.order.iter_mut().chain(&mut self.distinct_on).map(|key| (&mut key.sort.expr, key.span));
        let conditions = self.having.iter_mut().chain(&mut self.qualify).map(|own| (&mut own.expr, own.span));
        self.items.iter_mut().map(|item| (&mut item.expr, item.span)).chain(conditions).chain(keys)
    }

    pub(super) fn exprs(&mut self) -> Vec<&mut Expr> {
        self.values().map(|(expr, _)| expr).collect()
    }
}

/// The different parts that are wanted and have no such part inside, in order.
pub(super) fn innermost(exprs: &[&mut Expr], is_wanted: fn(&Expr) -> bool) -> Result<Vec<Expr>> {
    let mut found = Vec::new();
    for expr in exprs {
        expr.apply(|part| {
            let has_inner = || has(part, |inner| !std::ptr::eq(inner, part) && is_wanted(inner));
            if !is_wanted(part) || has_inner() {
                return Ok(TreeNodeRecursion::Continue);
            }
            if !found.contains(part) {
                found.push(part.clone());
            }
            Ok(TreeNodeRecursion::Jump)
        })?;
    }
    Ok(found)
}

/// Replaces the largest parts that have been computed by their columns. A literal inside of an expression stays one.
pub(super) fn rebase(expr: &mut Expr, computed: &[(Expr, Expr)]) -> Result<()> {
    let mut is_root = true;
    let rebased = take(expr).transform_down(|part| {
        let may_be = take(&mut is_root) || !matches!(part, Expr::Literal(..));
        Ok(match computed.iter().find(|(value, _)| may_be && *value == part) {
            Some((_, column)) => Transformed::new(column.clone(), true, TreeNodeRecursion::Jump),
            None => Transformed::no(part),
        })
    });
    *expr = rebased?.data;
    Ok(())
}

pub(super) fn filtered(input: LogicalPlan, condition: Expr) -> Result<LogicalPlan> {
    Ok(LogicalPlan::Filter(Filter::try_new(condition, Arc::new(input))?))
}

/// The select that the scheduler makes of an `UPDATE` or a `MERGE` has that keyword in place of `SELECT`.
fn change_of(select: &ast::Select) -> Option<&str> {
    match &select.select_token.0.token {
        Token::Word(word) if matches!(word.keyword, Keyword::UPDATE | Keyword::MERGE) => Some(word.value.as_str()),
        _ => None,
    }
}

fn has_table_without_alias(from: &ast::TableWithJoins) -> bool {
    let mut tables = std::iter::once(&from.relation).chain(from.joins.iter().map(|join| &join.relation));
    tables.any(|table| match table {
        ast::TableFactor::NestedJoin { table_with_joins, .. } => has_table_without_alias(table_with_joins),
        other => matches!(other, ast::TableFactor::Derived { alias: None, .. }),
    })
}

impl Binder<'_> {
    pub(super) fn select(
        &mut self,
        select: &ast::Select,
        ordering: &Ordering<'_>,
        role: Role<'_>,
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        if let Some(standard) = short_clauses::of_select(select) {
            return self.select(&standard, ordering, role, outer);
        }
        if !select.cluster_by.is_empty() || !select.sort_by.is_empty() || !select.lateral_views.is_empty() {
            return unsupported("CLUSTER BY, SORT BY or LATERAL VIEW");
        }
        let mut names = HashSet::new();
        if let Some(twice) = select.named_window.iter().find(|window| !names.insert(folded(&window.0))) {
            return Err(Error::invalid(format!("window {} is defined twice", twice.0))).at(|| twice.0.span);
        }
        if self.is_postgresql() {
            refusals::check_grouping_sets(select)?;
        }
        let has_outer_join = select.from.iter().any(has_outer_join);
        let whole_rows = if has_outer_join { self.row_names(select, ordering.keys) } else { HashSet::new() };
        let outer_rows = std::mem::replace(&mut self.whole_rows, whole_rows);
        let has_subqueries = select.from.iter().any(has_table_without_alias)
            && (contains(select, is_subquery) || ordering.keys.iter().any(|key| contains(&key.expr, is_subquery)));
        let outer_subqueries = std::mem::replace(&mut self.has_subqueries, has_subqueries);
        let (rows, windows) = (self.from(&select.from, outer)?, named_windows::defined(select)?);
        (self.whole_rows, self.has_subqueries) = (outer_rows, outer_subqueries);
        let is_planned = |item: &SelectItem| matches!(item, SelectItem::UnnamedExpr(own) if contains(own, |part| matches!(part, ast::Expr::Cast { .. })));
        let outer_casts = take(&mut self.naming.casts);
        if !self.is_postgresql() && select.projection.iter().any(is_planned) {
            self.naming.casts = casts::ambiguous_casts(select);
            self.naming.casts.extend(casts::casts_of_sort_keys(select, ordering.keys));
        }
        let clauses = Clauses {
            filter: select.selection.as_ref(),
            group_by: Some(&select.group_by),
            having: select.having.as_ref(),
            qualify: select.qualify.as_ref(),
            distinct: select.distinct.as_ref(),
            windows: Some(&windows),
            ordering: ordering.clone(),
            role,
            change: change_of(select),
            has_outer_join,
            ..Clauses::of(&select.projection)
        };
        let rows = self.select_from(rows, &clauses, outer);
        self.naming.casts = outer_casts;
        rows
    }

    pub(super) fn select_from(
        &mut self,
        rows: Relation,
        clauses: &Clauses<'_>,
        outer: Option<&Scope<'_>>,
    ) -> Result<Relation> {
        let (schema, aggregates, keys) = (rows.schema()?, RefCell::default(), computed_keys(clauses.group_by));
        let Relation { mut plan, columns } = rows;
        let scope = Scope {
            aggregates: clauses.change.is_none().then_some(&aggregates),
            change: clauses.change,
            windows: clauses.windows,
            keys: &keys,
            has_outer_join: clauses.has_outer_join,
            ..Scope::new(&columns, &schema, outer)
        };
        self.groupings +=
            usize::from(clauses.group_by.is_some_and(|by| *by != GroupByExpr::Expressions(vec![], vec![])));
        let mut items = self.items(clauses, &scope)?;
        let scope = Scope { outputs: &items, ..scope };
        if let Some(condition) = clauses.filter {
            let bound = self.row_condition(condition, &Scope { aggregates: None, ..scope })?;
            plan = filtered(plan, bound).at(|| condition.span())?;
        }
        let scope = Scope { precedence: Outputs::AfterInput, ..scope };
        let mut grouping = self.grouping(clauses.group_by, &Scope { aggregates: None, ..scope })?;
        grouping.is_present |= clauses.having.is_some() || items.iter().any(|item| has(&item.expr, is_aggregate));
        let having =
            clauses.having.map(|condition| self.over_groups(condition, true, &grouping, &scope)).transpose()?;
        if let Some(having) = having.as_ref().filter(|having| has(&having.expr, is_window)) {
            return misplaced_window("HAVING").at(|| having.span);
        }
        let qualify =
            clauses.qualify.map(|condition| self.over_groups(condition, true, &grouping, &scope)).transpose()?;
        let (distinct_on, order) = self.keys(clauses, &grouping, &scope)?;
        self.name_items(&mut items, &order, &grouping, clauses);
        let mut selected = Selected { items, having, qualify, distinct_on, order };
        plan = self.aggregate(plan, grouping, aggregates.take(), &columns, &mut selected)?;
        if let Some(having) = selected.having.take() {
            plan = filtered(plan, having.expr).at(|| having.span)?;
        }
        plan = self.windows(plan, &mut selected)?;
        if let Some(qualify) = selected.qualify.as_ref().filter(|own| has(&own.expr, is_unnest)) {
            return unsupported("a function that returns rows in QUALIFY").at(|| qualify.span);
        }
        if let Some(qualify) = selected.qualify.take() {
            plan = filtered(plan, qualify.expr).at(|| qualify.span)?;
        }
        plan = self.distinct_before_lists(plan, &mut selected)?;
        plan = self.unnest(plan, selected.exprs())?;
        self.output(plan, selected, clauses)
    }

    /// `WHERE`.
    pub(super) fn row_condition(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let condition = self.unnamed(|binder| binder.filter(written, false, scope))?;
        // First, since a cast decides how a `VARCHAR` compares with a `CHAR(n)`.
        let condition = self.finish(condition, written, scope)?.of_row("WHERE")?;
        Ok(if self.is_postgresql() { without_text_casts(condition, scope.schema)? } else { condition })
    }

    /// `HAVING`, `QUALIFY` or a sort key. A name is the input's column, unless the groups have no value for that.
    pub(super) fn over_groups(
        &mut self,
        written: &ast::Expr,
        is_filter: bool,
        grouping: &Grouping,
        scope: &Scope<'_>,
    ) -> Result<Bound> {
        let mut bind = |scope: &Scope<'_>| {
            if !is_filter {
                return self.bind(written, scope);
            }
            let value = self.unnamed(|binder| binder.filter(written, false, scope))?;
            self.finish(value, written, scope)
        };
        let bound = bind(scope)?;
        let is_alias = |part: &ast::Expr| matches!(part, ast::Expr::Identifier(name) if scope.outputs.iter().any(|own| own.is_aliased() && own.name == folded(name)));
        if grouping.is_present && contains(written, is_alias) && !grouping.has_value(&bound.expr)? {
            return bind(&Scope { precedence: Outputs::BeforeInput, ..*scope });
        }
        Ok(bound)
    }
}
