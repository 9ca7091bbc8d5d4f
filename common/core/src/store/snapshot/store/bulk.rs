//! Lists and removes any number of objects in constant memory.
use std::sync::Arc;

use futures::{
    StreamExt, TryStreamExt,
    future::ready,
    stream::{self, BoxStream},
};
use object_store::{Error as StoreError, ObjectMeta, path::Path};

use super::{Backend, Listed, SnapshotStore, missing_is_none};
use crate::{
    runtime::error::Result,
    store::snapshot::folder::{Folder, Walk},
};

/// The objects in one page of a listing, and in one request to remove them: the most that S3 takes.
const BATCH: usize = 1000;

impl SnapshotStore {
    /// The objects below a folder, in no particular order. A page is requested when the one before has been taken.
    pub fn objects<'a>(&'a self, folder: &'a str) -> BoxStream<'a, Result<Listed>> {
        match &self.backend {
            Backend::Folder(root) => {
                let pages = stream::try_unfold(Walk::new(folder), move |walk| self.next_page(root, folder, walk));
                pages.map_ok(|page| stream::iter(page.into_iter().map(Ok))).try_flatten().boxed()
            }
            Backend::Bucket { store, prefix } => {
                let found = match self.path(folder) {
                    Ok(below) => store.list(Some(&below)),
                    Err(error) => stream::once(ready(Err(error))).boxed(),
                };
                found.map_ok(|meta| listed(prefix, &meta)).map_err(|e| self.failed("listing", folder, e)).boxed()
            }
        }
    }

    /// The names of the folders in a folder, and the objects beside them.
    ///
    /// # Errors
    /// As [`list`](Self::list).
    pub async fn children(&self, folder: &str) -> Result<(Vec<String>, Vec<Listed>)> {
        match &self.backend {
            Backend::Folder(root) => self.on_disk(root, folder, |root, key| root.children(key)).await,
            Backend::Bucket { store, prefix } => {
                let found = async { store.list_with_delimiter(Some(&self.path(folder)?)).await };
                let found = found.await.map_err(|e| self.failed("listing", folder, e))?;
                let names = found.common_prefixes.iter().filter_map(|path| path.filename()).map(str::to_owned);
                Ok((names.collect(), found.objects.iter().map(|meta| listed(prefix, meta)).collect()))
            }
        }
    }

    async fn next_page(&self, root: &Arc<Folder>, folder: &str, mut walk: Walk) -> Result<Option<(Vec<Listed>, Walk)>> {
        let read = self.on_disk(root, folder, move |root, _| Ok((walk.next_page(root, BATCH)?, walk)));
        Ok(Some(read.await?).filter(|(page, _)| !page.is_empty()))
    }

    /// Removes objects in batches. Fine if some are missing.
    ///
    /// # Errors
    /// As [`remove`](Self::remove). Some may be removed then.
    pub async fn remove_all(&self, keys: &[String]) -> Result<()> {
        for batch in keys.chunks(BATCH) {
            self.remove_batch(batch).await?;
        }
        Ok(())
    }

    async fn remove_batch(&self, keys: &[String]) -> Result<()> {
        let what = match keys {
            [] => return Ok(()),
            [only] => only.clone(),
            [first, others @ ..] => format!("{first} or one of {} more", others.len()),
        };
        match &self.backend {
            Backend::Folder(folder) => {
                let keys = keys.to_vec();
                self.on_disk(folder, &what, move |folder, _| folder.remove_all(&keys)).await
            }
            Backend::Bucket { store, .. } => {
                let paths: Vec<_> = keys.iter().map(|key| self.path(key)).collect();
                let mut outcomes = store.delete_stream(stream::iter(paths).boxed());
                while let Some(outcome) = outcomes.next().await {
                    missing_is_none(outcome.map_err(|e| self.failed("removing", &what, with_path(e, &what))))?;
                }
                Ok(())
            }
        }
    }

    /// Removes the objects below a folder that `is_unused`, and returns how many they were.
    ///
    /// # Errors
    /// As [`remove_all`](Self::remove_all).
    pub async fn remove_where(&self, folder: &str, mut is_unused: impl FnMut(&Listed) -> bool) -> Result<usize> {
        let (mut objects, mut batch, mut removed) = (self.objects(folder), Vec::new(), 0);
        while let Some(object) = objects.try_next().await? {
            if is_unused(&object) {
                batch.push(object.key);
                removed += 1;
            }
            if batch.len() == BATCH {
                self.remove_batch(&std::mem::take(&mut batch)).await?;
            }
        }
        self.remove_batch(&batch).await?;
        Ok(removed)
    }
}

/// The refusal of a batch would name all its keys before the reason.
fn with_path(mut error: StoreError, short: &str) -> StoreError {
    if let StoreError::PermissionDenied { path, .. }
    | StoreError::Unauthenticated { path, .. }
    | StoreError::AlreadyExists { path, .. } = &mut error
    {
        short.clone_into(path);
    }
    error
}

pub(super) fn listed(prefix: &Path, meta: &ObjectMeta) -> Listed {
    let key = match meta.location.prefix_match(prefix) {
        Some(parts) => parts.map(|part| part.as_ref().to_owned()).collect::<Vec<_>>().join("/"),
        None => meta.location.to_string(),
    };
    Listed { key, bytes: meta.size, modified_ms: u64::try_from(meta.last_modified.timestamp_millis()).unwrap_or(0) }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use object_store::memory::InMemory;

    use super::*;

    #[tokio::test]
    async fn several_pages_are_listed_once_while_they_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let bucket = SnapshotStore::bucket(Arc::new(InMemory::new()), "below".into(), "memory".into());
        let keys: Vec<String> = (0..2 * BATCH + 300).map(|n| format!("a/{}/{n}", n % 2)).collect();
        for key in keys.iter().map(String::as_str).chain(["ab/other"]) {
            bucket.write(key, "x".into()).await.unwrap();
            // The store would sync each file.
            let path = dir.path().join(key);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "x").unwrap();
        }
        for store in [bucket, SnapshotStore::folder(dir.path().to_owned(), "folder".into())] {
            let (mut folders, beside) = store.children("a").await.unwrap();
            folders.sort();
            assert_eq!((folders, beside), (vec!["0".to_owned(), "1".to_owned()], Vec::new()));
            assert_eq!(store.children("ab").await.unwrap(), (Vec::new(), store.list("ab").await.unwrap()));
            assert_eq!(store.children("none").await.unwrap(), (Vec::new(), Vec::new()));

            let stays = |key: &str| key.ends_with('7');
            let mut seen = 0;
            let unused = |object: &Listed| {
                seen += 1;
                !stays(&object.key)
            };
            assert_eq!(store.remove_where("a", unused).await.unwrap(), 2070);
            assert_eq!(seen, keys.len());
            let left: BTreeSet<String> = store.list("a").await.unwrap().into_iter().map(|object| object.key).collect();
            assert_eq!(left, keys.iter().filter(|key| stays(key)).cloned().collect());

            store.remove_all(&keys).await.unwrap();
            assert_eq!((store.list("a").await.unwrap().len(), store.list("ab").await.unwrap().len()), (0, 1));
        }
    }
}
