//! Reads `DECLARE`, `FETCH`, `MOVE` and `CLOSE`. A cursor is a portal that SQL has named.
use ancho_core::{
    error::Error,
    sql_text::{Kind, Token, significant},
};

use super::failure::{Failure, Result, SYNTAX, WRONG_STATE};

/// No cursor statement has more tokens before its query or its end.
const MAX_TOKENS: usize = 12;

pub(super) struct Declare {
    pub name: String,
    pub is_binary: bool,
    pub holds: bool,
}

pub(super) struct Fetch {
    pub name: String,
    pub direction: Direction,
    /// `MOVE`.
    pub discards: bool,
}

#[derive(Clone, Copy)]
pub(super) enum Direction {
    Forward(u64),
    Relative(u64),
    Absolute(u64),
}

impl Direction {
    /// The rows to skip and then to take, after `position` rows were read.
    pub fn steps(self, position: u64) -> Result<(u64, u64)> {
        match self {
            Self::Forward(0) | Self::Relative(0) | Self::Absolute(0) if position == 0 => Ok((0, 0)),
            Self::Forward(rows @ 1..) => Ok((0, rows)),
            Self::Relative(row @ 1..) => Ok((row - 1, 1)),
            Self::Absolute(row) if row > position => Ok((row - position - 1, 1)),
            _ => Err(only_forward()),
        }
    }
}

fn after_verb(sql: &str) -> Vec<Token<'_>> {
    significant(sql).skip(1).take(MAX_TOKENS).collect()
}

/// The cursor that `CLOSE` names; `None` for all.
pub(super) fn close(sql: &str) -> Result<Option<String>> {
    match after_verb(sql).as_slice() {
        [all] if all.is("all") => Ok(None),
        [cursor] => name(cursor).map(Some),
        _ => Err(expected("CLOSE name | ALL")),
    }
}

pub(super) fn fetch(sql: &str, discards: bool) -> Result<Fetch> {
    let tokens = after_verb(sql);
    let (cursor, before) = tokens.split_last().ok_or_else(|| expected("the name of a cursor"))?;
    Ok(Fetch { name: name(cursor)?, direction: direction(before)?, discards })
}

/// The cursor and its query.
pub(super) fn declare(sql: &str) -> Result<(Declare, &str)> {
    let tokens = after_verb(sql);
    let wrong = || expected("DECLARE name [BINARY] [NO SCROLL] CURSOR [WITH HOLD] FOR query");
    let end = tokens.iter().position(|token| token.is("for")).filter(|end| *end > 1).ok_or_else(wrong)?;
    let text = lower_case(&tokens[1..end]);
    let words: Vec<&str> = text.iter().map(String::as_str).collect();
    let mut rest = words.as_slice();
    let holds = loop {
        rest = match rest {
            ["binary" | "insensitive" | "asensitive", rest @ ..] | ["no", "scroll", rest @ ..] => rest,
            ["scroll", ..] => {
                return Err(Error::unsupported("SCROLL is not supported: cursors only move forward").into());
            }
            ["cursor"] | ["cursor", "without", "hold"] => break false,
            ["cursor", "with", "hold"] => break true,
            _ => return Err(wrong()),
        };
    };
    let declare = Declare { name: name(&tokens[0])?, is_binary: words.contains(&"binary"), holds };
    Ok((declare, sql[tokens[end].start + "for".len()..].trim_start()))
}

fn direction(tokens: &[Token<'_>]) -> Result<Direction> {
    let wrong = || expected("NEXT, FIRST, [FORWARD] n | ALL, ABSOLUTE n or RELATIVE n before the cursor");
    let count = |digits: &str| digits.parse::<u64>().map_err(|_| wrong());
    let text = lower_case(tokens);
    let mut words: Vec<&str> = text.iter().map(String::as_str).collect();
    words.pop_if(|word| matches!(*word, "from" | "in"));
    Ok(match words[..] {
        [] | ["next" | "forward"] => Direction::Forward(1),
        ["all"] | ["forward", "all"] => Direction::Forward(u64::MAX),
        ["first"] => Direction::Absolute(1),
        ["prior" | "last" | "backward", ..] | [.., "-", _] => return Err(only_forward()),
        [rows] | ["forward", rows] => Direction::Forward(count(rows)?),
        ["relative", row] => Direction::Relative(count(row)?),
        ["absolute", row] => Direction::Absolute(count(row)?),
        _ => return Err(wrong()),
    })
}

fn lower_case(tokens: &[Token<'_>]) -> Vec<String> {
    tokens.iter().map(|token| token.text.to_ascii_lowercase()).collect()
}

fn name(token: &Token<'_>) -> Result<String> {
    match token.text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) if !quoted.is_empty() && !token.unterminated => Ok(quoted.replace("\"\"", "\"")),
        None if token.kind == Kind::Word => Ok(token.text.to_ascii_lowercase()),
        _ => Err(expected("the name of a cursor")),
    }
}

fn expected(syntax: &str) -> Failure {
    Failure::new(SYNTAX, format!("syntax error; expected {syntax}"))
}

fn only_forward() -> Failure {
    Failure::new(WRONG_STATE, "a cursor can only move forward")
}
