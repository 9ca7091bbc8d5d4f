//! Finds the expressions whose meaning depends on the dialect, for `typed` to rewrite.
//!
//! DataFusion's only hook that sees types is for binary operators. So each such expression becomes the left operand of
//! an operator, which the hook takes away again. The right operand is the session's time zone.
use std::ops::ControlFlow;

use ancho_core::{
    dialect::{Declared, SqlDialect, folded},
    error::{Error, Result},
    limits::chain_sql::Link,
    walk::{Walk, walk_expressions, walk_relations},
};
use ancho_semantics::exact::named_cast;
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{
        BinaryOperator, CastKind, Cte, DataType, ExactNumberInfo, Expr, FunctionArg, FunctionArgExpr, Query, Select,
        SelectItem, SetExpr, Statement, TableFactor, UnaryOperator, Value, VisitorMut,
    },
};

use super::{
    numbers, refusals, relations,
    typed::{ADAPT, EXTRACT, FILTER, NEGATE, START, WIDEN},
};
use crate::{
    logical::text_types::declared::cast_label,
    syntax::{contains, function, function_name, plain_arguments, string},
};

/// The pass. It runs in both dialects, since a stored expression may have the other one.
pub(crate) fn mark(statement: &mut Statement, session: &SessionState) -> Result<()> {
    let zone = session.config_options().execution.time_zone.as_deref().unwrap_or("+00:00");
    let mut marker = Marker { dialects: vec![SqlDialect::of(session.config())], zone };
    if let Statement::Query(query) = &*statement
        && marker.is_active()
    {
        refusals::check_result(&query.body)?;
    }
    statement.walk_mut(&mut marker).break_value().map_or(Ok(()), Err)
}

pub(super) fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, Expr::value(Value::Null))
}

struct Marker<'a> {
    /// The session's, then that of each `in_dialect` around the expression.
    dialects: Vec<SqlDialect>,
    zone: &'a str,
}

