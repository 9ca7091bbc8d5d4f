//! Expressions: what each kind of node is bound by, and the checks of a whole one.
use std::{
    mem::{replace, take},
    ops::ControlFlow,
};

use ancho_core::{
    dialect::{SqlDialect, folded},
    error::{Condition, Error},
    limits::{too_complex, watch::checkpoint},
    tree::Tree,
    walk::walk_expressions,
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, tree_node::TreeNodeRecursion},
    logical_expr::{
        Between, Case, Expr, ExprSchemable, Operator, binary_expr,
        expr::InList,
        sqlparser::{
            ast::{self, Spanned},
            tokenizer::Span,
        },
    },
};

use super::{
    Binder,
    error::{At, BindError, Result, invalid, unsupported},
    literals::Numbers,
    scope::Scope,
    types::SqlType,
};
use crate::{
    ast::{booleans, calls, row_values, shorthands, templates::filled},
    dialect::{numbers, typed},
    logical::collations,
    syntax::{self, function_name},
};

/// Most nodes in all copies of expressions, such as those that aliases stand for.
const MAX_COPIED: usize = 1_000_000;
/// Most nodes that a form may be expanded to, beyond [`GROWTH`] for each that is written.
const MAX_EXPANDED: usize = 20_000;
const GROWTH: usize = 64;

/// A whole expression of a clause.
#[derive(Debug, Clone)]
pub(super) struct Bound {
    pub(super) expr: Expr,
    pub(super) sql_type: SqlType,
    pub(super) span: Span,
}

/// What bounds the growth of a statement.
#[derive(Debug, Default)]
pub(super) struct Budget {
    nodes: usize,
    /// The count of nodes at which the current expansion is too large.
    pub(super) limit: usize,
    copied: usize,
    /// Bytes of array literals that have become `IN` lists.
    pub(super) listed: usize,
}

