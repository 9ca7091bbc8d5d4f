//! `ORDER BY` and `DISTINCT`, and the projection that they stand above.
use std::{mem::take, sync::Arc};

use ancho_core::{dialect::folded, error::Condition};
use ancho_semantics::workarounds::{correlated::has_subquery, functions::row_number};
use arrow::datatypes::DataType;
use datafusion::{
    common::Column,
    functions_window::expr_fn::rank,
    logical_expr::{
        Distinct, DistinctOn, Expr, ExprFunctionExt, ExprSchemable, LogicalPlan, Sort, SortExpr, cast, lit,
        sqlparser::{
            ast::{self, Spanned, UnaryOperator},
            tokenizer::Span,
        },
    },
};

use super::{
    Binder,
    error::{At, Result, invalid, unsupported},
    expr::{has, is_unnest, unnested},
    group::Grouping,
    items::{Taken, projected},
    literals::digits_of,
    query::Ordering,
    scope::{Outputs, Relation, Scope, ScopeColumn, columns_of, project},
    select::{Clauses, Selected, filtered, rebase},
    types::SqlType,
};

/// A key of `ORDER BY` or `DISTINCT ON`.
#[derive(Debug, Clone)]
pub(super) struct Key {
    pub(super) sort: SortExpr,
    /// The item that it names or counts.
    pub(super) output: Option<usize>,
    /// It names the item as PostgreSQL would.
    pub(super) is_other_name: bool,
    pub(super) span: Span,
    /// It is not written, and keeps the order of the rows that a function returns.
    is_added: bool,
    sql_type: SqlType,
}

/// In PostgreSQL, a sorted `DISTINCT ON` comes before the functions that return rows, unless a key has one.
fn precedes_lists(on: &[Key], order: &[Key]) -> bool {
    let has_rows = |key: &Key| !key.is_added && has(&key.sort.expr, is_unnest);
    !(on.is_empty() || order.is_empty() || on.iter().chain(order).any(has_rows))
}

/// NULL is the largest value.
pub(super) fn sort_key(value: Expr, written: &ast::OrderByExpr) -> Result<SortExpr> {
    if written.with_fill.is_some() {
        return unsupported("WITH FILL");
    }
    let ascends = written.options.asc.unwrap_or(true);
    Ok(value.sort(ascends, written.options.nulls_first.unwrap_or(!ascends)))
}

/// Whether it is an integer, with or without a sign.
pub(super) fn is_position(written: &ast::Expr) -> bool {
    match unnested(written) {
        ast::Expr::UnaryOp { op: UnaryOperator::Minus | UnaryOperator::Plus, expr } => is_position(expr),
        other => digits_of(other).is_some_and(|digits| digits.parse::<i64>().is_ok()),
    }
}

/// The index of the item that a number counts.
pub(super) fn position(written: &ast::Expr, clause: &str, scope: &Scope<'_>) -> Result<usize> {
    let count = scope.outputs.len();
    match written.to_string().parse::<usize>() {
        Ok(number) if (1..=count).contains(&number) => Ok(number - 1),
        _ => invalid(
            Condition::BadPosition,
            format!("position {written} in {clause} is not between 1 and {count}, the number of columns"),
        ),
    }
}

