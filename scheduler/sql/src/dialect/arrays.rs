//! NULL elements of arrays, and the conversion of elements.
use std::mem::take;

use ancho_semantics::functions::postgresql::call;
use arrow::datatypes::DataType;
use datafusion::{
    common::DFSchema,
    error::Result,
    functions_nested::expr_fn::array_compact,
    logical_expr::{BinaryExpr, Expr, Operator, cast, type_coercion::binary::type_union_coercion},
};

use super::numbers::type_of;

const AS_TEXTS: &str = "ancho_pg_text_elements";

/// The type of an array's innermost elements.
fn element(array: &DataType) -> Option<&DataType> {
    let DataType::List(item) = array else { return None };
    Some(element(item.data_type()).unwrap_or(item.data_type()))
}

/// Whether the engine's text of such values is not PostgreSQL's.
fn has_own_text(own: &DataType) -> bool {
    !(own.is_string() || own.is_integer() || own.is_null())
}

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    match expr {
        Expr::BinaryExpr(BinaryExpr {
            left,
            op: Operator::Lt | Operator::LtEq | Operator::Gt | Operator::GtEq,
            right,
        }) => {
            if let own @ DataType::List(_) = type_of(left, schema)
                && let other @ DataType::List(_) = type_of(right, schema)
                && let Some(common) = type_union_coercion(&own, &other)
            {
                // Only the type is the dialect's own. The analyzer orders NULL elements.
                **left = cast(take(left.as_mut()), common.clone());
                **right = cast(take(right.as_mut()), common);
            }
        }
        Expr::ScalarFunction(function) => {
            let name = function.name().to_owned();
            match (name.as_str(), function.args.as_mut_slice()) {
                // To the function, NULL equals NULL.
                ("array_has_all", [array, _]) if element(&type_of(array, schema)).is_some_and(|own| !own.is_null()) => {
                    *array = array_compact(take(array));
                }
                ("array_to_string", [array, ..]) if element(&type_of(array, schema)).is_some_and(has_own_text) => {
                    *array = call(AS_TEXTS, vec![take(array)])?;
                }
                _ => {}
            }
        }
        _ => {}
    }
    Ok(())
}

/// An array whose elements the engine casts as PostgreSQL would cast those of this one.
pub(super) fn converted(array: &Expr, from: &DataType, to: &DataType) -> Option<Expr> {
    let name = match (element(from)?, element(to)?) {
        (own, to) if own.is_floating() && to.is_integer() => "ancho_pg_round_elements",
        (own, to) if to.is_string() && has_own_text(own) && *own != DataType::Boolean => AS_TEXTS,
        _ => return None,
    };
    call(name, vec![array.clone()]).ok()
}
