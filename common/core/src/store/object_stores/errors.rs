//! Errors of stores as Ancho's.
use object_store::Error as Cause;

use crate::runtime::error::{Error, StoreResponse, store_kind};

/// The error for a failed request. `what` starts its message, as in "s3://lake/a.csv cannot be read". It is retryable
/// only if the store may answer differently next time.
#[must_use]
pub fn store_error(what: &str, error: &Cause) -> Error {
    let kind = store_kind(error);
    match StoreResponse::of(error).filter(StoreResponse::is_refusal) {
        Some(refusal) => Error::new(kind, format!("{what}: the store answers {refusal}")),
        None => Error::new(kind, format!("{what}: {error}")),
    }
}
