//! Replaces calls of aggregates by their vectorized forms. A call with an invalid constant stays, and reports it.
use std::sync::Arc;

use ancho_core::{expressions::changed, tree::PlanTree};
use arrow::{compute::SortOptions, datatypes::DataType};
use datafusion::{
    common::{
        DFSchema, Result, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    functions::core::expr_fn::get_field,
    logical_expr::{
        Aggregate, Expr, ExprSchemable, LogicalPlan, Projection, SortExpr, cast,
        expr::{AggregateFunction, NullTreatment},
        lit,
    },
};

use super::{
    function::{MAX_KEYS, Method, Options, decoded, function, own_order},
    order::is_supported,
};
use crate::workarounds::logical::unaliased;

/// The plan with the same output columns. Its float keys must be canonical already.
///
/// # Errors
/// Only what rewriting a plan can raise.
pub fn vectorize(plan: LogicalPlan) -> Result<LogicalPlan> {
    plan.transform_plans_up(|node| match &node {
        LogicalPlan::Aggregate(aggregate) => {
            if let Some(plan) = first_row(aggregate)? {
                return Ok(Transformed::yes(plan));
            }
            let (keys, schema) = (aggregate.group_expr.clone(), Arc::clone(aggregate.input.schema()));
            changed(node, |expr| {
                let Expr::AggregateFunction(call) = &expr else { return Transformed::no(expr) };
                let new = replacement(call, &keys, &schema).map(Expr::AggregateFunction);
                new.map_or_else(|| Transformed::no(expr), Transformed::yes)
            })
        }
        _ => Ok(Transformed::no(node)),
    })
    .data()
}

fn are_same(a: &Expr, b: &Expr) -> bool {
    unaliased(a) == unaliased(b) && !a.is_volatile()
}

/// The sort keys that can differ within a group.
fn sort_keys(order: &[SortExpr], groups: &[Expr]) -> (Vec<Expr>, Vec<SortOptions>) {
    let keys = order.iter().filter(|key| !groups.iter().any(|group| are_same(group, &key.expr)));
    keys.map(|key| (key.expr.clone(), SortOptions { descending: !key.asc, nulls_first: key.nulls_first })).unzip()
}

/// Whether the method is better for this call than the function's own accumulator.
fn gains(method: Method, call: &AggregateFunction, value: &DataType, groups: &[Expr]) -> bool {
    use DataType::{Boolean, FixedSizeBinary, Int8, Int16, Interval, UInt8, UInt16};
    let (is_distinct, is_ordered) = (call.params.distinct, !call.params.order_by.is_empty());
    let (is_grouped, has_sets) = (!groups.is_empty(), matches!(groups, [Expr::GroupingSet(_)]));
    match method {
        Method::First | Method::Last | Method::Nth => is_grouped || is_ordered,
        Method::List | Method::Text => is_distinct || is_ordered,
        Method::FirstRow | Method::ByKey | Method::Mode | Method::Quantile => true,
        // The hash aggregate derives coarser sets from the original variance.
        Method::Moments if call.params.args.len() == 1 => is_grouped && !has_sets,
        Method::Moments => !is_distinct,
        // Its own accumulator ignores `DISTINCT`.
        Method::Distinct if call.func.name() == "approx_percentile_cont" => true,
        Method::Extreme if value.is_nested() => true,
        // Its own accumulator charges each value for all strings of its batch.
        Method::CountDistinct if value.is_nested() && call.func.name() == "count" => {
            is_distinct && call.params.args.len() == 1
        }
        _ if !is_grouped => false,
        Method::Extreme => matches!(value, Boolean | FixedSizeBinary(_) | Interval(_)),
        // For these types it is exact.
        Method::CountDistinct if call.func.name() == "approx_distinct" => {
            matches!(value, Boolean | Int8 | Int16 | UInt8 | UInt16)
        }
        Method::CountDistinct => is_distinct && call.params.args.len() == 1 && !value.is_integer(),
        Method::Distinct => is_distinct,
        Method::Percentile => !is_distinct && (value.is_floating() || matches!(value, DataType::Decimal128(..))),
        Method::Digest | Method::WeightedDigest => !is_distinct,
    }
}

fn has_valid_constants(method: Method, args: &[Expr]) -> bool {
    let constants = args.iter().enumerate().filter(|(position, _)| method.is_constant(*position));
    constants.enumerate().all(|(number, (_, arg))| match (method, number, unaliased(arg).as_literal()) {
        (Method::Text, _, Some(delimiter)) => delimiter.is_null() || delimiter.try_as_str().is_some(),
        (Method::Nth, _, n) => matches!(n, Some(ScalarValue::Int64(Some(n))) if *n != 0),
        (_, 0, Some(ScalarValue::Float64(Some(fraction)))) => (0.0..=1.0).contains(fraction),
        (_, 1, Some(ScalarValue::Int64(Some(centroids)))) => *centroids > 0,
        _ => false,
    })
}

/// The arguments of a percentile as if it were ascending. Its `ORDER BY` says no more than that.
fn ascending(method: Method, call: &AggregateFunction) -> Vec<Expr> {
    let mut args = call.params.args.clone();
    if call.params.order_by.first().is_some_and(|key| !key.asc)
        && let Some(position) = (0..args.len()).find(|position| method.is_constant(*position))
        && let Some(&ScalarValue::Float64(Some(fraction))) = unaliased(&args[position]).as_literal()
    {
        args[position] = lit(1.0 - fraction);
    }
    args
}

fn replacement(call: &AggregateFunction, groups: &[Expr], schema: &DFSchema) -> Option<AggregateFunction> {
    let (name, params) = (call.func.name(), &call.params);
    let method = *if params.distinct { Method::of(name).last() } else { Method::of(name).first() }?;
    if (method == Method::Distinct && !params.distinct) || !has_valid_constants(method, &params.args) {
        return None;
    }
    let is_percentile = name.contains("percentile_cont");
    let mut args = if is_percentile { ascending(method, call) } else { params.args.clone() };
    // It has its own state for all types that a dictionary holds.
    if let ("approx_distinct", [value]) = (name, args.as_slice())
        && let Ok(DataType::Dictionary(_, values)) = value.get_type(schema)
    {
        let mut plain = call.clone();
        plain.params.args = vec![cast(value.clone(), *values)];
        return replacement(&plain, groups, schema).or(Some(plain));
    }
    if !gains(method, call, &args.first()?.get_type(schema).ok()?, groups) {
        return (is_percentile && !params.order_by.is_empty()).then(|| {
            let filter = params.filter.clone();
            AggregateFunction::new_udf(Arc::clone(&call.func), args, params.distinct, filter, Vec::new(), None)
        });
    }
    let mut options = Options {
        is_distinct: method == Method::CountDistinct || (params.distinct && method.collects()),
        ignores_nulls: name == "any_value" || params.null_treatment == Some(NullTreatment::IgnoreNulls),
        order: Vec::new(),
    };
    match method {
        Method::Extreme | Method::ByKey | Method::Mode | Method::Quantile => options.order.push(own_order(name)),
        Method::First | Method::Last | Method::List | Method::Text | Method::Nth => {
            let (mut keys, order) = sort_keys(&params.order_by, if options.is_distinct { &[] } else { groups });
            if keys.first().is_some_and(|key| are_same(key, &args[0])) {
                keys.remove(0);
            }
            if options.is_distinct && !keys.is_empty() {
                return None;
            }
            args.extend(keys);
            options.order = order.into_iter().map(|key| if method == Method::Last { !key } else { key }).collect();
        }
        _ => {}
    }
    vectorized(call, method, args, &options, schema)
}

fn vectorized(
    call: &AggregateFunction,
    method: Method,
    mut args: Vec<Expr>,
    options: &Options,
    schema: &DFSchema,
) -> Option<AggregateFunction> {
    let fits =
        |at: usize| method.is_constant(at) || args[at].get_type(schema).is_ok_and(|held| is_supported(&decoded(&held)));
    if args.is_empty() || options.order.len() > MAX_KEYS || !(0..args.len()).all(fits) {
        return None;
    }
    args.push(lit(options.encode()));
    let filter = call.params.filter.clone();
    Some(AggregateFunction::new_udf(function(&call.func, method, true), args, false, filter, Vec::new(), None))
}

/// `DISTINCT ON` is one `first_value` for each column, all in the same order. One call finds the row for all of them.
///
/// # Errors
/// Only what building a plan can raise.
pub fn first_row(aggregate: &Aggregate) -> Result<Option<LogicalPlan>> {
    let groups = &aggregate.group_expr;
    let mut calls = Vec::new();
    for expr in &aggregate.aggr_expr {
        match unaliased(expr) {
            Expr::AggregateFunction(call) if call.func.name() == "first_value" && !expr.is_volatile() => {
                calls.push(call)
            }
            _ => return Ok(None),
        }
    }
    let &[first, _, ..] = calls.as_slice() else { return Ok(None) };
    let agree = calls.iter().map(|call| &call.params).all(|params| {
        params.order_by == first.params.order_by && params.filter.is_none() && params.null_treatment.is_none()
    });
    if !agree || groups.is_empty() || groups.iter().any(|group| matches!(group, Expr::GroupingSet(_))) {
        return Ok(None);
    }
    let position = |exprs: &[Expr], value: &Expr| exprs.iter().position(|expr| are_same(expr, value));
    let (keys, order) = sort_keys(&first.params.order_by, groups);
    let values = calls.iter().map(|call| &call.params.args[0]);
    let others = values.clone().filter(|value| position(groups, value).or_else(|| position(&keys, value)).is_none());
    let args: Vec<Expr> = others.chain(&keys).cloned().collect();
    let options = Options { order, ..Options::default() };
    let Some(call) = vectorized(first, Method::FirstRow, args.clone(), &options, aggregate.input.schema()) else {
        return Ok(None);
    };
    let call = Expr::AggregateFunction(call).alias("__ancho_first_row");
    let rows = Aggregate::try_new(Arc::clone(&aggregate.input), groups.clone(), vec![call])?;
    let mut columns: Vec<Expr> = rows.schema.columns().into_iter().map(Expr::Column).collect();
    let Some(row) = columns.pop().filter(|_| columns.len() == groups.len()) else { return Ok(None) };
    for (value, (table, field)) in values.zip(aggregate.schema.iter().skip(groups.len())) {
        let column = match (position(groups, value), position(&args, value)) {
            (Some(group), _) => columns[group].clone(),
            (None, Some(at)) => get_field(row.clone(), format!("c{at}")),
            (None, None) => return Ok(None),
        };
        columns.push(column.alias_qualified(table.cloned(), field.name()));
    }
    let (rows, schema) = (Arc::new(LogicalPlan::Aggregate(rows)), Arc::clone(&aggregate.schema));
    Ok(Some(LogicalPlan::Projection(Projection::try_new_with_schema(columns, rows, schema)?)))
}
