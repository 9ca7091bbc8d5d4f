//! The part of a statement that an error is about. The released [`Error`] has no field for it, so it is
//! read from the message, here alone.
use datafusion::logical_expr::sqlparser::tokenizer::Span;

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
    /// What the message points at: a position, or else a name. It is a hint for people, which a crafted name can mislead.
    #[must_use]
    pub fn culprit(&self) -> Option<Culprit<'_>> {
        if self.condition == Some(Condition::Syntax) && self.message.ends_with(", found: EOF") {
            return Some(Culprit::End);
        }
        token(&self.message).or_else(|| self.unresolved_name().map(Culprit::Name))
    }

    /// Whether it points at a token, or at the end of the statement.
    #[must_use]
    pub fn has_position(&self) -> bool {
        matches!(self.culprit(), Some(Culprit::Token(..) | Culprit::End))
    }

    /// The same error at the start of `span`, if it is about the statement's text and has no position yet.
    #[must_use]
    pub fn at(mut self, span: Span) -> Self {
        let is_in_text = match self.kind {
            ErrorKind::Invalid | ErrorKind::Unsupported | ErrorKind::OutOfRange => true,
            // A missing table has no condition. It must read like one that authorization hides.
            ErrorKind::NotFound | ErrorKind::AlreadyExists => self.condition.or(self.postgresql).is_some(),
            _ => false,
        };
        if is_in_text && !self.has_position() {
            // An empty span has no text.
            self.message.push_str(&span.start.to_string());
        }
        self
    }

    /// Whether it is `cause`, perhaps after a [`context`](Self::context).
    #[must_use]
    pub fn is_caused_by(&self, cause: &Self) -> bool {
        self.message.strip_suffix(&cause.message).is_some_and(|context| context.is_empty() || context.ends_with(": "))
    }

    /// The same error at another line and column, or at none.
    #[must_use]
    pub fn at_position(mut self, position: Option<(usize, usize)>) -> Self {
        let words = |(line, column): (usize, usize)| format!(" at Line: {line}, Column: {column}");
        let old = match token(&self.message) {
            Some(Culprit::Token(line, column, _)) => self.message.rsplit_once(words((line, column)).as_str()),
            _ => None,
        };
        let (before, after) = old.unwrap_or((self.message.as_str(), ""));
        self.message = format!("{before}{}{after}", position.map(words).unwrap_or_default());
        self
    }

    /// The unknown or ambiguous name, whether or not the error has a position.
    #[must_use]
    pub fn unresolved_name(&self) -> Option<&str> {
        let (start, end) = match (self.condition, self.kind) {
            (_, ErrorKind::Invalid) if self.sqlstate() == ErrorKind::NotFound.sqlstate() => {
                ("column ", " does not exist here")
            }
            (Some(Condition::UnknownColumn), _) => ("column ", " does not exist here"),
            (Some(Condition::AmbiguousColumn), _) => ("column ", " is ambiguous"),
            (Some(Condition::UnknownFunction), _) => ("function ", " does not exist"),
            (Some(Condition::UnknownObject), _) => ("type ", " does not exist"),
            (None, ErrorKind::NotFound) if self.postgresql.is_none() => ("table ", " does not exist"),
            _ => return None,
        };
        Some(self.message.strip_prefix(start)?.split_once(end)?.0)
    }

    /// The same error without the columns that it suggests for an unknown one.
    #[must_use]
    pub fn without_suggested_columns(mut self) -> Self {
        const UNKNOWN: &str = " does not exist here";
        let Some(start) = self.message.find(&format!("{UNKNOWN}; ")) else { return self };
        let position = match token(&self.message) {
            Some(Culprit::Token(line, column, _)) => Some((line, column)),
            _ => None,
        };
        self.message.truncate(start + UNKNOWN.len());
        self.at_position(position)
    }

    /// The name that a definition cannot give, since it is taken.
    #[must_use]
    pub fn taken_name(&self) -> Option<&str> {
        const ENDS: [&str; 4] = [" of table ", " already exists", " exists", " is the name of "];
        const OBJECTS: [&str; 10] = [
            "table ",
            "view ",
            "index ",
            "column ",
            "constraint ",
            "schema ",
            "function ",
            "user ",
            "API key ",
            "workload class ",
        ];
        let end = ENDS.iter().filter_map(|end| self.message.find(*end)).min();
        let subject = self.message[..end.filter(|_| self.kind == ErrorKind::AlreadyExists)?].rsplit(": ").next()?;
        Some(OBJECTS.iter().find_map(|object| subject.strip_prefix(*object)).unwrap_or(subject))
    }
}

/// `expected: an expression, found: ) at Line: 1, Column: 21`, which advice may follow.
fn token(message: &str) -> Option<Culprit<'_>> {
    let (before, place) = message.rsplit_once(" at Line: ")?;
    let (line, rest) = place.split_once(", Column: ")?;
    let column = rest.split(|c: char| !c.is_ascii_digit()).next()?;
    let found = before.split_once(", found: ").map(|(_, found)| found).filter(|found| *found != "EOF");
    Some(Culprit::Token(line.parse().ok()?, column.parse().ok()?, found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_error_can_have_a_position_and_keeps_it_over_grpc() {
        let syntax = |message: &str| Error::invalid(message).with(Condition::Syntax);
        let mismatch = Error::invalid("no at Line: 2, Column: 31").with(Condition::TypeMismatch);
        for (error, culprit) in [
            (syntax("expected: x, found: ) at Line: 1, Column: 8"), Some(Culprit::Token(1, 8, Some(")")))),
            (syntax("expected: x, found: EOF"), Some(Culprit::End)),
            (syntax("expected: x, found: EOF at Line: 1, Column: 8"), Some(Culprit::Token(1, 8, None))),
            (mismatch, Some(Culprit::Token(2, 31, None))),
            (Error::unsupported("no at Line: 2, Column: 31; write a join"), Some(Culprit::Token(2, 31, None))),
            (Error::not_found("table t does not exist"), Some(Culprit::Name("t"))),
            (Error::invalid("no at Line: x, Column: 1"), None),
        ] {
            assert_eq!(error.culprit(), culprit, "{error}");
            assert_eq!(Error::from(tonic::Status::from(error)).culprit(), culprit);
        }
    }

    #[test]
    fn a_position_does_not_hide_the_name() {
        let error = Error::not_found("table t does not exist at Line: 1, Column: 15");
        assert_eq!((error.culprit(), error.unresolved_name()), (Some(Culprit::Token(1, 15, None)), Some("t")));
    }
}
