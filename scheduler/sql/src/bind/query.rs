//! A query: its body, its limit, and the steps of a pipe.
use std::mem::take;

use ancho_core::{
    dialect::{folded, quoted},
    error::{Condition, Error},
    limits::watch::checkpoint,
};
use arrow::datatypes::{DataType, FieldRef};
use datafusion::{
    common::DFSchema,
    logical_expr::{
        Expr, LogicalPlanBuilder, lit,
        sqlparser::ast::{self, LimitClause, PipeOperator, SelectItem, SetExpr, SetOperator, Spanned, TopQuantity},
    },
};

use super::{
    Binder,
    error::{At, Result, invalid, unsupported},
    expr::with_stack,
    scope::{Relation, Scope},
    select::Clauses,
};
use crate::{
    dialect::{assigned, numbers::type_of},
    limits::size::check_columns,
};

/// What a query's columns are for.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Role<'a> {
    Result,
    Inner,
    /// The first term of a recursion.
    Start,
    /// The rows for these columns of a table.
    Rows(&'a [FieldRef]),
}

/// `ORDER BY`, and how many rows are wanted.
#[derive(Debug, Clone, Default)]
pub(super) struct Ordering<'a> {
    pub(super) keys: &'a [ast::OrderByExpr],
    pub(super) skip: Option<Expr>,
    pub(super) fetch: Option<Expr>,
    pub(super) with_ties: bool,
}

