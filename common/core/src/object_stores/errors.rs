//! Errors of stores as Ancho's.
use std::{error::Error as _, io, iter::successors};

use object_store::Error as Cause;

use crate::error::{Error, ErrorKind, StoreResponse};

/// The error for a failed request. `what` starts its message, as in "s3://lake/a.csv cannot be read". It is retryable
/// only if the store may answer differently next time.
#[must_use]
pub fn store_error(what: &str, error: &Cause) -> Error {
    let refusal = StoreResponse::of(error).filter(StoreResponse::is_refusal);
    // The errors of a connection are I/O errors too, but of other kinds.
    let io = successors(error.source(), |cause| (*cause).source()).find_map(|cause| cause.downcast_ref::<io::Error>());
    let kind = match (error, io.map(io::Error::kind)) {
        (Cause::NotFound { .. }, _) => ErrorKind::NotFound,
        (Cause::NotSupported { .. } | Cause::NotImplemented { .. }, _) => ErrorKind::Unsupported,
        (Cause::PermissionDenied { .. } | Cause::Unauthenticated { .. } | Cause::InvalidPath { .. }, _)
        | (
            _,
            Some(io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem | io::ErrorKind::NotADirectory),
        ) => ErrorKind::Invalid,
        (_, Some(io::ErrorKind::StorageFull)) => ErrorKind::Exhausted,
        // S3 answers 400 when a connection was idle for too long.
        _ if refusal.as_ref().is_some_and(|refusal| refusal.code() != Some("RequestTimeout")) => ErrorKind::Invalid,
        _ => ErrorKind::Unavailable,
    };
    match refusal {
        Some(refusal) => Error::new(kind, format!("{what}: the store answers {refusal}")),
        None => Error::new(kind, format!("{what}: {error}")),
    }
}
