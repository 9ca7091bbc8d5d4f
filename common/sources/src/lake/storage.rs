//! The bucket, container or file system of a table. Paths in the table's metadata cannot leave it.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    object_stores::{SourceFile, head, open_store, store_error},
    source::remote::{Remote, lake},
};
use object_store::{ObjectStore, path::Path};
use parking_lot::Mutex;

const MAX_CLIENTS: usize = 32;

/// The clients used last. Each split would otherwise load the root certificates, fetch credentials and connect anew.
static CLIENTS: Mutex<Vec<(Remote, Storage)>> = Mutex::new(Vec::new());

#[derive(Debug, Clone)]
pub struct Storage {
    pub store: Arc<dyn ObjectStore>,
    /// Its URL, with a slash at the end.
    pub root: String,
    /// The table for which its catalog gave the credentials.
    pub scope: Option<String>,
}

impl Storage {
    /// The storage that holds `location`, with the source's credentials.
    pub fn new(remote: &Remote, location: &str) -> Result<Self> {
        let location = lake::location(location).map_err(Error::invalid)?;
        let root = location.root();
        if let Some(known) = Self::cached(remote, &root, None) {
            return Ok(known);
        }
        Ok(Self { store: open_store(&lake::store_source(remote, &location)?)?, root, scope: None }.cache(remote))
    }

    pub(super) fn cached(remote: &Remote, root: &str, scope: Option<&str>) -> Option<Self> {
        let is_same = |known: &Self| known.root == root && known.scope.as_deref() == scope;
        CLIENTS.lock().iter().find(|(source, known)| source == remote && is_same(known)).map(|(_, known)| known.clone())
    }

    pub(super) fn cache(self, remote: &Remote) -> Self {
        let mut clients = CLIENTS.lock();
        clients.truncate(MAX_CLIENTS - 1);
        clients.insert(0, (remote.clone(), self.clone()));
        self
    }

    /// The key of a location, which is taken literally.
    pub fn key(&self, location: &str) -> Result<Path> {
        // A query may hold a signature.
        let shown = location.split('?').next().unwrap_or(location);
        let inside = lake::location(location).ok().filter(|found| bucket(&found.root()) == bucket(&self.root));
        let Some(inside) = inside else {
            let root = &self.root;
            return Err(Error::unsupported(format!("the table refers to {shown}; files outside {root} are not read")));
        };
        Path::parse(inside.path()).map_err(|_| Error::invalid(format!("{shown} is not a valid path")))
    }

    pub async fn file(&self, location: &str) -> Result<SourceFile> {
        let found = head(self.store.as_ref(), &self.key(location)?).await;
        let meta = found.map_err(|error| store_error(&format!("{location} cannot be read"), &error))?;
        Ok(SourceFile::new(Arc::clone(&self.store), meta, location.to_owned()))
    }
}

/// Azure has several URLs for one container. Requests go to the table's own.
fn bucket(root: &str) -> String {
    root.split('@').next().unwrap_or(root).trim_end_matches('/').replacen("abfss:", "abfs:", 1)
}

#[cfg(test)]
mod tests {
    use object_store::memory::InMemory;

    use super::*;

    #[test]
    fn paths_stay_in_the_bucket() {
        let storage = Storage { store: Arc::new(InMemory::new()), root: "s3://lake/".to_owned(), scope: None };
        assert_eq!(storage.key("s3a://lake/t/a=%2F/f").unwrap().as_ref(), "t/a=%2F/f");
        for location in ["/t/f", "file:/t/f", "file:///t/f", "t/f", "s3://other/f", "gs://lake/f", "s3://lake/../f"] {
            assert!(storage.key(location).is_err(), "{location}");
        }
    }
}
