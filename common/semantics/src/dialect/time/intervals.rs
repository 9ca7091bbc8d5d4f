//! Arithmetic with intervals as in PostgreSQL.
//!
//! DataFusion multiplies an interval by a BIGINT only and does not divide it. It drops the hours of an interval that is
//! added to a date, and counts the difference of two timestamps in hours where it meets an interval. These operators are
//! planned here, because their types decide whether the rest of a query can be planned. No upstream report is known.
use std::sync::Arc;

use ancho_core::{
    calendar::instants::{DAY, SECOND, on_arrays, tick},
    error::Error,
    expressions::try_changed,
    storable::INTERVAL,
};
use arrow::{
    array::{ArrayRef, AsArray, IntervalMonthDayNanoArray},
    compute::{CastOptions, cast_with_options, try_binary},
    datatypes::{DataType, Field, Float64Type, Int64Type, IntervalMonthDayNano, IntervalMonthDayNanoType, TimeUnit},
    error::ArrowError,
};
use datafusion::{
    common::{DFSchema, DataFusionError, Result, ScalarValue, tree_node::Transformed, utils::take_function_args},
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF, cast,
        planner::{ExprPlanner, PlannerResult, RawBinaryExpr},
        sqlparser::ast::BinaryOperator,
        utils::merge_schema,
    },
};

use super::{day_parameters::count_days, expressions::branches};
use crate::{udf::Udf, workarounds::time_units};

const STRICT: CastOptions<'static> =
    CastOptions { safe: false, format_options: arrow::util::display::FormatOptions::new() };

/// Intervals of any kind, or differences of timestamps, as months, days and nanoseconds. Whole days of a difference are days.
///
/// # Errors
/// The array has another type, or a difference has more days than an interval can have.
pub fn to_intervals(values: &ArrayRef) -> Result<IntervalMonthDayNanoArray> {
    let DataType::Duration(unit) = values.data_type() else {
        return Ok(cast_with_options(values, &INTERVAL, &STRICT)?.as_primitive::<IntervalMonthDayNanoType>().clone());
    };
    let (tick, per_day) = (tick(*unit), DAY / tick(*unit));
    cast_with_options(values, &DataType::Int64, &STRICT)?.as_primitive::<Int64Type>().try_unary(|ticks| {
        let days = i32::try_from(ticks / per_day).map_err(|_| out_of_range())?;
        Ok(IntervalMonthDayNano::new(0, days, ticks % per_day * tick))
    })
}

fn out_of_range() -> Error {
    Error::out_of_range("interval out of range")
}

fn is_span(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Interval(_) | DataType::Duration(_))
}

/// Plans the operators.
#[derive(Debug)]
pub(super) struct IntervalPlanner;

impl ExprPlanner for IntervalPlanner {
    fn plan_binary_op(&self, mut raw: RawBinaryExpr, schema: &DFSchema) -> Result<PlannerResult<RawBinaryExpr>> {
        use BinaryOperator::{Divide, Eq, Gt, GtEq, Lt, LtEq, Minus, Multiply, NotEq, Plus, Spaceship};
        // The left operand may be a long chain, so its type is asked for only where the right one leaves a doubt.
        let type_of = |expr: &Expr| expr.get_type(schema).ok();
        match raw.op {
            Multiply | Divide => {
                let is_number = |t: &DataType| t.is_numeric() || t.is_null();
                let scaling = match (&raw.op, type_of(&raw.right)) {
                    (Multiply, Some(t)) if is_span(&t) && type_of(&raw.left).is_some_and(|t| is_number(&t)) => {
                        Operation::Multiply
                    }
                    (op, Some(t)) if is_number(&t) && yields_span(&raw.left, schema) => match op {
                        Multiply => Operation::Multiply,
                        _ => Operation::Divide,
                    },
                    _ => return Ok(PlannerResult::Original(raw)),
                };
                let operands = vec![as_number(raw.left), as_number(raw.right)];
                return Ok(PlannerResult::Planned(function(scaling).call(operands)));
            }
            Plus | Minus => {
                // In a difference, a parameter beside a date is a date.
                if raw.op == Plus {
                    count_days(&mut raw.left, &raw.right, schema);
                    count_days(&mut raw.right, &raw.left, schema);
                }
                let Some(right) = type_of(&raw.right).filter(|t| is_span(t) || is_date(t)) else {
                    return Ok(PlannerResult::Original(raw));
                };
                let Some(left) = type_of(&raw.left) else { return Ok(PlannerResult::Original(raw)) };
                adapt(&mut raw.left, &left, (&raw.right, &right), schema);
                adapt(&mut raw.right, &right, (&raw.left, &left), schema);
            }
            Eq | NotEq | Lt | LtEq | Gt | GtEq | Spaceship => {
                if let Some(right) = type_of(&raw.right).filter(time_units::is_time)
                    && let Some(left) = type_of(&raw.left)
                {
                    let types = [left, right];
                    for (operand, own) in [&mut raw.left, &mut raw.right].into_iter().zip(&types) {
                        if let Some(finest) = time_units::target(own, &types) {
                            *operand = cast(std::mem::take(operand), finest);
                        }
                    }
                }
            }
            _ => {}
        }
        Ok(PlannerResult::Original(raw))
    }
}

