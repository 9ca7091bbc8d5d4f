//! Finds what an error is about in the text of its statement. No position is better than a wrong one.
use super::{Kind, Token, significant};
use crate::runtime::error::Culprit;

/// The byte offset of the culprit.
#[must_use]
pub fn position_of(sql: &str, culprit: Culprit<'_>) -> Option<usize> {
    match culprit {
        Culprit::End => Some(sql.len()),
        Culprit::Token(line, column, text) => {
            let start: usize = sql.split_inclusive('\n').take(line.checked_sub(1)?).map(str::len).sum();
            let at = start + sql[start..].char_indices().nth(column.checked_sub(1)?)?.0;
            // The parser may have read a part of the statement, or a rewritten one.
            sql[at..].starts_with(text.unwrap_or_default()).then_some(at)
        }
        Culprit::Name(name) => find_name(sql, &name.replace('"', "")),
    }
}

/// Plans have no spans, so a name has a position only if it is written once.
fn find_name(sql: &str, name: &str) -> Option<usize> {
    let (mut tokens, mut found) = (significant(sql).peekable(), None);
    while let Some(first) = tokens.next() {
        let mut parts = vec![first];
        while tokens.next_if(|token| token.is(".")).is_some() {
            parts.extend(tokens.next());
        }
        let is_it = parts.iter().rev().zip(name.rsplit('.')).all(|(token, part)| spells(token, part));
        if is_it && found.replace(first.start).is_some() {
            return None;
        }
    }
    found
}

fn spells(token: &Token<'_>, name: &str) -> bool {
    match token.kind {
        Kind::Word => token.is(name),
        _ => token.text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) == Some(name),
    }
}
