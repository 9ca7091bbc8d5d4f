//! Adds days and months to timestamps in a zone whose offset changes.
//!
//! Arrow fails if the local time of the result is skipped or occurs twice. No upstream report is known.
use std::sync::Arc;

use ancho_core::{
    calendar::{
        infinity::is_infinite,
        instants::{nanoseconds, on_arrays, ticks, to_ticks},
        offsets::{add_in_zone, changing_zone},
    },
    expressions::rewrite_expressions,
    tree::Tree,
};
use arrow::{array::Int64Array, compute::cast, datatypes::DataType};
use datafusion::{
    common::{DFSchema, Result, ScalarValue, internal_err, tree_node::Transformed, utils::take_function_args},
    logical_expr::{
        BinaryExpr, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF,
    },
};

use super::intervals::to_intervals;
use crate::udf::Udf;

/// The rule. It runs after type coercion.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let is_sum =
        |expr: &Expr| matches!(expr, Expr::BinaryExpr(BinaryExpr { op: Operator::Plus | Operator::Minus, .. }));
    rewrite_expressions(node, is_sum, |expr, schema| expr.transform_up(|part| Ok(in_zone(part, schema))))
}

fn in_zone(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    match expr {
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right })
            if moves_local_time(&left, &right, schema) =>
        {
            Transformed::yes(function(if op == Operator::Plus { 1 } else { -1 }).call(vec![*left, *right]))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus, right }) if moves_local_time(&right, &left, schema) => {
            Transformed::yes(function(1).call(vec![*right, *left]))
        }
        other => Transformed::no(other),
    }
}

fn moves_local_time(time: &Expr, interval: &Expr, schema: &DFSchema) -> bool {
    // Hours stay with the operator, which joins and scans know.
    if let Some(ScalarValue::IntervalMonthDayNano(Some(span))) = interval.as_literal()
        && (span.months, span.days) == (0, 0)
    {
        return false;
    }
    // The type of a long sum is slow to find, so its last term is asked first.
    let mut last = interval;
    while let Expr::BinaryExpr(BinaryExpr { op: Operator::Plus | Operator::Minus, right, .. }) = last {
        last = right;
    }
    let is_interval = |expr: &Expr| matches!(expr.get_type(schema), Ok(DataType::Interval(_)));
    is_interval(last) && time.get_type(schema).is_ok_and(|time| changing_zone(&time).is_some()) && is_interval(interval)
}

/// The functions that the rule calls.
pub(super) fn functions() -> [Arc<ScalarUDF>; 2] {
    [1, -1].map(function)
}

fn function(sign: i64) -> Arc<ScalarUDF> {
    let name = if sign > 0 { "ancho_add_in_zone" } else { "ancho_subtract_in_zone" };
    let sum = Udf::of_any(name, 2, |operands| Ok(operands[0].clone()), move |call| invoke(name, sign, call));
    sum.adding_no_nulls().strict().function()
}

fn invoke(name: &str, sign: i64, arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    on_arrays(&arguments.args, |operands| {
        let [times, intervals] = take_function_args(name, operands)?;
        let Some(zone) = changing_zone(times.data_type()) else {
            return internal_err!("{name} takes a timestamp in a named zone");
        };
        let ((ticks, tick), intervals) = (ticks(times)?, to_intervals(intervals)?);
        let sums = ticks.iter().zip(&intervals).map(|(time, interval)| {
            let Some((time, interval)) = time.zip(interval) else { return Ok(None) };
            if is_infinite(time, times.data_type()) {
                return Ok(Some(time));
            }
            to_ticks(add_in_zone(&zone, nanoseconds(time, tick), interval, sign)?, tick).map(Some)
        });
        Ok(cast(&sums.collect::<Result<Int64Array>>()?, times.data_type())?)
    })
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong};

    #[tokio::test]
    async fn canary_a_skipped_time_is_out_of_range() {
        let query = "SELECT (TIMESTAMP '2024-03-30 02:30:00' AT TIME ZONE 'Europe/Berlin') + INTERVAL '1 day'";
        still_wrong(&[query], &["2024-03-31T03:30:00+02:00"], Fails("out of range")).await;
    }
}
