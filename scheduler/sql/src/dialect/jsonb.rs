//! `JSON` keeps its text. `JSONB` is `JSON` in a canonical form, which what is computed from it has too.
use std::mem::take;

use ancho_core::{dialect::Declared, text_types::TextType, tree::Tree};
use ancho_semantics::functions::{json, postgresql::call};
use arrow::datatypes::DataType;
use datafusion::{
    common::{
        DFSchema,
        tree_node::{Transformed, TreeNodeRecursion},
    },
    error::Result,
    logical_expr::{Expr, ExprSchemable, cast, lit},
};

use super::{
    arrays::with_element,
    casts::declared,
    numbers::{text_of, type_of},
    texts::pad,
};

/// What a cast to `JSONB` is written as.
pub(super) const CANONICAL: &str = "ancho_jsonb";
const ROW: &str = "ancho_pg_json_row";

pub(super) fn canonical(value: Expr) -> Result<Expr> {
    json::call(json::CANONICAL, vec![value])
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
        Expr::ScalarFunction(function) if json::PARTS.contains(&function.name()) => {
            function.args.first().is_some_and(|document| is_jsonb(document, schema))
        }
        Expr::ScalarFunction(function) => json::returns_jsonb(function.name()),
        other => declared(other, schema) == Some(Declared::Jsonb),
    }
}

/// Replaces a call of a JSON function by one that gives PostgreSQL's text.
pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    let Expr::ScalarFunction(function) = expr else { return Ok(()) };
    let name = function.name().to_owned();
    let as_asked =
        |part: Expr| if json::returns_json(&name) { Ok(part) } else { call("ancho_pg_json_text", vec![part]) };
    let is_path = |step: &Expr| text_of(step).is_some_and(|text| text.starts_with("$.") || text.starts_with("$["));
    *expr = match (name.as_str(), function.args.as_mut_slice()) {
        (CANONICAL, [value]) if is_jsonb(value, schema) => take(value),
        (CANONICAL, [value]) => canonical(take(value))?,
        ("ancho_json_concat", [left, right]) => canonical(json::concatenated(take(left), take(right)))?,
        ("jsonb_set" | "jsonb_set_lax" | "jsonb_insert", [_, _, value, ..]) => {
            *value = canonical(take(value))?;
            return Ok(());
        }
        ("json_extract" | "json_extract_string", [document, step]) if !is_path(step) => {
            as_asked(call("ancho_pg_json_child", vec![take(document), take(step)])?)?
        }
        ("json_extract_path" | "json_extract_path_text", [document, steps @ ..]) if !steps.is_empty() => {
            // Of a chain of subscripts, only the last is adapted.
            if matches!(&*document, Expr::ScalarFunction(inner) if inner.name() == "json_extract_path") {
                adapt(document, schema)?;
            }
            let path = call("make_array", steps.iter_mut().map(|step| cast(take(step), DataType::Utf8View)).collect())?;
            as_asked(call("ancho_pg_json_at", vec![take(document), path])?)?
        }
        ("ancho_json_at" | "ancho_json_of_pairs" | "ancho_json_strip_nulls" | "ancho_json_text", all) => {
            call(&name.replace("ancho_", "ancho_pg_"), all.iter_mut().map(take).collect())?
        }
        ("json_array_length", [array]) => call("cardinality", vec![call("ancho_json_elements", vec![take(array)])?])?,
        ("json_object", arrays) => call("ancho_pg_json_of_texts", arrays.iter_mut().map(take).collect())?,
        ("ancho_jsonb_assign", [array, subscripts @ .., value]) if !is_json(array, schema) => {
            with_element(take(array), subscripts, take(value), schema)?
        }
        ("ancho_jsonb_assign", [_, .., value]) => {
            *value = canonical(take(value))?;
            return Ok(());
        }
        ("ancho_spread_json_array" | "ancho_spread_json_object", _) => return Ok(()),
        (name, values) if json::is_constructor(name) => constructed(name, values, schema)?,
        _ => return Ok(()),
    };
    Ok(())
}

fn constructed(name: &str, values: &mut [Expr], schema: &DFSchema) -> Result<Expr> {
    let values = values.iter_mut().map(|value| member(take(value), schema)).collect::<Result<Vec<_>>>()?;
    let function = match name {
        "ancho_json_agg" if values.iter().any(|list| is_structured(list, schema)) => "ancho_pg_json_lines",
        "ancho_to_json" if values.len() == 2 => "ancho_pg_json_pretty",
        "ancho_json_agg" => "ancho_pg_json_agg",
        _ if name.ends_with("_array") => "ancho_pg_json_array",
        _ if name.ends_with("_object") => "ancho_pg_json_object",
        _ => "ancho_pg_to_json",
    };
    let value = call(function, values)?;
    if name.contains("jsonb") { canonical(value) } else { Ok(value) }
}

/// An argument of a constructor. Written calls are replaced by now, so a `jsonb_build_object` is the row of a table.
fn member(mut value: Expr, schema: &DFSchema) -> Result<Expr> {
    pad(&mut value, schema)?;
    let rewritten = value.transform_down(|part| {
        let mut members = match part {
            Expr::ScalarFunction(text) if text.name() == "ancho_pg_row_text" => {
                return Ok(Transformed::new(Expr::ScalarFunction(text), false, TreeNodeRecursion::Jump));
            }
            Expr::ScalarFunction(row) if row.name() == "jsonb_build_object" => row.args,
            Expr::ScalarFunction(row) if row.name() == "struct" => {
                row.args.into_iter().enumerate().flat_map(|(at, field)| [lit(format!("f{}", at + 1)), field]).collect()
            }
            other => return Ok(Transformed::no(other)),
        };
        members.iter_mut().try_for_each(|field| pad(field, schema))?;
        call(ROW, members).map(Transformed::yes)
    });
    Ok(rewritten?.data)
}

/// Whether `json_agg` collects rows or arrays, which get a line each.
fn is_structured(value: &Expr, schema: &DFSchema) -> bool {
    let any = |values: &[Expr]| values.iter().any(|value| is_structured(value, schema));
    match value {
        Expr::Alias(alias) => is_structured(&alias.expr, schema),
        Expr::AggregateFunction(function) => any(&function.params.args),
        Expr::WindowFunction(function) => any(&function.params.args),
        Expr::Case(case) => case.when_then_expr.iter().any(|(_, then)| is_structured(then, schema)),
        Expr::ScalarFunction(function) if function.name() == ROW => true,
        other => type_of(other, schema).is_nested(),
    }
}
