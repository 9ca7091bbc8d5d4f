//! Positions of the errors that do not come from the binder alone.
//!
//! They are found in the text, so a table that authorization hides reads exactly like one that is missing.
use ancho_common::{
    error::{Culprit, Error, ErrorKind},
    sql_text::{Kind, Token, Verb, position_of, significant},
};
use ancho_frontend::positions::at_offset;

/// Adds a position to a missing table, and to a literal that its cast cannot read.
pub(super) fn with_position(error: Error, sql: &str) -> Error {
    use Verb::{Delete, Insert, Merge, Select, Table, Update, Values, With};
    let has_query = matches!(Verb::of(sql), Select | With | Values | Table | Insert | Update | Delete | Merge);
    match culprit(&error, sql).filter(|_| has_query) {
        Some(at) => at_offset(error, sql, at),
        None => error,
    }
}

fn culprit(error: &Error, sql: &str) -> Option<usize> {
    match error.culprit() {
        Some(Culprit::Name(table)) if error.kind == ErrorKind::NotFound => {
            name_after(sql, table, &["from", "join", "into", "update", "using"])
        }
        Some(_) => None,
        None => cast_literal(sql, error.unreadable_value()?),
    }
}

/// Where a name is written, if only once; or else where it first follows one of these tokens.
fn name_after(sql: &str, name: &str, before: &[&str]) -> Option<usize> {
    position_of(sql, Culprit::Name(name)).or_else(|| {
        let mut tokens = significant(sql).peekable();
        loop {
            tokens.find(|token| before.iter().any(|word| token.is(word)))?;
            let first = tokens.next()?;
            let mut last = first;
            while tokens.next_if(|token| token.is(".")).is_some() {
                last = tokens.next()?;
            }
            if position_of(&sql[first.start..last.start + last.text.len()], Culprit::Name(name)).is_some() {
                return Some(first.start);
            }
        }
    })
}

/// The first cast of this literal to a type that is no string. Elsewhere the same text may be a column's value.
fn cast_literal(sql: &str, literal: &str) -> Option<usize> {
    let is_among = |token: &Token<'_>, words: &[&str]| words.iter().any(|word| token.is(word));
    let (mut tokens, mut before) = (significant(sql).peekable(), None::<Token<'_>>);
    while let Some(token) = tokens.next() {
        if token.kind == Kind::Quoted && token.text == literal {
            if before.is_some_and(|own| is_among(&own, &["date", "time", "timestamp", "timestamptz", "interval"])) {
                return Some(token.start);
            }
            let is_cast = tokens.next_if(|next| next.is("as") && before.is_some_and(|own| own.is("("))).is_some()
                || (0..2).all(|_| tokens.next_if(|next| next.is(":")).is_some());
            if is_cast && !is_among(tokens.peek()?, &["text", "varchar", "char", "character", "string"]) {
                return Some(token.start);
            }
        }
        before = Some(token);
    }
    None
}

#[cfg(test)]
mod tests {
    use ancho_common::error::Condition;

    use super::*;

    #[test]
    fn tables_columns_and_literals_are_found_in_the_text() {
        let table = Error::not_found("table nope does not exist");
        let cast = Error::invalid("'a' cannot be read as Int32").with(Condition::BadCast);
        for (error, sql, expected) in [
            (&table, "SELECT 1\nFROM nope", Some((2, 6))),
            (&table, "SELECT nope FROM nope a JOIN nope b USING (k)", Some((1, 18))),
            (&table, "SELECT * FROM view_of_it", None),
            (&cast, "SELECT 'a', 'a'::text, 'a'::int", Some((1, 24))),
            (&cast, "SELECT CAST('a' AS INT)", Some((1, 13))),
            (&cast, "SELECT name::int FROM t WHERE name = 'a'", None),
        ] {
            let error = with_position(error.clone(), sql);
            let found = if let Some(Culprit::Token(line, at, _)) = error.culprit() { Some((line, at)) } else { None };
            assert_eq!(found, expected, "{sql}");
        }
    }
}