impl Marker<'_> {
    fn is_active(&self) -> bool {
        self.dialects.last() == Some(&SqlDialect::PostgreSql)
    }

    fn wrap(&self, expr: &mut Expr, operator: &str) {
        let (left, right) = (Box::new(take(expr)), Box::new(string(self.zone)));
        *expr = Expr::BinaryOp { left, op: BinaryOperator::Custom(operator.to_owned()), right };
    }

    /// Elsewhere a number may be a position or a count, so the expression around it decides on its type.
    fn wrap_output(&self, expr: &mut Expr) {
        if self.is_active() && is_number(expr) {
            self.wrap(expr, ADAPT);
        }
    }

    fn wrap_values(&self, body: &mut SetExpr) {
        match body {
            SetExpr::Values(values) => {
                values.rows.iter_mut().flat_map(|row| &mut row.content).for_each(|cell| self.wrap_output(cell));
            }
            SetExpr::SetOperation { left, right, .. } => {
                self.wrap_values(left);
                self.wrap_values(right);
            }
            _ => {}
        }
    }

    fn wrap_start(&self, table: &mut Cte) {
        let SetExpr::SetOperation { left, right, .. } = table.query.body.as_mut() else { return };
        let own = Some(folded(&table.alias.name));
        let search =
            walk_relations(&**right, |name| match name.0.last().and_then(|part| part.as_ident()).map(folded) == own {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            });
        if search.is_break() {
            self.wrap_first_term(left);
        }
    }

    fn wrap_first_term(&self, body: &mut SetExpr) {
        match body {
            SetExpr::Query(query) => self.wrap_first_term(&mut query.body),
            SetExpr::Values(values) => {
                values.rows.iter_mut().flat_map(|row| &mut row.content).for_each(|cell| self.wrap(cell, START));
            }
            SetExpr::Select(select) => {
                for item in &mut select.projection {
                    if let SelectItem::ExprWithAlias { expr, .. } = item {
                        self.wrap(expr, START);
                    }
                }
            }
            _ => {}
        }
    }

    fn wrap_cast(&self, expr: &mut Expr, declared: Option<Declared>) {
        // Drivers cast every parameter, also that of a look-up by key.
        let is_parameter = matches!(&*expr, Expr::Cast { expr, .. } if matches!(&**expr, Expr::Value(own) if matches!(own.value, Value::Placeholder(_))));
        self.wrap(expr, ADAPT);
        if let Some(length) = declared.and_then(Declared::length) {
            *expr = function("left", vec![take(expr), Expr::value(Value::Number(length.to_string(), false))]);
        }
        if let Some(Declared::Char(_)) = declared {
            *expr = function("rtrim", vec![take(expr)]);
        }
        if let Some(to) = declared.filter(|to| !is_parameter || to.length().is_some()) {
            *expr = function(named_cast::NAME, vec![take(expr), string(&cast_label(to))]);
        }
    }

    fn rewrite(&self, expr: &mut Expr) -> Result<()> {
        // A constant key must still equal its output column. Positions are resolved by now.
        if let Expr::GroupingSets(sets) | Expr::Rollup(sets) | Expr::Cube(sets) = expr {
            sets.iter_mut().flatten().for_each(|key| self.wrap_output(key));
        }
        // A string is read as a value of the other operand's type.
        if let Expr::BinaryOp { left, op, right } = expr
            && Link::of(op).is_some()
            && (is_string(left) || is_string(right))
        {
            self.wrap_output(left);
            self.wrap_output(right);
        }
        // These are rows, and no value.
        if let Expr::AnyOp { right, .. } | Expr::AllOp { right, .. } = expr
            && let Expr::BinaryOp { left, op: BinaryOperator::Custom(name), .. } = right.as_mut()
            && name.as_str() == ADAPT
            && matches!(**left, Expr::Subquery(_))
        {
            **right = take(left);
        }
        if let Expr::UnaryOp { op: UnaryOperator::Minus, expr: operand } = expr
            && is_difference(operand)
        {
            *expr = take(operand);
            self.wrap(expr, NEGATE);
        }
        match &*expr {
            Expr::Subquery(query) if matches!(*query.body, SetExpr::SetOperation { .. }) => self.wrap(expr, ADAPT),
            Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, data_type, .. } => {
                let declared = Declared::from_sql(data_type)?;
                self.wrap_cast(expr, declared);
            }
            Expr::Cast { data_type, .. } => {
                let bounded = Declared::from_sql(data_type)?.filter(|to| to.length().is_some());
                self.wrap_cast(expr, bounded);
            }
            Expr::IsDistinctFrom(a, b) | Expr::IsNotDistinctFrom(a, b) if is_string(a) || is_string(b) => {
                self.wrap(expr, ADAPT);
            }
            Expr::InSubquery { expr: value, .. }
            | Expr::AnyOp { left: value, .. }
            | Expr::AllOp { left: value, .. }
                if is_string(value)
                    && contains(&*expr, |part| matches!(part, Expr::InSubquery { .. } | Expr::Subquery(_))) =>
            {
                self.wrap(expr, ADAPT);
            }
            Expr::Extract { .. } => self.wrap(expr, EXTRACT),
            Expr::BinaryOp { op: BinaryOperator::Custom(_), .. } => {}
            Expr::Function(call) if function_name(call).is_none_or(|name| name == "unnest") => {}
            Expr::BinaryOp { .. }
            | Expr::Function(_)
            | Expr::Between { .. }
            | Expr::Case { .. }
            | Expr::Like { .. }
            | Expr::ILike { .. }
            | Expr::SimilarTo { .. }
            | Expr::InList { .. }
            | Expr::Ceil { .. }
            | Expr::Floor { .. }
            | Expr::Array(_)
            | Expr::TypedString(_)
            | Expr::CompoundFieldAccess { .. } => self.wrap(expr, ADAPT),
            _ => {}
        }
        Ok(())
    }
}

