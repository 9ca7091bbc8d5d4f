//! The position of an error that arose after binding, where nothing has a span.
//!
//! The failed statement is bound again, and each part is coerced and folded alone. The first that fails alike is at fault.
//! An expression that failed in its stored form is bound again as it was written.
use std::sync::Arc;

use ancho_core::{
    error::{self, Condition, Error, ErrorKind},
    tree::Tree,
};
use ancho_semantics::{dialect::time::widening::widen, exact::unify_numbers, functions::ordered::QUANTILE_DESCENDING};
use arrow::{
    array::{RecordBatch, RecordBatchOptions, new_null_array},
    datatypes::{DataType, FieldRef, Schema},
};
use datafusion::{
    common::{DFSchema, ScalarValue, TableReference, tree_node::TreeNodeRecursion},
    execution::SessionState,
    logical_expr::{
        Cast, EmptyRelation, Expr, ExprSchemable, LogicalPlan, LogicalPlanBuilder, TryCast, Volatility, WindowFrame,
        WindowFrameBound, WindowFunctionDefinition,
        expr::ScalarFunction,
        lit,
        sqlparser::{
            ast::{self, Spanned},
            tokenizer::Span,
        },
    },
    physical_expr::aggregate::AggregateExprBuilder,
    physical_plan::windows::create_udwf_window_expr,
    physical_planner::is_window_frame_bound_valid,
};

use super::{
    Binder, SqlFunction,
    calls::parameter_names,
    error::{BindError, Result},
    scope::{Relation, Scope, project},
    types::SqlType,
};
use crate::{
    dialect::assigned,
    logical::{parameters, result_types::folded},
};

/// Most parts of a query that are tried.
const MAX_TRIALS: usize = 1000;

/// The error to locate, as an extension of a session. Binding then fails with it at its position.
#[derive(Debug, Clone)]
pub struct Sought {
    /// It has no position.
    pub error: Error,
    /// The values that the statement failed with.
    pub parameters: Option<RecordBatch>,
    /// The columns of a table that the first columns of the result are assigned to.
    pub targets: Vec<FieldRef>,
}

/// The conditions of names, clauses, stored rows and limits, which binding an expression again does not raise.
const NOT_OF_TYPES: &[Condition] = &[
    Condition::TooManyRows,
    Condition::DivisionByZero,
    Condition::BadPattern,
    Condition::NotNull,
    Condition::DuplicateKey,
    Condition::CheckViolation,
    Condition::Syntax,
    Condition::DuplicateColumn,
    Condition::AmbiguousColumn,
    Condition::UnknownColumn,
    Condition::UnknownObject,
    Condition::DuplicateAlias,
    Condition::Grouping,
    Condition::BadPosition,
    Condition::UnboundParameter,
    Condition::LimitExceeded,
    Condition::TooComplex,
];

impl Sought {
    /// If the error may be one of types or of a literal, and points at nothing yet.
    #[must_use]
    pub fn of(error: &Error, parameters: Option<&RecordBatch>) -> Option<Self> {
        let is_of_types = matches!(error.kind, ErrorKind::Invalid | ErrorKind::Unsupported)
            && !error.condition.is_some_and(|condition| NOT_OF_TYPES.contains(&condition));
        (is_of_types && error.culprit().is_none()).then(|| Self {
            error: error.clone(),
            parameters: parameters.cloned(),
            targets: Vec::new(),
        })
    }

    /// Whether a part fails alike. The statement's error may have a context before it.
    fn is(&self, own: &Error) -> bool {
        self.error.is_caused_by(own)
    }
}

/// Gives the error of a check, a default or a generated column its position. `written` may read these columns of `table`.
#[must_use]
pub fn locate_in_row(
    session: &SessionState,
    error: Error,
    written: &ast::Expr,
    table: &str,
    columns: &Schema,
) -> Error {
    let Ok(schema) = DFSchema::try_from_qualified_schema(TableReference::bare(table), columns) else { return error };
    let row = Relation::new(LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: schema.into() }));
    let has_text_types = row.columns.iter().any(|own| own.sql_type != SqlType::Arrow);
    let binder = Binder { catalog: None, has_text_types, ..Binder::new(session) };
    binder.locate(error, written, &Scope::new(&row.columns, row.plan.schema(), None))
}

/// Gives an error in the body of a function its position there.
#[must_use]
pub fn locate_in_body(session: &SessionState, error: Error, name: &str, function: &SqlFunction) -> Error {
    let mut binder = Binder { dialect: function.dialect, calls_deep: 1, ..Binder::new(session) };
    let schema = DFSchema::empty();
    let scope = Scope::new(&[], &schema, None);
    let Ok(locals) = binder.null_arguments(name, function, &scope) else { return error };
    binder.locate(error, &function.body, &Scope { locals: &locals, ..scope })
}

