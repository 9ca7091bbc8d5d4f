//! `ancho_untyped('2024-01-31')`: a string literal that takes the type of the arguments beside it.
//!
//! DataFusion refuses `coalesce(ts, '2024-01-31')` while it builds the plan, before any rule could add a cast. The call
//! has the type of NULL, which fits everything, until [`super::widening`] replaces it. No upstream report is known.
use std::sync::Arc;

use arrow::datatypes::DataType;
use datafusion::{
    common::{Result, plan_err},
    logical_expr::{ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF},
};

use super::distant::parse;
use crate::udf::Udf;

/// Its name.
pub const NAME: &str = "ancho_untyped";

/// Whether a string literal may stand for a date or timestamp.
#[must_use]
pub fn may_be_timestamp(string: &str) -> bool {
    parse(string).is_ok()
}

/// The function.
pub(super) fn function() -> Arc<ScalarUDF> {
    Udf::of_any(NAME, 1, |_| Ok(DataType::Null), invoke).named_as_argument().function()
}

/// The literal inside a call of the function.
pub(super) fn literal(expr: &Expr) -> Option<&Expr> {
    match expr {
        Expr::ScalarFunction(call) if call.name() == NAME => call.args.first(),
        _ => None,
    }
}

fn invoke(_: ScalarFunctionArgs) -> Result<ColumnarValue> {
    plan_err!("a date or timestamp is written as a string where its type is not known; add a cast")
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, still_wrong};

    #[tokio::test]
    async fn datafusion_refuses_a_string_beside_a_date() {
        still_wrong(
            &["SELECT coalesce(CAST(NULL AS DATE), '2024-01-31')"],
            &["2024-01-31"],
            Fails("Expect to get struct but got Date32"),
        )
        .await;
    }
}
