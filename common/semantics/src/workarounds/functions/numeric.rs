//! `log`, `ceil`, `floor`, `round` and `trunc`.
use std::sync::Arc;

use arrow::{
    array::{AsArray, Float64Array},
    compute::cast as cast_array,
    datatypes::{
        DECIMAL32_MAX_PRECISION, DECIMAL64_MAX_PRECISION, DECIMAL128_MAX_PRECISION, DECIMAL256_MAX_PRECISION, DataType,
        Float32Type, Float64Type,
    },
};
use datafusion::{
    common::{ScalarValue, tree_node::Transformed},
    error::Result,
    functions::math,
    logical_expr::{
        ColumnarValue, Expr, ScalarFunctionArgs, ScalarUDF, cast,
        preimage::PreimageResult,
        simplify::{ExprSimplifyResult, SimplifyContext},
    },
};

use super::patched::{Patch, cast_argument};

pub(super) fn functions() -> Vec<Arc<ScalarUDF>> {
    vec![
        Logarithm.on(math::log()),
        Carry.on(math::ceil()),
        Carry.on(math::floor()),
        ManyDigits.on(math::round()),
        ManyDigits.on(math::trunc()),
    ]
}

/// DataFusion cancels `log` against `power` outside their domain (apache/datafusion#25138), takes it for increasing
/// with any base (#25746), and rounds the base to the type of the number (#23676).
///
/// `power` cancels only the built-in `log`, so it needs no patch.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Logarithm;

impl Patch for Logarithm {
    fn simplify(&self, _: &ScalarUDF, args: Vec<Expr>, _: &SimplifyContext) -> Result<ExprSimplifyResult> {
        Ok(ExprSimplifyResult::Original(args))
    }

    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result_type = args.return_type().clone();
        if args.args.len() < 2 || result_type == DataType::Float64 {
            return builtin.inner().invoke_with_args(args);
        }
        cast_argument(&mut args, 1, &DataType::Float64)?;
        builtin.inner().invoke_with_args(args)?.cast_to(&result_type, None)
    }
}

/// Rounding a decimal away from zero may need one more digit: `ceil(9.5)` fails (apache/datafusion#24703).
#[derive(Debug, PartialEq, Eq, Hash)]
struct Carry;

impl Patch for Carry {
    fn result_type(&self, builtin: DataType) -> DataType {
        use DataType::{Decimal32, Decimal64, Decimal128, Decimal256};
        match builtin {
            Decimal32(digits, scale @ 1..) => Decimal32(DECIMAL32_MAX_PRECISION.min(digits + 1), scale),
            Decimal64(digits, scale @ 1..) => Decimal64(DECIMAL64_MAX_PRECISION.min(digits + 1), scale),
            Decimal128(digits, scale @ 1..) => Decimal128(DECIMAL128_MAX_PRECISION.min(digits + 1), scale),
            Decimal256(digits, scale @ 1..) => Decimal256(DECIMAL256_MAX_PRECISION.min(digits + 1), scale),
            other => other,
        }
    }

    fn preimage(
        &self,
        builtin: &ScalarUDF,
        args: &[Expr],
        value: &Expr,
        info: &SimplifyContext,
    ) -> Result<PreimageResult> {
        // The bounds have the type of the result.
        Ok(match builtin.preimage(args, value, info)? {
            PreimageResult::Range { expr, interval } if info.get_data_type(&expr)? != interval.data_type() => {
                PreimageResult::Range { expr: cast(expr, interval.data_type()), interval }
            }
            other => other,
        })
    }

    fn invoke(&self, builtin: &ScalarUDF, mut args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let result_type = args.return_type().clone();
        cast_argument(&mut args, 0, &result_type)?;
        builtin.inner().invoke_with_args(args)
    }
}

/// A float is rounded by way of a power of ten, which may overflow. No report is known.
#[derive(Debug, PartialEq, Eq, Hash)]
struct ManyDigits;