/// Makes the whole days of a difference of timestamps days, where it is cast to an interval.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = merge_schema(&node.inputs());
    let is_difference = |expr: &Expr| matches!(expr.get_type(&schema), Ok(DataType::Duration(_)));
    try_changed(node, |expr| match expr {
        Expr::Cast(cast) if *cast.field.data_type() == INTERVAL && is_difference(&cast.expr) => {
            Ok(Transformed::yes(function(Operation::Convert).call(vec![*cast.expr])))
        }
        other => Ok(Transformed::no(other)),
    })
}

fn is_date(data_type: &DataType) -> bool {
    matches!(data_type, DataType::Date32 | DataType::Date64)
}

/// A product that was left to DataFusion is of numbers.
fn yields_span(expr: &Expr, schema: &DFSchema) -> bool {
    let is_product = matches!(expr, Expr::BinaryExpr(b) if matches!(b.op, Operator::Multiply | Operator::Divide));
    !is_product && expr.get_type(schema).is_ok_and(|t| is_span(&t))
}

/// A parameter beside an interval would be taken for one.
fn as_number(mut expr: Expr) -> Expr {
    if let Expr::Placeholder(placeholder) = &mut expr {
        placeholder.field.get_or_insert_with(|| Arc::new(Field::new("", DataType::Float64, true)));
    }
    expr
}

/// Gives an operand of a sum the type that loses nothing beside the other one.
fn adapt(operand: &mut Expr, own: &DataType, (other, of_other): (&Expr, &DataType), schema: &DFSchema) {
    if is_date(own) && is_span(of_other) && !is_whole_days(other, schema) {
        *operand = cast(std::mem::take(operand), DataType::Timestamp(TimeUnit::Microsecond, None));
    } else if matches!((own, of_other), (DataType::Duration(_), DataType::Interval(_))) {
        *operand = function(Operation::Convert).call(vec![std::mem::take(operand)]);
    }
}

