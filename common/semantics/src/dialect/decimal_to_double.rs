//! A correctly rounded cast from `DECIMAL` to `DOUBLE`.
//!
//! Arrow converts the unscaled value and divides it by a power of ten. That rounds more than once if either is not exact
//! as a double, which at a large scale is so even for short numbers. No upstream report is known.
use std::sync::Arc;

use ancho_core::{
    calendar::instants::on_arrays,
    expressions::{changed, columns_of},
};
use arrow::{
    array::{ArrayRef, AsArray, Float64Array},
    compute::cast,
    datatypes::{DataType, Decimal128Type, Decimal256Type},
};
use datafusion::{
    common::{DFSchema, Result, exec_err, tree_node::Transformed, utils::take_function_args},
    logical_expr::{
        Cast, ColumnarValue, Expr, ExprSchemable, LogicalPlan, Operator, ScalarFunctionArgs, ScalarUDF, TryCast,
    },
};

use crate::udf::Udf;

const NAME: &str = "ancho_decimal_to_double";

/// The rule. It runs after type coercion, which adds casts.
pub(crate) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    changed(node, |mut expr| {
        keep_correlated_column(&mut expr);
        let converted = convert_operand(&mut expr, &schema);
        Transformed::new_transformed(expr, converted)
    })
}

/// The cast itself stays, because it decides the name and the nullability of the result.
fn convert_operand(expr: &mut Expr, schema: &DFSchema) -> bool {
    let (Expr::Cast(Cast { expr: operand, field }) | Expr::TryCast(TryCast { expr: operand, field })) = expr else {
        return false;
    };
    // Up to scale 6, Arrow is right for all values below nine billion.
    let is_affected = *field.data_type() == DataType::Float64
        && matches!(
            operand.get_type(schema),
            Ok(DataType::Decimal64(16.., 7..) | DataType::Decimal128(16.., 7..) | DataType::Decimal256(16.., 7..))
        );
    if is_affected {
        let decimal = std::mem::take(operand.as_mut());
        **operand = function().call(vec![decimal]);
    }
    is_affected
}

/// Takes the conversion back in an equality with an outer query: decorrelation needs a column or its plain cast there.
fn keep_correlated_column(expr: &mut Expr) {
    let Expr::BinaryExpr(binary) = expr else { return };
    if binary.op != Operator::Eq || !(binary.left.contains_outer() || binary.right.contains_outer()) {
        return;
    }
    for side in [binary.left.as_mut(), binary.right.as_mut()] {
        let Expr::Cast(converted) = side else { continue };
        let column = match converted.expr.as_ref() {
            Expr::ScalarFunction(call) if call.name() == NAME => call.args.first().and_then(Expr::try_as_col).cloned(),
            _ => None,
        };
        if let Some(column) = column {
            *converted.expr = Expr::Column(column);
        }
    }
}

pub(super) fn function() -> Arc<ScalarUDF> {
    Udf::of_any(NAME, 1, |_| Ok(DataType::Float64), invoke).adding_no_nulls().function()
}

fn invoke(arguments: ScalarFunctionArgs) -> Result<ColumnarValue> {
    on_arrays(&arguments.args, |operands| {
        let [decimals] = take_function_args(NAME, operands)?;
        Ok(Arc::new(doubles(decimals)?))
    })
}

fn doubles(decimals: &ArrayRef) -> Result<Float64Array> {
    match *decimals.data_type() {
        DataType::Decimal64(precision, scale) => doubles(&cast(decimals, &DataType::Decimal128(precision, scale))?),
        DataType::Decimal128(_, scale) => Ok(decimals.as_primitive::<Decimal128Type>().unary(|v| nearest(v, scale))),
        DataType::Decimal256(_, scale) => Ok(decimals
            .as_primitive::<Decimal256Type>()
            .unary(|v| v.to_i128().map_or_else(|| parsed(v, scale), |v| nearest(v, scale)))),
        ref other => exec_err!("ancho_decimal_to_double takes a decimal, not {other}"),
    }
}

/// The powers of ten that a double holds exactly.
const POWERS: [f64; 23] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15, 1e16, 1e17, 1e18, 1e19, 1e20,
    1e21, 1e22,
];

fn nearest(unscaled: i128, scale: i8) -> f64 {
    match usize::try_from(scale).ok().and_then(|scale| POWERS.get(scale)) {
        Some(power) if unscaled.unsigned_abs() < (1 << 53) => unscaled as i64 as f64 / power,
        _ => parsed(unscaled, scale),
    }
}

fn parsed(unscaled: impl std::fmt::Display, scale: i8) -> f64 {
    // An integer with an exponent always parses.
    format!("{unscaled}e{}", -i16::from(scale)).parse().unwrap_or(f64::NAN)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Rows, still_wrong};

    #[tokio::test]
    async fn canary_a_decimal_is_rounded_twice() {
        still_wrong(
            &["SELECT CAST(CAST(99999.99 AS DECIMAL(38, 20)) AS DOUBLE)"],
            &["99999.99"],
            Rows(&["99999.98999999999"]),
        )
        .await;
    }
}