/// A plan that computes the result of the function `name`, for arguments that are NULL.
///
/// # Errors
/// The body is wrong.
pub fn bind_body(session: &SessionState, name: &str, function: &SqlFunction) -> error::Result<LogicalPlan> {
    let mut binder = Binder { dialect: function.dialect, calls_deep: 1, ..Binder::new(session) };
    let schema = DFSchema::empty();
    let scope = Scope::new(&[], &schema, None);
    let locals = binder.null_arguments(name, function, &scope)?;
    let value = binder.expr(&function.body, &Scope { locals: &locals, ..scope })?;
    let result = binder.cast_for_function(value, &function.returns, &scope)?;
    Ok(LogicalPlanBuilder::empty(true).project([result.alias(name)])?.build()?)
}

impl Binder<'_> {
    fn null_arguments(&mut self, name: &str, function: &SqlFunction, scope: &Scope<'_>) -> Result<Vec<(String, Expr)>> {
        let mut locals = Vec::new();
        for (at, (own, data_type)) in function.parameters.iter().enumerate() {
            let value = self.cast_for_function(lit(ScalarValue::Null), data_type, scope)?;
            locals.extend(parameter_names(name, own, at).map(|known| (known, value.clone())));
        }
        Ok(locals)
    }

    /// The error at the part of an expression that fails alike, or else at its start.
    fn locate(mut self, error: Error, written: &ast::Expr, scope: &Scope<'_>) -> Error {
        self.sought = Sought::of(&error, None).map(Arc::new);
        match self.bind(written, scope) {
            Err(own) if own.error.sqlstate() == error.sqlstate() && self.trials < MAX_TRIALS => error.at(own.span),
            _ => error.at(written.span()),
        }
    }

    /// Fails if `trial` fails with the sought error. SQL without positions is not tried.
    fn seek(&mut self, span: impl FnOnce() -> Span, trial: impl FnOnce(&Self) -> error::Result<()>) -> Result<()> {
        let Some(sought) = self.sought.clone() else { return Ok(()) };
        if self.trials >= MAX_TRIALS {
            // Binding the rest of a long statement would find nothing. The caller keeps its own error.
            return Err(Error::invalid(format!("the error is not among the first {MAX_TRIALS} expressions")).into());
        }
        let span = span();
        if span == Span::empty() {
            return Ok(());
        }
        self.trials += 1;
        match trial(self) {
            Err(own) if sought.is(&own) => Err(BindError { error: sought.error.clone(), span }),
            _ => Ok(()),
        }
    }

    pub(super) fn seek_in_plan(&mut self, plan: &LogicalPlan, span: impl FnOnce() -> Span) -> Result<()> {
        self.seek(span, |binder| binder.try_plan(plan.clone()).map(drop))
    }

    pub(super) fn seek_in(&mut self, value: &Expr, scope: &Scope<'_>, span: impl FnOnce() -> Span) -> Result<()> {
        if matches!(value, Expr::Column(_) | Expr::Literal(..)) {
            return Ok(());
        }
        self.seek(span, |binder| binder.try_value(binder.completed(value.clone(), scope)?, scope.schema))
    }

    pub(super) fn seek_in_assignment(
        &mut self,
        value: &Expr,
        to: &FieldRef,
        scope: &Scope<'_>,
        span: Span,
    ) -> Result<()> {
        let (to, schema) = (to.data_type(), scope.schema);
        self.seek(|| span, |binder| binder.try_value(assigned(binder.dialect, value.clone(), to, schema)?, schema))
    }

    /// Tries a number of rows as `LIMIT` and as `OFFSET`.
    pub(super) fn seek_in_count(&mut self, count: &Expr, span: Span) -> Result<()> {
        for (skip, fetch) in [(None, Some(count)), (Some(count), None)] {
            let trial = |binder: &Self| -> error::Result<()> {
                let plan = LogicalPlanBuilder::empty(true).limit_by_expr(skip.cloned(), fetch.cloned())?.build()?;
                if let LogicalPlan::Limit(limit) = binder.try_plan(plan)? {
                    limit.get_skip_type()?;
                    limit.get_fetch_type()?;
                }
                Ok(())
            };
            self.seek(|| span, trial)?;
        }
        Ok(())
    }

    /// Only physical planning compares the bounds of a frame, and a statement with reversed ones always fails.
    pub(super) fn seek_in_frame(&self, frame: &WindowFrame, span: Span) -> Result<()> {
        let Some(sought) = self.sought.as_ref().filter(|_| span != Span::empty()) else { return Ok(()) };
        let mut numeric = frame.clone();
        for bound in [&mut numeric.start_bound, &mut numeric.end_bound] {
            if let WindowFrameBound::Preceding(offset) | WindowFrameBound::Following(offset) = bound {
                let Ok(number) = offset.cast_to(&DataType::Float64) else { return Ok(()) };
                *offset = number;
            }
        }
        if is_window_frame_bound_valid(&numeric) {
            Ok(())
        } else {
            Err(BindError { error: sought.error.clone(), span })
        }
    }

    /// Calls a function with NULL for all but its literals. Some check these, or their types, only when they run.
    fn try_call(&self, call: &ScalarFunction, schema: &DFSchema) -> error::Result<()> {
        let mut arguments = Vec::new();
        for argument in &call.args {
            arguments.push(match argument {
                Expr::Literal(..) => argument.clone(),
                _ => lit(ScalarValue::try_from(&argument.get_type(schema)?)?),
            });
        }
        let options = RecordBatchOptions::new().with_row_count(Some(1));
        let row = RecordBatch::try_new_with_options(Arc::new(Schema::empty()), Vec::new(), &options)?;
        self.session.create_physical_expr(call.func.call(arguments), &DFSchema::empty())?.evaluate(&row)?;
        Ok(())
    }

    /// Makes the physical form of a window function or an aggregate, which checks its constant arguments.
    fn try_over_rows(&self, call: &Expr, schema: &DFSchema) -> error::Result<()> {
        let (function, values) = match call {
            Expr::AggregateFunction(own) => {
                (WindowFunctionDefinition::AggregateUDF(Arc::clone(&own.func)), &own.params.args)
            }
            Expr::WindowFunction(own) => (own.fun.clone(), &own.params.args),
            _ => return Ok(()),
        };
        let mut arguments = Vec::new();
        for value in values {
            arguments.push(self.session.create_physical_expr(value.clone(), schema)?);
        }
        match function {
            WindowFunctionDefinition::WindowUDF(own) => {
                create_udwf_window_expr(&own, &arguments, schema.as_arrow(), "value".to_owned(), false)?;
            }
            WindowFunctionDefinition::AggregateUDF(own) => {
                let is_discrete = matches!(own.name(), "quantile_disc" | QUANTILE_DESCENDING);
                let builder = AggregateExprBuilder::new(own, arguments).schema(Arc::clone(schema.inner()));
                let mut state = builder.alias("value").build()?.create_accumulator()?;
                // It checks its fraction with each row.
                if is_discrete && let [value, Expr::Literal(fraction, _)] = values.as_slice() {
                    state.update_batch(&[new_null_array(&value.get_type(schema)?, 1), fraction.to_array()?])?;
                }
            }
        }
        Ok(())
    }

    fn try_plan(&self, plan: LogicalPlan) -> error::Result<LogicalPlan> {
        let typed = unify_numbers(widen(parameters::points_in_time(plan)?)?)?;
        let values = self.sought.as_ref().and_then(|sought| sought.parameters.as_ref());
        Ok(folded(&parameters::bind(typed, values)?, self.session)?)
    }

    fn try_value(&self, value: Expr, schema: &DFSchema) -> error::Result<()> {
        let rows =
            LogicalPlan::EmptyRelation(EmptyRelation { produce_one_row: true, schema: Arc::new(schema.clone()) });
        let plan = self.try_plan(project(rows, vec![value.clone().alias("value")])?)?;
        self.try_parts(&value, |part| self.try_scalar(part, schema))?;
        for coerced in plan.expressions() {
            self.try_parts(&coerced, |part| self.try_over_rows(part, schema))?;
        }
        Ok(())
    }

    /// Fails at the first part whose trial fails with the sought error.
    fn try_parts(&self, value: &Expr, trial: impl Fn(&Expr) -> error::Result<()>) -> error::Result<()> {
        let mut failure = None;
        value.apply(|part| {
            failure = trial(part).err().filter(|own| self.sought.as_ref().is_some_and(|sought| sought.is(own)));
            Ok(if failure.is_some() { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })?;
        failure.map_or(Ok(()), Err)
    }

    fn try_scalar(&self, part: &Expr, schema: &DFSchema) -> error::Result<()> {
        match part {
            Expr::ScalarFunction(call) if call.func.signature().volatility == Volatility::Immutable => {
                self.try_call(call, schema)
            }
            // Only physical planning finds that there is no such cast.
            Expr::Cast(Cast { expr, field }) | Expr::TryCast(TryCast { expr, field }) => {
                let null = ScalarValue::try_from(&expr.get_type(schema)?)?;
                let (expr, field) = (Box::new(lit(null)), Arc::clone(field));
                let alone = match part {
                    Expr::Cast(_) => Expr::Cast(Cast { expr, field }),
                    _ => Expr::TryCast(TryCast { expr, field }),
                };
                self.session.create_physical_expr(alone, schema)?;
                Ok(())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use datafusion::{
        execution::SessionStateBuilder, logical_expr::sqlparser::tokenizer::Location, prelude::SessionConfig,
    };

    use super::*;

    #[test]
    fn the_search_stops_at_its_limit() {
        let error = Error::invalid("no");
        let config = SessionConfig::new().with_extension(Arc::new(Sought::of(&error, None).unwrap()));
        let session = SessionStateBuilder::new().with_config(config).build();
        let (mut binder, span) = (Binder::new(&session), Span::new(Location::new(1, 1), Location::new(1, 2)));
        // A part without a position is no trial.
        binder.seek(Span::empty, |_| Err(error.clone())).unwrap();
        for _ in 1..MAX_TRIALS {
            binder.seek(|| span, |_| Ok(())).unwrap();
        }
        let last = binder.seek(|| span, |_| Err(error.clone())).unwrap_err();
        assert_eq!((&last.error, last.span), (&error, span));
        let beyond = binder.seek(|| span, |_| Err(error.clone())).unwrap_err();
        assert_eq!(beyond.error.message, "the error is not among the first 1000 expressions");
    }
}
