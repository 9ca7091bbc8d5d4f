//! The kind of an object store's error.
use std::io;

use object_store::Error as Cause;

use super::{ErrorKind, StoreResponse, causes};

/// `Unavailable` only if the store may answer differently next time, and `NotFound` only if it says itself that the object is
/// missing.
#[must_use]
pub fn store_kind(error: &Cause) -> ErrorKind {
    // The errors of a connection are I/O errors too, but of other kinds.
    let io = causes(error).find_map(|cause| cause.downcast_ref::<io::Error>());
    let response = StoreResponse::of(error);
    match (error, io.map(io::Error::kind)) {
        (Cause::NotFound { .. }, _) if response.as_ref().is_none_or(StoreResponse::is_missing_key) => {
            ErrorKind::NotFound
        }
        (Cause::NotSupported { .. } | Cause::NotImplemented { .. }, _) => ErrorKind::Unsupported,
        (
            Cause::PermissionDenied { .. }
            | Cause::Unauthenticated { .. }
            | Cause::InvalidPath { .. }
            | Cause::UnknownConfigurationKey { .. },
            _,
        )
        | (
            _,
            Some(io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::NotADirectory),
        ) => ErrorKind::Invalid,
        (_, Some(io::ErrorKind::StorageFull)) => ErrorKind::Exhausted,
        _ => response.as_ref().map_or(ErrorKind::Unavailable, response_kind),
    }
}

fn response_kind(response: &StoreResponse) -> ErrorKind {
    match (response.status, response.code()) {
        // The library has no kind of error for a server that does not know a header.
        (501, _) | (_, Some("NotImplemented")) => ErrorKind::Unsupported,
        // S3 answers 400 when a connection was idle for too long.
        (_, Some("RequestTimeout")) => ErrorKind::Unavailable,
        _ if response.is_refusal() => ErrorKind::Invalid,
        _ => ErrorKind::Unavailable,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::error::texts::store::ANSWER;

    #[test]
    fn only_what_may_pass_is_unavailable() {
        let answer = |text: &str| Cause::Generic { store: "S3", source: format!("{ANSWER}{text}").into() };
        let failed = |kind: io::ErrorKind| Cause::Generic { store: "disk", source: Box::new(io::Error::from(kind)) };
        for (error, kind) in [
            (Cause::NotFound { path: "a".into(), source: "gone".into() }, ErrorKind::NotFound),
            (Cause::PermissionDenied { path: "a".into(), source: "no".into() }, ErrorKind::Invalid),
            (answer("301 Moved Permanently"), ErrorKind::Invalid),
            (answer("400 Bad Request"), ErrorKind::Invalid),
            (answer("400 Bad Request: <Code>RequestTimeout</Code>"), ErrorKind::Unavailable),
            (answer("400 Bad Request: <Code>NotImplemented</Code>"), ErrorKind::Unsupported),
            (answer("429 Too Many Requests"), ErrorKind::Unavailable),
            (answer("501 Not Implemented"), ErrorKind::Unsupported),
            (answer("503 Service Unavailable"), ErrorKind::Unavailable),
            (failed(io::ErrorKind::ConnectionReset), ErrorKind::Unavailable),
            (failed(io::ErrorKind::ReadOnlyFilesystem), ErrorKind::Invalid),
            (failed(io::ErrorKind::StorageFull), ErrorKind::Exhausted),
        ] {
            assert_eq!(store_kind(&error), kind, "{error}");
        }
    }
}
