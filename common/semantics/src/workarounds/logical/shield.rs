//! An identity function that keeps the expression simplifier from matching on its argument.
//!
//! The simplifier still works inside the argument. Shields exist only while it runs, so they never reach an executor.
use std::sync::{Arc, LazyLock};

use arrow::datatypes::DataType;
use datafusion::{
    common::internal_datafusion_err,
    error::Result,
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, Signature, Volatility, expr::ScalarFunction},
};

use crate::udf::Udf;

/// Hides the form of an expression, and that it is not nullable. A constant is still folded.
pub(super) fn hide_form(expr: Expr) -> Expr {
    static FUNCTION: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| function(Volatility::Immutable));
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&FUNCTION), vec![expr]))
}

/// Also hides that an expression is constant, or equal to another.
pub(super) fn hide_value(expr: Expr) -> Expr {
    static FUNCTION: LazyLock<Arc<ScalarUDF>> = LazyLock::new(|| function(Volatility::Volatile));
    Expr::ScalarFunction(ScalarFunction::new_udf(Arc::clone(&FUNCTION), vec![expr]))
}

/// The argument, if the expression is a shield.
pub(super) fn take_argument(expr: &mut Expr) -> Option<Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == NAME => call.args.pop(),
        _ => None,
    }
}

const NAME: &str = "ancho_shield";

fn function(volatility: Volatility) -> Arc<ScalarUDF> {
    Udf::new(NAME, Signature::any(1, volatility), return_type, invoke).function()
}

fn return_type(arguments: &[DataType]) -> Result<DataType> {
    arguments.first().cloned().ok_or_else(|| internal_datafusion_err!("{NAME} takes one argument"))
}

fn invoke(mut arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    arguments.args.pop().ok_or_else(|| internal_datafusion_err!("{NAME} takes one argument"))
}
