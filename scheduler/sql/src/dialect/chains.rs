//! Very long chains of operators. They are one call, which computes as the dialect `ancho` does.
use ancho_core::{error::Error, limits::chain_sql::Link};
use arrow::datatypes::DataType;
use datafusion::{common::DFSchema, error::Result, logical_expr::Expr};

use super::{
    casts::as_text,
    jsonb::is_json,
    numbers::{narrow, replace, text_of, type_of},
};

/// Prepares the operands, or refuses a chain whose result would not be PostgreSQL's.
pub(super) fn adapt(letters: &Expr, operands: &mut [Expr], schema: &DFSchema) -> Result<()> {
    operands.iter_mut().for_each(narrow);
    let types: Vec<DataType> = operands.iter().map(|operand| type_of(operand, schema)).collect();
    let all = |test: fn(&DataType) -> bool| types.iter().all(|own| own.is_null() || test(own));
    let links = text_of(letters).and_then(Link::decode).unwrap_or_default();
    if links.iter().all(|link| *link == Link::Concat)
        && all(|own| !own.is_nested() && !own.is_binary())
        && !operands.iter().any(|operand| is_json(operand, schema))
    {
        operands.iter_mut().zip(&types).for_each(|(operand, own)| replace(operand, |value| as_text(value, own)));
        return Ok(());
    }
    let are_integers = all(DataType::is_integer);
    let are_plain = all(|own| own.is_integer() || matches!(own, DataType::Decimal128(..) | DataType::Float64));
    let is_same = |link: &Link| match link {
        Link::Add | Link::Subtract | Link::Multiply => are_plain,
        Link::Divide | Link::Modulo | Link::BitAnd | Link::BitOr => are_integers,
        Link::Concat | Link::BitXor => false,
    };
    if links.iter().all(is_same) {
        return Ok(());
    }
    let message =
        format!("a chain of {} operators is not supported for these types; group them in parentheses", links.len());
    Err(Error::unsupported(message).into())
}