impl Binder<'_> {
    /// Those of `DISTINCT ON` and of `ORDER BY`.
    pub(super) fn keys(
        &mut self,
        clauses: &Clauses<'_>,
        grouping: &Grouping,
        scope: &Scope<'_>,
    ) -> Result<(Vec<Key>, Vec<Key>)> {
        let (mut on, mut order) = (Vec::new(), Vec::new());
        if let Some(ast::Distinct::On(keys)) = clauses.distinct {
            for key in keys {
                on.push(self.sort_value(key, "DISTINCT ON", clauses, grouping, scope).at(|| key.span())?);
            }
        }
        for written in clauses.ordering.keys {
            let is_all = matches!(&written.expr, ast::Expr::Identifier(name) if name.quote_style.is_none() && folded(name) == "all");
            let keys = match is_all && clauses.ordering.keys.len() == 1 && !scope.knows("all") {
                true => (0..scope.outputs.len()).map(|at| output_key(at, written.expr.span(), scope)).collect(),
                false => {
                    vec![self.sort_value(&written.expr, "ORDER BY", clauses, grouping, scope).at(|| written.span())?]
                }
            };
            for mut key in keys {
                if clauses.distinct.is_none() && self.fields_by_position(&mut key.sort.expr, scope) {
                    key.output = None;
                }
                order.push(Key { sort: sort_key(key.sort.expr, written)?, ..key });
            }
        }
        // A limit keeps the first of the rows that a function returns for one row.
        let is_subquery_of_one_row = scope.columns.is_empty() && scope.parent.is_some();
        if self.is_postgresql()
            && (clauses.distinct.is_none() || precedes_lists(&on, &order))
            && (clauses.ordering.fetch.is_some() || clauses.ordering.skip.is_some())
            && (!order.is_empty() || is_subquery_of_one_row)
            && !(grouping.is_present || clauses.ordering.with_ties)
            && let Some(position) = self.position_in_lists(scope)?
        {
            let first = Key { is_added: true, ..output_key(0, Span::empty(), scope) };
            order.push(Key { sort: position.sort(true, false), output: None, sql_type: SqlType::Arrow, ..first });
        }
        Ok((on, order))
    }

    fn sort_value(
        &mut self,
        written: &ast::Expr,
        clause: &str,
        clauses: &Clauses<'_>,
        grouping: &Grouping,
        scope: &Scope<'_>,
    ) -> Result<Key> {
        let (span, bare) = (written.span(), unnested(written));
        if digits_of(bare).is_some() {
            return Ok(output_key(position(bare, clause, scope)?, span, scope));
        }
        // A name by itself is the item.
        if let ast::Expr::Identifier(name) = bare {
            let name = folded(name);
            if let Some(at) = scope.output(&name)? {
                return Ok(output_key(at, span, scope));
            }
            let mut others =
                scope.outputs.iter().enumerate().filter(|(_, item)| item.other_name.as_ref() == Some(&name));
            if let (Some((at, _)), None, false) = (others.next(), others.next(), scope.knows(&name)) {
                return Ok(Key { is_other_name: true, ..output_key(at, span, scope) });
            }
        }
        let mut bound = self.over_groups(written, false, grouping, scope)?;
        if clauses.distinct == Some(&ast::Distinct::Distinct)
            && scope.outputs.iter().all(|item| item.expr != bound.expr)
        {
            bound = self.bind(written, &Scope { precedence: Outputs::BeforeInput, ..*scope })?;
        }
        Ok(Key {
            sort: bound.expr.sort(true, false),
            output: None,
            is_other_name: false,
            span,
            is_added: false,
            sql_type: bound.sql_type,
        })
    }

    /// Applies a `DISTINCT ON` that comes before the functions that return rows.
    pub(super) fn distinct_before_lists(&mut self, plan: LogicalPlan, selected: &mut Selected) -> Result<LogicalPlan> {
        let has_lists = selected.items.iter().any(|item| has(&item.expr, is_unnest));
        if !(self.is_postgresql() && has_lists && precedes_lists(&selected.distinct_on, &selected.order)) {
            return Ok(plan);
        }
        let mut written = Vec::from_iter(selected.order.iter().filter(|key| !key.is_added).cloned());
        for key in selected.distinct_on.iter_mut().chain(&mut written) {
            self.by_position(key.sql_type, &mut key.sort.expr);
        }
        let (on, order) = matched_keys(take(&mut selected.distinct_on), &written)?;
        let (plan, number) = self.with_column(plan, row_number().partition_by(on).order_by(order).build()?)?;
        filtered(plan, cast(number, DataType::Int64).eq(lit(1_i64)))
    }

    /// The columns of the query, distinct and sorted.
    pub(super) fn output(
        &mut self,
        input: LogicalPlan,
        mut selected: Selected,
        clauses: &Clauses<'_>,
    ) -> Result<Relation> {
        let mut taken = Taken::default();
        let (mut values, columns) = projected(&selected.items, &mut taken);
        if !selected.distinct_on.is_empty() {
            if clauses.ordering.with_ties {
                return unsupported("WITH TIES together with DISTINCT ON");
            }
            for key in selected.distinct_on.iter_mut().chain(&mut selected.order) {
                self.by_position(key.sql_type, &mut key.sort.expr);
            }
            return Ok(Relation { plan: distinct_on(input, values, selected)?, columns });
        }
        let is_distinct = clauses.distinct == Some(&ast::Distinct::Distinct);
        let spans = Vec::from_iter(selected.items.iter().map(|item| item.span));
        let mut computed = Vec::from_iter(
            selected.items.into_iter().map(|item| item.expr).zip(columns.iter().map(ScopeColumn::value)),
        );
        let mut keys = Vec::new();
        for Key { mut sort, output, span, sql_type, .. } in take(&mut selected.order) {
            let missing = if output.is_some() { Vec::new() } else { missing(&sort.expr, &computed)? };
            if is_distinct && !missing.is_empty() {
                let message = "for SELECT DISTINCT, ORDER BY expressions must appear in the select list";
                return invalid(Condition::BadPosition, message).at(|| span);
            }
            for value in missing {
                let is_named = matches!(value, Expr::Column(_)) && taken.take(&value);
                let named = if is_named { value.clone() } else { value.clone().alias(self.hidden_name("sort")) };
                let (table, name) = named.qualified_name();
                computed.push((value, Expr::Column(Column::new(table, name))));
                values.push(named);
            }
            match output {
                Some(at) => sort.expr = columns[at].value(),
                None => rebase(&mut sort.expr, &computed)?,
            }
            self.by_position(sql_type, &mut sort.expr);
            if self.is_postgresql() {
                self.by_value(sql_type, &mut sort.expr)?;
            }
            keys.push(sort);
        }
        let schema = Arc::clone(input.schema());
        let mistyped = || {
            let found = computed.iter().zip(&spans).find(|((value, _), _)| value.get_type(schema.as_ref()).is_err());
            found.map_or(Span::empty(), |(_, span)| *span)
        };
        let mut plan = if values == columns_of(&input) && is_step(clauses) {
            input
        } else {
            project(input, values).at(mistyped)?
        };
        if is_distinct {
            plan = LogicalPlan::Distinct(self.distinct_rows(plan, &columns)?);
        }
        if !keys.is_empty() {
            plan = self.with_ties(plan, &keys, &clauses.ordering)?;
            plan = LogicalPlan::Sort(Sort { expr: keys, input: Arc::new(plan), fetch: None });
        }
        if plan.schema().fields().len() > columns.len() {
            plan = project(plan, columns.iter().map(ScopeColumn::value).collect())?;
        }
        Ok(Relation { plan, columns })
    }

    /// Whether these rows have a `JSONB` that is compared by value when whole rows are.
    pub(super) fn has_jsonb_key(&self, rows: &LogicalPlan, columns: &[ScopeColumn]) -> bool {
        let has_jsonb = columns.iter().any(|column| column.sql_type == SqlType::Jsonb);
        self.is_postgresql() && has_jsonb && rows.all_out_ref_exprs().is_empty()
    }

    /// Equal `JSONB` values may have several texts, of which any one is kept.
    pub(super) fn distinct_rows(&self, rows: LogicalPlan, columns: &[ScopeColumn]) -> Result<Distinct> {
        if !self.has_jsonb_key(&rows, columns) {
            return Ok(Distinct::All(Arc::new(rows)));
        }
        let values = columns_of(&rows);
        let mut keys = values.clone();
        for (key, _) in keys.iter_mut().zip(columns).filter(|(_, own)| own.sql_type == SqlType::Jsonb) {
            self.by_value(SqlType::Jsonb, key)?;
        }
        Ok(Distinct::On(DistinctOn::try_new(keys, values, None, Arc::new(rows))?))
    }

    /// Leaves out the rows after the last wanted one and its ties.
    fn with_ties(&mut self, rows: LogicalPlan, keys: &[SortExpr], ordering: &Ordering<'_>) -> Result<LogicalPlan> {
        let Some(fetch) = ordering.fetch.clone().filter(|_| ordering.with_ties) else { return Ok(rows) };
        let (rows, rank) = self.with_column(rows, rank().order_by(keys.to_vec()).build()?)?;
        let count = |value: Expr| cast(value, DataType::Int64);
        let last = ordering.skip.clone().map_or(count(fetch.clone()), |skip| count(skip) + count(fetch.clone()));
        filtered(rows, count(rank).lt_eq(last).and(count(fetch).gt(lit(0_i64))))
    }
}

