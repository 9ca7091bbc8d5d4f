//! NULL elements of arrays, and the conversion and assignment of elements.
use std::{mem::take, slice::from_mut};

use ancho_core::{
    error::{Condition, Error},
    literals::{Element, elements},
    schema::item_of,
    text_types::MarkedType,
};
use ancho_semantics::functions::postgresql::call;
use arrow::datatypes::DataType;
use datafusion::{
    common::{DFSchema, ScalarValue},
    error::Result,
    functions_nested::expr_fn::array_compact,
    logical_expr::{BinaryExpr, Expr, ExprSchemable, Operator, cast, type_coercion::binary::type_union_coercion},
};

use super::{
    casts,
    numbers::{cast_in_place, text_of, type_of, with_scale},
};

const AS_TEXTS: &str = "ancho_pg_text_elements";

/// The type of an array's innermost elements.
fn element(array: &DataType) -> Option<&DataType> {
    let DataType::List(item) = array else { return None };
    Some(element(item.data_type()).unwrap_or(item.data_type()))
}

/// Those of an array literal. One without elements has none.
pub(crate) fn dimensions(text: &str) -> usize {
    let rest = text.trim_start_matches(|letter: char| letter == '{' || letter.is_ascii_whitespace());
    if rest.starts_with('}') { 0 } else { text[..text.len() - rest.len()].matches('{').count() }
}

/// The type of an array literal beside a value of this type.
pub(crate) fn list_of(item: &DataType) -> DataType {
    match item {
        DataType::Dictionary(_, values) => list_of(values),
        DataType::Null => list_of(&DataType::Utf8),
        // The literal may have more digits than the value.
        DataType::Decimal128(precision, scale) => {
            DataType::new_list(DataType::Decimal128(38, *scale + (38_u8 - *precision).cast_signed() / 2), true)
        }
        other => DataType::new_list(other.clone(), true),
    }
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
        // A type with several `[]` is an array of arrays, whose lengths may differ.
        Expr::Cast(written) if item_of(written.field.data_type()).is_some_and(|item| !item.data_type().is_nested()) => {
            if let Some(text) = text_of(&written.expr).filter(|text| dimensions(text) > 1)
                && shape(&elements(text)?).is_none()
            {
                let message = "malformed array literal: its inner arrays must have the same dimensions";
                return Err(Error::invalid(message).with(Condition::BadCast).into());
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
                ("array_position" | "array_positions", [array @ Expr::Literal(ScalarValue::Null, _), value, ..]) => {
                    cast_in_place(array, list_of(&type_of(value, schema)));
                }
                ("array_prepend", [value, array]) => fit_numbers(array, from_mut(value), schema),
                ("array_position", [array, value, ..]) => fit_numbers(array, from_mut(value), schema),
                ("array_append" | "array_positions" | "array_remove" | "array_replace", [array, values @ ..]) => {
                    fit_numbers(array, values, schema);
                }
                ("width_bucket", [value, bounds]) if text_of(bounds).is_some() => {
                    *bounds = cast(take(bounds), list_of(&type_of(value, schema)));
                }
                _ => {}
            }
        }
        _ => {}
    }
    Ok(())
}

/// The lengths of a literal's dimensions, the innermost first. `None` if it is ragged.
fn shape(array: &[Element]) -> Option<Vec<usize>> {
    let mut shapes =
        array.iter().map(|item| if let Element::Array(inner) = item { shape(inner) } else { Some(vec![]) });
    let mut lengths = shapes.next().unwrap_or(Some(vec![]))?;
    let is_even = shapes.all(|other| other.as_ref() == Some(&lengths));
    lengths.push(array.len());
    is_even.then_some(lengths)
}

/// The new value of the column in `SET array[…] = value`.
pub(super) fn with_element(array: Expr, subscripts: &mut [Expr], value: Expr, schema: &DFSchema) -> Result<Expr> {
    let (_, field) = array.to_field(schema)?;
    let element = subscripts.iter().try_fold(field.data_type(), |own, _| item_of(own).map(|item| item.data_type()));
    let Some(element) = element.filter(|_| MarkedType::of(&field).is_none() || MarkedType::enum_of(&field).is_some())
    else {
        let message =
            "assigning to a subscript is supported only for JSONB, and for an element of an array that is not of JSON";
        return Err(Error::unsupported(message).into());
    };
    let stored = |value: Expr, to: &DataType| casts::converted(value, to, schema).cast_to(to, schema);
    let mut arguments = vec![array, stored(value, element)?];
    for subscript in subscripts {
        arguments.push(stored(take(subscript), &DataType::Int64)?);
    }
    call("ancho_pg_assign", arguments)
}

/// Gives an array of decimals and the integers beside it one type, which the engine does not find.
fn fit_numbers(array: &mut Expr, values: &mut [Expr], schema: &DFSchema) {
    let DataType::List(item) = type_of(array, schema) else { return };
    let types = Vec::from_iter(values.iter().map(|value| type_of(value, schema)));
    if item.data_type().is_decimal()
        && types.iter().any(DataType::is_integer)
        && let Some(common) = types.iter().try_fold(item.data_type().clone(), |all, own| type_union_coercion(&all, own))
        && common.is_decimal()
    {
        values.iter_mut().for_each(|value| cast_in_place(value, common.clone()));
        cast_in_place(array, DataType::new_list(common, true));
    }
}

/// An array whose elements the engine casts as PostgreSQL would cast those of this one.
pub(super) fn converted(array: &Expr, from: &DataType, to: &DataType) -> Option<Expr> {
    // A type such as `INT[2]` has a fixed size.
    let mut target = item_of(to)?.data_type();
    while let Some(item) = item_of(target) {
        target = item.data_type();
    }
    let name = match (element(from)?, target) {
        (own, to) if own.is_decimal() && to.is_integer() => {
            let whole = DataType::new_list(with_scale(own, 0), true);
            return Some(cast(array.clone(), casts::with_dimensions(&whole, from)));
        }
        (own, to) if own.is_floating() && to.is_integer() => "ancho_pg_round_elements",
        (own, to) if to.is_string() && has_own_text(own) && *own != DataType::Boolean => AS_TEXTS,
        _ => return None,
    };
    call(name, vec![array.clone()]).ok()
}
