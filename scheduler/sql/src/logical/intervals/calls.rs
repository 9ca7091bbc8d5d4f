//! The operators and calls that compare intervals.
use std::{mem::take, sync::Arc};

use ancho_core::{error::Error, expressions::compares, schema::item_of, storable::INTERVAL};
use ancho_semantics::{
    exact::interval_length::{from_sortable, has_intervals, interval_length, sortable},
    functions::{ordered::is_ordered, postgresql::aggregate},
};
use datafusion::{
    arrow::datatypes::{DataType, Field},
    common::{DFSchema, ScalarValue},
    error::Result,
    logical_expr::{
        AggregateUDF, Expr, LogicalPlan, Projection, Subquery, WindowFunctionDefinition, cast,
        expr::{InSubquery, ScalarFunction, SetComparison, WindowFunction},
    },
};

use super::{former::type_of, has_range_offset, measure_keys, not_by_length};

/// Makes the topmost operator go by length. Returns whether it changed.
pub(super) fn measure(expr: &mut Expr, schema: &DFSchema) -> Result<bool> {
    Ok(match expr {
        Expr::BinaryExpr(pair) if compares(pair.op) => compared(vec![&mut *pair.left, &mut *pair.right], schema),
        Expr::Between(range) => compared(vec![&mut *range.expr, &mut *range.low, &mut *range.high], schema),
        Expr::InList(list) => compared([&mut *list.expr].into_iter().chain(&mut list.list).collect(), schema),
        Expr::Case(case) => case.expr.as_deref_mut().is_some_and(|operand| {
            let whens = case.when_then_expr.iter_mut().map(|(when, _)| &mut **when);
            compared([operand].into_iter().chain(whens).collect(), schema)
        }),
        Expr::InSubquery(InSubquery { expr, subquery, .. })
        | Expr::SetComparison(SetComparison { expr, subquery, .. }) => among_rows(expr, subquery, schema)?,
        Expr::ScalarFunction(call) => {
            let is_sorted = sorts_list(call, schema);
            if !is_sorted {
                return in_list_function(call, schema);
            }
            *expr = from_sortable().call(vec![take(expr)]);
            true
        }
        Expr::AggregateFunction(call) => {
            let params = &mut call.params;
            let keyed = with_key(call.func.name(), &mut params.args, schema)?;
            let is_keyed = keyed.is_some();
            if let Some(function) = keyed {
                (call.func, params.distinct) = (function, false);
            }
            let is_changed = in_arguments(call.func.name(), params.distinct, &mut params.args, schema) || is_keyed;
            // Otherwise the keys are the values.
            let has_keys = !params.distinct && !call.func.supports_within_group_clause();
            (has_keys && measure_keys(params.order_by.iter_mut().map(|key| &mut key.expr), schema)) || is_changed
        }
        Expr::WindowFunction(call) => in_window(call, schema)?,
        _ => false,
    })
}

fn compared(operands: Vec<&mut Expr>, schema: &DFSchema) -> bool {
    let Some(common) = operands.iter().find_map(|operand| interval_type(operand, schema)) else { return false };
    operands.into_iter().for_each(|operand| measure_as(operand, &common, schema));
    true
}

/// The type of a value with intervals. One that is written in hours and below is compared rightly with a difference of timestamps.
pub(super) fn interval_type(expr: &Expr, schema: &DFSchema) -> Option<DataType> {
    match expr {
        Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(value)), _) if value.months == 0 && value.days == 0 => {
            None
        }
        other => Some(type_of(other, schema)).filter(has_intervals),
    }
}

/// The length of a value that meets one of the type `common`.
pub(super) fn measure_as(expr: &mut Expr, common: &DataType, schema: &DFSchema) {
    let (own, common) = (type_of(expr, schema), if common.is_nested() { common.clone() } else { INTERVAL });
    match expr {
        Expr::Placeholder(parameter) if parameter.field.is_none() => {
            parameter.field = Some(Arc::new(Field::new("", common, true)));
        }
        _ if has_intervals(&own) || matches!(own, DataType::Duration(_)) => {}
        _ => *expr = cast(take(expr), common),
    }
    *expr = interval_length().call(vec![take(expr)]);
}

fn among_rows(value: &mut Expr, rows: &mut Subquery, schema: &DFSchema) -> Result<bool> {
    let input = Arc::clone(&rows.subquery);
    let Some(mut member) = input.schema().columns().pop().map(Expr::Column) else { return Ok(false) };
    let Some(common) = interval_type(&member, input.schema()).or_else(|| interval_type(value, schema)) else {
        return Ok(false);
    };
    measure_as(value, &common, schema);
    measure_as(&mut member, &common, input.schema());
    rows.subquery =
        Arc::new(LogicalPlan::Projection(Projection::try_new(vec![member.alias("__ancho_length")], input)?));
    Ok(true)
}

