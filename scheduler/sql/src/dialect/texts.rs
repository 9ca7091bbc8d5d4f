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
/// The same, and it takes back references and lookaround.
const ANY_PATTERN: &str = "ancho_pg_regexp_pattern";

pub(super) fn pad(value: &mut Expr, schema: &DFSchema) -> Result<()> {
    if let Some(Declared::Char(length)) = declared(value, schema) {
        *value = call("rpad", vec![take(value), lit(i64::from(length))])?;
    }
    Ok(())
}

pub(super) fn adapt(expr: &mut Expr, schema: &DFSchema) -> Result<()> {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    if let Some(own) = with_own_matcher(expr, schema)? {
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

/// Whether it is a literal that seems to have a back reference or lookaround.
fn backtracks(pattern: &Expr) -> bool {
    let Some(text) = text_of(pattern) else { return false };
    ["(?=", "(?!", "(?<=", "(?<!"].into_iter().any(|start| text.contains(start))
        || text.as_bytes().windows(2).any(|pair| matches!(pair, [b'\\', b'1'..=b'9']))
}

/// The forms that the engine's functions lack: such patterns, and the arguments that are positions.
fn with_own_matcher(expr: &mut Expr, schema: &DFSchema) -> Result<Option<Expr>> {
    use Operator::{RegexIMatch, RegexMatch, RegexNotIMatch, RegexNotMatch};
    let position = |text: Expr, mut pattern: Expr, mut flags: Expr| -> Result<Expr> {
        translate(&mut pattern, Some(&mut flags))?;
        call("ancho_pg_regexp_instr", vec![text, pattern, lit(1_i64), lit(1_i64), lit(0_i64), flags])
    };
    let function = match expr {
        Expr::BinaryExpr(BinaryExpr { left, op, right })
            if matches!(*op, RegexMatch | RegexIMatch | RegexNotMatch | RegexNotIMatch) && backtracks(right) =>
        {
            pad(left, schema)?;
            let flags = lit(if matches!(*op, RegexIMatch | RegexNotIMatch) { "i" } else { "" });
            let (found, none) = (position(take(left.as_mut()), take(right.as_mut()), flags)?, lit(0_i32));
            return Ok(Some(if matches!(*op, RegexMatch | RegexIMatch) { found.gt(none) } else { found.eq(none) }));
        }
        Expr::ScalarFunction(function) if function.name().starts_with("regexp_") => function,
        _ => return Ok(None),
    };
    let (name, values) = (function.name().to_owned(), &mut function.args);
    let is_integer = |at: usize| values.get(at).is_some_and(|value| type_of(value, schema).is_integer());
    let (has_start, has_end, needs_it) = (is_integer(3), is_integer(4), values.get(1).is_some_and(backtracks));
    let (own, flags) = match (name.as_str(), values.as_mut_slice()) {
        ("regexp_like", [text, pattern, flags @ ..]) if needs_it && flags.len() < 2 => {
            let flags = flags.first_mut().map_or_else(|| lit(""), take);
            return Ok(Some(position(take(text), take(pattern), flags)?.gt(lit(0_i32))));
        }
        ("regexp_match", _) if needs_it => ("ancho_regexp_matches", 0),
        ("regexp_count", _) if needs_it => ("ancho_pg_regexp_count", 1),
        ("regexp_instr", all) if needs_it || has_end || all.len() > 6 => ("ancho_pg_regexp_instr", 3),
        ("regexp_replace", all) if needs_it || has_start || all.len() > 4 => ("ancho_pg_regexp_replace", 1),
        _ => return Ok(None),
    };
    // Its flags come before the positions.
    if name == "regexp_replace" && (has_start || values.len() > 4) {
        let flags = if values.len() > 5 { values.remove(5) } else { lit("") };
        values.insert(3, flags);
    }
    if let [_, pattern, rest @ ..] = values.as_mut_slice() {
        translate(pattern, rest.get_mut(flags))?;
    }
    let result = call(own, take(values))?;
    Ok(Some(if name == "regexp_match" { call("array_element", vec![result, lit(1_i64)])? } else { result }))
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
    let name = if backtracks(pattern) { ANY_PATTERN } else { PATTERN };
    let mut arguments = vec![take(pattern)];
    // A copy of anything more could double at each level of nesting.
    if let Some(flags) =
        flags.filter(|flags| matches!(flags, Expr::Literal(..) | Expr::Placeholder(_) | Expr::Column(_)))
    {
        arguments.push(flags.clone());
        *flags = replaced(take(flags), "n", "m")?;
    }
    *pattern = call(name, arguments)?;
    Ok(())
}
