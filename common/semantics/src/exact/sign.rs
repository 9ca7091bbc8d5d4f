//! `sign(x)`: -1, 0 or 1. DataFusion has only `signum`, which gives a float for any number.
use std::sync::Arc;

use ancho_core::calendar::instants::on_arrays;
use arrow::{
    array::{AsArray, Int32Array},
    compute::cast,
    datatypes::{DataType, Float64Type},
};
use datafusion::{
    common::{Result, plan_err, utils::take_function_args},
    logical_expr::{ColumnarValue, ScalarFunctionArgs, ScalarUDF},
};

use crate::udf::Udf;

const NAME: &str = "sign";

/// The function: an `INT` for an exact number and a `DOUBLE` for a float.
pub(crate) fn function() -> Arc<ScalarUDF> {
    Udf::of_any(NAME, 1, return_type, invoke).function()
}

fn return_type(types: &[DataType]) -> Result<DataType> {
    let [number] = take_function_args(NAME, types)?;
    result_type(number)
}

fn invoke(call: ScalarFunctionArgs) -> Result<ColumnarValue> {
    on_arrays(&call.args, |arrays| {
        let [numbers] = take_function_args(NAME, arrays)?;
        // No integer or decimal is so small that it becomes zero.
        let doubles = cast(numbers, &DataType::Float64)?;
        let signs: Int32Array = doubles.as_primitive::<Float64Type>().unary(sign);
        Ok(cast(&signs, call.return_type())?)
    })
}

fn result_type(number: &DataType) -> Result<DataType> {
    match number {
        DataType::Dictionary(_, values) => result_type(values),
        float if float.is_floating() => Ok(DataType::Float64),
        exact if exact.is_numeric() || exact.is_null() => Ok(DataType::Int32),
        other => plan_err!("sign takes a number, not {other}"),
    }
}

/// That of NaN is 0, as in PostgreSQL and DuckDB.
fn sign(number: f64) -> i32 {
    i32::from(number > 0.0) - i32::from(number < 0.0)
}
