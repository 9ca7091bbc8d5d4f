//! Parameters whose type chooses an operator, so that it must be known while the operator is planned.
use std::sync::Arc;

use arrow::datatypes::{DataType, Field, IntervalUnit};
use datafusion::{
    common::DFSchema,
    logical_expr::{
        Expr as Planned, ExprSchemable,
        planner::{PlannerResult, RawBinaryExpr},
        sqlparser::ast::{BinaryOperator, Expr, Value},
    },
};

use crate::syntax::{binary, contains};

/// `||`, where a parameter beside an array is an array and not an element.
const CONCAT: &str = "__ancho_concat";
/// The parameter on the right, as an array of the left operand's type.
const ARRAY_OF: &str = "__ancho_array_of";

/// Writes these two operators.
pub(super) fn mark(expr: &mut Expr, is_postgresql: bool) {
    match expr {
        Expr::BinaryOp { left, op: op @ BinaryOperator::StringConcat, right }
            if is_postgresql && (is_parameter(left) || is_parameter(right)) =>
        {
            *op = BinaryOperator::Custom(CONCAT.to_owned());
        }
        // These take an array of any type.
        Expr::AnyOp { compare_op: BinaryOperator::Eq, .. } | Expr::AllOp { compare_op: BinaryOperator::NotEq, .. } => {}
        // Nested copies would double at each level.
        Expr::AnyOp { left, right, .. } | Expr::AllOp { left, right, .. }
            if is_parameter(right)
                && !contains(&**left, |part| matches!(part, Expr::AnyOp { .. } | Expr::AllOp { .. })) =>
        {
            **right =
                binary(left.as_ref().clone(), BinaryOperator::Custom(ARRAY_OF.to_owned()), right.as_ref().clone());
        }
        _ => {}
    }
}

fn is_parameter(expr: &Expr) -> bool {
    matches!(expr, Expr::Value(value) if matches!(value.value, Value::Placeholder(_)))
}

/// Types a parameter by the other operand.
pub(super) fn plan(mut raw: RawBinaryExpr, schema: &DFSchema) -> PlannerResult<RawBinaryExpr> {
    type_beside(&mut raw.right, &raw.op, &raw.left, schema);
    type_beside(&mut raw.left, &raw.op, &raw.right, schema);
    match &raw.op {
        BinaryOperator::Custom(name) if name == ARRAY_OF => PlannerResult::Planned(raw.right),
        BinaryOperator::Custom(name) if name == CONCAT => {
            PlannerResult::Original(RawBinaryExpr { op: BinaryOperator::StringConcat, ..raw })
        }
        _ => PlannerResult::Original(raw),
    }
}

fn type_beside(operand: &mut Planned, op: &BinaryOperator, other: &Planned, schema: &DFSchema) {
    use BinaryOperator::{ArrowAt, AtArrow, Custom, Plus};
    let Planned::Placeholder(parameter) = operand else { return };
    let to = match (op, other.get_type(schema)) {
        (Custom(name), Ok(element)) if name == ARRAY_OF => DataType::new_list(element, true),
        (Custom(name), Ok(array @ DataType::List(_))) if name == CONCAT => array,
        (AtArrow | ArrowAt, Ok(array @ DataType::List(_))) => array,
        (Plus, Ok(DataType::Timestamp(..))) => DataType::Interval(IntervalUnit::MonthDayNano),
        _ => return,
    };
    parameter.field.get_or_insert_with(|| Arc::new(Field::new("", to, true)));
}
