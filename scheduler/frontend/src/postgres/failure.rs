//! Errors and notices as clients get them, and the SQLSTATEs that only this protocol has.
use std::{borrow::Borrow, fmt::Display, io};

use ancho_core::{
    error::{Error, ErrorKind},
    sql_text::position_of,
};
use pgwire::{error::PgWireError, messages::response::ErrorResponse};

pub(super) const CONNECTION_FAILURE: &str = "08006";
pub(super) const PROTOCOL_VIOLATION: &str = "08P01";
pub(super) const BAD_ENCODING: &str = "22021";
pub(super) const NO_TRANSACTION: &str = "25P01";
pub(super) const UNDEFINED_STATEMENT: &str = "26000";
pub(super) const LOGIN_REFUSED: &str = "28000";
pub(super) const BAD_PASSWORD: &str = "28P01";
pub(super) const UNDEFINED_CURSOR: &str = "34000";
pub(super) const UNDEFINED_DATABASE: &str = "3D000";
pub(super) const SYNTAX: &str = "42601";
pub(super) const DUPLICATE_CURSOR: &str = "42P03";
pub(super) const DUPLICATE_STATEMENT: &str = "42P05";
pub(super) const TOO_MANY_CONNECTIONS: &str = "53300";
pub(super) const LIMIT_EXCEEDED: &str = "54000";
pub(super) const WRONG_STATE: &str = "55000";
pub(super) const SHUTDOWN: &str = "57P01";

/// libpq takes a longer error for garbage while it connects.
const MAX_TEXT_BYTES: usize = 16 << 10;

pub(super) type Result<T> = std::result::Result<T, Failure>;

#[derive(Debug)]
pub(super) struct Failure {
    pub sqlstate: &'static str,
    /// It ends the connection.
    pub is_fatal: bool,
    pub cause: Error,
    /// The optional fields, each with its type.
    details: Vec<(u8, String)>,
}

impl Failure {
    pub fn new(sqlstate: &'static str, message: impl Into<String>) -> Self {
        Self { sqlstate, ..Error::invalid(message).into() }
    }

    pub fn fatal(self) -> Self {
        Self { is_fatal: true, ..self }
    }

    pub fn malformed(cause: impl Display) -> Self {
        Self::new(PROTOCOL_VIOLATION, format!("invalid message: {cause}")).fatal()
    }

    pub fn disconnected() -> Self {
        Self { sqlstate: CONNECTION_FAILURE, ..Error::new(ErrorKind::Cancelled, "the client disconnected").into() }
            .fatal()
    }

    pub fn cancelled() -> Self {
        Error::new(ErrorKind::Cancelled, "the client cancelled the statement").into()
    }

    pub fn changed_result() -> Self {
        let error = Error::unsupported("the columns of the prepared statement have changed; prepare it again");
        Self::of_encoding(error)
    }

    /// If rows do not fit their description, this routine's name makes drivers prepare the statement again.
    pub fn of_encoding(error: Error) -> Self {
        let mut failure = Self::from(error);
        if failure.cause.kind == ErrorKind::Unsupported {
            failure.details.push((b'R', "RevalidateCachedQuery".to_owned()));
        }
        failure
    }

    /// Adds the position in `text`, in characters from 1. `sql` is the slice of it that has failed.
    pub fn located(mut self, text: &str, sql: &str) -> Self {
        let found = self.cause.culprit().and_then(|culprit| position_of(sql, culprit));
        let start = sql.as_ptr().addr().checked_sub(text.as_ptr().addr());
        if let Some(before) = start.zip(found).and_then(|(start, at)| text.get(..start + at)) {
            self.details.push((b'P', (before.chars().count() + 1).to_string()));
        }
        self
    }

    pub fn response(&self) -> ErrorResponse {
        let mut fields = fields(if self.is_fatal { "FATAL" } else { "ERROR" }, self.sqlstate, &self.cause.message);
        fields.extend(self.details.iter().cloned());
        ErrorResponse::new(fields)
    }
}

/// The fields of an error or a notice. A message may quote a value, whose zero byte would end the field.
pub(super) fn fields(severity: &str, sqlstate: &str, message: &str) -> Vec<(u8, String)> {
    let message = message[..message.floor_char_boundary(MAX_TEXT_BYTES)].replace('\0', " ");
    vec![(b'S', severity.to_owned()), (b'V', severity.to_owned()), (b'C', sqlstate.to_owned()), (b'M', message)]
}

impl Borrow<Error> for Failure {
    fn borrow(&self) -> &Error {
        &self.cause
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self { sqlstate: error.sqlstate(), is_fatal: false, cause: error, details: Vec::new() }
    }
}

impl From<PgWireError> for Failure {
    fn from(error: PgWireError) -> Self {
        Self::malformed(error)
    }
}

impl From<io::Error> for Failure {
    fn from(_: io::Error) -> Self {
        Self::disconnected()
    }
}