impl Patch for ManyDigits {
    fn invoke(&self, builtin: &ScalarUDF, args: ScalarFunctionArgs) -> Result<ColumnarValue> {
        let (result_type, rows) = (args.return_type().clone(), args.number_rows);
        let (true, [value, digits]) = (result_type.is_floating(), args.args.as_slice()) else {
            return builtin.inner().invoke_with_args(args);
        };
        let (value, digits) = (value.clone(), digits.clone());
        let rounded = builtin.inner().invoke_with_args(args)?;
        if rounded.data_type() == result_type && all_finite(&rounded) {
            return Ok(rounded);
        }
        let doubles = |value: &ColumnarValue| -> Result<Float64Array> {
            Ok(cast_array(&value.to_array(rows)?, &DataType::Float64)?.as_primitive::<Float64Type>().clone())
        };
        let (values, digits, rounded) = (doubles(&value)?, doubles(&digits)?, doubles(&rounded)?);
        let mended = rounded.iter().enumerate().map(|(row, rounded)| match (rounded?, values.value(row)) {
            (rounded, _) if rounded.is_finite() => Some(rounded),
            (_, value) if digits.value(row) >= 0.0 || !value.is_finite() => Some(value),
            (rounded, _) => Some(if rounded.is_nan() { 0.0 } else { rounded }),
        });
        Ok(ColumnarValue::Array(cast_array(&mended.collect::<Float64Array>(), &result_type)?))
    }
}

/// It may be false because of what a NULL's slot holds.
fn all_finite(floats: &ColumnarValue) -> bool {
    match floats {
        ColumnarValue::Array(array) => match array.data_type() {
            DataType::Float32 => array.as_primitive::<Float32Type>().values().iter().all(|value| value.is_finite()),
            DataType::Float64 => array.as_primitive::<Float64Type>().values().iter().all(|value| value.is_finite()),
            _ => false,
        },
        ColumnarValue::Scalar(_) => false,
    }
}

/// The scale of a rounded decimal follows from a literal number of digits. Type coercion hides that literal in a cast, and
/// then casts other operands to a type that the result does not have. No report is known.
pub(super) fn type_digits(mut expr: Expr) -> Transformed<Expr> {
    if let Expr::ScalarFunction(call) = &mut expr
        && call.name() == "round"
        && let Some(Expr::Literal(digits @ ScalarValue::Int64(_), _)) = call.args.get_mut(1)
        && let Ok(typed) = digits.cast_to(&DataType::Int32)
    {
        *digits = typed;
        return Transformed::yes(expr);
    }
    Transformed::no(expr)
}

#[cfg(test)]
mod tests {
    use crate::workarounds::canary::{Fails, Rows, still_wrong, still_wrong_on_tables};

    #[tokio::test]
    async fn canary_log_is_cancelled_outside_its_domain() {
        still_wrong(
            &["SELECT power(2, log(2, -4e0 * value::DOUBLE)) FROM generate_series(1, 1)"],
            &["NaN"],
            Rows(&["-4.0"]),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_log_with_a_small_base_counts_as_increasing() {
        let sql = "SELECT f FROM (SELECT id::DOUBLE f FROM t ORDER BY f LIMIT 2) ORDER BY log(0.5::DOUBLE, f)";
        still_wrong_on_tables(sql, &["2.0", "1.0"], Rows(&["5.0", "4.0"])).await;
    }

    #[tokio::test]
    async fn canary_log_rounds_its_base() {
        still_wrong(&["SELECT log(1.00000001::DOUBLE, 2::REAL) < 100000000"], &["true"], Rows(&["false"])).await;
    }

    #[tokio::test]
    async fn canary_rounding_to_many_digits_overflows() {
        still_wrong(&["SELECT round(1.5::DOUBLE, 400), trunc(1.5::DOUBLE, 400)"], &["1.5|1.5"], Rows(&["NaN|NaN"]))
            .await;
    }

    #[tokio::test]
    async fn canary_a_rounded_decimal_is_compared_in_a_type_it_does_not_have() {
        still_wrong_on_tables(
            "SELECT id FROM t WHERE d > round(d, 1)",
            &["1", "2"],
            Fails("Decimal128(11, 3) > Decimal128(10, 1)"),
        )
        .await;
    }

    #[tokio::test]
    async fn canary_ceil_and_floor_have_no_room_for_a_carry() {
        still_wrong(
            &["SELECT ceil(9.5)::INT, floor(-9.5)::INT"],
            &["10|-10"],
            Fails("Decimal overflow while applying ceil"),
        )
        .await;
    }
}
