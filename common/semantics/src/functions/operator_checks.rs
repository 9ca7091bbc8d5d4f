//! Refuses operators that DataFusion plans and cannot run, and operands that it would cut to integers.
use std::sync::Arc;

use ancho_core::{
    error::{Condition, Error},
    expressions::{columns_of, try_changed},
};
use arrow::{
    array::{ArrayRef, AsArray},
    compute::cast,
    datatypes::{DataType, Float64Type},
};
use datafusion::{
    common::{DFSchema, Result, tree_node::Transformed},
    logical_expr::{BinaryExpr, Expr, ExprSchemable, LogicalPlan, Operator, ScalarUDF},
};

use super::scalar::{Scalar, Takes, bad_argument, strict_cast};

/// Leaves the type of a bitwise operator's result to its other operand.
const WHOLE: DataType = DataType::Decimal128(38, 0);

/// A number that must have no fraction, such as the `power(2, n)` of a bit mask.
pub(super) fn whole_number() -> Arc<ScalarUDF> {
    Scalar::new("ancho_whole_number", &[Takes::Any], WHOLE, whole).function()
}

fn whole(arguments: &[ArrayRef], _: usize) -> Result<ArrayRef> {
    let numbers = cast(&arguments[0], &DataType::Float64)?;
    if let Some(number) = numbers.as_primitive::<Float64Type>().iter().flatten().find(|number| number.fract() != 0.0) {
        return Err(bad_argument(format!("a bitwise operator takes whole numbers, not {number}")));
    }
    strict_cast(&arguments[0], &WHOLE)
}

/// The rule. It runs before type coercion.
pub(super) fn analyze(node: LogicalPlan) -> Result<Transformed<LogicalPlan>> {
    let schema = columns_of(&node)?;
    try_changed(node, |mut expr| {
        let Expr::BinaryExpr(binary) = &mut expr else { return Ok(Transformed::no(expr)) };
        let is_changed = check(binary, &schema)?;
        Ok(Transformed::new_transformed(expr, is_changed))
    })
}

/// Returns whether it changed an operand.
fn check(binary: &mut BinaryExpr, schema: &DFSchema) -> Result<bool> {
    use Operator::*;
    let op = binary.op;
    match op {
        BitwiseAnd | BitwiseOr | BitwiseXor | BitwiseShiftLeft | BitwiseShiftRight => {}
        // The supported uses of these are calls by now.
        AtArrow | ArrowAt | Arrow | LongArrow | HashArrow | HashLongArrow | AtAt | HashMinus | AtQuestion
        | Question | QuestionAnd | QuestionPipe | IntegerDivide | Colon => {
            return Err(Error::unsupported(format!("the operator {op} is not supported for these operands")).into());
        }
        _ => return Ok(false),
    }
    let mut is_changed = false;
    for operand in [binary.left.as_mut(), binary.right.as_mut()] {
        if !operand.get_type(schema).is_ok_and(|own| has_fractions(&own)) {
            continue;
        }
        // It cannot mean a power here: it binds less than `*` and `+`.
        if op == BitwiseXor {
            let message = "XOR is the exclusive or of integers; write power(x, y) for a power";
            return Err(Error::invalid(message).with(Condition::TypeMismatch).into());
        }
        *operand = whole_number().call(vec![std::mem::take(operand)]);
        is_changed = true;
    }
    Ok(is_changed)
}

fn has_fractions(data_type: &DataType) -> bool {
    use DataType::{Decimal32, Decimal64, Decimal128, Decimal256, Dictionary};
    match data_type {
        Dictionary(_, values) => has_fractions(values),
        Decimal32(_, scale) | Decimal64(_, scale) | Decimal128(_, scale) | Decimal256(_, scale) => *scale > 0,
        other => other.is_floating(),
    }
}
