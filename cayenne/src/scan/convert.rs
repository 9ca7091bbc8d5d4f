//! Which predicates are quick and cannot fail, so that they may run in any order, on any rows, and on bounds.

use std::sync::Arc;

use arrow::datatypes::{DataType, Schema};
use datafusion::logical_expr::Operator;
use datafusion::physical_expr::PhysicalExpr;
use datafusion::physical_expr::expressions::{
    BinaryExpr, CastExpr, Column, InListExpr, IsNotNullExpr, IsNullExpr, LikeExpr, Literal, NotExpr,
};

/// Comparisons, `IN`, `LIKE`, NULL tests and their boolean combinations, over columns, literals and widening casts.
/// Floats are excluded: their bounds ignore NaN.
pub(super) fn is_exact(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    if let Some(binary) = expr.downcast_ref::<BinaryExpr>() {
        return match binary.op() {
            Operator::And | Operator::Or => is_exact(binary.left(), schema) && is_exact(binary.right(), schema),
            Operator::Eq | Operator::NotEq | Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq => {
                is_value(binary.left(), schema) && is_value(binary.right(), schema)
            }
            _ => false,
        };
    }
    if let Some(not) = expr.downcast_ref::<NotExpr>() {
        return is_exact(not.arg(), schema);
    }
    if let Some(is_null) = expr.downcast_ref::<IsNullExpr>() {
        return is_column(is_null.arg());
    }
    if let Some(is_not_null) = expr.downcast_ref::<IsNotNullExpr>() {
        return is_column(is_not_null.arg());
    }
    if let Some(list) = expr.downcast_ref::<InListExpr>() {
        return is_value(list.expr(), schema)
            && list.list().iter().all(|item| item.downcast_ref::<Literal>().is_some());
    }
    if let Some(like) = expr.downcast_ref::<LikeExpr>() {
        return !like.case_insensitive() && is_value(like.expr(), schema) && is_text_literal(like.pattern());
    }
    is_boolean(expr, schema)
}

fn is_column(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<Column>().is_some()
}

fn is_boolean(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    is_value(expr, schema) && matches!(expr.data_type(schema), Ok(DataType::Boolean))
}

fn is_text_literal(expr: &Arc<dyn PhysicalExpr>) -> bool {
    expr.downcast_ref::<Literal>().is_some_and(|literal| matches!(literal.value().try_as_str(), Some(Some(_))))
}

/// A column, a literal that is not NULL, or a cast of a column, of a type whose bounds order as its values do.
fn is_value(expr: &Arc<dyn PhysicalExpr>, schema: &Schema) -> bool {
    let known = match expr.downcast_ref::<Literal>() {
        Some(literal) => !literal.value().is_null(),
        None => match expr.downcast_ref::<CastExpr>() {
            Some(cast) => is_column(cast.expr()) && is_value(cast.expr(), schema) && casts_alike(cast, schema),
            None => is_column(expr),
        },
    };
    known && expr.data_type(schema).is_ok_and(|data_type| compares_alike(&data_type))
}

/// Other casts change digits or units, or can fail.
fn casts_alike(cast: &CastExpr, schema: &Schema) -> bool {
    let (Ok(from), to) = (cast.expr().data_type(schema), cast.cast_type()) else { return false };
    widens(&from, to) || from.is_string() && to.is_string() || from.is_binary() && to.is_binary()
}

/// Whether both types are integers and the second holds every value of the first.
pub(super) fn widens(from: &DataType, to: &DataType) -> bool {
    let keeps_sign = from.is_unsigned_integer() || to.is_signed_integer();
    from.is_integer() && to.is_integer() && (from == to || keeps_sign && from.primitive_width() < to.primitive_width())
}

fn compares_alike(data_type: &DataType) -> bool {
    match data_type {
        DataType::Dictionary(_, value) => compares_alike(value),
        other => {
            other.is_integer()
                || other.is_decimal()
                || other.is_string()
                || other.is_binary()
                || matches!(
                    other,
                    DataType::Boolean
                        | DataType::Date32
                        | DataType::Date64
                        | DataType::Time32(_)
                        | DataType::Time64(_)
                        | DataType::Timestamp(_, _)
                )
        }
    }
}
