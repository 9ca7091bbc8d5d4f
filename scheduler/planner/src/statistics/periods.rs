//! How many days, months or other periods the values of a column of times fall into, by its bounds.
use arrow::datatypes::{DataType, TimeUnit};
use datafusion::{common::ScalarValue, logical_expr::Expr};

use super::{
    profile::Scope,
    table::{bounds, column_type},
};

/// In seconds, as all lengths here.
const DAY: f64 = 86_400.0;
/// The shortest, so that counts are upper bounds.
const MONTH: f64 = 28.0 * DAY;

/// The most values of an expression that rounds a stored column down to a period; `None` for any other expression.
pub(super) fn count(expr: &Expr, scope: &Scope<'_>) -> Option<f64> {
    let (mut operand, length) = rounding(expr).filter(|(_, length)| *length > 0.0)?;
    while let Expr::Cast(cast) = operand {
        operand = cast.expr.as_ref();
    }
    let (source, column) = scope.column(operand.try_as_col()?)?.origin.as_ref()?;
    let tick = match column_type(&source.table, *column)? {
        DataType::Date32 => DAY,
        DataType::Timestamp(TimeUnit::Second, _) => 1.0,
        DataType::Timestamp(TimeUnit::Millisecond, _) => 1e-3,
        DataType::Timestamp(TimeUnit::Microsecond, _) => 1e-6,
        DataType::Timestamp(TimeUnit::Nanosecond, _) => 1e-9,
        _ => return None,
    };
    let (min, max) = bounds(&source.table, *column)?;
    Some(((max - min) * tick / length).ceil() + 1.0)
}

/// What the expression rounds, and the length of its periods.
fn rounding(expr: &Expr) -> Option<(&Expr, f64)> {
    match expr {
        Expr::Cast(cast) if *cast.field.data_type() == DataType::Date32 => Some((cast.expr.as_ref(), DAY)),
        Expr::ScalarFunction(call) => match (call.name(), call.args.as_slice()) {
            ("date_trunc", [Expr::Literal(unit, _), operand]) => Some((operand, unit_length(unit.try_as_str()??)?)),
            ("date_bin", [Expr::Literal(ScalarValue::IntervalMonthDayNano(Some(stride)), _), operand, ..]) => {
                let whole_days = f64::from(stride.months) * MONTH + f64::from(stride.days) * DAY;
                Some((operand, whole_days + stride.nanoseconds as f64 * 1e-9))
            }
            _ => None,
        },
        _ => None,
    }
}

fn unit_length(unit: &str) -> Option<f64> {
    match unit.to_lowercase().as_str() {
        "second" => Some(1.0),
        "minute" => Some(60.0),
        "hour" => Some(3600.0),
        "day" => Some(DAY),
        "week" => Some(7.0 * DAY),
        "month" => Some(MONTH),
        "quarter" => Some(90.0 * DAY),
        "year" => Some(365.0 * DAY),
        _ => None,
    }
}