impl Binder<'_> {
    pub(super) fn bind(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Bound> {
        let expr = self.unnamed(|binder| binder.expr(written, scope))?;
        self.finish(expr, written, scope)
    }

    /// Types the parameters of a whole expression, applies its SQL types, and checks it.
    pub(super) fn finish(&mut self, expr: Expr, written: &ast::Expr, scope: &Scope<'_>) -> Result<Bound> {
        let span = written.span();
        let outer = self.dialect;
        // A stored expression names its release, which decides what an element of `ARRAY[json]` is.
        if self.has_text_types && dialect_of(written, outer).is_former() {
            self.dialect = outer.former();
        }
        let completed = self.completed(expr, scope);
        self.dialect = outer;
        let expr = completed.at(|| span)?;
        if let Err(BindError { error, .. }) = self.check_types(&expr, written, scope) {
            let was_locating = replace(&mut self.is_locating, true);
            let located = if was_locating { None } else { self.expr(written, scope).err() };
            self.is_locating = was_locating;
            return Err(BindError { error, span: located.map_or(span, |located| located.span) });
        }
        Ok(Bound { sql_type: self.type_of(&expr, scope), expr, span })
    }

    fn check_types(&mut self, expr: &Expr, written: &ast::Expr, scope: &Scope<'_>) -> Result<()> {
        match type_error(expr, scope.schema) {
            Some(error) => Err(error.into()),
            None => self.seek_in(expr, scope, || written.span()),
        }
    }

    pub(super) fn completed(&self, mut expr: Expr, scope: &Scope<'_>) -> Result<Expr> {
        if self.has_parameters {
            expr = expr.infer_placeholder_types(scope.schema)?.0;
        }
        Ok(if self.has_text_types { self.with_text_types(expr, scope)? } else { expr })
    }

    pub(super) fn exprs<'e>(
        &mut self,
        written: impl IntoIterator<Item = &'e ast::Expr>,
        scope: &Scope<'_>,
    ) -> Result<Vec<Expr>> {
        written.into_iter().map(|part| self.expr(part, scope)).collect()
    }

    /// A part of an expression.
    pub(super) fn expr(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        self.step()?;
        let (numbers, beside, is_operand) = (self.numbers, take(&mut self.nesting), self.is_operand);
        self.is_operand = super::zones::computes(written, is_operand);
        let bound = match numbers != Numbers::Exact && scope.keys.contains(&written) {
            true => self.group_key_among_doubles(written, scope),
            false => {
                self.numbers = numbers.inside(written);
                with_stack(|| self.expanded(written, scope))
            }
        };
        (self.numbers, self.is_operand) = (numbers, is_operand);
        self.nesting.include(beside);
        let bound = if is_operand { bound.map(|value| self.in_session_zone(value, scope.schema)) } else { bound };
        let checked = match bound {
            Ok(expr) if self.is_locating => self.check_types(&expr, written, scope).map(|()| expr),
            other => other,
        };
        checked.at(|| written.span())
    }

    fn step(&mut self) -> Result<()> {
        self.budget.nodes += 1;
        if self.budget.nodes.is_multiple_of(64) {
            checkpoint()?;
        }
        if !self.expanding.is_empty() && self.budget.nodes > self.budget.limit {
            let message = "an argument that is evaluated several times is nested too deep; compute it in a subquery";
            return Err(too_complex(message).into());
        }
        Ok(())
    }

    /// One more use of a bound expression.
    pub(super) fn copy(&mut self, expr: &Expr) -> Result<Expr> {
        // In a SQL function, where each level of calls may double the value, it must stay in proportion to the statement.
        let in_proportion = self.budget.copied + GROWTH * self.budget.nodes + self.budget.listed;
        expr.apply(|_| {
            self.budget.copied += 1;
            Ok(TreeNodeRecursion::Continue)
        })?;
        if self.budget.copied > MAX_COPIED || (self.calls_deep > 0 && self.budget.copied > in_proportion) {
            let message = "aliases and repeated arguments stand for too large an expression; compute it in a subquery";
            return Err(too_complex(message).into());
        }
        Ok(expr.clone())
    }

    /// Binds what a form is short for, or else the form itself.
    fn expanded(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let long = match written {
            ast::Expr::Identifier(_) | ast::Expr::CompoundIdentifier(_) | ast::Expr::Value(_) => None,
            // An expansion may contain the form itself.
            _ if self.expanding.contains(written) => None,
            _ => self.expansion(written, scope)?,
        };
        let bound = match long {
            Some(long) => self.in_place_of(written, &long, scope)?,
            None => self.node(written, scope)?,
        };
        self.with_declared_type(written, self.as_constant(bound))
    }

    fn expansion(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Option<Box<ast::Expr>>> {
        if let Some(long) = self.truncation_in_zone(written)? {
            self.naming.is_as_written = true;
            return Ok(Some(Box::new(long)));
        }
        let short = match (self.respelled(written, scope)?, written) {
            (Some(respelled), _) => return Ok(Some(Box::new(respelled))),
            (None, ast::Expr::Function(call)) => shorthands::expanded(written)?.or_else(|| calls::chosen_default(call)),
            (None, ast::Expr::BinaryOp { left: row, .. } | ast::Expr::InList { expr: row, .. })
                if matches!(unnested(row), ast::Expr::Tuple(_)) =>
            {
                let mut apart = written.clone();
                row_values::in_place(&mut apart)?;
                return Ok((apart != *written).then(|| Box::new(apart)));
            }
            (None, _) => shorthands::expanded(written)?,
        };
        self.naming.is_as_written |= short.is_some();
        Ok(short.map(Box::new))
    }

    pub(super) fn in_place_of(&mut self, written: &ast::Expr, long: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        if self.expanding.is_empty() {
            self.budget.limit = self.budget.nodes + MAX_EXPANDED;
            let _: ControlFlow<()> = walk_expressions(written, |_| {
                self.budget.limit += GROWTH;
                ControlFlow::Continue(())
            });
        }
        self.expanding.push(written.clone());
        let bound = self.expr(long, scope);
        self.expanding.pop();
        // A template has positions of its own.
        bound.map_err(|located| {
            let whole = written.span();
            let is_inside = whole.start <= located.span.start && located.span.end <= whole.end;
            if is_inside { located } else { BindError { span: whole, ..located } }
        })
    }

    /// SQL of Ancho's own, in which `_1`, `_2`, … are the arguments.
    pub(super) fn template(&mut self, sql: &str, arguments: Vec<Expr>, scope: &Scope<'_>) -> Result<Expr> {
        self.with_arguments(&filled(sql, &[])?, arguments, scope)
    }

    pub(super) fn with_arguments(&mut self, body: &ast::Expr, arguments: Vec<Expr>, scope: &Scope<'_>) -> Result<Expr> {
        let locals = locals(arguments);
        self.expr(body, &Scope { locals: &locals, ..*scope }).map_err(|located| located.error.into())
    }

    /// Applies the typed rules of the dialect to a node.
    pub(super) fn adapted(&self, mut expr: Expr, scope: &Scope<'_>) -> Result<Expr> {
        self.check_operands(&expr, scope.schema)?;
        self.adapt_times(&mut expr, scope.schema);
        if self.dialect.is_former() {
            crate::logical::intervals::former::in_operands(&mut expr, self.dialect, scope.schema);
        }
        if !self.is_postgresql() {
            return self.with_former_zones(expr, scope.schema);
        }
        self.show_operands(&mut expr, scope.schema)?;
        self.order_enum_lists(&mut expr, scope)?;
        let expr = typed::adapt(expr, scope.schema, self.session_zone())?;
        self.with_former_zones(self.with_registered_type(expr, scope.schema), scope.schema)
    }

    /// A value that is no position or count, so that a number has its own type.
    pub(super) fn output_value(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let value = self.expr(written, scope)?;
        if syntax::is_number(written) { self.adapted(value, scope) } else { Ok(value) }
    }

    /// A value that must be a boolean.
    pub(super) fn condition(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        // As in DuckDB. Elsewhere it returns rows, as in PostgreSQL.
        if let ast::Expr::Function(call) = unnested(written)
            && !self.is_postgresql()
            && function_name(call).as_deref() == Some("regexp_matches")
        {
            let name = ast::ObjectName::from(vec![ast::Ident::new("regexp_like")]);
            return self.expr(&ast::Expr::Function(ast::Function { name, ..call.clone() }), scope);
        }
        Ok(booleans::condition(self.expr(written, scope)?, scope.schema))
    }

    fn node(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        use ast::Expr as Sql;
        match written {
            Sql::Nested(inner) => self.expr(inner, scope),
            Sql::Collate { expr, collation } => self.collated(expr, collation, scope),
            Sql::Identifier(name) => self.name(&[folded(name)], scope),
            Sql::CompoundIdentifier(parts) => self.name(&Vec::from_iter(parts.iter().map(folded)), scope),
            Sql::Value(value) => self.literal(&value.value, scope),
            Sql::TypedString(_) | Sql::Cast { .. } => self.cast(written, scope),
            Sql::Interval(_) => self.interval(written, false, scope),
            Sql::BinaryOp { left, op, right } => self.binary(left, op, right, scope),
            Sql::UnaryOp { op, expr } => self.unary(*op, expr, scope),
            Sql::Like { .. } | Sql::ILike { .. } | Sql::SimilarTo { .. } => self.like(written, scope),
            Sql::CompoundFieldAccess { root, access_chain } => self.access(root, access_chain, scope),
            Sql::Subquery(_) | Sql::Exists { .. } | Sql::InSubquery { .. } => self.subquery(written, scope),
            Sql::AnyOp { left, compare_op, right, .. } => self.quantified(left, compare_op, right, false, scope),
            Sql::AllOp { left, compare_op, right } => self.quantified(left, compare_op, right, true, scope),
            Sql::IsNull(value) => self.null_test(value, false, scope),
            Sql::IsNotNull(value) => self.null_test(value, true, scope),
            Sql::IsUnknown(value) => Ok(self.expr(value, scope)?.is_unknown()),
            Sql::IsNotUnknown(value) => Ok(self.expr(value, scope)?.is_not_unknown()),
            Sql::IsTrue(value) => Ok(self.condition(value, scope)?.is_true()),
            Sql::IsNotTrue(value) => Ok(self.condition(value, scope)?.is_not_true()),
            Sql::IsFalse(value) => Ok(self.condition(value, scope)?.is_false()),
            Sql::IsNotFalse(value) => Ok(self.condition(value, scope)?.is_not_false()),
            Sql::IsDistinctFrom(..)
            | Sql::IsNotDistinctFrom(..)
            | Sql::Between { .. }
            | Sql::InList { .. }
            | Sql::Case { .. }
            | Sql::Function(_) => {
                let mut bound = self.among_operands(written, scope)?;
                if booleans::has_candidate(written) {
                    booleans::adapt(&mut bound, scope.schema)?;
                }
                Ok(if matches!(written, Sql::Case { .. }) { self.nesting.shielded(bound) } else { bound })
            }
            _ => self.special_call(written, scope),
        }
    }

    fn collated(&mut self, value: &ast::Expr, collation: &ast::ObjectName, scope: &Scope<'_>) -> Result<Expr> {
        let name = collation.0.last().and_then(ast::ObjectNamePart::as_ident);
        if !name.is_some_and(|name| collations::sorts_bytes(&name.value)) {
            return unsupported(format!("strings sort by their bytes, as with COLLATE \"C\"; COLLATE {collation}"));
        }
        let value = self.expr(value, scope)?;
        Ok(if self.has_collations() { collations::by_bytes(value, scope.schema) } else { value })
    }

    /// The forms whose operands may give a type to the string literals among them.
    fn among_operands(&mut self, written: &ast::Expr, scope: &Scope<'_>) -> Result<Expr> {
        let mut part = |part: &ast::Expr| self.expr(part, scope).map(Box::new);
        let bound = match written {
            ast::Expr::IsDistinctFrom(left, right) | ast::Expr::IsNotDistinctFrom(left, right) => {
                let is_negated = matches!(written, ast::Expr::IsNotDistinctFrom(..));
                let op = if is_negated { Operator::IsNotDistinctFrom } else { Operator::IsDistinctFrom };
                let test = binary_expr(*part(left)?, op, *part(right)?);
                if !syntax::is_string(left) && !syntax::is_string(right) {
                    self.check_operands(&test, scope.schema)?;
                    return Ok(test);
                }
                test
            }
            ast::Expr::Between { expr, negated, low, high } => {
                Expr::Between(Between::new(part(expr)?, *negated, part(low)?, part(high)?))
            }
            ast::Expr::InList { expr, list, negated } => {
                Expr::InList(InList::new(part(expr)?, self.exprs(list, scope)?, *negated))
            }
            ast::Expr::Case { operand, conditions, else_result, .. } => {
                let operand = operand.as_deref().map(&mut part).transpose()?;
                let branches = conditions.iter().map(|when| Ok((part(&when.condition)?, part(&when.result)?)));
                let branches = branches.collect::<Result<_>>()?;
                let case = Case::new(operand, branches, else_result.as_deref().map(part).transpose()?);
                let results = case.when_then_expr.iter().map(|(_, then)| then).chain(&case.else_expr);
                self.note_mixed_numbers(results.map(|result| numbers::type_of(result, scope.schema)));
                Expr::Case(case)
            }
            _ => return self.call(written, scope),
        };
        self.adapted(bound, scope)
    }
}

