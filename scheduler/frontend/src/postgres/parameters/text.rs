//! Parameter types in the text of a statement.
use std::{borrow::Cow, collections::HashMap};

use ancho_core::{
    error::Error,
    postgres::{Base, PgType},
    sql_text::{Kind, significant},
};

use crate::positions::moved;

/// Words before a parenthesis that are not the name of a function.
const NOT_CALLS: [&str; 12] =
    ["all", "and", "any", "as", "cast", "exists", "from", "in", "not", "or", "values", "where"];
const ROW_COUNTS: [&str; 4] = ["limit", "offset", "first", "next"];
const ARITHMETIC: [&str; 6] = ["+", "-", "*", "/", "%", "^"];
/// The most words of a type's name, as in `time with time zone`.
const MAX_WORDS: usize = 4;

/// One `$n`.
struct Place<'a> {
    index: usize,
    start: usize,
    end: usize,
    before: &'a str,
    /// The word before the innermost open parenthesis.
    call: Option<&'a str>,
    is_nested: bool,
}

fn places(sql: &str) -> impl Iterator<Item = Place<'_>> {
    let (mut calls, mut previous) = (Vec::<Option<&str>>::new(), "");
    significant(sql).filter_map(move |token| {
        let before = std::mem::replace(&mut previous, token.text);
        match token.text {
            "(" => calls.push(before.starts_with(char::is_alphabetic).then_some(before)),
            ")" => calls.truncate(calls.len().saturating_sub(1)),
            _ => {}
        }
        let rest = sql.get(token.start + 1..).filter(|_| token.kind == Kind::Parameter)?;
        let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
        let index = rest[..digits].parse::<usize>().ok()?.checked_sub(1)?;
        Some(Place {
            index,
            start: token.start,
            end: token.start + 1 + digits,
            before,
            is_nested: !calls.is_empty(),
            call: calls.last().copied().flatten(),
        })
    })
}

fn is_among(word: &str, words: &[&str]) -> bool {
    words.iter().any(|known| known.eq_ignore_ascii_case(word))
}

/// Casts parameters to their declared types where the type chooses an operator or a function, since a statement is planned
/// before it has values. The others stay bare, as the short paths need them.
pub(super) fn with_casts<'a>(sql: &'a str, declared: &[Option<PgType>]) -> Cow<'a, str> {
    if declared.iter().all(Option::is_none) {
        return Cow::Borrowed(sql);
    }
    let (mut typed, mut copied) = (String::new(), 0);
    for place in places(sql) {
        let Some(pg_type) = declared.get(place.index).copied().flatten() else { continue };
        let after = significant(&sql[place.end..]).next().map_or("", |token| token.text);
        let is_argument = place.call.is_some_and(|call| !is_among(call, &NOT_CALLS))
            && !is_among(place.before, &["=", "<", ">"])
            && !is_among(place.before, &ROW_COUNTS);
        let is_operand = is_among(place.before, &ARITHMETIC) || is_among(after, &ARITHMETIC);
        // A bound value would not say that it is JSON or a UUID.
        let is_result = pg_type.category() == 'U' && !place.is_nested && is_among(place.before, &["select", ","]);
        let is_array_operand = pg_type.array
            && place.before != ","
            && (place.before != "(" || place.call.is_some_and(|call| is_among(call, &["all"])));
        let is_text = pg_type.data_type().is_some_and(|of| of.is_string()) && pg_type.category() != 'U';
        let needs_cast = match cast_type(sql, &place) {
            Some(cast) => !is_text && cast != pg_type,
            // Beside an array, a bare one would be taken for an array.
            None if place.before == "|" || after == "|" => true,
            None => !is_text && (is_operand || is_array_operand || is_argument || is_result),
        };
        if needs_cast {
            let pg_type = if is_text { PgType::from(Base::Text) } else { pg_type };
            typed.push_str(&sql[copied..place.start]);
            typed.push_str(&format!("${}::{}", place.index + 1, pg_type.sql_name(-1)));
            copied = place.end;
        }
    }
    Cow::Owned(typed + &sql[copied..])
}

/// Moves the position of an error in `typed`, which is `sql` [`with_casts`], to where the client wrote that token.
pub(super) fn relocated(error: Error, sql: &str, typed: &str) -> Error {
    moved(error, typed, sql, |at| {
        // The texts are the same from there to the next parameter.
        let next = places(sql).zip(places(typed)).find(|(_, place)| place.start >= at);
        at.saturating_sub(next.map_or(typed.len() - sql.len(), |(written, place)| place.start - written.start))
    })
}

/// The types that casts and row counts give parameters, by index. In the plan a cast may have become a call.
pub(super) fn written_types(sql: &str) -> HashMap<usize, PgType> {
    let mut types = HashMap::new();
    for place in places(sql) {
        let is_count = is_among(place.before, &ROW_COUNTS);
        let written = cast_type(sql, &place).or(is_count.then_some(PgType::from(Base::Int8)));
        if let Some(written) = written {
            types.entry(place.index).or_insert(written);
        }
    }
    types
}

fn cast_type(sql: &str, place: &Place<'_>) -> Option<PgType> {
    let mut after = significant(&sql[place.end..]).map(|token| token.text);
    match after.next()? {
        ":" => named_type(after.skip(1)),
        word if place.before == "(" && word.eq_ignore_ascii_case("as") => named_type(after),
        _ => None,
    }
}

/// The type with the longest name that the tokens begin with.
fn named_type<'a>(tokens: impl Iterator<Item = &'a str>) -> Option<PgType> {
    let mut tokens = tokens.skip_while(|token| is_among(token, &["pg_catalog", "."])).peekable();
    let (mut words, mut found) = (Vec::new(), None);
    while let Some(word) = tokens.next_if(|_| words.len() < MAX_WORDS) {
        words.push(if word.eq_ignore_ascii_case("char") { "character".to_owned() } else { word.to_ascii_lowercase() });
        if tokens.next_if_eq(&"(").is_some() && !tokens.by_ref().take(5).any(|token| token == ")") {
            break;
        }
        if let Some(named) = PgType::from_name(&words.join(" ")) {
            found = if tokens.peek() == Some(&"[") { named.array_type() } else { Some(named) };
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use ancho_core::error::Culprit;

    use super::*;

    #[test]
    fn casts_do_not_move_the_position_of_an_error() {
        // The positions in the written texts are PostgreSQL's.
        for (sql, typed, column, written) in [
            ("select $1::int, nope from x where id=$2", "select $1::smallint::int, nope from x where id=$2", 27, 17),
            ("select $1::int, nope from x", "select $1::smallint::int, nope from x", 27, 17),
            ("select nope, $1::int from x", "select nope, $1::smallint::int from x", 8, 8),
        ] {
            let error = relocated(Error::invalid("no").at_position(Some((1, column))), sql, typed);
            assert_eq!(error.culprit(), Some(Culprit::Token(1, written, None)), "{sql}");
        }
    }
}
