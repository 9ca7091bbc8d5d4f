//! Calls on intervals. They are ordered by length, where the engine goes by months, then days, then nanoseconds.
use ancho_core::storable::INTERVAL;
use ancho_semantics::{exact::interval_length::interval_length, functions::postgresql::aggregate};
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{Expr, WindowFrameBound, WindowFrameUnits, WindowFunctionDefinition, cast},
};

use super::{
    casts::converted,
    numbers::{replace, text_of, type_of},
};

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    match expr {
        Expr::AggregateFunction(call) => {
            if let Some(name) = add_key(call.func.name(), &mut call.params.args, schema) {
                (call.func, call.params.distinct) = (aggregate(name)?, false);
            }
            // Otherwise the keys are the values.
            if !call.params.distinct && !call.func.supports_within_group_clause() {
                call.params.order_by.iter_mut().for_each(|key| measure(&mut key.expr, schema));
            }
        }
        Expr::WindowFunction(call) => {
            if let Some(name) = add_key(call.fun.name(), &mut call.params.args, schema) {
                call.fun = WindowFunctionDefinition::AggregateUDF(aggregate(name)?);
            }
            call.params.partition_by.iter_mut().for_each(|key| measure(key, schema));
            // An offset has the type of the key.
            let frame = &call.params.window_frame;
            let is_offset = |bound: &WindowFrameBound| !bound.is_unbounded() && *bound != WindowFrameBound::CurrentRow;
            let has_offset = is_offset(&frame.start_bound) || is_offset(&frame.end_bound);
            if frame.units != WindowFrameUnits::Range || !has_offset {
                call.params.order_by.iter_mut().for_each(|key| measure(&mut key.expr, schema));
            }
        }
        // A string beside an interval is one.
        Expr::ScalarFunction(call)
            if matches!(call.name(), "coalesce" | "greatest" | "least" | "nullif")
                && call.args.iter().any(|value| text_of(value).is_some())
                && call.args.iter().any(|value| type_of(value, schema) == INTERVAL) =>
        {
            for text in call.args.iter_mut().filter(|value| text_of(value).is_some()) {
                replace(text, |text| cast(converted(text, &INTERVAL, schema), INTERVAL));
            }
        }
        _ => {}
    }
    Ok(())
}

/// Gives `min` or `max` of intervals their length as a second argument, and names the function that takes it.
fn add_key(function: &str, arguments: &mut Vec<Expr>, schema: &DFSchema) -> Option<&'static str> {
    let keyed = match function {
        "min" => "min_by",
        "max" => "max_by",
        _ => return None,
    };
    let value = arguments.first().filter(|value| type_of(value, schema) == INTERVAL && !value.is_volatile())?.clone();
    arguments.push(interval_length().call(vec![value]));
    Some(keyed)
}

fn measure(key: &mut Expr, schema: &DFSchema) {
    if type_of(key, schema) == INTERVAL {
        replace(key, |key| interval_length().call(vec![key]));
    }
}
