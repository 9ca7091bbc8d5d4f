//! The types in which values are compared.
use ancho_core::{dialect::Declared, tree::Tree};
use ancho_semantics::functions::postgresql::Function;
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema, ScalarValue,
        tree_node::{Transformed, TransformedResult},
    },
    error::Result,
    logical_expr::{BinaryExpr, Expr, Operator, binary_expr},
};

use super::{
    casts::declared,
    numbers::{cast_in_place, is_exact, type_of},
};

/// A `REAL` holds all integers up to this one.
const MAX_EXACT_REAL: u64 = 1 << f32::MANTISSA_DIGITS;

/// Prepares a value and those that it is compared with.
pub(super) fn prepare(value: &mut Expr, mut others: Vec<&mut Expr>, schema: &DFSchema) {
    let own = type_of(value, schema);
    if own == DataType::Date32 {
        // Any other operand may be a grouping key, which must stay as it is.
        for other in others.iter_mut().filter(|other| matches!(other, Expr::BinaryExpr(_)) && !other.any_column_refs())
        {
            if let Some(day) = as_date(other, schema) {
                **other = day;
            }
        }
    }
    // The engine would round the integer to a `REAL`.
    if own == DataType::Float32 {
        others.retain(|other| !is_small_integer(other) && type_of(other, schema).is_integer());
        others.into_iter().for_each(|other| cast_in_place(other, DataType::Float64));
    } else if own.is_integer() && others.iter().any(|other| type_of(other, schema) == DataType::Float32) {
        cast_in_place(value, DataType::Float64);
    }
}

/// The same for `IN`, where several constants get a common type with the value.
pub(super) fn prepare_list(value: &mut Expr, list: &mut [Expr], schema: &DFSchema) {
    if type_of(value, schema) == DataType::Float32 {
        let mut constants = Vec::from_iter(list.iter_mut().filter(|item| !item.any_column_refs()));
        if constants.len() > 1 && constants.iter().all(|item| type_of(item, schema) != DataType::Float64) {
            constants.retain(|item| is_exact(&type_of(item, schema)));
            constants.into_iter().for_each(|item| cast_in_place(item, DataType::Float32));
        }
    }
    prepare(value, list.iter_mut().collect(), schema);
}

/// In a filter, a cast of a `VARCHAR` column to `TEXT` would only keep a scan from pruning.
pub(crate) fn without_text_casts(condition: Expr, schema: &DFSchema) -> Result<Expr> {
    let is_varchar = |value: &Expr| matches!(declared(value, schema), Some(Declared::VarChar(_)));
    let plain = condition.transform_up(|part| {
        Ok(match part {
            Expr::ScalarFunction(mut call)
                if call.name() == Function::Text.name() && call.args.first().is_some_and(is_varchar) =>
            {
                Transformed::yes(call.args.swap_remove(0))
            }
            other => Transformed::no(other),
        })
    });
    plain.data()
}

fn is_small_integer(expr: &Expr) -> bool {
    matches!(expr, Expr::Literal(ScalarValue::Int64(Some(value)), _) if value.unsigned_abs() <= MAX_EXACT_REAL)
}

/// A date plus whole days or months as a date. As the timestamp that it is in PostgreSQL, it would not prune a scan.
fn as_date(expr: &Expr, schema: &DFSchema) -> Option<Expr> {
    match expr {
        Expr::Cast(cast) if matches!(cast.field.data_type(), DataType::Timestamp(_, None)) => {
            (type_of(&cast.expr, schema) == DataType::Date32).then(|| Expr::clone(&cast.expr))
        }
        Expr::BinaryExpr(BinaryExpr { left, op: op @ (Operator::Plus | Operator::Minus), right }) => {
            let ScalarValue::IntervalMonthDayNano(Some(length)) = right.as_literal()? else { return None };
            let start = as_date(left, schema).filter(|_| length.nanoseconds == 0)?;
            Some(binary_expr(start, *op, Expr::clone(right)))
        }
        _ => None,
    }
}
