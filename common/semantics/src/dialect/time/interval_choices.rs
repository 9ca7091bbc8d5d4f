//! `greatest`, `least` and `nullif` compare intervals by length, as the operators do.
//!
//! DataFusion compares months, then days, then nanoseconds. No upstream report is known.
use std::sync::Arc;

use ancho_core::{
    calendar::instants::on_arrays,
    expressions::{changed, columns_of},
};
use arrow::{
    array::{ArrayRef, Decimal128Array},
    compute::{
        is_null,
        kernels::{cmp, zip::zip},
        nullif, or_kleene,
    },
    datatypes::{DataType, IntervalMonthDayNano},
};
use datafusion::{
    common::{Result, exec_err, plan_err, tree_node::Transformed},
    logical_expr::{
        ColumnarValue, Expr, ExprSchemable, LogicalPlan, ScalarFunctionArgs, ScalarUDF, Signature, Volatility,
    },
};

use super::intervals::to_intervals;
use crate::udf::Udf;

pub(crate) const DAY: i128 = 24 * 3_600 * 1_000_000_000;
pub(crate) const MONTH: i128 = 30 * DAY;

/// The nanoseconds of intervals or durations.
pub(crate) fn lengths(intervals: &ArrayRef) -> Result<ArrayRef> {
    let lengths: Decimal128Array = to_intervals(intervals)?.unary(length);
    Ok(Arc::new(lengths.with_precision_and_scale(26, 0)?))
}

pub(crate) fn length(interval: IntervalMonthDayNano) -> i128 {
    i128::from(interval.months) * MONTH + i128::from(interval.days) * DAY + i128::from(interval.nanoseconds)
}

/// The rule. It runs after type coercion, when all arguments have one type.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    let is_interval = |expr: &Expr| matches!(expr.get_type(&schema), Ok(DataType::Interval(_)));
    changed(node, |expr| match expr {
        Expr::ScalarFunction(call) => match Choice::of(call.name()) {
            Some(choice) if call.args.iter().all(is_interval) => Transformed::yes(function(choice).call(call.args)),
            _ => Transformed::no(Expr::ScalarFunction(call)),
        },
        other => Transformed::no(other),
    })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Choice {
    Greatest,
    Least,
    NullIf,
}

impl Choice {
    fn of(name: &str) -> Option<Self> {
        match name {
            "greatest" => Some(Self::Greatest),
            "least" => Some(Self::Least),
            "nullif" => Some(Self::NullIf),
            _ => None,
        }
    }

    /// Of two equally long intervals, `greatest` and `least` keep the first.
    fn apply(self, first: &ArrayRef, second: &ArrayRef) -> Result<ArrayRef> {
        let (of_first, of_second) = (lengths(first)?, lengths(second)?);
        let is_better = match self {
            Self::Greatest => cmp::gt(&of_second, &of_first)?,
            Self::Least => cmp::lt(&of_second, &of_first)?,
            Self::NullIf => return Ok(nullif(first.as_ref(), &cmp::eq(&of_first, &of_second)?)?),
        };
        Ok(zip(&or_kleene(&is_better, &is_null(first.as_ref())?)?, second, first)?)
    }
}

/// The functions that the rule calls.
pub(super) fn functions() -> [Arc<ScalarUDF>; 3] {
    [Choice::Greatest, Choice::Least, Choice::NullIf].map(function)
}

fn function(choice: Choice) -> Arc<ScalarUDF> {
    let name = match choice {
        Choice::Greatest => "ancho_greatest_interval",
        Choice::Least => "ancho_least_interval",
        Choice::NullIf => "ancho_nullif_interval",
    };
    let signature = Signature::variadic_any(Volatility::Immutable);
    Udf::new(name, signature, move |types| return_type(name, types), move |call| invoke(name, choice, call)).function()
}

fn return_type(name: &str, types: &[DataType]) -> Result<DataType> {
    match types {
        [first @ DataType::Interval(_), ..] => Ok(first.clone()),
        other => plan_err!("{name} takes intervals, not {other:?}"),
    }
}

fn invoke(name: &str, choice: Choice, arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    on_arrays(&arguments.args, |operands| {
        let [first, rest @ ..] = operands else { return exec_err!("{name} takes intervals") };
        rest.iter().try_fold(Arc::clone(first), |chosen, next| choice.apply(&chosen, next))
    })
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_days_count_before_hours() {
        let query = "SELECT greatest(INTERVAL '1 day', INTERVAL '100 hours') = INTERVAL '100 hours'";
        still_wrong(&[query], &["true"], Rows(&["false"])).await;
    }
}
