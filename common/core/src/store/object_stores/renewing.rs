//! Credentials that are renewed in files while their client is in use.
use std::{fmt, sync::Arc};

use ancho_macros::async_trait;
use object_store::CredentialProvider;
use parking_lot::Mutex;

use crate::runtime::error::Result;

pub(super) type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;

/// A provider that calls `read` before each request, and `build` again when that returns other values. In between it keeps
/// what was built, with the tokens that this has fetched.
pub(super) fn renewing<T: Send + Sync + 'static>(
    read: impl Fn() -> Result<Vec<String>> + Send + Sync + 'static,
    build: impl Fn() -> Result<Provider<T>> + Send + Sync + 'static,
) -> Result<Provider<T>> {
    let current = Mutex::new((read()?, build()?));
    Ok(Arc::new(Renewing { read: Box::new(read), build: Box::new(build), current }))
}

struct Renewing<T> {
    read: Box<dyn Fn() -> Result<Vec<String>> + Send + Sync>,
    build: Box<dyn Fn() -> Result<Provider<T>> + Send + Sync>,
    current: Mutex<(Vec<String>, Provider<T>)>,
}

impl<T> Renewing<T> {
    fn provider(&self) -> Result<Provider<T>> {
        let values = (self.read)()?;
        let mut current = self.current.lock();
        if current.0 != values {
            *current = (values, (self.build)()?);
        }
        Ok(Arc::clone(&current.1))
    }
}

// The values are secrets.
impl<T> fmt::Debug for Renewing<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Renewing").finish_non_exhaustive()
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Renewing<T> {
    type Credential = T;

    async fn get_credential(&self) -> object_store::Result<Arc<T>> {
        // The error is retryable, since a file may be missing or incomplete while it is replaced.
        let provider = self
            .provider()
            .map_err(|error| object_store::Error::Generic { store: "secrets", source: error.message.into() })?;
        provider.get_credential().await
    }
}

#[cfg(test)]
mod tests {
    use object_store::StaticCredentialProvider;

    use super::*;
    use crate::runtime::error::{Error, ErrorKind, store_kind};

    #[tokio::test]
    async fn a_credential_is_kept_until_its_file_changes() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("token");
        std::fs::write(&file, "first").unwrap();
        let path = file.clone();
        let token = move || std::fs::read_to_string(&path).map_err(|e| Error::invalid(e.to_string()));
        let read = token.clone();
        let build = move || -> Result<Provider<String>> { Ok(Arc::new(StaticCredentialProvider::new(token()?))) };
        let provider = renewing(move || Ok(vec![read()?]), build).unwrap();

        let first = provider.get_credential().await.unwrap();
        assert!(*first == "first" && Arc::ptr_eq(&first, &provider.get_credential().await.unwrap()));
        assert!(!format!("{provider:?}").contains("first"));
        std::fs::remove_file(&file).unwrap();
        assert_eq!(store_kind(&provider.get_credential().await.unwrap_err()), ErrorKind::Unavailable);
        std::fs::write(&file, "second").unwrap();
        assert_eq!(*provider.get_credential().await.unwrap(), "second");
    }
}
