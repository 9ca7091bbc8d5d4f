//! Calls of aggregate and window functions.
use std::{borrow::Cow, sync::Arc};

use ancho_core::{
    error::{Condition, Error},
    tree::Tree,
};
use ancho_semantics::{
    functions::ordered::{MODE_DESCENDING, QUANTILE_DESCENDING},
    workarounds::correlated::{has_subquery, outer_references, subquery_of},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        Dependency,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    logical_expr::{
        AggregateUDF, Expr, Signature, SortExpr, WindowFrame, WindowFunctionDefinition,
        expr::{AggregateFunction, NullTreatment, WindowFunction, WindowFunctionParams},
        lit,
        sqlparser::ast::{self, FunctionArg, FunctionArgExpr, FunctionArgumentClause, WindowType},
    },
};

use super::{
    Binder,
    calls::arguments_of,
    error::{Result, invalid, unsupported},
    expr::{has, is_aggregate, is_window, misplaced_window},
    order::{is_position, sort_key},
    scope::{Scope, table_name},
};
use crate::{
    ast::{frame_exclusion, named_windows, short_clauses, time_forms},
    dialect::numbers::type_of,
    syntax::function_name,
};

/// With `OVER`, these are the window functions, and not the aggregates of the same names.
const POSITIONAL: [&str; 3] = ["first_value", "last_value", "nth_value"];
const PERCENTILES: [&str; 4] =
    ["percentile_cont", "quantile_cont", "approx_percentile_cont", "approx_percentile_cont_with_weight"];

/// The clauses inside and after the parentheses of a call.
struct Clauses<'a> {
    is_distinct: bool,
    order: &'a [ast::OrderByExpr],
    nulls: Option<NullTreatment>,
}

impl<'a> Clauses<'a> {
    fn of(call: &'a ast::Function) -> Result<Self> {
        let mut own = Self { is_distinct: false, order: &[], nulls: call.null_treatment.map(Into::into) };
        if let ast::FunctionArguments::List(list) = &call.args {
            own.is_distinct = list.duplicate_treatment == Some(ast::DuplicateTreatment::Distinct);
            for clause in &list.clauses {
                match clause {
                    FunctionArgumentClause::IgnoreOrRespectNulls(nulls) if own.nulls.is_none() => {
                        own.nulls = Some((*nulls).into());
                    }
                    FunctionArgumentClause::OrderBy(keys) => own.order = keys,
                    other => return unsupported(format!("{other} in a call of {}", call.name)),
                }
            }
        }
        if call.within_group.len() > 1 && function_name(call).as_deref() != Some("string_agg") {
            return unsupported("more than one key in WITHIN GROUP");
        }
        if !call.within_group.is_empty() && (call.over.is_some() || !own.order.is_empty()) {
            return Err(Error::invalid("WITHIN GROUP cannot be combined with OVER or another ORDER BY").into());
        }
        Ok(own)
    }
}

/// Moves the `*` of `count(*)` from the name of its argument to that of the call.
fn starred(mut call: Expr) -> Expr {
    let values = match &call {
        Expr::AggregateFunction(own) => own.params.args.as_slice(),
        Expr::WindowFunction(own) => own.params.args.as_slice(),
        _ => &[],
    };
    if !matches!(values, [Expr::Alias(star)] if matches!(star.name.as_str(), "*" | "")) {
        return call;
    }
    let name = call.schema_name().to_string();
    match &mut call {
        Expr::AggregateFunction(own) => own.params.args = vec![lit(1_i64)],
        Expr::WindowFunction(own) => own.params.args = vec![lit(1_i64)],
        _ => {}
    }
    call.alias(name)
}

