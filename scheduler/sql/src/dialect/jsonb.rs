//! `JSONB` is `JSON` in a canonical form, which what is computed from it has too.
use ancho_core::{dialect::Declared, text_types::TextType};
use ancho_semantics::functions::json;
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{Expr, ExprSchemable},
};

use super::casts::declared;

/// The function that gives that form.
pub(super) const CANONICAL: &str = "ancho_jsonb";

pub(super) fn canonical(value: Expr) -> Result<Expr> {
    json::call(CANONICAL, vec![value])
}

pub(super) fn is_json(value: &Expr, schema: &DFSchema) -> bool {
    match value {
        Expr::ScalarFunction(function) => json::returns_json(function.name()),
        Expr::Column(_) => value.to_field(schema).is_ok_and(|(_, field)| TextType::of(&field) == Some(TextType::Json)),
        _ => false,
    }
}

pub(super) fn is_jsonb(value: &Expr, schema: &DFSchema) -> bool {
    match value {
        Expr::ScalarFunction(function) => json::returns_json(function.name()) && function.name().contains("jsonb"),
        other => declared(other, schema) == Some(Declared::Jsonb),
    }
}
