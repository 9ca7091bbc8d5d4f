//! Aggregate and window functions.
use ancho_semantics::{
    exact::named_cast::named_cast,
    functions::postgresql::{Function, aggregate},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{Expr, WindowFunctionDefinition, cast, lit},
};

use super::numbers::{WHOLE, approximated, is_exact, narrow, replace, type_of};

/// Those whose result has a type that depends on that of their first argument.
const TYPED_BY_VALUE: [&str; 10] =
    ["array_agg", "avg", "first_value", "lag", "last_value", "lead", "max", "min", "nth_value", "sum"];

pub(super) fn adapt(mut call: Expr, schema: &DFSchema) -> Result<Expr> {
    let Some((name, value)) = name_and_value(&mut call) else { return Ok(call) };
    if TYPED_BY_VALUE.contains(&name.as_str()) {
        narrow(value);
    }
    let own = type_of(value, schema);
    Ok(match name.as_str() {
        "sum" if own == DataType::Int64 => cast(call, WHOLE),
        "sum" if own == DataType::Float32 => cast(call, own),
        "avg" if is_exact(&own) => average(call, &own)?,
        "stddev" | "stddev_pop" | "var" | "var_pop" if is_exact(&own) => approximated(call),
        "ntile" => cast(call, DataType::Int32),
        "array_agg" | "string_agg" => {
            let key = value.clone().sort(true, false);
            // PostgreSQL finds distinct values by sorting, and queries rely on it.
            if let Expr::AggregateFunction(function) = &mut call
                && function.params.distinct
                && function.params.order_by.is_empty()
            {
                function.params.order_by.push(key);
            }
            call
        }
        _ => call,
    })
}

fn name_and_value(call: &mut Expr) -> Option<(String, &mut Expr)> {
    match call {
        Expr::AggregateFunction(call) => Some((call.func.name().to_owned(), call.params.args.first_mut()?)),
        Expr::WindowFunction(call) => Some((call.fun.name().to_owned(), call.params.args.first_mut()?)),
        _ => None,
    }
}

fn average(call: Expr, own: &DataType) -> Result<Expr> {
    let (mut sum, count) = (with_function(call.clone(), "sum")?, with_function(call, "count")?);
    if let (DataType::Int64 | DataType::UInt64, Some((_, value))) = (own, name_and_value(&mut sum)) {
        replace(value, |value| named_cast().call(vec![cast(value, WHOLE), lit("NUMERIC")]));
    }
    Ok(Function::DivideNumeric.call(vec![sum, count]))
}

fn with_function(mut call: Expr, name: &str) -> Result<Expr> {
    match &mut call {
        Expr::AggregateFunction(call) => call.func = aggregate(name)?,
        Expr::WindowFunction(call) => call.fun = WindowFunctionDefinition::AggregateUDF(aggregate(name)?),
        _ => {}
    }
    Ok(call)
}
