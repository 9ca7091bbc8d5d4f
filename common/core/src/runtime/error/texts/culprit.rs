//! The part of a statement that an error is about. The parser and the planner tell it only in their messages.
use crate::runtime::error::{Condition, Error, ErrorKind};

/// What an error points at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Culprit<'a> {
    /// The token at a line and a column, which count from 1; with its text, if the parser names it.
    Token(usize, usize, Option<&'a str>),
    /// The statement ends too early.
    End,
    /// An unknown or ambiguous name, which may have more or fewer qualifiers than were written.
    Name(&'a str),
}

impl Error {
    /// What the message points at. It is a hint for people, which a crafted name can mislead.
    #[doc(hidden)]
    #[must_use]
    pub fn culprit(&self) -> Option<Culprit<'_>> {
        let (start, end) = match (self.condition, self.kind) {
            (_, ErrorKind::Invalid) if self.sqlstate() == ErrorKind::NotFound.sqlstate() => {
                ("column ", " does not exist here")
            }
            (Some(Condition::Syntax), _) => return of_syntax(&self.message),
            (Some(Condition::UnknownColumn), _) => ("column ", " does not exist here"),
            (Some(Condition::AmbiguousColumn), _) => ("column ", " is ambiguous"),
            (Some(Condition::UnknownFunction), _) => ("function ", " does not exist"),
            (Some(Condition::UnknownType), _) => ("type ", " does not exist"),
            (None, ErrorKind::NotFound) => ("table ", " does not exist"),
            _ => return None,
        };
        Some(Culprit::Name(self.message.strip_prefix(start)?.split_once(end)?.0))
    }
}

/// `expected: an expression, found: ) at Line: 1, Column: 21`
fn of_syntax(message: &str) -> Option<Culprit<'_>> {
    if message.ends_with(", found: EOF") {
        return Some(Culprit::End);
    }
    let (before, place) = message.rsplit_once(" at Line: ")?;
    let (line, column) = place.split_once(", Column: ")?;
    let found = before.split_once(", found: ").map(|(_, found)| found);
    Some(Culprit::Token(line.parse().ok()?, column.parse().ok()?, found))
}
