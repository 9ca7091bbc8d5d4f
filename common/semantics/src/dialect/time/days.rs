//! Where dates meet integers. No report is known.
//!
//! * DataFusion takes the bounds of `date - date` for durations, and then fails to compare them with integers.
//! * It reads an integer as days since 1970, so that `d < 20240101` is true for every date.
use ancho_core::{
    error::Error,
    expressions::{columns_of, try_changed},
};
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ScalarValue, tree_node::Transformed},
    error::Result,
    logical_expr::{Expr, ExprSchemable, LogicalPlan, Operator, cast},
};

/// 9999-12-31.
const LAST_DAY: i64 = 2_932_896;

/// The rule. It runs after type coercion.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    try_changed(node, |expr| check_day(&expr).map(|()| subtract_days(expr, &schema)))
}

fn check_day(expr: &Expr) -> Result<()> {
    match expr {
        Expr::Cast(cast) if cast.field.data_type() == &DataType::Date32 => match cast.expr.as_literal() {
            Some(ScalarValue::Int64(Some(days))) if *days > LAST_DAY => Err(Error::out_of_range(format!(
                "{days} is out of range for DATE, where an integer counts days since 1970; write DATE 'YYYY-MM-DD'"
            ))
            .into()),
            _ => Ok(()),
        },
        _ => Ok(()),
    }
}

fn subtract_days(expr: Expr, schema: &DFSchema) -> Transformed<Expr> {
    let is_date = |operand: &Expr| matches!(operand.get_type(schema), Ok(DataType::Date32));
    let days = |date: Expr| cast(cast(date, DataType::Int32), DataType::Int64);
    match expr {
        Expr::BinaryExpr(binary) if binary.op == Operator::Minus && is_date(&binary.right) && is_date(&binary.left) => {
            Transformed::yes(days(*binary.left) - days(*binary.right))
        }
        other => Transformed::no(other),
    }
}

#[cfg(test)]
mod tests {
    use datafusion::logical_expr::interval_arithmetic::{Interval, apply_operator};

    use super::*;

    #[test]
    fn canary_bounds_of_a_difference_of_dates_are_durations() {
        let dates = Interval::try_new(ScalarValue::Date32(Some(1)), ScalarValue::Date32(Some(2))).unwrap();
        let bounds = apply_operator(&Operator::Minus, &dates, &dates).map(|bounds| bounds.data_type());
        assert_ne!(bounds.ok(), Some(DataType::Int64), "DataFusion has changed; remove the workaround");
    }
}
