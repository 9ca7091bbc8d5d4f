//! Which expressions may be evaluated twice, or for rows that they did not see before.
use ancho_core::tree::Tree;
use ancho_semantics::workarounds::logical::unaliased;
use arrow::datatypes::{DECIMAL128_MAX_PRECISION, DataType};
use datafusion::{
    common::{
        Column, DFSchema, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, utils::merge_schema},
};

use crate::optimizer::cost::infallible::{always_fits, is_infallible};

/// Checking a type takes time in proportion to the expression, so larger ones are not examined.
const MAX_DEPTH: usize = 12;

/// Whether a node's own expressions depend on its input rows only.
pub(super) fn is_deterministic(node: &LogicalPlan) -> bool {
    let varies = |part: &Expr| -> Result<bool> {
        let reads_elsewhere = matches!(
            part,
            Expr::ScalarSubquery(_)
                | Expr::InSubquery(_)
                | Expr::Exists(_)
                | Expr::SetComparison(_)
                | Expr::OuterReferenceColumn(..)
        );
        Ok(reads_elsewhere || part.is_volatile_node())
    };
    node.expressions().iter().all(|expr| matches!(expr.exists(varies), Ok(false)))
}

/// Whether no row can make a node's own expressions raise an error. A scan's filters are those of the filter above it.
pub(super) fn cannot_fail(node: &LogicalPlan) -> bool {
    if matches!(node, LogicalPlan::TableScan(_)) {
        return true;
    }
    let schema = merge_schema(&node.inputs());
    node.expressions().iter().all(|expr| is_infallible(unaliased(expr), &schema))
}

/// Whether a value may be computed for any row.
pub(super) fn is_harmless(value: &Expr, schema: &DFSchema) -> bool {
    is_safe_value(value, schema) || is_infallible(value, schema)
}

/// Whether equal values of a type are identical. Floats have two zeros, and intervals are compared by length.
pub(super) fn has_plain_equality(data_type: &DataType) -> bool {
    use DataType::{Boolean, Date32, Decimal128, LargeUtf8, Timestamp, Utf8, Utf8View};
    data_type.is_integer()
        || matches!(data_type, Boolean | Date32 | Decimal128(..) | Timestamp(..) | Utf8 | LargeUtf8 | Utf8View)
}

/// Whether a value never raises an error, and is NULL if one of its columns is.
pub(super) fn is_safe_value(value: &Expr, schema: &DFSchema) -> bool {
    safe_value(value, schema, MAX_DEPTH)
}

fn safe_value(value: &Expr, schema: &DFSchema, depth: usize) -> bool {
    let Some(depth) = depth.checked_sub(1) else { return false };
    let is_decimal =
        |part: &Expr| matches!(part.get_type(schema), Ok(DataType::Decimal128(p, _)) if p < DECIMAL128_MAX_PRECISION);
    match value {
        Expr::Column(_) | Expr::Literal(..) => true,
        Expr::Cast(cast) => {
            safe_value(&cast.expr, schema, depth)
                && cast.expr.get_type(schema).is_ok_and(|from| always_fits(&from, cast.field.data_type()))
        }
        // Below the greatest precision, the type of a result has room for every value.
        Expr::BinaryExpr(BinaryExpr { left, op: Operator::Plus | Operator::Minus | Operator::Multiply, right }) => {
            let is_safe_decimal = |operand: &Expr| safe_value(operand, schema, depth) && is_decimal(operand);
            is_safe_decimal(left) && is_safe_decimal(right) && is_decimal(value)
        }
        // Such a quotient is no larger than its dividend, and its type has no fewer digits.
        Expr::ScalarFunction(call) if call.name() == "ancho_decimal_divide" => {
            matches!(call.args.as_slice(), [dividend, divisor]
                if is_at_least_one(divisor) && safe_value(dividend, schema, depth) && is_decimal(value))
        }
        _ => false,
    }
}

/// Whether it is a decimal constant of magnitude 1 or more.
fn is_at_least_one(divisor: &Expr) -> bool {
    let Expr::Literal(ScalarValue::Decimal128(Some(value), _, scale), _) = divisor else { return false };
    let one = u32::try_from(*scale).ok().and_then(|scale| 10_u128.checked_pow(scale));
    one.is_some_and(|one| value.unsigned_abs() >= one)
}

/// The expression with other columns, where `rename` gives one.
pub(super) fn rename_columns(expr: &Expr, rename: impl Fn(&Column) -> Option<Column>) -> Result<Expr> {
    expr.clone()
        .transform_up(|part| {
            let renamed = part.try_as_col().and_then(&rename);
            Ok(match renamed {
                Some(column) => Transformed::yes(Expr::Column(column)),
                None => Transformed::no(part),
            })
        })
        .data()
}

#[cfg(test)]
mod tests {
    use arrow::datatypes::{Field, Schema};
    use datafusion::{
        functions::unicode::substr,
        logical_expr::{cast, col, lit},
    };

    use super::*;

    fn schema() -> DFSchema {
        let fields = vec![
            Field::new("i", DataType::Int32, true),
            Field::new("d", DataType::Decimal128(10, 2), true),
            Field::new("wide", DataType::Decimal128(30, 2), true),
            Field::new("s", DataType::Utf8View, true),
        ];
        DFSchema::try_from(Schema::new(fields)).unwrap()
    }

    #[test]
    fn only_widening_casts_are_safe() {
        let safe = |column: &str, to| is_safe_value(&cast(col(column), to), &schema());
        assert!(safe("i", DataType::Int64));
        assert!(safe("i", DataType::Decimal128(12, 2)));
        assert!(safe("d", DataType::Decimal128(11, 3)));
        assert!(!safe("i", DataType::Int16));
        assert!(!safe("i", DataType::UInt64));
        assert!(!safe("i", DataType::Decimal128(11, 2)));
        assert!(!safe("d", DataType::Decimal128(10, 3)));
        assert!(!safe("s", DataType::Int64));
    }

    #[test]
    fn a_substring_of_positive_length_never_fails() {
        let prefix = |length: Expr| substr().call(vec![col("s"), lit(1_i64), length]);
        assert!(is_infallible(&prefix(lit(2_i64)).eq(lit("ab")), &schema()));
        assert!(!is_infallible(&prefix(lit(-2_i64)), &schema()));
        assert!(!is_infallible(&prefix(col("i")), &schema()));
        assert!(!is_infallible(&cast(prefix(lit(2_i64)), DataType::Int64), &schema()));
    }

    #[test]
    fn a_divisor_must_not_enlarge_the_quotient() {
        let divisor = |value| is_at_least_one(&lit(ScalarValue::Decimal128(value, 5, 2)));
        assert_eq!([Some(100), Some(-250), Some(99), Some(0), None].map(divisor), [true, true, false, false, false]);
    }

    #[test]
    fn arithmetic_is_safe_if_its_type_has_room() {
        assert!(is_safe_value(&(col("d") * col("d")), &schema()));
        assert!(!is_safe_value(&(col("d") * col("wide")), &schema()));
        assert!(!is_safe_value(&(col("d") / col("d")), &schema()));
        assert!(!is_safe_value(&(col("i") + col("i")), &schema()));
    }
}
