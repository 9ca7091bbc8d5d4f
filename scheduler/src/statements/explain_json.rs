//! Reads the options of `EXPLAIN (FORMAT JSON)`, which the parser does not know.
use ancho_core::{
    error::Result,
    ignored,
    sql_text::{Token, significant},
};

use super::statement::Statement;

/// Options for parts of PostgreSQL's output that this format always has, or never.
const WITHOUT_EFFECT: [&str; 6] = ["buffers", "costs", "settings", "summary", "timing", "wal"];

/// If an `EXPLAIN` asks for JSON, its text without that option and those that go with it. Positions stay the same.
fn without_format(sql: &str) -> Option<String> {
    let mut tokens = significant(sql).skip(1);
    let open = tokens.next().filter(|token| token.is("("))?;
    let mut list: Vec<Token<'_>> = Vec::new();
    let close = loop {
        match tokens.next()? {
            token if token.is(")") => break token,
            token => list.push(token),
        }
    };
    let is_json = |option: &[Token<'_>]| matches!(option, [name, value] if name.is("format") && (value.is("json") || value.is("'json'")));
    list.split(|token| token.is(",")).any(is_json).then_some(())?;
    let mut kept = Vec::new();
    for option in list.split(|token| token.is(",")).filter(|option| !is_json(option)) {
        let (name, value) = option.split_first()?;
        if !WITHOUT_EFFECT.iter().any(|known| name.is(known)) {
            kept.push(option.iter().map(|token| token.text).collect::<Vec<_>>().join(" "));
        } else if !name.is("costs") && !value.iter().any(|value| value.is("false") || value.is("off")) {
            ignored::note(name.text.to_ascii_uppercase());
        }
    }
    let kept = if kept.is_empty() { String::new() } else { format!("({})", kept.join(",")) };
    let width = sql[open.start..=close.start].chars().count();
    Some(format!("{}{kept:width$}{}", &sql[..open.start], &sql[close.start + 1..]))
}

/// Parses an `EXPLAIN`.
pub(super) fn parse(sql: &str, standard: impl FnOnce(&str) -> Result<Statement>) -> Result<Statement> {
    let Some(plain) = without_format(sql) else { return standard(sql) };
    Ok(match standard(&plain)? {
        Statement::Explain { inner, analyze, verbose, tree, .. } => {
            Statement::Explain { inner, analyze, verbose, tree, json: true }
        }
        other => other,
    })
}
