//! Errors with the part of the statement that they are about.
use std::fmt::Display;

use ancho_core::error::{Condition, Error, ErrorKind};
use arrow::error::ArrowError;
use datafusion::{error::DataFusionError, logical_expr::sqlparser::tokenizer::Span};

/// An error of binding.
#[derive(Debug, Clone)]
pub(crate) struct BindError {
    pub(crate) error: Error,
    /// Empty only if no token of the statement is at fault.
    pub(crate) span: Span,
}

pub(super) type Result<T> = std::result::Result<T, BindError>;

impl BindError {
    /// The error with its position. Only a client's own text has positions: Ancho's SQL and stored SQL are parsed without.
    ///
    /// A missing table gets none, since it must read like one that authorization hides. The scheduler locates both.
    pub(crate) fn with_position(self) -> Error {
        let is_in_text = matches!(self.error.kind, ErrorKind::Invalid | ErrorKind::Unsupported | ErrorKind::OutOfRange);
        if is_in_text { self.error.at_location(self.span.start) } else { self.error }
    }
}

impl From<Error> for BindError {
    fn from(error: Error) -> Self {
        Self { error, span: Span::empty() }
    }
}

impl From<DataFusionError> for BindError {
    fn from(error: DataFusionError) -> Self {
        Error::from(error).into()
    }
}

impl From<ArrowError> for BindError {
    fn from(error: ArrowError) -> Self {
        Error::from(error).into()
    }
}

impl From<BindError> for Error {
    fn from(located: BindError) -> Self {
        located.error
    }
}

/// Locates errors.
pub(super) trait At<T> {
    /// Gives an error this span, unless it has a narrower one.
    fn at(self, span: impl FnOnce() -> Span) -> Result<T>;
}

impl<T, E: Into<BindError>> At<T> for std::result::Result<T, E> {
    fn at(self, span: impl FnOnce() -> Span) -> Result<T> {
        self.map_err(|error| match error.into() {
            BindError { error, span: own } if own == Span::empty() => BindError { error, span: span() },
            located => located,
        })
    }
}

pub(super) fn invalid<T>(condition: Condition, message: impl Into<String>) -> Result<T> {
    Err(Error::invalid(message).with(condition).into())
}

pub(super) fn unsupported<T>(what: impl Display) -> Result<T> {
    Err(Error::unsupported(format!("{what} is not supported")).into())
}