impl Binder<'_> {
    /// `None` if there is no such aggregate or window function.
    pub(super) fn over_rows(&mut self, name: &str, call: &ast::Function, scope: &Scope<'_>) -> Result<Option<Expr>> {
        if let Some(unordered) = short_clauses::of_call(call) {
            return self.over_rows(name, &unordered, scope);
        }
        let aggregate = self.session.aggregate_functions().get(name);
        match (&call.over, aggregate) {
            (Some(_), _) => self.window_call(call, scope),
            (None, Some(function)) => self.aggregate_call(name, function, call, scope).map(Some),
            (None, None) => Ok(None),
        }
    }

    fn aggregate_call(
        &mut self,
        name: &str,
        function: &Arc<AggregateUDF>,
        call: &ast::Function,
        scope: &Scope<'_>,
    ) -> Result<Expr> {
        let Clauses { is_distinct, order, nulls } = Clauses::of(call)?;
        if nulls.is_some() && !function.supports_null_handling_clause() {
            return Err(Error::invalid(format!("{name} takes no IGNORE NULLS or RESPECT NULLS")).into());
        }
        let scope = &scope.inside_aggregate();
        let mut values = self.values_of(name, function.signature(), call, scope)?;
        let is_ordered_set = function.supports_within_group_clause() || PERCENTILES.contains(&name);
        let keys = if order.is_empty() { call.within_group.as_slice() } else { order };
        let keys = Vec::from_iter(keys.iter().filter(|key| order.is_empty() || !is_position(&key.expr)));
        let keys = self.sort_keys(keys, scope)?;
        match keys.as_slice() {
            [] => {}
            [key] if is_ordered_set => {
                values.drain(..usize::from(!order.is_empty() && values.len() > 1));
                values.insert(0, key.expr.clone());
            }
            _ if is_ordered_set => return Err(Error::invalid(format!("{name} is ordered by one value")).into()),
            _ if order.is_empty() && name != "string_agg" => {
                return Err(
                    Error::invalid(format!("{name} takes no WITHIN GROUP; it is no ordered-set aggregate")).into()
                );
            }
            _ => {}
        }
        let filter = call.filter.as_deref().map(|filter| self.condition(filter, scope).map(Box::new)).transpose()?;
        let parts = || values.iter().chain(filter.as_deref()).chain(keys.iter().map(|key| &key.expr));
        if parts().any(|part| has(part, is_window)) {
            return misplaced_window("an aggregate");
        } else if parts().any(|part| has(part, is_aggregate)) {
            return invalid(Condition::Grouping, "aggregate function calls cannot be nested");
        } else if let Some(statement) = scope.change {
            let message = format!("aggregate functions are not allowed in {statement}; use a subquery");
            return invalid(Condition::Grouping, message);
        }
        let alias = self.called_as(name, function.name(), &values);
        let bound = AggregateFunction::new_udf(Arc::clone(function), values, is_distinct, filter, keys, nulls);
        let bound = match self.descending(&bound, order) {
            Some(descending) => descending,
            None => self.of_intervals(bound, scope)?,
        };
        Ok(alias(self.in_its_query(starred(bound), scope)?))
    }

    /// `quantile_disc` and `mode` ignore the order of their rows, so `DESC` among their arguments means another function.
    ///
    /// As in DuckDB, only the direction of a quantile's single key counts.
    fn descending(&self, call: &AggregateFunction, order: &[ast::OrderByExpr]) -> Option<Expr> {
        let is_descending = |key: &ast::OrderByExpr| key.options.asc == Some(false);
        let name = match (call.func.name(), order, call.params.order_by.first()) {
            ("quantile_disc", [only], _) if is_descending(only) => QUANTILE_DESCENDING,
            ("mode", _, Some(key)) if !key.asc && call.params.args.first() == Some(&key.expr) => MODE_DESCENDING,
            _ => return None,
        };
        let mut other = call.clone();
        other.func = Arc::clone(self.session.aggregate_functions().get(name)?);
        other.params.order_by.clear();
        let other = Expr::AggregateFunction(other);
        Some(match self.naming.is_on {
            true => other.alias(Expr::AggregateFunction(call.clone()).schema_name().to_string()),
            false => other,
        })
    }

    fn sort_keys<'k>(
        &mut self,
        keys: impl IntoIterator<Item = &'k ast::OrderByExpr>,
        scope: &Scope<'_>,
    ) -> Result<Vec<SortExpr>> {
        keys.into_iter().map(|key| sort_key(self.expr(&key.expr, scope)?, key)).collect()
    }

    fn values_of(
        &mut self,
        name: &str,
        signature: &Signature,
        call: &ast::Function,
        scope: &Scope<'_>,
    ) -> Result<Vec<Expr>> {
        let star = match arguments_of(call) {
            _ if name != "count" => return self.arguments(name, signature, call, scope),
            [] => String::new(),
            [FunctionArg::Unnamed(FunctionArgExpr::Wildcard)] => "*".to_owned(),
            [FunctionArg::Unnamed(FunctionArgExpr::QualifiedWildcard(table))] => {
                if let Some(found) = self.columns_of_table(&table_name(table)?, scope)?[0].found.clone() {
                    self.naming.is_as_written = true;
                    return Ok(vec![Expr::Column(found)]);
                }
                "*".to_owned()
            }
            _ => return self.arguments(name, signature, call, scope),
        };
        Ok(vec![if self.naming.is_on { lit(1_i64).alias(star) } else { lit(1_i64) }])
    }

    /// A percentile of intervals is that of their lengths.
    fn of_intervals(&mut self, mut call: AggregateFunction, scope: &Scope<'_>) -> Result<Expr> {
        let is_length =
            |value: &Expr| matches!(type_of(value, scope.schema), DataType::Interval(_) | DataType::Duration(_));
        if !matches!(call.func.name(), "percentile_cont" | "median") || !call.params.args.first().is_some_and(is_length)
        {
            return Ok(Expr::AggregateFunction(call));
        }
        let seconds = "CAST(date_part('epoch', _1) AS DOUBLE PRECISION)";
        call.params.args[0] = self.template(seconds, vec![call.params.args[0].clone()], scope)?;
        call.params.order_by.iter_mut().for_each(|key| key.expr = call.params.args[0].clone());
        self.naming.is_as_written = true;
        self.template("justify_hours(_1 * INTERVAL '1 second')", vec![Expr::AggregateFunction(call)], scope)
    }

    /// An aggregate that reads only columns of outer queries belongs to the innermost of these.
    fn in_its_query(&mut self, call: Expr, scope: &Scope<'_>) -> Result<Expr> {
        if call.any_column_refs() {
            return Ok(call);
        }
        let mut nested = Vec::new();
        call.apply(|part| {
            if let Some(subquery) = subquery_of(part) {
                nested.extend(outer_references(&subquery.subquery)?);
            }
            Ok(TreeNodeRecursion::Continue)
        })?;
        let is_own =
            |part: &Expr| matches!(part, Expr::OuterReferenceColumn(_, column) if scope.schema.has_column(column));
        if nested.iter().any(is_own) || (nested.is_empty() && !call.contains_outer()) {
            return Ok(call);
        }
        let can_move = !has_subquery(&call);
        let reads = |level: &&Scope<'_>| {
            has(&call, |part| matches!(part, Expr::OuterReferenceColumn(_, column) if level.schema.has_column(column)))
        };
        let Some(level) = scope.levels().skip(1).find(reads).filter(|_| can_move) else {
            let message = "an aggregate in a subquery that reads only the outer query's columns is not supported; \
                           compute it in the outer query";
            return Err(Error::unsupported(message).into());
        };
        let own = call.transform_up(|part| match part {
            Expr::OuterReferenceColumn(_, column) if level.schema.has_column(&column) => {
                Ok(Transformed::yes(Expr::Column(column)))
            }
            other => Ok(Transformed::no(other)),
        })?;
        let own = self.completed(self.adapted(own.data, level)?, level)?;
        self.naming.is_as_written = true;
        self.as_outer(own, level)
    }

    /// The call with its whole window, and without a frame's `EXCLUDE`.
    fn written_out<'c>(&self, call: &'c ast::Function, scope: &Scope<'_>) -> Result<Cow<'c, ast::Function>> {
        let none = named_windows::Windows::new();
        let windows = scope.windows.unwrap_or(&none);
        let window = match &call.over {
            Some(WindowType::NamedWindow(name)) => named_windows::named(name, windows)?.clone(),
            Some(WindowType::WindowSpec(own)) if own.window_name.is_some() || own.window_frame.is_some() => {
                named_windows::inherited(own, windows)?
            }
            _ => return Ok(Cow::Borrowed(call)),
        };
        let mut call = ast::Function { over: Some(WindowType::WindowSpec(window)), ..call.clone() };
        frame_exclusion::of_call(&mut call)?;
        time_forms::uncast_frame_offsets(&mut call);
        self.respell_frame(&mut call);
        Ok(Cow::Owned(call))
    }

    fn respell_frame(&self, call: &mut ast::Function) {
        use ast::WindowFrameBound::{Following, Preceding};
        let Some(WindowType::WindowSpec(ast::WindowSpec { window_frame: Some(frame), .. })) = &mut call.over else {
            return;
        };
        for bound in [&mut frame.start_bound].into_iter().chain(&mut frame.end_bound) {
            if let Preceding(Some(offset)) | Following(Some(offset)) = bound
                && matches!(**offset, ast::Expr::Interval(_))
            {
                **offset = self.respelled_interval(offset);
            }
        }
    }

    fn window_call(&mut self, call: &ast::Function, scope: &Scope<'_>) -> Result<Option<Expr>> {
        let call = self.written_out(call, scope)?;
        let (Some(name), Some(WindowType::WindowSpec(window))) = (function_name(&call), &call.over) else {
            return Ok(None);
        };
        let aggregate = self.session.aggregate_functions().get(&name).filter(|own| !POSITIONAL.contains(&own.name()));
        let (fun, signature) = match (aggregate, self.session.window_functions().get(&name)) {
            (Some(own), _) => (WindowFunctionDefinition::AggregateUDF(Arc::clone(own)), own.signature()),
            (None, Some(own)) => (WindowFunctionDefinition::WindowUDF(Arc::clone(own)), own.signature()),
            (None, None) => return Ok(None),
        };
        let Clauses { is_distinct, order, nulls } = Clauses::of(&call)?;
        let partition_by =
            self.exprs(window.partition_by.iter().filter(|key| !matches!(key, ast::Expr::Value(_))), scope)?;
        let mut order_by = self.sort_keys(&window.order_by, scope)?;
        let window_frame = match &window.window_frame {
            Some(frame) => self.frame(frame.clone(), scope)?,
            None => WindowFrame::new((!order_by.is_empty()).then_some(false)),
        };
        if window.window_frame.is_some() {
            window_frame.regularize_order_bys(&mut order_by)?;
        }
        let args = self.values_of(&name, signature, &call, scope)?;
        let filter = call.filter.as_deref().map(|filter| self.condition(filter, scope).map(Box::new)).transpose()?;
        let mut parts =
            args.iter().chain(&partition_by).chain(order_by.iter().map(|key| &key.expr)).chain(filter.as_deref());
        if parts.any(|part| has(part, is_window)) {
            return misplaced_window("a window function");
        }
        let alias = self.called_as(&name, fun.name(), &args);
        let (null_treatment, distinct) = (nulls, is_distinct);
        let params =
            WindowFunctionParams { args, partition_by, order_by, window_frame, filter, null_treatment, distinct };
        let bound = WindowFunction { fun, params };
        let keys = self.sort_keys(order.iter().filter(|key| !is_position(&key.expr)), scope)?;
        if !keys.is_empty() {
            return self.with_inner_order(bound, keys, scope).map(Some);
        }
        let released = self.released_window_name(&bound, window, scope);
        let bound = starred(bound.into());
        Ok(Some(alias(match released {
            Some(name) => bound.unalias().alias(name),
            None => bound,
        })))
    }

    /// Without a frame, the name of a call has `ROWS` if its first key seems to be unique.
    fn released_window_name(
        &self,
        call: &WindowFunction,
        window: &ast::WindowSpec,
        scope: &Scope<'_>,
    ) -> Option<String> {
        let key = call.params.order_by.first().filter(|_| self.naming.is_on && window.window_frame.is_none())?;
        let at = scope.schema.maybe_index_of_column(key.expr.try_as_col()?).filter(|_| self.groupings < 2)?;
        scope
            .schema
            .functional_dependencies()
            .iter()
            .find(|own| own.source_indices == [at] && own.mode == Dependency::Single)?;
        let params = WindowFunctionParams { window_frame: WindowFrame::new(Some(true)), ..call.params.clone() };
        Some(Expr::from(WindowFunction { fun: call.fun.clone(), params }).schema_name().to_string())
    }
}
