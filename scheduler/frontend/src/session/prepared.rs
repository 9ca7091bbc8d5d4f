//! The statements that `PREPARE` names. `EXECUTE` stands for their text, with its arguments for the placeholders.
use std::borrow::Cow;

use ancho_core::{
    error::{Condition, Error, Result},
    limits::too_large,
    sql_text::{Kind, Scanner, Token, Verb},
};

use super::{
    Session,
    commands::{Deallocate, arguments, name, syntax_error},
};
use crate::positions::moved;

const MAX_STATEMENTS: usize = 1000;
/// Of all statements of a session, and of one with its arguments.
const MAX_BYTES: usize = 16 << 20;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedStatement {
    /// With a cast around each placeholder whose type was declared.
    pub sql: String,
    parameters: usize,
    /// Until the session keeps it.
    written: Option<Box<Written>>,
}

/// What a statement was made of.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Written {
    /// All of the `PREPARE`.
    sql: String,
    /// Where the statement begins in that.
    start: usize,
    casts: Vec<String>,
}

impl NamedStatement {
    /// Reads `[(type, …)] AS statement`.
    pub(super) fn parse(sql: &str, tokens: &[Token<'_>]) -> Option<Self> {
        use Verb::{Delete, Insert, Merge, Select, Table, Update, Values, With};
        let at = tokens.iter().position(|token| token.is("as"))?;
        let (types, body) = (list(&tokens[..at])?, text_of(sql, &tokens[at + 1..]));
        let is_allowed = matches!(Verb::of(body), Select | With | Values | Table | Insert | Update | Delete | Merge);
        let parameters = pieces(body).filter_map(|(_, number)| number).fold(types.len(), usize::max);
        let casts = types.iter().enumerate().map(|(at, name)| format!("CAST(${} AS {})", at + 1, text_of(sql, name)));
        let written = Written { sql: sql.to_owned(), start: tokens.get(at + 1)?.start, casts: casts.collect() };
        let sql = substituted(body, &written.casts).ok()?;
        is_allowed.then_some(Self { sql, parameters, written: Some(Box::new(written)) })
    }

    /// Moves the position of an error in its `sql` to where that token is in the `PREPARE`.
    #[must_use]
    pub fn located(&self, error: Error) -> Error {
        let Some(written) = &self.written else { return error };
        moved(error, &self.sql, &written.sql, |at| {
            let mut planned = 0;
            let before = replaced(&written.sql[written.start..], &written.casts).take_while(|(_, value)| {
                planned += value.len();
                planned <= at
            });
            written.start + before.map(|(piece, _)| piece.len()).sum::<usize>()
        })
    }
}

impl Session {
    /// Runs `PREPARE`.
    ///
    /// # Errors
    /// The name is taken, or the session has too many.
    pub fn prepare(&self, name: String, statement: NamedStatement) -> Result<()> {
        // A cookie cannot restore it.
        drop(self.ended());
        let mut state = self.state();
        if state.prepared.contains_key(&name) {
            let text = format!("prepared statement {name} already exists");
            return Err(Error::invalid(text).with(Condition::DuplicateStatement));
        }
        let bytes: usize = state.prepared.values().chain([&statement]).map(|known| known.sql.len()).sum();
        if state.prepared.len() >= MAX_STATEMENTS || bytes > MAX_BYTES {
            return Err(too_large(format!(
                "a session may PREPARE {MAX_STATEMENTS} statements, of {MAX_BYTES} bytes in all"
            )));
        }
        state.prepared.insert(name, NamedStatement { written: None, ..statement });
        Ok(())
    }

    /// Runs `DEALLOCATE`.
    ///
    /// # Errors
    /// There is no statement of that name.
    pub fn deallocate(&self, which: &Deallocate) -> Result<()> {
        let mut state = self.state();
        if let Deallocate::Named(name) = which {
            return state.prepared.remove(name).map(drop).ok_or_else(|| unknown(name));
        }
        state.prepared.clear();
        Ok(())
    }
}

/// What an `EXECUTE` stands for; any other statement as it is.
pub(crate) fn expanded<'a>(sql: &'a str, session: Option<&Session>) -> Result<Cow<'a, str>> {
    if Verb::of(sql) != Verb::Execute {
        return Ok(Cow::Borrowed(sql));
    }
    let tokens = arguments(sql);
    let parsed = tokens.split_at_checked(1).and_then(|(first, rest)| name(first).zip(list(rest)));
    let (name, values) = parsed.ok_or_else(|| syntax_error(Verb::Execute.syntax()))?;
    let statement = session.and_then(|session| session.state().prepared.get(&name).cloned());
    let statement = statement.ok_or_else(|| unknown(&name))?;
    if values.len() != statement.parameters {
        let text = format!("prepared statement {name} takes {} values, not {}", statement.parameters, values.len());
        return Err(Error::invalid(text).with(Condition::Syntax));
    }
    // In the statement's text, a name could mean a column, and a function would be called for each row.
    if !values.iter().all(|value| is_constant(value)) {
        return Err(Error::unsupported("the values of EXECUTE must be constants"));
    }
    let values: Vec<String> = values.iter().map(|value| format!("({})", text_of(sql, value))).collect();
    substituted(&statement.sql, &values).map(Cow::Owned)
}

