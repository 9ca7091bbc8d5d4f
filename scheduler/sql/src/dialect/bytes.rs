//! The functions of strings that also take a `BYTEA`.
use std::mem::take;

use ancho_semantics::functions::postgresql::call;
use arrow::datatypes::DataType;
use datafusion::{common::DFSchema, error::Result, logical_expr::Expr};

use super::numbers::{cast_in_place, text_of, type_of};

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    let Expr::ScalarFunction(function) = expr else { return Ok(()) };
    let name = function.name().to_owned();
    // The cast reads the escapes of a string.
    let read = |value: &mut Expr| {
        if !type_of(value, schema).is_binary() {
            cast_in_place(value, DataType::Binary);
        }
    };
    let is_escape = |format: &Expr| text_of(format).is_some_and(|text| text.eq_ignore_ascii_case("escape"));
    match (name.as_str(), function.args.as_mut_slice()) {
        ("bit_count" | "get_bit" | "get_byte" | "set_bit" | "set_byte", [bytes, ..]) => read(bytes),
        ("sha224" | "sha256" | "sha384" | "sha512", [literal]) if text_of(literal).is_some() => read(literal),
        ("encode", [bytes, format]) if is_escape(format) => {
            read(bytes);
            *expr = call("ancho_bytea_escape", vec![take(bytes)])?;
        }
        ("decode", [text, format]) if is_escape(format) => {
            read(text);
            *expr = take(text);
        }
        ("btrim" | "ltrim" | "overlay" | "rtrim" | "strpos" | "substr", values @ [_, _, ..])
            if values.iter().any(|value| type_of(value, schema).is_binary()) =>
        {
            values.iter_mut().take(if name == "substr" { 1 } else { 2 }).for_each(read);
            *expr = call(&format!("ancho_bytea_{name}"), values.iter_mut().map(take).collect())?;
        }
        _ => {}
    }
    Ok(())
}