/// Whether the clauses are the binder's own `SELECT *`, which needs no projection.
fn is_step(clauses: &Clauses<'_>) -> bool {
    clauses.windows.is_none()
}

fn output_key(at: usize, span: Span, scope: &Scope<'_>) -> Key {
    let item = &scope.outputs[at];
    Key {
        sort: item.expr.clone().sort(true, false),
        output: Some(at),
        is_other_name: false,
        span,
        is_added: false,
        sql_type: item.sql_type,
    }
}

/// What a sort key needs beside the projection's values: columns, or itself if it has a subquery.
fn missing(key: &Expr, computed: &[(Expr, Expr)]) -> Result<Vec<Expr>> {
    let mut rest = key.clone();
    rebase(&mut rest, &Vec::from_iter(computed.iter().map(|(value, _)| (value.clone(), Expr::default()))))?;
    if has_subquery(&rest) {
        return Ok(vec![key.clone()]);
    }
    let mut columns = Vec::from_iter(rest.column_refs().into_iter().cloned());
    columns.sort();
    Ok(columns.into_iter().map(Expr::Column).collect())
}

/// The sort keys must begin with the keys of `DISTINCT ON`, in any order, or be only some of them.
fn matched_keys(on: Vec<Key>, written: &[Key]) -> Result<(Vec<Expr>, Vec<SortExpr>)> {
    let mut on = Vec::from_iter(on.into_iter().map(|key| key.sort.expr));
    let mut order = Vec::from_iter(written.iter().map(|key| key.sort.clone()));
    for at in (0..on.len()).filter(|_| !written.is_empty()) {
        match order.get(at).map(|key| on[at..].iter().position(|own| *own == key.expr)) {
            None => order.push(on[at].clone().sort(true, false)),
            Some(Some(found)) => on.swap(at, at + found),
            Some(None) => {
                let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
                return invalid(Condition::BadPosition, message).at(|| written[at].span);
            }
        }
    }
    Ok((on, order))
}

fn distinct_on(input: LogicalPlan, values: Vec<Expr>, selected: Selected) -> Result<LogicalPlan> {
    let (on, order) = matched_keys(selected.distinct_on, &selected.order)?;
    let order = (!order.is_empty()).then_some(order);
    Ok(LogicalPlan::Distinct(Distinct::On(DistinctOn::try_new(on, values, order, Arc::new(input))?)))
}