impl VisitorMut for Marker<'_> {
    type Break = Error;

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if self.is_active()
            && let Err(error) = refusals::check_cast(expr).and_then(|()| restore_numeric(expr))
        {
            return ControlFlow::Break(error);
        }
        self.dialects.extend(in_dialect(expr).map(|(dialect, _)| dialect));
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        if let Some((_, value)) = in_dialect(expr) {
            self.dialects.pop();
            *expr = Expr::Nested(Box::new(value));
        } else if self.is_active()
            && let Err(error) = self.rewrite(expr)
        {
            return ControlFlow::Break(error);
        }
        ControlFlow::Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        if self.is_active()
            && let Err(error) = refusals::check_grouping_sets(select)
        {
            return ControlFlow::Break(error);
        }
        if let Some(condition) = select.selection.as_mut().filter(|_| self.is_active())
            && contains(&*condition, |part| matches!(part, Expr::Cast { data_type: DataType::Text, .. }))
        {
            self.wrap(condition, FILTER);
        }
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item {
                self.wrap_output(expr);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        if self.is_active() {
            self.wrap_values(&mut query.body);
            for table in query.with.iter_mut().filter(|with| with.recursive).flat_map(|with| &mut with.cte_tables) {
                self.wrap_start(table);
            }
        }
        ControlFlow::Continue(())
    }

    fn post_visit_table_factor(&mut self, factor: &mut TableFactor) -> ControlFlow<Error> {
        let arguments: &mut [FunctionArg] = match &mut *factor {
            _ if !self.is_active() => return ControlFlow::Continue(()),
            TableFactor::Table { args: Some(list), .. } => list.args.as_mut_slice(),
            TableFactor::Function { args, .. } => args.as_mut_slice(),
            _ => &mut [],
        };
        for argument in arguments {
            if let FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) = argument {
                self.wrap(expr, WIDEN);
            }
        }
        relations::mark(factor);
        ControlFlow::Continue(())
    }
}

/// The arguments of a call of [`SqlDialect::FUNCTION`].
pub(crate) fn in_dialect(expr: &Expr) -> Option<(SqlDialect, Expr)> {
    let Expr::Function(call) = expr else { return None };
    function_name(call).filter(|name| name == SqlDialect::FUNCTION)?;
    let [Expr::Value(name), value] = <[Expr; 2]>::try_from(plain_arguments(call)?).ok()? else { return None };
    Some((SqlDialect::named(&name.into_string()?)?, value))
}

pub(crate) fn is_number(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::UnaryOp { expr: inner, .. } => is_number(inner),
        other => matches!(other, Expr::Value(literal) if matches!(literal.value, Value::Number(..))),
    }
}

fn is_difference(expr: &Expr) -> bool {
    match expr {
        Expr::Nested(inner) | Expr::BinaryOp { left: inner, op: BinaryOperator::Custom(_), .. } => is_difference(inner),
        other => matches!(other, Expr::BinaryOp { op: BinaryOperator::Minus, .. }),
    }
}

pub(crate) fn is_string(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(literal) if matches!(literal.value, Value::SingleQuotedString(_)))
}

/// Undoes the pass `double_literals`, which runs before the dialect of an expression is known.
fn restore_numeric(expr: &mut Expr) -> Result<()> {
    let Expr::Cast { expr: operand, data_type: DataType::Double(ExactNumberInfo::None), .. } = expr else {
        return Ok(());
    };
    let find_fraction = |part: &Expr| match part {
        Expr::Value(literal) if matches!(&literal.value, Value::Number(digits, _) if digits.contains('.')) => {
            ControlFlow::Break(())
        }
        _ => ControlFlow::Continue(()),
    };
    if let Expr::Value(literal) = operand.as_ref() {
        let Value::SingleQuotedString(text) = &literal.value else { return Ok(()) };
        if numbers::exceeds_double(text) {
            return Err(Error::unsupported("a number beyond the range of a double is not supported"));
        }
        if let Some(digits) = numbers::without_exponent(text) {
            *expr = Expr::value(Value::Number(digits, false));
        }
    } else if walk_expressions(&**operand, find_fraction).is_break() {
        *expr = Expr::Nested(Box::new(take(operand)));
    }
    Ok(())
}