fn unknown(name: &str) -> Error {
    Error::invalid(format!("prepared statement {name} does not exist")).with(Condition::UnknownStatement)
}

fn is_constant(tokens: &[Token<'_>]) -> bool {
    tokens.iter().enumerate().all(|(at, token)| match token.kind {
        Kind::Word => {
            let is_type = (at > 0 && tokens[at - 1].text.ends_with(':'))
                || tokens.get(at + 1).is_some_and(|next| next.text.starts_with('\''));
            is_type
                || token.text.starts_with(|c: char| c.is_ascii_digit())
                || ["null", "true", "false", "array"].into_iter().any(|word| token.is(word))
        }
        _ => !token.text.starts_with(['"', '`', ';']),
    })
}

/// All of a text, with the number of each placeholder. The scanner yields `$` and its digits apart.
fn pieces(sql: &str) -> impl Iterator<Item = (&str, Option<usize>)> {
    let mut tokens = Scanner::DEFAULT.tokens(sql).peekable();
    std::iter::from_fn(move || {
        let token = tokens.next()?;
        Some(match tokens.next_if(|_| token.kind == Kind::Parameter && token.is("$")) {
            Some(digits) => (text_of(sql, &[token, digits]), digits.text.parse::<usize>().ok()),
            None => (token.text, None),
        })
    })
}

/// Each piece of a text, and what takes its place.
fn replaced<'a>(sql: &'a str, values: &'a [String]) -> impl Iterator<Item = (&'a str, &'a str)> {
    let mut before = "";
    pieces(sql).map(move |(piece, number)| {
        let mut value = number.and_then(|number| values.get(number.checked_sub(1)?)).map(String::as_str);
        // The count of `FETCH` may have neither a cast nor parentheses.
        if ["first", "next"].iter().any(|word| before.eq_ignore_ascii_case(word)) {
            value = value.and_then(|value| value.strip_prefix('(')?.strip_suffix(')'));
        }
        if !piece.trim().is_empty() {
            before = piece;
        }
        (piece, value.unwrap_or(piece))
    })
}

fn substituted(sql: &str, values: &[String]) -> Result<String> {
    let mut text = String::new();
    for (_, value) in replaced(sql, values) {
        text.push_str(value);
        if text.len() > MAX_BYTES {
            return Err(too_large(format!("a prepared statement with its values exceeds {MAX_BYTES} bytes")));
        }
    }
    Ok(text)
}

fn text_of<'a>(sql: &'a str, tokens: &[Token<'_>]) -> &'a str {
    tokens.first().zip(tokens.last()).map_or("", |(first, last)| &sql[first.start..last.start + last.text.len()])
}

/// The items of an optional list in parentheses.
fn list<'a, 'b>(tokens: &'a [Token<'b>]) -> Option<Vec<&'a [Token<'b>]>> {
    let inner = match tokens {
        [] => return Some(Vec::new()),
        [open, inner @ .., close] if open.is("(") && close.is(")") => inner,
        _ => return None,
    };
    let (mut items, mut start, mut depth) = (Vec::new(), 0, 0_usize);
    for (at, token) in inner.iter().enumerate() {
        match token.text {
            "(" | "[" => depth += 1,
            ")" | "]" => depth = depth.checked_sub(1)?,
            "," if depth == 0 => items.push(&inner[std::mem::replace(&mut start, at + 1)..at]),
            _ => {}
        }
    }
    items.push(&inner[start..]);
    (depth == 0 && items.iter().all(|item| !item.is_empty())).then_some(items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_count_from_the_start_of_prepare() {
        let sql = "PREPARE q (int) AS\n  SELECT $1, nope";
        let statement = NamedStatement::parse(sql, &arguments(sql)[1..]).unwrap();
        assert_eq!(statement.sql, "SELECT CAST($1 AS int), nope");
        let error = statement.located(Error::invalid("no").at_position(Some((1, 25))));
        assert_eq!(error.message, "no at Line: 2, Column: 14");
    }

    #[test]
    fn the_count_of_fetch_stays_bare() {
        let sql = "SELECT $1 FETCH FIRST $1 ROWS WITH TIES";
        let typed = substituted(sql, &["CAST($1 AS int)".to_owned()]).unwrap();
        assert_eq!(typed, "SELECT CAST($1 AS int) FETCH FIRST $1 ROWS WITH TIES");
        let run = substituted(&typed, &["(3)".to_owned()]).unwrap();
        assert_eq!(run, "SELECT CAST((3) AS int) FETCH FIRST 3 ROWS WITH TIES");
    }
}
