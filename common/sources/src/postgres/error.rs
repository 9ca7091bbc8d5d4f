//! What a failure of the server or of the connection means for the caller.
use std::{error::Error as _, io};

use ancho_core::error::{Error, ErrorKind};

/// An error that the server reported.
pub(super) fn of_sqlstate(code: &str, message: &str) -> Error {
    let kind = match (code, code.get(..2).unwrap_or_default()) {
        ("42P01" | "3F000" | "3D000", _) => ErrorKind::NotFound,
        // Locks and objects in use; timeouts; connections; rollbacks; resources; shutdowns and cancellations; I/O.
        ("55P03" | "55006" | "25P03" | "25P04" | "72000", _) | (_, "08" | "40" | "53" | "57" | "58") => {
            ErrorKind::Unavailable
        }
        (_, "0A") => ErrorKind::Unsupported,
        _ => ErrorKind::Invalid,
    };
    Error::new(kind, format!("PostgreSQL: {message} (SQLSTATE {code})"))
}

/// An error of the client library.
pub(super) fn of_client(error: tokio_postgres::Error) -> Error {
    if let Some(reported) = error.as_db_error() {
        return of_sqlstate(reported.code().code(), reported.message());
    }
    let Some(cause) = error.source() else {
        let kind = if error.is_closed() { ErrorKind::Unavailable } else { ErrorKind::Invalid };
        return Error::new(kind, format!("PostgreSQL: {error}"));
    };
    // A rejected certificate is `InvalidData`. Causes other than I/O are settings, such as a missing password.
    let transient = cause
        .downcast_ref::<io::Error>()
        .is_some_and(|cause| !matches!(cause.kind(), io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput));
    let kind = if transient { ErrorKind::Unavailable } else { ErrorKind::Invalid };
    Error::new(kind, format!("PostgreSQL: {error}: {cause}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_may_pass_is_transient() {
        for (codes, kind) in [
            (&["57P01", "57P03", "53300", "08006", "40001", "55P03"][..], ErrorKind::Unavailable),
            (&["28P01", "42501", "22012", "55000", ""][..], ErrorKind::Invalid),
            (&["42P01", "3D000"][..], ErrorKind::NotFound),
        ] {
            for code in codes {
                assert_eq!(of_sqlstate(code, "text").kind, kind, "{code}");
            }
        }
    }
}