/// Runs a recursive step inside one of DataFusion's walks, which switch to a new stack when little of theirs is left.
pub(super) fn with_stack<T>(step: impl FnOnce() -> Result<T>) -> Result<T> {
    let (mut step, mut outcome) = (Some(step), None);
    Expr::default().apply(|_| {
        outcome = step.take().map(|step| step());
        Ok(TreeNodeRecursion::Stop)
    })?;
    outcome.unwrap_or_else(|| Err(Error::internal("a walk skipped its root").into()))
}

/// The arguments of a template, by their names.
pub(super) fn locals(arguments: Vec<Expr>) -> Vec<(String, Expr)> {
    arguments.into_iter().enumerate().map(|(at, value)| (format!("_{}", at + 1), value)).collect()
}

/// Refers to an argument of a template, counted from 1.
pub(super) fn argument(number: usize) -> ast::Expr {
    ast::Expr::Identifier(ast::Ident::new(format!("_{number}")))
}

/// The innermost dialect that is named around a whole expression.
fn dialect_of(written: &ast::Expr, outer: SqlDialect) -> SqlDialect {
    syntax::in_dialect(unnested(written), outer).map_or(outer, |(inner, value)| dialect_of(&value, inner))
}

pub(super) fn unnested(mut written: &ast::Expr) -> &ast::Expr {
    while let ast::Expr::Nested(inner) = written {
        written = inner;
    }
    written
}

