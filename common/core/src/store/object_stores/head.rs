//! An object's metadata, or the reason why there is none.
use object_store::{Error as Cause, ObjectMeta, ObjectStore, ObjectStoreExt, path::Path};

/// As [`ObjectStoreExt::head`], with errors that can be told apart. The response to a `HEAD` has no body, so its 404 may be
/// about the object, about the bucket, or from a proxy. A `GET` says which.
///
/// # Errors
/// Those of the store.
pub async fn head(store: &dyn ObjectStore, path: &Path) -> object_store::Result<ObjectMeta> {
    match store.head(path).await {
        Err(Cause::NotFound { .. }) => Ok(store.get(path).await?.meta),
        meta => meta,
    }
}
