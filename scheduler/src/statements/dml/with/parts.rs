//! Splits a statement with DML in `WITH` into ordinary statements, each of which can read the results of the earlier ones.
use ancho_core::{
    error::{Error, Result},
    limits::too_large,
    sql_text::{Text, Verb, significant},
};
use ancho_frontend::positions::moved;

use crate::write::held::result_function;

/// Each part repeats the text of the queries before it.
const MAX_QUERIES: usize = 100;

#[derive(Debug)]
pub(crate) struct Part {
    pub(crate) sql: Text,
    pub(super) writes: bool,
    /// An `INSERT` without `ON CONFLICT`.
    pub(super) only_adds: bool,
    written: Text,
    /// Where each piece of `sql` starts, there and in the written statement.
    origins: Vec<(usize, usize)>,
}

impl Part {
    /// Moves the position of an error into the written statement.
    pub(crate) fn locate(&self, error: Error) -> Error {
        let piece = |at: usize| self.origins.iter().rfind(|(start, _)| *start <= at);
        moved(error, &self.sql, &self.written, |at| piece(at).map_or(at, |(start, origin)| origin + (at - start)))
    }
}

/// A query of the `WITH` clause.
struct Named<'a> {
    start: usize,
    name: &'a str,
    /// From the name to `AS`.
    head: &'a str,
    body: &'a str,
}

/// The parts in order, the main statement last. None for any other text, whose errors are left to the parser.
pub(crate) fn split(sql: &Text) -> Result<Vec<Part>> {
    let mut parts = Vec::new();
    if sql.verb() != Verb::With {
        return Ok(parts);
    }
    let Some((keywords, queries, main)) = clause(sql) else { return Ok(parts) };
    // Front ends expect rows of an update only if it has the word RETURNING.
    if !(queries.iter().any(|query| writes(query.body)) && (writes(main) || sql.may_return())) {
        return Ok(parts);
    }
    if queries.len() > MAX_QUERIES {
        return Err(too_large(format!("a WITH clause that changes rows may have {MAX_QUERIES} queries")));
    }
    let part = |defined: &[(usize, String)], start: usize, body: &str| {
        let (mut text, mut origins) = (String::new(), Vec::new());
        for (origin, query) in defined {
            text.push_str(if origins.is_empty() { keywords } else { ", " });
            origins.push((text.len(), *origin));
            text.push_str(query);
        }
        text.extend((!defined.is_empty()).then_some(' '));
        origins.push((text.len(), start));
        text.push_str(body);
        let only_adds = Verb::of(body) == Verb::Insert && !mentions(body, "conflict");
        Part { sql: Text::new(&text), writes: writes(body), only_adds, written: sql.clone(), origins }
    };
    let mut defined: Vec<(usize, String)> = Vec::new();
    for (index, &Named { start, name, head, body }) in queries.iter().enumerate() {
        let result = (start, format!("{head}(SELECT * FROM {}())", result_function(parts.len())));
        if writes(body) {
            parts.push(part(&defined, start + head.len() + 1, body));
            defined.extend(mentions(body, "returning").then_some(result));
            continue;
        }
        defined.push((start, format!("{head}({body})")));
        // All readers must get the same rows, also of `random()` or `LIMIT`.
        let later = queries[index + 1..].iter().map(|query| query.body).chain([main]);
        if later.filter(|reader| mentions(reader, name)).count() > 1 {
            parts.push(part(&defined, start, &format!("SELECT * FROM {name}")));
            defined.pop();
            defined.push(result);
        }
    }
    parts.push(part(&defined, sql.len() - main.len(), main));
    Ok(parts)
}

/// The text before the first query of a leading `WITH`, its queries, and the main statement.
fn clause(sql: &str) -> Option<(&str, Vec<Named<'_>>, &str)> {
    let mut tokens = significant(sql).peekable();
    tokens.next_if(|token| token.is("with"))?;
    tokens.next_if(|token| token.is("recursive"));
    let (keywords, mut queries) = (&sql[..tokens.peek()?.start], Vec::new());
    loop {
        let name = tokens.next()?;
        tokens.find(|token| token.is("as"))?;
        let open = tokens.find(|token| !(token.is("not") || token.is("materialized"))).filter(|token| token.is("("))?;
        let mut depth = 1;
        let close = tokens.find(|token| {
            depth += i32::from(token.is("(")) - i32::from(token.is(")"));
            depth == 0
        })?;
        let (head, body) = (&sql[name.start..open.start], &sql[open.start + 1..close.start]);
        queries.push(Named { start: name.start, name: name.text, head, body });
        if tokens.next_if(|token| token.is(",")).is_none() {
            return Some((keywords, queries, &sql[tokens.next()?.start..]));
        }
    }
}

fn writes(sql: &str) -> bool {
    matches!(Verb::of(sql), Verb::Insert | Verb::Update | Verb::Delete | Verb::Merge)
}

fn mentions(sql: &str, word: &str) -> bool {
    significant(sql).any(|token| token.text.trim_matches('"').eq_ignore_ascii_case(word.trim_matches('"')))
}