impl Binder<'_> {
    pub(super) fn query(&mut self, query: &ast::Query, role: Role<'_>, outer: Option<&Scope<'_>>) -> Result<Relation> {
        checkpoint()?;
        let (ctes, naming) = (self.ctes.len(), take(&mut self.naming));
        let is_operand = take(&mut self.is_operand);
        let rows = with_stack(|| self.query_in_scope(query, role, outer)).at(|| query.span());
        self.is_operand = is_operand;
        self.ctes.truncate(ctes);
        let is_as_written = self.naming.is_as_written || naming.is_as_written;
        self.naming = naming;
        self.naming.is_as_written = is_as_written;
        rows.and_then(|rows| self.seek_in_plan(&rows.plan, || query.span()).map(|()| rows))
    }

    fn query_in_scope(&mut self, query: &ast::Query, role: Role<'_>, outer: Option<&Scope<'_>>) -> Result<Relation> {
        if query.settings.is_some() {
            return invalid(Condition::Syntax, "SEARCH and CYCLE need a recursive WITH query");
        }
        if let Some(with) = &query.with {
            self.define(with, outer)?;
        }
        let mut body = query.body.as_ref();
        // `(SELECT …) ORDER BY …` is the same without the parentheses.
        while let SetExpr::Query(inner) = body
            && let ast::Query {
                with: None,
                order_by: None,
                limit_clause: None,
                fetch: None,
                settings: None,
                pipe_operators,
                ..
            } = &**inner
            && pipe_operators.is_empty()
            && inner.body.as_select().is_none_or(|select| select.top.is_none())
        {
            body = &inner.body;
        }
        let ordering = self.ordering(query, body.as_select().and_then(|select| select.top.as_ref()), outer)?;
        let keeps_types =
            query.pipe_operators.is_empty() && (ordering.keys.is_empty() || !matches!(role, Role::Rows(_)));
        let role = if keeps_types || role == Role::Result { role } else { Role::Inner };
        let mut rows = match body {
            SetExpr::Select(select) => self.select(select, &ordering, role, outer)?,
            other => {
                let mut rows = self.body(other, role, outer)?;
                if !matches!((role, other), (Role::Rows(_), SetExpr::Values(_) | SetExpr::Query(_))) {
                    rows = self.with_common_types(rows, other)?;
                }
                self.sorted(rows, &ordering, outer)?
            }
        };
        rows = limited(rows, ordering)?;
        for step in &query.pipe_operators {
            rows = self.pipe(rows, step, outer)?;
            check_columns(&rows.plan)?;
        }
        Ok(rows)
    }

    pub(super) fn body(&mut self, body: &SetExpr, role: Role<'_>, outer: Option<&Scope<'_>>) -> Result<Relation> {
        match body {
            SetExpr::Select(select) if select.top.is_some() => {
                unsupported("TOP in a set operation without parentheses")
            }
            SetExpr::Select(select) => self.select(select, &Ordering::default(), role, outer),
            SetExpr::Query(query) => self.query(query, role, outer),
            SetExpr::Values(list) => self.values(list, role, outer),
            SetExpr::SetOperation { left, op, set_quantifier, right } => {
                let role = if role == Role::Result { role } else { Role::Inner };
                let (left, right) = with_stack(|| Ok((self.body(left, role, outer)?, self.body(right, role, outer)?)))?;
                self.set_operation(left, *op, *set_quantifier, right)
            }
            SetExpr::Table(table) => unsupported(format!("{table} inside a query")),
            _ => unsupported("a statement that changes rows inside a query"),
        }
        .at(|| body.span())
    }

    fn count(&mut self, written: Option<&ast::Expr>, outer: Option<&Scope<'_>>) -> Result<Option<Expr>> {
        let none = DFSchema::empty();
        let Some(written) = written else { return Ok(None) };
        let count = self.bind(written, &Scope::new(&[], &none, outer))?.of_row("LIMIT or OFFSET")?;
        self.seek_in_count(&count, written.span())?;
        if count.contains_outer() {
            let own = type_of(&count, &none);
            if own.is_decimal() || own.is_floating() {
                return Ok(Some(assigned(self.dialect, count, &DataType::Int64, &none)?));
            }
        }
        Ok(Some(count))
    }

    fn ordering<'q>(
        &mut self,
        query: &'q ast::Query,
        top: Option<&ast::Top>,
        outer: Option<&Scope<'_>>,
    ) -> Result<Ordering<'q>> {
        let keys = match &query.order_by {
            None => &[][..],
            Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), interpolate: None }) => keys,
            Some(other) => return unsupported(other),
        };
        let (skip, limit) = match &query.limit_clause {
            None => (None, None),
            Some(LimitClause::OffsetCommaLimit { offset, limit }) => (Some(offset), Some(limit)),
            Some(LimitClause::LimitOffset { limit_by, .. }) if !limit_by.is_empty() => return unsupported("LIMIT BY"),
            Some(LimitClause::LimitOffset { limit, offset, .. }) => {
                (offset.as_ref().map(|own| &own.value), limit.as_ref())
            }
        };
        let fetch = query.fetch.as_ref();
        if top.is_some_and(|top| top.percent) {
            return unsupported("TOP with PERCENT");
        }
        let mut counts = Vec::from_iter(self.count(limit, outer)?);
        if let Some(fetch) = fetch {
            counts.push(self.count(fetch.quantity.as_ref(), outer)?.unwrap_or_else(|| lit(1_i64)));
        }
        counts.extend(match top.and_then(|top| top.quantity.as_ref()) {
            Some(TopQuantity::Expr(rows)) => self.count(Some(rows), outer)?,
            Some(TopQuantity::Constant(rows)) => Some(self.number(&rows.to_string(), false)?),
            None => None,
        });
        if counts.len() > 1 {
            return Err(Error::invalid("the number of rows is limited twice; write one LIMIT").into());
        }
        let with_ties = fetch.is_some_and(|fetch| fetch.with_ties) || top.is_some_and(|top| top.with_ties);
        if with_ties && keys.is_empty() {
            return invalid(Condition::Syntax, "WITH TIES needs ORDER BY");
        }
        Ok(Ordering { keys, skip: self.count(skip, outer)?, fetch: counts.pop(), with_ties })
    }

    /// Sorts rows by their own columns.
    fn sorted(&mut self, rows: Relation, ordering: &Ordering<'_>, outer: Option<&Scope<'_>>) -> Result<Relation> {
        if ordering.keys.is_empty() {
            return Ok(rows);
        }
        let all = [SelectItem::Wildcard(ast::WildcardAdditionalOptions::default())];
        let types = Vec::from_iter(rows.columns.iter().map(|own| own.sql_type));
        let mut sorted = self.select_from(rows, &Clauses { ordering: ordering.clone(), ..Clauses::of(&all) }, outer)?;
        sorted.columns.iter_mut().zip(types).for_each(|(own, before)| own.sql_type = before);
        Ok(sorted)
    }

    fn pipe(&mut self, rows: Relation, step: &PipeOperator, outer: Option<&Scope<'_>>) -> Result<Relation> {
        let all = [SelectItem::Wildcard(ast::WildcardAdditionalOptions::default())];
        match step {
            PipeOperator::Where { expr } => {
                self.select_from(rows, &Clauses { filter: Some(expr), ..Clauses::of(&all) }, outer)
            }
            PipeOperator::OrderBy { exprs } => {
                self.sorted(rows, &Ordering { keys: exprs, ..Ordering::default() }, outer)
            }
            PipeOperator::Limit { expr, offset } => {
                let (skip, fetch) = (self.count(offset.as_ref(), outer)?, self.count(Some(expr), outer)?);
                limited(rows, Ordering { skip, fetch, ..Ordering::default() })
            }
            PipeOperator::Select { exprs } => self.select_from(rows, &Clauses::of(exprs), outer),
            PipeOperator::Extend { exprs } => self.select_from(rows, &Clauses::of(&[&all[..], exprs].concat()), outer),
            PipeOperator::As { alias } => rows.called(&folded(alias)),
            PipeOperator::Join(join) => {
                let joined = self.join(rows, join, &[], outer)?;
                self.select_from(joined, &Clauses::of(&all), outer)
            }
            PipeOperator::Aggregate { full_table_exprs, group_by_expr } => {
                let items = group_by_expr.iter().chain(full_table_exprs).map(|item| match &item.expr.alias {
                    Some(alias) => {
                        SelectItem::ExprWithAlias { expr: item.expr.expr.clone(), alias: quoted(&alias.value) }
                    }
                    None => SelectItem::UnnamedExpr(item.expr.expr.clone()),
                });
                let keys = ast::GroupByExpr::Expressions(
                    group_by_expr.iter().map(|key| key.expr.expr.clone()).collect(),
                    vec![],
                );
                self.select_from(rows, &Clauses { group_by: Some(&keys), ..Clauses::of(&Vec::from_iter(items)) }, outer)
            }
            PipeOperator::Union { set_quantifier, queries }
            | PipeOperator::Intersect { set_quantifier, queries }
            | PipeOperator::Except { set_quantifier, queries } => {
                let op = match step {
                    PipeOperator::Union { .. } => SetOperator::Union,
                    PipeOperator::Intersect { .. } => SetOperator::Intersect,
                    _ => SetOperator::Except,
                };
                queries.iter().try_fold(rows, |left, query| {
                    let right = self.query(query, Role::Inner, outer)?;
                    let rows = self.set_operation(left, op, *set_quantifier, right)?;
                    self.with_common_types(rows, &query.body)
                })
            }
            other => unsupported(format!("|> {other}")),
        }
    }
}

fn limited(mut rows: Relation, Ordering { skip, fetch, with_ties, .. }: Ordering<'_>) -> Result<Relation> {
    // The sort has left out the rows after the ties.
    let fetch = fetch.filter(|_| !with_ties);
    if skip.is_some() || fetch.is_some() {
        rows.plan = LogicalPlanBuilder::from(rows.plan).limit_by_expr(skip, fetch)?.build()?;
    }
    Ok(rows)
}