pub(super) fn has(expr: &Expr, is_wanted: impl Fn(&Expr) -> bool) -> bool {
    expr.exists(|part| Ok(is_wanted(part))).unwrap_or(false)
}

pub(super) fn is_aggregate(expr: &Expr) -> bool {
    matches!(expr, Expr::AggregateFunction(_))
}

pub(super) fn is_window(expr: &Expr) -> bool {
    matches!(expr, Expr::WindowFunction(_))
}

pub(super) fn is_unnest(expr: &Expr) -> bool {
    matches!(expr, Expr::Unnest(_))
}

pub(super) fn misplaced_window<T>(clause: &str) -> Result<T> {
    let message = format!("window functions are not allowed in {clause}; use QUALIFY or a subquery");
    Err(Error::invalid(message).with(Condition::Windowing).into())
}

impl Bound {
    /// Its expression, for a clause that is about single rows.
    pub(super) fn of_row(self, clause: &str) -> Result<Expr> {
        let checked = if has(&self.expr, is_window) {
            misplaced_window(clause)
        } else if has(&self.expr, is_aggregate) {
            let advice = if clause == "WHERE" { "; use HAVING" } else { "" };
            invalid(Condition::Grouping, format!("aggregate functions are not allowed in {clause}{advice}"))
        } else if clause != "GROUP BY" && has(&self.expr, is_unnest) {
            unsupported(format!("a function that returns rows in {clause}"))
        } else {
            Ok(self.expr)
        };
        checked.at(|| self.span)
    }
}

