//! Subqueries in expressions.
use std::sync::Arc;

use ancho_core::error::Condition;
use datafusion::{
    common::{ScalarValue, Spans},
    logical_expr::{
        Expr, LogicalPlan, LogicalPlanBuilder, Operator, Subquery,
        expr::{Exists, InSubquery, SetComparison, SetQuantifier},
        lit,
        sqlparser::ast::{self, BinaryOperator, UnaryOperator},
        when,
    },
};

use super::{
    Binder,
    error::{Result, invalid},
    expr::unnested,
    operators::not,
    query::Role,
    scope::Scope,
    types::SqlType,
};
use crate::{ast::row_values, limits::balanced, syntax};

pub(super) fn subquery_of(plan: LogicalPlan) -> Subquery {
    Subquery { outer_ref_columns: plan.all_out_ref_exprs(), subquery: Arc::new(plan), spans: Spans::new() }
}

/// The row and the subquery of `(a, b) IN (SELECT …)`, and whether it is negated.
fn row_test(written: &ast::Expr) -> Option<(&[ast::Expr], &ast::Query, bool)> {
    let ast::Expr::InSubquery { expr, subquery, negated } = written else { return None };
    if let ast::Expr::Tuple(row) = unnested(expr) { Some((row, subquery, *negated)) } else { None }
}

fn has_row_test(condition: &ast::Expr) -> bool {
    match condition {
        ast::Expr::Nested(inner) | ast::Expr::UnaryOp { op: UnaryOperator::Not, expr: inner } => has_row_test(inner),
        ast::Expr::BinaryOp { left, op: BinaryOperator::And | BinaryOperator::Or, right } => {
            has_row_test(left) || has_row_test(right)
        }
        other => row_test(other).is_some(),
    }
}

impl Binder<'_> {
    pub(super) fn subquery(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        if let Some((row, query, negated)) = row_test(written) {
            let [is_found, may_be] = [false, true].map(|or_unknown| self.row_exists(row, query, or_unknown, scope));
            let exists = |rows| Expr::Exists(Exists::new(rows, false));
            let mut test = when(exists(is_found?), lit(!negated));
            return Ok(test.when(exists(may_be?), lit(ScalarValue::Boolean(None))).otherwise(lit(negated))?);
        }
        match written {
            ast::Expr::Exists { subquery, negated } => {
                let rows = self.query(subquery, Role::Inner, Some(scope))?;
                Ok(Expr::Exists(Exists::new(subquery_of(rows.plan), *negated)))
            }
            ast::Expr::InSubquery { expr, subquery, negated } => {
                let value = Box::new(self.expr(expr, scope)?);
                let test = Expr::InSubquery(InSubquery::new(value, self.one_column(subquery, scope)?, *negated));
                self.check_operands(&test, scope.schema)?;
                if syntax::is_string(expr) { self.adapted(test, scope) } else { Ok(test) }
            }
            ast::Expr::Subquery(query) => Ok(Expr::ScalarSubquery(self.one_column(query, scope)?)),
            other => self.expr(other, scope),
        }
    }

    pub(super) fn compared_with_rows(
        &mut self,
        value: &ast::Expr,
        op: Operator,
        query: &ast::Query,
        is_all: bool,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        let rows = self.one_column(query, scope)?;
        let quantifier = if is_all { SetQuantifier::All } else { SetQuantifier::Any };
        let test = Expr::SetComparison(SetComparison::new(Box::new(self.expr(value, scope)?), rows, op, quantifier));
        self.check_operands(&test, scope.schema)?;
        if syntax::is_string(value) { self.adapted(test, scope) } else { Ok(test) }
    }

    fn one_column(&mut self, query: &ast::Query, scope: &Scope<'_>) -> Result<Subquery> {
        let rows = self.query(query, Role::Inner, Some(scope))?;
        let [only] = rows.columns.as_slice() else {
            let message = format!("the subquery must return one column, not {}", rows.columns.len());
            return invalid(Condition::Syntax, message);
        };
        let subquery = subquery_of(rows.plan);
        if only.sql_type != SqlType::Arrow {
            self.subquery_types.push((Arc::clone(&subquery.subquery), only.sql_type));
        }
        Ok(subquery)
    }

    /// The condition of `WHERE` or `HAVING`. There unknown counts as false, so a row needs only one `EXISTS`.
    pub(super) fn filter(&mut self, written: &ast::Expr, is_negated: bool, scope: &Scope<'_>) -> Result<Expr> {
        match (written, row_test(written)) {
            (_, Some((row, query, negated))) => {
                Ok(Expr::Exists(Exists::new(self.row_exists(row, query, is_negated != negated, scope)?, negated)))
            }
            _ if !has_row_test(written) => self.condition(written, scope),
            (ast::Expr::UnaryOp { expr, .. }, _) => Ok(not(self.filter(expr, !is_negated, scope)?)),
            (ast::Expr::BinaryOp { left, op, right }, _) => {
                let (left, right) = (self.filter(left, is_negated, scope)?, self.filter(right, is_negated, scope)?);
                self.operation(left, op, right, scope)
            }
            _ => self.filter(unnested(written), is_negated, scope),
        }
    }

    /// The rows of a query that equal a row, or with `or_unknown` those that may.
    fn row_exists(
        &mut self,
        row: &[ast::Expr],
        query: &ast::Query,
        or_unknown: bool,
        scope: &Scope<'_>,
    ) -> Result<Subquery> {
        let rows = self.query(query, Role::Inner, Some(scope))?;
        row_values::check_lengths(row.len(), rows.columns.len())?;
        let names = (0..row.len()).map(|at| format!("{}_{at}", row_values::ROWS));
        let rows = rows.with_names(names.collect())?.called(row_values::ROWS)?;
        let schema = rows.schema()?;
        let inside = Scope::new(&rows.columns, &schema, Some(scope));
        let mut equalities = Vec::new();
        for (value, column) in row.iter().zip(&rows.columns) {
            let value = self.unnamed(|binder| binder.expr(value, scope))?;
            let value = self.as_outer(value, scope)?;
            equalities.push(self.operation(value, &BinaryOperator::Eq, column.value(), &inside)?);
        }
        let equal = self.completed(balanced(equalities, Expr::and).unwrap_or_else(|| lit(true)), &inside)?;
        let equal = if or_unknown { equal.is_not_false() } else { equal };
        Ok(subquery_of(LogicalPlanBuilder::from(rows.plan.clone()).filter(equal)?.project([lit(1_i64)])?.build()?))
    }
}
