//! Forms of dates, times and patterns that DataFusion's planner misreads or refuses, as others that it plans correctly.
use std::{mem, ops::ControlFlow};

use ancho_common::{
    dialect::folded,
    walk::{Walk, walk_expressions_mut},
    workarounds::time::{distant::is_distant, untyped, zones},
};
use datafusion::logical_expr::sqlparser::ast::{
    DataType, Expr, Function, FunctionArg, FunctionArgExpr, FunctionArguments, UnaryOperator, Value, ValueWithSpan,
};

use crate::syntax::function;

/// Functions whose arguments must have one type while the plan is built.
const OF_ONE_TYPE: [&str; 5] = ["coalesce", "greatest", "ifnull", "least", "nvl"];

/// Rewrites them.
pub(crate) fn rewrite(query: &mut impl Walk) {
    let _: ControlFlow<()> = walk_expressions_mut(query, |expr| {
        rewrite_one(expr);
        ControlFlow::Continue(())
    });
}

fn rewrite_one(expr: &mut Expr) {
    let take = |expr: &mut Expr| mem::replace(expr, Expr::value(Value::Null));
    let quoted = |text: &str| Expr::value(Value::SingleQuotedString(text.to_owned()));
    match expr {
        Expr::AtTimeZone { timestamp, time_zone } => {
            *expr = function(zones::NAME, vec![take(timestamp), take(time_zone)]);
        }
        // The planner would put the sign before the first field only.
        Expr::UnaryOp { op: UnaryOperator::Minus, expr: operand } if has_several_fields(operand) => {
            **operand = Expr::Nested(Box::new(take(operand)));
        }
        // No escape character: the default one stands for itself.
        Expr::SimilarTo { pattern, escape_char, .. } if escape_char.as_ref().and_then(string_of) == Some("") => {
            *escape_char = None;
            **pattern = function("replace", vec![take(pattern), quoted("\\"), quoted("\\\\")]);
        }
        // As the plan's widening would, but before a recursive query fixes its types.
        Expr::TypedString(literal) => widen(&mut literal.data_type, string_of(&literal.value)),
        Expr::Cast { expr: operand, data_type, .. } => widen(data_type, string(operand)),
        Expr::Function(call) => {
            let mut arguments = of_one_type(call);
            if arguments.iter().any(|argument| !matches!(argument, Expr::Value(_))) {
                for argument in arguments.iter_mut().filter(|a| string(a).is_some_and(untyped::may_be_timestamp)) {
                    **argument = function(untyped::NAME, vec![take(argument)]);
                }
            }
        }
        _ => {}
    }
}

/// Gives a timestamp type microseconds if nanoseconds cannot hold the literal.
fn widen(data_type: &mut DataType, literal: Option<&str>) {
    if let DataType::Timestamp(precision @ None, _) = data_type
        && literal.is_some_and(|literal| is_distant(&literal.into()))
    {
        *precision = Some(6);
    }
}

fn string_of(value: &ValueWithSpan) -> Option<&str> {
    match &value.value {
        Value::SingleQuotedString(string) => Some(string),
        _ => None,
    }
}

fn string(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Value(value) => string_of(value),
        _ => None,
    }
}

/// Whether it is an interval literal with more than one unsigned number.
fn has_several_fields(expr: &Expr) -> bool {
    let Expr::Interval(interval) = expr else { return false };
    string(&interval.value).is_some_and(|text| {
        let numbers = text.split(|c: char| !c.is_ascii_digit() && c != '.').filter(|number| !number.is_empty());
        numbers.count() > 1 || text.contains(['-', '+'])
    })
}

/// The arguments of a call of one of [`OF_ONE_TYPE`]; none for other calls.
fn of_one_type(call: &mut Function) -> Vec<&mut Expr> {
    let name = call.name.0.last().and_then(|part| part.as_ident()).map(folded);
    let FunctionArguments::List(list) = &mut call.args else { return Vec::new() };
    if !name.is_some_and(|name| OF_ONE_TYPE.contains(&name.as_str())) {
        return Vec::new();
    }
    let arguments = list.args.iter_mut().filter_map(|argument| match argument {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    arguments.collect()
}