/// The error of an operator or call that takes no such operands. The analyzer decides on types that it converts first.
fn type_error(expr: &Expr, schema: &DFSchema) -> Option<Error> {
    let (culprit, error) = mistyped(expr, schema, false)?;
    let is_settled = |operand: &Expr| is_plain(&numbers::type_of(operand, schema)) && !has_case(operand);
    let unsettled = culprit.apply_children(|operand| {
        Ok(if is_settled(operand) { TreeNodeRecursion::Continue } else { TreeNodeRecursion::Stop })
    });
    matches!(unsettled, Ok(TreeNodeRecursion::Continue)).then_some(error)
}

/// Whether no later rule converts this type.
fn is_plain(own: &DataType) -> bool {
    own.is_integer() || own.is_string() || matches!(own, DataType::Boolean | DataType::Float64 | DataType::Date32)
}

/// Until it is coerced, a `CASE` has the type of its first branch.
fn has_case(expr: &Expr) -> bool {
    has(expr, |part| matches!(part, Expr::Case(_)))
}

/// The innermost operator or call without a type. Finding the type of one checks its operands of these kinds too.
fn mistyped<'e>(expr: &'e Expr, schema: &DFSchema, is_checked: bool) -> Option<(&'e Expr, Error)> {
    let checks = matches!(expr, Expr::BinaryExpr(_) | Expr::ScalarFunction(_) | Expr::AggregateFunction(_));
    let own = if checks && !is_checked { expr.get_type(schema).err() } else { None };
    let mut inner = None;
    let _ = expr.apply_children(|operand| {
        inner = mistyped(operand, schema, checks && own.is_none());
        Ok(if inner.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    inner.or_else(|| Some((expr, own?.into())))
}
