//! Arithmetic, concatenation and comparisons.
use std::{slice, sync::Arc};

use ancho_core::{
    calendar::offsets::without_offset,
    dialect::{Declared, NUMERIC, NUMERIC_SCALE},
    expressions::compares,
};
use ancho_semantics::functions::{
    json,
    postgresql::{Function, call},
};
use arrow::datatypes::{DataType, Field, TimeUnit};
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{BinaryExpr, Expr, Operator, cast, lit},
};

use super::{
    casts::{as_text, declared},
    comparisons,
    guards::guarded,
    jsonb::{canonical, is_json, is_jsonb},
    numbers::{cast_in_place, is_exact, narrow, replace, text_of, type_of, widen_constants},
    time_casts::is_local,
};

pub(super) fn binary(mut binary: BinaryExpr, schema: &DFSchema) -> Result<Expr> {
    let (left, right) = (binary.left.as_mut(), binary.right.as_mut());
    if compares(binary.op) {
        match left {
            Expr::Literal(..) => comparisons::prepare(right, vec![&mut *left], schema),
            _ => comparisons::prepare(left, vec![&mut *right], schema),
        }
    }
    match binary.op {
        op @ (Operator::And | Operator::Or) => *right = guarded(left, op, std::mem::take(right), schema)?,
        op if compares(op) => match left {
            Expr::Literal(..) | Expr::Placeholder(_) => compare(right, slice::from_mut(left), schema)?,
            _ => compare(left, slice::from_mut(right), schema)?,
        },
        Operator::StringConcat => {
            let fits =
                |value: &Expr| is_json(value, schema) || matches!(value, Expr::Literal(..) | Expr::Placeholder(_));
            if (is_jsonb(left, schema) && fits(right)) || (is_jsonb(right, schema) && fits(left)) {
                type_parameter(left, || Some(DataType::Utf8View));
                type_parameter(right, || Some(DataType::Utf8View));
                return canonical(json::concatenated(std::mem::take(left), std::mem::take(right)));
            }
            let types = [type_of(left, schema), type_of(right, schema)];
            if !types.iter().any(DataType::is_binary) {
                replace(left, |value| as_text(value, &types[0]));
                replace(right, |value| as_text(value, &types[1]));
            }
        }
        op => {
            narrow(left);
            narrow(right);
            if op.is_numerical_operators() {
                return Ok(arithmetic(binary, schema));
            }
            let shifts = matches!(op, Operator::BitwiseShiftLeft | Operator::BitwiseShiftRight);
            if shifts && type_of(left, schema) == DataType::Int16 {
                return Ok(cast(Expr::BinaryExpr(binary), DataType::Int16));
            }
        }
    }
    Ok(Expr::BinaryExpr(binary))
}

fn arithmetic(mut binary: BinaryExpr, schema: &DFSchema) -> Expr {
    use DataType::{Date32, Float32, Float64, Interval};
    widen_constants(&mut binary, schema);
    let (a, b) = (type_of(&binary.left, schema), type_of(&binary.right, schema));
    let mut has_reals = false;
    for (operand, own, other) in [(binary.left.as_mut(), &a, &b), (binary.right.as_mut(), &b, &a)] {
        match (own, other) {
            (Date32, Interval(_)) => cast_in_place(operand, DataType::Timestamp(TimeUnit::Microsecond, None)),
            (Float32, Float32 | DataType::Null) => has_reals = true,
            (Float32, _) if is_exact(other) => cast_in_place(operand, Float64),
            (_, Float32 | Float64) if is_exact(own) => cast_in_place(operand, Float64),
            (DataType::Null, _) if other.is_decimal() => type_parameter(operand, || Some(NUMERIC)),
            (DataType::Null, _) if other.is_numeric() => type_parameter(operand, || Some(other.clone())),
            _ => {}
        }
    }
    let divides = binary.op == Operator::Divide && [&a, &b].iter().all(|own| own.is_numeric() || own.is_null());
    if divides && (a.is_floating() || b.is_floating()) {
        let quotient = Function::DivideFloat.call(vec![*binary.left, *binary.right]);
        return if has_reals { cast(Function::FitsReal.call(vec![quotient]), Float32) } else { quotient };
    }
    if divides && (a.is_decimal() || b.is_decimal()) {
        return Function::DivideNumeric.call(vec![*binary.left, *binary.right]);
    }
    if binary.op == Operator::Multiply && has_long_product(&binary, schema) {
        return Function::MultiplyNumeric.call(vec![*binary.left, *binary.right]);
    }
    let result = Expr::BinaryExpr(binary);
    match type_of(&result, schema) {
        DataType::Int64 if a == Date32 || b == Date32 => cast(result, DataType::Int32),
        own @ DataType::Decimal256(_, NUMERIC_SCALE..) if own != NUMERIC => cast(result, NUMERIC),
        _ => result,
    }
}

/// Whether the operator's product would spend digits on places that a `NUMERIC` does not keep.
fn has_long_product(binary: &BinaryExpr, schema: &DFSchema) -> bool {
    use DataType::{Decimal128, Decimal256};
    match (type_of(&binary.left, schema), type_of(&binary.right, schema)) {
        (Decimal256(_, a), Decimal128(_, b) | Decimal256(_, b)) | (Decimal128(_, a), Decimal256(_, b)) => {
            a.saturating_add(b) >= NUMERIC_SCALE
        }
        _ => false,
    }
}

/// Gives a parameter this type, unless it has one. DataFusion types it only later, and not inside a call.
pub(crate) fn type_parameter(operand: &mut Expr, data_type: impl FnOnce() -> Option<DataType>) {
    if let Expr::Placeholder(parameter) = operand
        && parameter.field.is_none()
    {
        parameter.field = data_type().map(|to| Arc::new(Field::new("", to, true)));
    }
}

/// Reads what a value is compared with as values of its type.
pub(super) fn compare(value: &mut Expr, others: &mut [Expr], schema: &DFSchema) -> Result<()> {
    if let Some(Declared::Char(_)) = declared(value, schema) {
        for other in others {
            type_parameter(other, || Some(DataType::Utf8View));
            if let Some(text) = text_of(other) {
                *other = lit(text.trim_end_matches(' '));
            } else if let Expr::Placeholder(_) | Expr::Cast(_) = other {
                *other = call("rtrim", vec![std::mem::take(other)])?;
            }
        }
    } else if is_json(value, schema) {
        for operand in others.iter_mut().chain([value]) {
            type_parameter(operand, || Some(DataType::Utf8View));
            *operand = json::call(json::ORDER, vec![std::mem::take(operand)])?;
        }
    } else {
        for other in others {
            if let Some(text) = text_of(other).filter(|text| without_offset(text) != *text)
                && is_local(&type_of(value, schema))
            {
                *other = lit(without_offset(text));
            }
        }
    }
    Ok(())
}