/// Whether an interval cannot have a time of day.
fn is_whole_days(expr: &Expr, schema: &DFSchema) -> bool {
    match expr {
        Expr::Literal(ScalarValue::IntervalMonthDayNano(value), _) => value.is_none_or(|v| v.nanoseconds == 0),
        Expr::Negative(inner) => is_whole_days(inner, schema),
        Expr::Cast(cast) => match cast.expr.as_ref() {
            Expr::Literal(value, _) => {
                value.cast_to(&INTERVAL).is_ok_and(|value| is_whole_days(&Expr::Literal(value, None), schema))
            }
            Expr::BinaryExpr(text) if text.op == Operator::StringConcat => {
                let unit = text.right.as_literal().and_then(ScalarValue::try_as_str).flatten().unwrap_or_default();
                let unit = unit.trim().to_lowercase();
                ["day", "week", "month", "year"].contains(&unit.trim_end_matches('s'))
                    && text.left.get_type(schema).is_ok_and(|t| t.is_integer())
            }
            _ => false,
        },
        Expr::Case(_) => branches(expr).into_iter().all(|branch| is_whole_days(branch, schema)),
        Expr::BinaryExpr(sum) => is_whole_days(&sum.left, schema) && is_whole_days(&sum.right, schema),
        Expr::ScalarFunction(call) if call.name() == Operation::Multiply.name() => {
            call.args.iter().all(|e| is_whole_days(e, schema) || e.get_type(schema).is_ok_and(|t| t.is_integer()))
        }
        _ => false,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Operation {
    /// An interval and a number, in either order.
    Multiply,
    /// An interval by a number.
    Divide,
    /// A difference of timestamps to an interval.
    Convert,
}

impl Operation {
    fn name(self) -> &'static str {
        match self {
            Self::Multiply => "ancho_multiply_interval",
            Self::Divide => "ancho_divide_interval",
            Self::Convert => "ancho_to_interval",
        }
    }
}

/// The functions that the planner calls.
pub(super) fn functions() -> [Arc<ScalarUDF>; 3] {
    [Operation::Multiply, Operation::Divide, Operation::Convert].map(function)
}

fn function(operation: Operation) -> Arc<ScalarUDF> {
    let operands = if operation == Operation::Convert { 1 } else { 2 };
    Udf::of_any(operation.name(), operands, |_| Ok(INTERVAL), move |call| invoke(operation, call))
        .named_as_operator(if operation == Operation::Divide { " / " } else { " * " })
        .adding_no_nulls()
        .function()
}

fn invoke(operation: Operation, arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    on_arrays(&arguments.args, |operands| {
        if let [difference] = operands {
            return Ok(Arc::new(to_intervals(difference)?));
        }
        let [a, b] = take_function_args(operation.name(), operands)?;
        let (intervals, numbers) = if is_span(a.data_type()) { (a, b) } else { (b, a) };
        let intervals = to_intervals(intervals)?;
        let result = if operation == Operation::Multiply && numbers.data_type().is_integer() {
            let factors = cast_with_options(numbers, &DataType::Int64, &STRICT)?;
            // The error has no text, so that the loop stays small.
            let product = |i: IntervalMonthDayNano, n: i64| {
                times(i, n).ok_or_else(|| ArrowError::ArithmeticOverflow(String::new()))
            };
            try_binary::<_, _, _, IntervalMonthDayNanoType>(&intervals, factors.as_primitive::<Int64Type>(), product)
                .map_err(|_| DataFusionError::from(out_of_range()))
        } else {
            let numbers = cast_with_options(numbers, &DataType::Float64, &STRICT)?;
            each(&intervals, numbers.as_primitive::<Float64Type>(), |interval, number| {
                let result = match operation {
                    Operation::Divide if number == 0.0 => return Err(ArrowError::DivideByZero.into()),
                    Operation::Divide => scaled(interval, |part| part / number),
                    _ => scaled(interval, |part| part * number),
                };
                Ok(result.ok_or_else(out_of_range)?)
            })
        };
        Ok(Arc::new(result?))
    })
}

fn each<N>(
    intervals: &IntervalMonthDayNanoArray,
    numbers: impl IntoIterator<Item = Option<N>>,
    compute: impl Fn(IntervalMonthDayNano, N) -> Result<IntervalMonthDayNano>,
) -> Result<IntervalMonthDayNanoArray> {
    intervals.iter().zip(numbers).map(|(i, n)| i.zip(n).map(|(i, n)| compute(i, n)).transpose()).collect()
}

#[inline]
fn times(interval: IntervalMonthDayNano, factor: i64) -> Option<IntervalMonthDayNano> {
    let small = |part: i32| i32::try_from(i64::from(part).checked_mul(factor)?).ok();
    Some(IntervalMonthDayNano::new(
        small(interval.months)?,
        small(interval.days)?,
        interval.nanoseconds.checked_mul(factor)?,
    ))
}

/// Scales each part. A fraction of a month becomes days (30 to the month), a fraction of a day becomes time. The time is
/// rounded to microseconds unless the interval has nanoseconds.
fn scaled(interval: IntervalMonthDayNano, scale: impl Fn(f64) -> f64) -> Option<IntervalMonthDayNano> {
    let whole = |value: f64| (value.abs() < i64::MAX as f64).then_some(value as i64);
    let to_millionths = |value: f64| (value * 1e6).round() / 1e6;
    let (months, days) = (scale(interval.months.into()), scale(interval.days.into()));
    let days_of_months = to_millionths(months.fract() * 30.0);
    let seconds = to_millionths((days.fract() + days_of_months.fract()) * 86_400.0);
    let days = days.trunc() + days_of_months.trunc() + (seconds / 86_400.0).trunc();
    let unit = if interval.nanoseconds % 1_000 == 0 { 1_000 } else { 1 };
    let time = scale((interval.nanoseconds / unit) as f64) + seconds % 86_400.0 * (SECOND / unit) as f64;
    Some(IntervalMonthDayNano::new(
        whole(months)?.try_into().ok()?,
        whole(days)?.try_into().ok()?,
        whole(time.round_ties_even())?.checked_mul(unit)?,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workarounds::canary::{Fails, Rows, still_wrong};

    #[test]
    fn fractions_go_to_the_next_smaller_part() {
        let new = IntervalMonthDayNano::new;
        assert_eq!(scaled(new(1, 0, 0), |part| part * 1.5), Some(new(1, 15, 0)));
        assert_eq!(scaled(new(1, 1, 0), |part| part / -4.0), Some(new(0, -7, -18 * 3_600 * SECOND)));
        assert_eq!(scaled(new(0, 0, SECOND), |part| part / 3.0), Some(new(0, 0, 333_333_000)));
        for factor in [f64::NAN, f64::INFINITY, 1e10] {
            assert_eq!(scaled(new(0, 1, 0), |part| part * factor), None);
        }
        assert_eq!(times(new(0, 1, 0), 1 << 31), None);
    }

    #[tokio::test]
    async fn datafusion_lacks_interval_arithmetic() {
        still_wrong(
            &["SELECT TIMESTAMP '2024-01-31' + INTERVAL '1 day' / 2"],
            &["2024-01-31T12:00:00"],
            Fails("Invalid interval arithmetic operation"),
        )
        .await;
        still_wrong(&["SELECT DATE '2024-01-31' + INTERVAL '1 hour'"], &["2024-01-31T01:00:00"], Rows(&["2024-01-31"]))
            .await;
    }
}