/// Gives sortable elements to a function that returns some of them.
fn sorts_list(call: &mut ScalarFunction, schema: &DFSchema) -> bool {
    let sorts = matches!(call.name(), "array_max" | "array_min" | "array_sort");
    let Some(list) = call.args.first_mut().filter(|list| sorts && has_intervals(&type_of(list, schema))) else {
        return false;
    };
    *list = sortable().call(vec![take(list)]);
    true
}

fn in_list_function(call: &mut ScalarFunction, schema: &DFSchema) -> Result<bool> {
    let name = call.func.name();
    Ok(match (name, call.args.as_mut_slice()) {
        ("array_has_all" | "array_has_any", lists) => compared(lists.iter_mut().collect(), schema),
        ("array_has" | "array_position" | "array_positions", [list, value, ..]) => {
            let of_list = interval_type(list, schema).and_then(|own| Some(item_of(&own)?.data_type().clone()));
            let Some(element) = of_list.or_else(|| interval_type(value, schema)) else { return Ok(false) };
            measure_as(list, &DataType::new_list(element.clone(), true), schema);
            measure_as(value, &element, schema);
            true
        }
        (
            "array_distinct" | "array_except" | "array_intersect" | "array_remove" | "array_remove_all"
            | "array_remove_n" | "array_replace" | "array_replace_all" | "array_replace_n" | "array_union"
            | "list_distinct",
            [list, ..],
        ) if has_intervals(&type_of(list, schema)) => return Err(not_by_length(name, "unnest the list").into()),
        ("greatest" | "least" | "nullif", [first, ..])
            if interval_type(first, schema).is_some_and(|own| own.is_nested()) =>
        {
            return Err(not_by_length(&format!("{name} of arrays or structs"), "compare them in CASE").into());
        }
        _ => false,
    })
}

/// Gives `min` or `max` of intervals their length as a second argument, and returns the function that takes it.
fn with_key(function: &str, arguments: &mut Vec<Expr>, schema: &DFSchema) -> Result<Option<Arc<AggregateUDF>>> {
    let ("min" | "max", [value]) = (function, arguments.as_slice()) else { return Ok(None) };
    if !has_intervals(&type_of(value, schema)) {
        return Ok(None);
    }
    if value.is_volatile() {
        return Err(not_by_length(
            &format!("{function} of a volatile value over a window"),
            "compute it in a subquery",
        )
        .into());
    }
    arguments.push(value.clone());
    aggregate(&format!("{function}_by")).map(Some)
}

/// Measures the arguments that an aggregate compares and does not return.
fn in_arguments(function: &str, is_distinct: bool, arguments: &mut [Expr], schema: &DFSchema) -> bool {
    match function {
        "count" if is_distinct => measure_keys(arguments, schema),
        "approx_distinct" => measure_keys(arguments, schema),
        _ if is_ordered(function) => measure_keys(arguments.get_mut(1), schema),
        _ => false,
    }
}

/// Whether an aggregate sorts its first argument, and returns one of its values.
pub(super) fn picks_by_order(function: &str) -> bool {
    is_ordered(function) && (function.contains("mode") || function.contains("quantile"))
}

fn in_window(call: &mut WindowFunction, schema: &DFSchema) -> Result<bool> {
    let params = &mut call.params;
    if let Some(function) = with_key(call.fun.name(), &mut params.args, schema)? {
        (call.fun, params.distinct) = (WindowFunctionDefinition::AggregateUDF(function), false);
    }
    let name = call.fun.name();
    let in_call = in_arguments(name, params.distinct, &mut params.args, schema);
    // With `EXCLUDE`, the aggregate's name is the end of the function's.
    let compares =
        params.distinct || picks_by_order(name) || name.ends_with("excluding_min") || name.ends_with("excluding_max");
    if compares && params.args.iter().any(|own| has_intervals(&type_of(own, schema))) {
        return Err(not_by_length(&format!("this {name} over a window"), "use GROUP BY in a subquery").into());
    }
    let in_order = measure_keys(params.order_by.iter_mut().map(|key| &mut key.expr), schema);
    if in_order && has_range_offset(&params.window_frame) {
        let message = "RANGE with an offset is not supported for intervals; order by extract(epoch FROM …)";
        return Err(Error::unsupported(message).into());
    }
    Ok(measure_keys(&mut params.partition_by, schema) || in_order || in_call)
}
