//! Computes the window functions of a query, also those that DataFusion's operator cannot.
use std::{mem::take, sync::Arc};

use ancho_core::error::Error;
use ancho_semantics::workarounds::{correlated::has_subquery, functions::row_number};
use arrow::datatypes::DataType;
use datafusion::{
    common::{Column, ScalarValue},
    functions_nested::expr_fn::make_array,
    functions_window::expr_fn::first_value,
    logical_expr::{
        Expr, ExprFunctionExt, LogicalPlan, LogicalPlanBuilder, SortExpr, Window, WindowFrame, WindowFrameBound,
        WindowFrameUnits, WindowFunctionDefinition, cast,
        expr::{NullTreatment, Unnest, WindowFunction},
        lit,
        simplify::SimplifyContext,
        sqlparser::{
            ast::{self, Spanned},
            tokenizer::Span,
        },
        when,
    },
    optimizer::simplify_expressions::ExprSimplifier,
};

use super::{
    Binder,
    error::{At, Result, unsupported},
    expr::{has, is_unnest, is_window},
    items::Taken,
    scope::{Scope, columns_of},
    select::{Selected, filtered, innermost, rebase},
};
use crate::dialect::numbers::text_of;

/// Aggregates whose result does not depend on the order of their rows.
const UNORDERED: [&str; 7] = ["avg", "bool_and", "bool_or", "count", "max", "min", "sum"];

fn has_varying_offset(call: &Expr) -> bool {
    let varies = |offset: &Expr| offset.any_column_refs() || offset.contains_outer() || has_subquery(offset);
    matches!(call, Expr::WindowFunction(call) if matches!(call.fun.name(), "lag" | "lead")
        && call.params.args.get(1).is_some_and(varies))
}

