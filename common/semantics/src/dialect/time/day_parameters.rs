//! `date + $1`: the parameter is a number of days.
//!
//! DataFusion gives a parameter the type of the operand beside it, and then cannot add two dates. Inside a call it has no
//! type, so its value arrives as it was bound. As a `BIGINT` parameter, a bound duration or date would count as days.
//! No upstream report is known.
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, Result, plan_err, utils::take_function_args},
    logical_expr::{ColumnarValue, Expr, ExprSchemable, ScalarFunctionArgs, ScalarUDF},
};

use crate::udf::Udf;

const NAME: &str = "ancho_days";

/// Makes an operand of `+` a number of days if it is a parameter without a type and the other one is a date.
pub(super) fn count_days(operand: &mut Expr, other: &Expr, schema: &DFSchema) {
    let is_untyped = matches!(&*operand, Expr::Placeholder(parameter) if parameter.field.is_none());
    if is_untyped && matches!(other.get_type(schema), Ok(DataType::Date32 | DataType::Date64)) {
        *operand = function().call(vec![std::mem::take(operand)]);
    }
}

/// The function.
pub(super) fn function() -> Arc<ScalarUDF> {
    Udf::of_any(NAME, 1, return_type, invoke).named_as_argument().function()
}

fn return_type(types: &[DataType]) -> Result<DataType> {
    let [bound] = take_function_args(NAME, types)?;
    // Clients are told that a parameter without a type is text.
    if bound.is_integer() || bound.is_null() || bound.is_string() {
        return Ok(DataType::Int64);
    }
    plan_err!("a parameter that is added to a date is a whole number of days, not {bound}; cast it to its type")
}

fn invoke(call: ScalarFunctionArgs) -> Result<ColumnarValue> {
    let [days] = take_function_args(NAME, &call.args)?;
    days.cast_to(&DataType::Int64, None)
}

#[cfg(test)]
mod tests {
    use arrow::util::display::array_value_to_string;
    use datafusion::{common::ScalarValue, execution::FunctionRegistry, prelude::SessionContext};

    use super::*;
    use crate::dialect::time::expr_planner;

    async fn answer(context: &SessionContext, sum: &str, value: ScalarValue) -> Result<String> {
        let sql = format!("SELECT {sum} FROM (VALUES (DATE '2024-02-28')) t(d)");
        let batches = context.sql(&sql).await?.with_param_values(vec![value])?.collect().await?;
        Ok(array_value_to_string(batches[0].column(0), 0)?)
    }

    #[tokio::test]
    async fn a_parameter_that_is_added_to_a_date_counts_days() {
        let mut context = SessionContext::new();
        context.register_expr_planner(expr_planner()).unwrap();
        for (sum, value, expected) in [
            ("d + $1", ScalarValue::Int64(Some(2)), "2024-03-01"),
            ("$1 + d", ScalarValue::Int32(Some(-28)), "2024-01-31"),
            ("d + $1 + $1", ScalarValue::from("1"), "2024-03-01"),
            ("d + $1", ScalarValue::Null, ""),
        ] {
            assert_eq!(answer(&context, sum, value).await.unwrap(), expected, "{sum}");
        }
        for value in [ScalarValue::Float64(Some(1.5)), ScalarValue::DurationSecond(Some(60)), ScalarValue::from("x")] {
            assert!(answer(&context, "d + $1", value).await.is_err());
        }
    }

    #[tokio::test]
    async fn canary_a_parameter_beside_a_date_is_a_date() {
        let sum = answer(&SessionContext::new(), "d + $1", ScalarValue::Int64(Some(2))).await;
        let error = sum.expect_err("DataFusion has changed; remove the workaround");
        assert!(error.to_string().contains("Date32 + Date32"), "{error}");
    }
}
