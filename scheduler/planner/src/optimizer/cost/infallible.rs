//! Tells which expressions may be evaluated on rows that the query as written would not show them.
use ancho_core::tree::Tree;
use ancho_exec::plan::parameters;
use ancho_semantics::dialect::floats::is_key_function;
use ancho_types::digits::digits;
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ScalarValue},
    logical_expr::{Expr, ExprSchemable, Operator},
};

/// Whether no row can make it raise an error, and it gives the same value each time.
pub(crate) fn is_infallible(expr: &Expr, schema: &DFSchema) -> bool {
    expr.exists(|part| Ok(!is_infallible_step(part, schema))).is_ok_and(|fails| !fails)
}

pub(crate) fn is_infallible_step(expr: &Expr, schema: &DFSchema) -> bool {
    use Operator::{And, Eq, Gt, GtEq, IsDistinctFrom, IsNotDistinctFrom, Lt, LtEq, NotEq, Or};
    match expr {
        Expr::Column(_)
        | Expr::Literal(..)
        | Expr::Placeholder(_)
        | Expr::Not(_)
        | Expr::IsNull(_)
        | Expr::IsNotNull(_)
        | Expr::IsTrue(_)
        | Expr::IsNotTrue(_)
        | Expr::IsFalse(_)
        | Expr::IsNotFalse(_)
        | Expr::Between(_)
        | Expr::InList(_)
        | Expr::Case(_) => true,
        Expr::BinaryExpr(binary) => {
            matches!(binary.op, And | Or | Eq | NotEq | Lt | LtEq | Gt | GtEq | IsDistinctFrom | IsNotDistinctFrom)
        }
        Expr::Like(like) => !like.pattern.any_column_refs(),
        Expr::Cast(cast) => cast.expr.get_type(schema).is_ok_and(|from| always_fits(&from, cast.field.data_type())),
        Expr::ScalarFunction(call) => match call.name() {
            // It surrounds the operands of float comparisons.
            name if is_key_function(name) => true,
            "substr" | "left" | "lower" | "upper" => {
                call.args.iter().skip(1).all(|bound| matches!(bound, Expr::Literal(ScalarValue::Int64(Some(1..)), _)))
            }
            _ => parameters::position(expr).is_some(),
        },
        _ => false,
    }
}

pub(crate) fn always_fits(from: &DataType, to: &DataType) -> bool {
    use DataType::{Decimal128, Dictionary, Float64, LargeUtf8, Utf8, Utf8View};
    match (from, to) {
        _ if from == to => true,
        (Dictionary(_, values), _) => always_fits(values, to),
        (Utf8 | Utf8View, Utf8 | Utf8View | LargeUtf8) => true,
        (_, Float64) => from.is_numeric(),
        (_, Decimal128(..)) if from.is_integer() || matches!(from, Decimal128(..)) => {
            digits(from).zip(digits(to)).is_some_and(|(from, to)| to.scale >= from.scale && to.always >= from.at_most)
        }
        _ if from.is_integer() && to.is_integer() => {
            to.primitive_width() > from.primitive_width() && (to.is_signed_integer() || from.is_unsigned_integer())
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{Field, Schema};
    use datafusion::logical_expr::{cast, col, lit};

    use super::*;

    #[test]
    fn comparisons_and_widening_casts_cannot_fail() {
        let fields = vec![Field::new("i", DataType::Int32, true), Field::new("s", DataType::Utf8, true)];
        let schema = DFSchema::try_from(Schema::new(fields)).unwrap();
        for (expr, infallible) in [
            (col("i").lt(lit(3)).or(col("s").like(lit("a%"))), true),
            (col("s").like(parameters::parameter(0, ScalarValue::from("a%"))), true),
            (col("s").like(col("s")), false),
            (cast(col("i"), DataType::Int64), true),
            (cast(col("i"), DataType::Decimal128(12, 2)), true),
            (cast(col("i"), DataType::Decimal128(11, 2)), false),
            (cast(col("i"), DataType::UInt64), false),
            (cast(col("i"), DataType::Int16), false),
            (cast(col("s"), DataType::Float64), false),
            ((lit(1) / col("i")).gt(lit(0)), false),
        ] {
            assert_eq!(is_infallible(&expr, &schema), infallible, "{expr}");
        }
    }
}