impl Binder<'_> {
    pub(super) fn windows(&mut self, mut plan: LogicalPlan, selected: &mut Selected) -> Result<LogicalPlan> {
        let has_windows = selected.exprs().iter().any(|own| has(own, is_window));
        if let Some(qualify) = selected.qualify.as_ref().filter(|_| !has_windows) {
            return Err(Error::invalid("QUALIFY needs a window function, in it or in the select list"))
                .at(|| qualify.span);
        }
        loop {
            let calls = innermost(&selected.exprs(), is_window)?;
            if calls.is_empty() {
                return Ok(plan);
            }
            let (varying, calls): (Vec<_>, Vec<_>) = calls.into_iter().partition(has_varying_offset);
            let (next, mut computed) = self.computed(plan, calls)?;
            plan = next;
            for call in varying {
                let (next, value) = self.shifted(plan, &call)?;
                plan = next;
                computed.push((call, value));
            }
            selected.exprs().into_iter().try_for_each(|expr| rebase(expr, &computed))?;
        }
    }

    /// In PostgreSQL's dialect, an offset may be a constant expression of numbers.
    pub(super) fn frame(&mut self, mut frame: ast::WindowFrame, scope: &Scope<'_>) -> Result<WindowFrame> {
        use ast::WindowFrameBound::{Following, Preceding};
        let mut span = Span::empty();
        for bound in [&mut frame.start_bound].into_iter().chain(&mut frame.end_bound) {
            let (Preceding(Some(offset)) | Following(Some(offset))) = bound else { continue };
            span = span.union(&offset.span());
            if !self.is_postgresql() || matches!(**offset, ast::Expr::Value(_) | ast::Expr::Interval(_)) {
                continue;
            }
            let value = self.bind(offset, scope)?.expr;
            if value.any_column_refs() || has_subquery(&value) {
                return unsupported("a frame whose offset is not constant");
            }
            let context = SimplifyContext::builder().with_config_options(Arc::clone(self.session.config_options()));
            let simplifier = ExprSimplifier::new(context.build());
            let value = simplifier.simplify(simplifier.coerce(value, scope.schema)?)?;
            if let Some(number) = value.as_literal().filter(|own| own.data_type().is_numeric())
                && let ScalarValue::Utf8(Some(digits)) = number.cast_to(&DataType::Utf8)?
                && digits.starts_with(|first: char| first.is_ascii_digit())
            {
                **offset = ast::Expr::value(ast::Value::Number(digits, false));
            }
        }
        let frame = WindowFrame::try_from(frame)?;
        self.seek_in_frame(&frame, span)?;
        Ok(frame)
    }

    /// The plan with the calls as further columns, and each call with its column.
    fn computed(&mut self, plan: LogicalPlan, calls: Vec<Expr>) -> Result<(LogicalPlan, Vec<(Expr, Expr)>)> {
        if calls.iter().any(|call| has(call, is_unnest)) {
            return unsupported("a function that returns rows inside of a window function");
        }
        let mut taken = Taken::default();
        columns_of(&plan).iter().for_each(|column| _ = taken.take(column));
        // DataFusion names a call without its casts and subqueries, so two may have one name.
        let (plain, clashing): (Vec<_>, Vec<_>) = calls.into_iter().partition(|call| taken.take(call));
        let column = |name: String| Expr::Column(Column::from_name(name));
        let mut computed =
            Vec::from_iter(plain.iter().map(|call| (call.clone(), column(call.schema_name().to_string()))));
        let mut plan = LogicalPlanBuilder::window_plan(plan, plain)?;
        for call in clashing {
            let (next, column) = self.with_column(plan, call.clone())?;
            plan = next;
            computed.push((call, column));
        }
        Ok((plan, computed))
    }

    pub(super) fn with_column(&mut self, plan: LogicalPlan, call: Expr) -> Result<(LogicalPlan, Expr)> {
        let name = self.hidden_name("window");
        let plan = LogicalPlan::Window(Window::try_new(vec![call.alias(&name)], Arc::new(plan))?);
        Ok((plan, Expr::Column(Column::from_name(name))))
    }

    /// `lag` or `lead` with an offset that varies. Each row is doubled: one copy offers its value under the row's number,
    /// and the other asks for that of the number that it wants.
    fn shifted(&mut self, plan: LogicalPlan, call: &Expr) -> Result<(LogicalPlan, Expr)> {
        let Expr::WindowFunction(shift) = call else { return unsupported("this offset") };
        let ([value, offset, default @ ..], None | Some(NullTreatment::RespectNulls)) =
            (&shift.params.args[..], shift.params.null_treatment)
        else {
            return unsupported("IGNORE NULLS with an offset that varies");
        };
        let mut numbering = WindowFunction::clone(shift);
        let Expr::WindowFunction(number) = row_number() else { return unsupported("this offset") };
        (numbering.fun, numbering.params.args, numbering.params.window_frame) =
            (number.fun, Vec::new(), WindowFrame::new(None));
        let (plan, number) = self.with_column(plan, numbering.into())?;
        let (mut asks, mut kept) =
            (Expr::Unnest(Unnest::new(make_array(vec![lit(false), lit(true)]))), columns_of(&plan));
        let plan = self.unnest(plan, kept.iter_mut().chain([&mut asks]).collect())?;
        let (number, offset) = (cast(number, DataType::Int64), cast(offset.clone(), DataType::Int64));
        let wanted =
            if shift.fun.name() == "lag" { number.clone() - offset.clone() } else { number.clone() + offset.clone() };
        let keys = [shift.params.partition_by.clone(), vec![when(asks.clone(), wanted).otherwise(number)?]].concat();
        let first = |of: Expr| {
            first_value(of).partition_by(keys.clone()).order_by(vec![asks.clone().sort(true, false)]).build()
        };
        let (plan, found) = self.with_column(plan, first(value.clone())?)?;
        let (plan, is_missing) = self.with_column(plan, first(asks.clone())?)?;
        let mut result = when(!is_missing, found);
        if let [default] = default {
            result = result.when(offset.is_not_null(), default.clone());
        }
        Ok((filtered(plan, asks)?, result.end()?))
    }

    /// An aggregate with both an `ORDER BY` among its arguments and `OVER`.
    pub(super) fn with_inner_order(
        &mut self,
        mut call: WindowFunction,
        keys: Vec<SortExpr>,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        let (name, frame) = (call.fun.name().to_owned(), &call.params.window_frame);
        let (WindowFunctionDefinition::AggregateUDF(_), false) = (&call.fun, call.params.distinct) else {
            return unsupported(format!("ORDER BY among the arguments of this call of {name}"));
        };
        self.naming.is_as_written = true;
        if UNORDERED.contains(&name.as_str()) || call.params.order_by.starts_with(&keys) {
            return Ok(call.into());
        }
        if frame.start_bound.is_unbounded() && frame.end_bound.is_unbounded() {
            let [start, end] =
                [WindowFrameBound::Preceding, WindowFrameBound::Following].map(|end| end(ScalarValue::UInt64(None)));
            call.params.window_frame = WindowFrame::new_bounds(WindowFrameUnits::Rows, start, end);
            call.params.order_by = keys;
            return Ok(call.into());
        }
        // The frame needs its own order, so its values are collected with their ranks and sorted.
        let separator = match (name.as_str(), call.params.args.as_slice()) {
            ("array_agg", [_]) if call.params.null_treatment.is_none() => None,
            ("string_agg", [_, separator]) if text_of(separator).is_some() => Some(separator.clone()),
            _ => return unsupported(format!("ORDER BY among the arguments of {name} over a frame that moves")),
        };
        let (rank, value) = (
            row_number().partition_by(call.params.partition_by.clone()).order_by(keys).build()?,
            take(&mut call.params.args[0]),
        );
        if separator.is_some() {
            let conditions = call.params.filter.take().map(|own| *own).into_iter().chain([value.clone().is_not_null()]);
            call.params.filter = conditions.reduce(Expr::and).map(Box::new);
        }
        call.params.args = vec![self.function("named_struct")?.call(vec![lit("rank"), rank, lit("value"), value])];
        let Some(collect) = self.session.aggregate_functions().get("array_agg") else {
            return unsupported("array_agg");
        };
        call.fun = WindowFunctionDefinition::AggregateUDF(Arc::clone(collect));
        let values = self.field_of_each(self.function("array_sort")?.call(vec![call.into()]), "value", scope)?;
        match separator {
            Some(separator) => Ok(self.function("array_to_string")?.call(vec![values, separator])),
            None => Ok(values),
        }
    }
}
