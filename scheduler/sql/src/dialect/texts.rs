//! Regular expressions, base64, and the places where the padding of a `CHAR(n)` shows.
use std::mem::take;

use ancho_core::dialect::Declared;
use ancho_semantics::functions::postgresql::call;
use datafusion::{
    common::DFSchema,
    error::Result,
    logical_expr::{BinaryExpr, Expr, Operator, lit},
};

use super::{
    casts::declared,
    numbers::{text_of, type_of},
};

const PATTERN: &str = "ancho_pg_pattern";

pub(super) fn pad(value: &mut Expr, schema: &DFSchema) -> Result<()> {
    if let Some(Declared::Char(Some(length))) = declared(value, schema) {
        *value = call("rpad", vec![take(value), lit(i64::from(length))])?;
    }
    Ok(())
}

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    if let Some(own) = with_positions(expr, schema)? {
        *expr = own;
        return Ok(());
    }
    match expr {
        Expr::Like(like) if text_of(&like.pattern).is_some_and(ignores_padding) => {}
        Expr::Like(like) | Expr::SimilarTo(like) => pad(&mut like.expr, schema)?,
        Expr::BinaryExpr(BinaryExpr { left, op: RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch, right }) => {
            pad(left, schema)?;
            **right = call(PATTERN, vec![take(right.as_mut())])?;
        }
        Expr::ScalarFunction(function) => {
            let name = function.name().to_owned();
            match (name.as_str(), function.args.as_mut_slice()) {
                ("concat" | "octet_length", values) | ("concat_ws", [_, values @ ..]) => {
                    values.iter_mut().try_for_each(|value| pad(value, schema))?;
                }
                // Braces are ordinary text here.
                ("format", arguments @ [_, ..]) => {
                    arguments[1..].iter_mut().try_for_each(|value| pad(value, schema))?;
                    let arguments = arguments.iter_mut().map(take).collect();
                    *expr = call("ancho_percent_format", arguments)?;
                }
                (
                    "ancho_regexp_matches" | "regexp_like" | "regexp_match" | "regexp_split_to_array",
                    [_, pattern, rest @ ..],
                ) => translate(pattern, rest.first_mut())?,
                ("regexp_count", [_, pattern, rest @ ..]) => translate(pattern, rest.get_mut(1))?,
                ("regexp_instr" | "regexp_substr", [_, pattern, rest @ ..]) => translate(pattern, rest.get_mut(2))?,
                ("regexp_replace", [_, pattern, replacement, rest @ ..]) => {
                    translate(pattern, rest.first_mut())?;
                    *replacement = replaced(take(replacement), "$", "$$")?;
                }
                ("decode", [text, format]) if text_of(format) == Some("base64") => {
                    *text = call("translate", vec![take(text), lit(" \t\r\n"), lit("")])?;
                }
                ("encode", [_, format]) if text_of(format) == Some("base64") => {
                    *expr = call("regexp_replace", vec![take(expr), lit("([^=]{76})"), lit("\\1\n"), lit("g")])?;
                }
                _ => {}
            }
        }
        _ => {}
    }
    Ok(())
}

/// The calls with positions among their arguments, which the engine's functions lack.
fn with_positions(expr: &mut Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    let Expr::ScalarFunction(function) = expr else { return Ok(None) };
    let (name, values) = (function.name().to_owned(), &mut function.args);
    let is_integer = |at: usize| values.get(at).is_some_and(|value| type_of(value, schema).is_integer());
    let (own, flags) = match name.as_str() {
        // The engine's function cuts off the text before the start.
        "regexp_instr" if is_integer(2) && values.len() <= 4 && text_of(&values[1]).is_none_or(looks_back) => {
            ("ancho_pg_regexp_instr", 3)
        }
        "regexp_instr" if is_integer(4) || values.len() > 6 => ("ancho_pg_regexp_instr", 3),
        "regexp_replace" if is_integer(3) || values.len() > 4 => ("ancho_pg_regexp_replace", 1),
        _ => return Ok(None),
    };
    // Its flags come before the positions.
    if name == "regexp_replace" {
        let flags = if values.len() > 5 { values.remove(5) } else { lit("") };
        values.insert(3, flags);
    }
    if let [_, pattern, rest @ ..] = values.as_mut_slice() {
        translate(pattern, rest.get_mut(flags))?;
    }
    Ok(Some(call(own, take(values))?))
}

/// Whether a pattern may depend on the text before its match.
fn looks_back(pattern: &str) -> bool {
    pattern.replace("[^", "").contains('^')
        || [r"\A", r"\m", r"\M", r"\y", r"\Y"].iter().any(|own| pattern.contains(*own))
}

/// Such a filter can still be pushed into a scan.
fn ignores_padding(pattern: &str) -> bool {
    pattern.ends_with('%') && !pattern.trim_end_matches('%').ends_with([' ', '_', '\\'])
}

fn replaced(text: Expr, from: &str, to: &str) -> Result<Expr> {
    match text_of(&text) {
        Some(constant) => Ok(lit(constant.replace(from, to))),
        None => call("replace", vec![text, lit(from), lit(to)]),
    }
}

fn translate(pattern: &mut Expr, flags: Option<&mut Expr>) -> Result<()> {
    let mut arguments = vec![take(pattern)];
    // A copy of anything more could double at each level of nesting.
    if let Some(flags) =
        flags.filter(|flags| matches!(flags, Expr::Literal(..) | Expr::Placeholder(_) | Expr::Column(_)))
    {
        arguments.push(flags.clone());
        *flags = replaced(take(flags), "n", "m")?;
    }
    *pattern = call(PATTERN, arguments)?;
    Ok(())
}
