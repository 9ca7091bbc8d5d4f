//! The part of a statement that an error is about: a position, or a name.
use std::fmt::Display;

use datafusion::logical_expr::sqlparser::tokenizer::{Location, Span};

use super::{Condition, Error, ErrorKind, texts::parser};
use crate::runtime::redact;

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
    /// The error for a table that does not exist, or that the user may not know of.
    pub fn unknown_table(name: &impl Display) -> Self {
        Self::not_found(format!("table {name} does not exist")).naming(name)
    }

    /// The same error about a name: one that is taken if the kind is `AlreadyExists`, or else an unknown or ambiguous one.
    #[must_use]
    pub fn naming(self, name: &impl Display) -> Self {
        self.edited(|details| details.name = Some(redact::urls_in(name.to_string())))
    }

    /// The unknown or ambiguous name, whether or not the error has a position.
    #[must_use]
    pub fn unresolved_name(&self) -> Option<&str> {
        self.details.as_ref()?.name.as_deref().filter(|_| self.kind != ErrorKind::AlreadyExists)
    }

    /// The name that a definition cannot give, since it is taken.
    #[must_use]
    pub fn taken_name(&self) -> Option<&str> {
        self.details.as_ref()?.name.as_deref().filter(|_| self.kind == ErrorKind::AlreadyExists)
    }

    /// What it points at: a position, or else a name.
    #[must_use]
    pub fn culprit(&self) -> Option<Culprit<'_>> {
        if self.has_condition(Condition::Syntax) && parser::is_at_end(&self.message) {
            return Some(Culprit::End);
        }
        let token = self.position().map(|(line, column)| Culprit::Token(line, column, parser::found(&self.message)));
        token.or_else(|| self.unresolved_name().map(Culprit::Name))
    }

    /// Whether it points at a token, or at the end of the statement.
    #[must_use]
    pub fn has_position(&self) -> bool {
        matches!(self.culprit(), Some(Culprit::Token(..) | Culprit::End))
    }

    pub(super) fn position(&self) -> Option<(usize, usize)> {
        self.details.as_ref()?.position
    }

    /// The same error at the start of `span`, if it is about the statement's text and has no position yet.
    #[must_use]
    pub fn at(self, span: Span) -> Self {
        let is_in_text = match self.kind {
            ErrorKind::Invalid | ErrorKind::Unsupported | ErrorKind::OutOfRange => true,
            // A missing table has no condition. It must read like one that authorization hides.
            ErrorKind::NotFound | ErrorKind::AlreadyExists => self.condition.is_some(),
            _ => false,
        };
        if is_in_text && !self.has_position() { self.at_location(span.start) } else { self }
    }

    /// The same error at `location`, unless that is empty.
    #[must_use]
    pub fn at_location(self, location: Location) -> Self {
        match location.line {
            0 => self,
            line => self.at_position(Some((line as usize, location.column as usize))),
        }
    }

    /// The same error at another line and column, or at none. The message names them too.
    #[must_use]
    pub fn at_position(mut self, position: Option<(usize, usize)>) -> Self {
        let old = self.position().and_then(|old| self.message.rsplit_once(parser::words(old).as_str()));
        let (before, after) = old.unwrap_or((self.message.as_str(), ""));
        self.message = format!("{before}{}{after}", position.map(parser::words).unwrap_or_default());
        self.edited(|details| details.position = position)
    }

    /// For a message that quotes an error of sqlparser, which tells its position only in words.
    #[must_use]
    pub fn with_parser_position(self) -> Self {
        let position = parser::position(&self.message);
        self.edited(|details| details.position = position)
    }

    /// Whether it is `cause`, perhaps after a [`context`](Self::context).
    #[must_use]
    pub fn is_caused_by(&self, cause: &Self) -> bool {
        self.message.strip_suffix(&cause.message).is_some_and(|context| context.is_empty() || context.ends_with(": "))
    }
}

#[cfg(test)]
mod tests {
    use datafusion::{error::DataFusionError, logical_expr::sqlparser::parser::ParserError};

    use super::*;

    #[test]
    fn any_error_can_have_a_position_and_keeps_it_over_grpc() {
        let syntax = |text: &str| Error::from(DataFusionError::from(ParserError::ParserError(text.to_owned())));
        for (error, culprit) in [
            (syntax("Expected: x, found: ) at Line: 1, Column: 8"), Some(Culprit::Token(1, 8, Some(")")))),
            (syntax("Expected: x, found: EOF"), Some(Culprit::End)),
            (syntax("Expected: x, found: EOF").at_position(Some((1, 8))), Some(Culprit::Token(1, 8, None))),
            (syntax("no at Line: x, Column: 1"), None),
            (Error::unsupported("no").at_location(Location::new(2, 31)), Some(Culprit::Token(2, 31, None))),
            (Error::unsupported("no").at(Span::empty()), None),
            (Error::unknown_table(&"t"), Some(Culprit::Name("t"))),
        ] {
            assert_eq!(error.culprit(), culprit, "{error}");
            assert_eq!(Error::from(tonic::Status::from(error)).culprit(), culprit);
        }
    }

    #[test]
    fn a_position_moves_in_front_of_advice_and_does_not_hide_the_name() {
        let mut error = Error::unknown_table(&"t").at_position(Some((1, 15)));
        error.message.push_str("; did you mean u?");
        let error = error.at_position(Some((2, 6)));
        assert_eq!(error.message, "table t does not exist at Line: 2, Column: 6; did you mean u?");
        assert_eq!((error.culprit(), error.unresolved_name()), (Some(Culprit::Token(2, 6, None)), Some("t")));
        assert_eq!(error.at_position(None).message, "table t does not exist; did you mean u?");
    }

    #[test]
    fn a_context_keeps_only_a_taken_name() {
        assert_eq!(Error::unknown_table(&"t").context("view v").culprit(), None);
        let taken = Error::already_exists("column a exists").naming(&"a").context("table t");
        assert_eq!((taken.taken_name(), taken.culprit()), (Some("a"), None));
    }
}
