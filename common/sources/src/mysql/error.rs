//! What a failure of the server or of the connection means for the caller.
use std::io;

use ancho_core::error::{Error, ErrorKind};
use mysql_async::{DriverError, Error as ClientError, IoError};
use rustls::CertificateError;

const CHECK_TLS: &str = "check `mysql_sslmode` (required by default), `mysql_sslrootcert` and `mysql_host`";

/// An error of the client library.
pub(super) fn of_client(error: ClientError) -> Error {
    match error {
        ClientError::Server(reported) => of_code(reported.code, &reported.message),
        ClientError::Io(IoError::Io(cause)) => of_io(&cause),
        ClientError::Io(IoError::Tls(cause)) => Error::invalid(format!("MySQL: TLS: {cause}; {CHECK_TLS}")),
        ClientError::Driver(DriverError::NoClientSslFlagFromServer) => {
            Error::invalid(format!("MySQL: the server does not offer TLS; {CHECK_TLS}"))
        }
        ClientError::Driver(DriverError::ConnectionClosed) => Error::unavailable("MySQL: the connection is closed"),
        other => Error::invalid(format!("MySQL: {other}")),
    }
}

/// Whether a trusted authority signed the server's certificate, but for another host.
pub(super) fn is_other_host(error: &ClientError) -> bool {
    let ClientError::Io(IoError::Io(cause)) = error else { return false };
    matches!(
        cause.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()),
        Some(rustls::Error::InvalidCertificate(
            CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }
        ))
    )
}

fn of_io(cause: &io::Error) -> Error {
    if cause.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()) {
        return Error::invalid(format!("MySQL: TLS: {cause}; {CHECK_TLS}"));
    }
    let lasting = matches!(cause.kind(), io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput);
    Error::new(if lasting { ErrorKind::Invalid } else { ErrorKind::Unavailable }, format!("MySQL: {cause}"))
}

/// An error that the server reported. Its SQLSTATE says too little: most are `HY000`.
fn of_code(code: u16, message: &str) -> Error {
    let (kind, advice) = match code {
        1049 | 1109 | 1146 => (ErrorKind::NotFound, ""),
        // Disk, memory, connections, threads, quotas and prepared statements are used up.
        1021 | 1037 | 1038 | 1040 | 1041 | 1135 | 1203 | 1226 | 1461 => (ErrorKind::Unavailable, ""),
        // The server is starting or shutting down, or the network failed.
        1047 | 1053 | 1077..=1081 | 1152 | 1154..=1161 | 1184 | 4031 => (ErrorKind::Unavailable, ""),
        // Locks, concurrent DDL, kills and time limits.
        1205 | 1213 | 1317 | 1412 | 1615 | 1927 | 1969 | 3024 | 3169 => (ErrorKind::Unavailable, ""),
        1235 | 1251 => (ErrorKind::Unsupported, ""),
        // The binary log cannot be sent from the position on.
        1236 => (ErrorKind::Corrupt, ""),
        1690 => (ErrorKind::OutOfRange, ""),
        1045 | 1698 => (ErrorKind::Invalid, "; check `mysql_user` and `mysql_pass`"),
        1046 => (ErrorKind::Invalid, "; set `mysql_db`, or write `mysql:database.table`"),
        _ => (ErrorKind::Invalid, ""),
    };
    Error::new(kind, format!("MySQL: {message} (error {code}){advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_may_pass_is_transient() {
        for (codes, kind) in [
            (&[1040, 1053, 1205, 1213, 1317, 1927][..], ErrorKind::Unavailable),
            (&[1045, 1142, 1153, 1064][..], ErrorKind::Invalid),
            (&[1049, 1146][..], ErrorKind::NotFound),
        ] {
            for code in codes {
                assert_eq!(of_code(*code, "text").kind, kind, "{code}");
            }
        }
    }
}
