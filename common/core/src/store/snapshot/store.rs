//! The objects of a location. On S3 by the store's own conditional writes; in a folder see `folder`.
mod bulk;
#[cfg(test)]
mod mock_tests;
mod packed;

use std::{fs::File, future::Future, ops::Range, os::unix::fs::FileExt, path::PathBuf, sync::Arc};

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use object_store::{
    Error as StoreError, GetOptions, GetRange, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode, PutPayload,
    UpdateVersion, path::Path,
};
use rustix::io::Errno;
use sha2::{Digest, Sha256};

use super::{folder::Folder, pack, set::StoredObject};
use crate::{
    runtime::error::{Error, ErrorKind, Result, StoreResponse, store_kind},
    store::object_stores::head,
};

/// Files are uploaded in parts of so many bytes.
const PART_BYTES: u64 = 8 << 20;
/// Parts of one file that are on their way at a time.
const PARTS_IN_FLIGHT: usize = 3;

/// The version of an object as its store tells it; only good for a conditional write.
#[derive(Debug, Clone, PartialEq)]
pub struct ObjectVersion(pub(super) UpdateVersion);

/// What a conditional write did.
#[derive(Debug, Clone, PartialEq)]
pub enum Conditional {
    /// It was made.
    Written,
    /// The condition did not hold.
    Refused,
}

/// What a look at an object found that was read before.
#[derive(Debug, Clone, PartialEq)]
pub enum Look {
    /// There is none.
    Missing,
    /// It is as it was.
    Same,
    /// It is another one.
    Other(Bytes, ObjectVersion),
}

/// An object that is there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Listed {
    /// Below the location.
    pub key: String,
    /// Its length.
    pub bytes: u64,
    /// When it was written by the store's clock, milliseconds since 1970.
    pub modified_ms: u64,
}

/// See the module. Cheap to clone.
#[derive(Debug, Clone)]
pub struct SnapshotStore {
    backend: Backend,
    place: Arc<str>,
}

#[derive(Debug, Clone)]
enum Backend {
    Folder(Arc<Folder>),
    Bucket { store: Arc<dyn ObjectStore>, prefix: Path },
}

impl SnapshotStore {
    pub(super) fn folder(path: PathBuf, place: String) -> Self {
        Self { backend: Backend::Folder(Arc::new(Folder::new(path))), place: place.into() }
    }

    /// Of a bucket, or anything like one; `place` names it in errors.
    #[must_use]
    pub fn bucket(store: Arc<dyn ObjectStore>, prefix: Path, place: String) -> Self {
        Self { backend: Backend::Bucket { store, prefix }, place: place.into() }
    }

    /// The location as people know it.
    #[must_use]
    pub fn place(&self) -> &str {
        &self.place
    }

    /// A whole object.
    ///
    /// # Errors
    /// `NotFound`; `Unavailable` where the store does not answer.
    pub async fn read(&self, key: &str) -> Result<Bytes> {
        if let Some((pack, part)) = pack::locate(key) {
            return Box::pin(self.read_packed(pack, part)).await;
        }
        match &self.backend {
            Backend::Folder(folder) => self.on_disk(folder, key, |folder, key| folder.read(key)).await,
            Backend::Bucket { store, .. } => {
                let found = async { store.get(&self.path(key)?).await?.bytes().await };
                found.await.map_err(|e| self.failed("reading", key, e))
            }
        }
    }

    /// A whole object that is known.
    ///
    /// # Errors
    /// `Corrupt` where it is gone or is another one; `Unavailable` where the store does not answer.
    pub async fn read_checked(&self, object: &StoredObject) -> Result<Bytes> {
        let gone = || Error::corrupt(format!("{}: {} is gone", self.place, object.key));
        let bytes = missing_is_none(self.read(&object.key).await)?.ok_or_else(gone)?;
        object.check(&bytes).map_err(|e| e.context(&self.place))?;
        Ok(bytes)
    }

    /// Whether an object of any size is there and is what it must be. Reads all of it.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer.
    pub async fn has(&self, object: &StoredObject) -> Result<bool> {
        if self.look(&object.key).await?.is_none_or(|found| found.bytes != object.bytes) {
            return Ok(false);
        }
        let mut hasher = Sha256::new();
        for number in 0..object.bytes.div_ceil(PART_BYTES) {
            let part = self
                .read_range(&object.key, number * PART_BYTES..((number + 1) * PART_BYTES).min(object.bytes))
                .await?;
            hasher = tokio::task::spawn_blocking(move || hasher.chain_update(part))
                .await
                .map_err(|e| Error::internal(e.to_string()))?;
        }
        Ok(hex::encode(hasher.finalize()) == object.sha256)
    }

    /// A part of an object.
    ///
    /// # Errors
    /// As [`read`](Self::read).
    pub async fn read_range(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        let (key, range) = match pack::locate(key) {
            Some((pack, part)) => (pack, part.start + range.start..part.end.min(part.start + range.end)),
            None => (key, range),
        };
        match &self.backend {
            Backend::Folder(folder) => {
                self.on_disk(folder, key, move |folder, key| folder.read_range(key, range)).await
            }
            Backend::Bucket { store, .. } => {
                let found = async { store.get_range(&self.path(key)?, range).await };
                found.await.map_err(|e| self.failed("reading", key, e))
            }
        }
    }

    /// Writes an object that nobody else writes.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer; the object may be there.
    pub async fn write(&self, key: &str, bytes: Bytes) -> Result<()> {
        match &self.backend {
            Backend::Folder(folder) => self.on_disk(folder, key, move |folder, key| folder.write(key, &bytes)).await,
            Backend::Bucket { store, .. } => {
                let written = async { store.put(&self.path(key)?, PutPayload::from_bytes(bytes)).await };
                written.await.map(|_| ()).map_err(|e| self.failed("writing", key, e))
            }
        }
    }

    /// Writes a file of a disk as an object that nobody else writes. Its bytes are checked on the way.
    ///
    /// # Errors
    /// As [`write`](Self::write); `Corrupt` where the file is not what `object` says: then nothing was written.
    pub async fn write_file(&self, object: &StoredObject, path: PathBuf) -> Result<()> {
        let local = |e: std::io::Error| match Errno::from_io_error(&e) {
            Some(Errno::MFILE | Errno::NFILE) => {
                Error::unavailable(format!("reading {}: {e}; try again, or raise `ulimit -n`", path.display()))
            }
            _ => Error::internal(format!("reading {}: {e}", path.display())),
        };
        let file = Arc::new(File::open(&path).map_err(local)?);
        let length = file.metadata().map_err(local)?.len();
        if length != object.bytes {
            return Err(Error::corrupt(format!("{} has {length} bytes instead of {}", path.display(), object.bytes)));
        }
        let digest = match &self.backend {
            Backend::Folder(folder) => {
                let (path, sha256) = (path.clone(), object.sha256.clone());
                self.on_disk(folder, &object.key, move |folder, key| folder.copy_in(key, &path, &sha256)).await?
            }
            Backend::Bucket { store, .. } => {
                let uploaded = self.upload(store, object, file);
                uploaded.await.map_err(|e| self.failed("writing", &object.key, e))?
            }
        };
        if digest != object.sha256 {
            return Err(Error::corrupt(format!(
                "the SHA-256 of {} is {digest} instead of {}: the file is damaged",
                path.display(),
                object.sha256
            )));
        }
        Ok(())
    }

    /// Uploads a file in parts, and answers the digest of what was sent.
    async fn upload(
        &self,
        store: &Arc<dyn ObjectStore>,
        object: &StoredObject,
        file: Arc<File>,
    ) -> object_store::Result<String> {
        let target = self.path(&object.key)?;
        if object.bytes <= PART_BYTES {
            let (bytes, hasher) = read_part(file, 0..object.bytes, Sha256::new()).await?;
            let digest = hex::encode(hasher.finalize());
            if digest == object.sha256 {
                store.put(&target, PutPayload::from_bytes(bytes)).await?;
            }
            return Ok(digest);
        }
        let mut upload = store.put_multipart(&target).await?;
        let sent = send_parts(&mut *upload, file, object.bytes).await;
        match sent {
            Ok(hasher) if hex::encode(hasher.clone().finalize()) == object.sha256 => {
                upload.complete().await?;
                Ok(hex::encode(hasher.finalize()))
            }
            other => {
                // Parts of an upload that does not end are the store's to clean up; this is sooner.
                let _ = upload.abort().await;
                other.map(|hasher| hex::encode(hasher.finalize()))
            }
        }
    }

    /// What is there below a folder.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer.
    pub async fn list(&self, folder: &str) -> Result<Vec<Listed>> {
        self.objects(folder).try_collect().await
    }

    /// An object's length and time, if it is there.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer.
    pub async fn look(&self, key: &str) -> Result<Option<Listed>> {
        let Some((pack, part)) = pack::locate(key) else { return self.look_at_object(key).await };
        let found = self.look_at_object(pack).await?;
        let bytes = |pack: &Listed| pack.bytes.min(part.end).saturating_sub(part.start);
        Ok(found.map(|pack| Listed { key: key.to_owned(), bytes: bytes(&pack), modified_ms: pack.modified_ms }))
    }

    async fn look_at_object(&self, key: &str) -> Result<Option<Listed>> {
        let found = match &self.backend {
            Backend::Folder(folder) => self.on_disk(folder, key, |folder, key| folder.look(key)).await,
            Backend::Bucket { store, prefix } => {
                let meta = async {
                    match head(store.as_ref(), &self.path(key)?).await {
                        // Only an answer with a body says why.
                        Err(StoreError::PermissionDenied { .. }) => Ok(store.get(&self.path(key)?).await?.meta),
                        meta => meta,
                    }
                };
                meta.await.map(|meta| bulk::listed(prefix, &meta)).map_err(|e| self.failed("looking at", key, e))
            }
        };
        missing_is_none(found)
    }

    /// For a location that is known to hold objects. A directory lacks them all while its volume is not mounted, which says as
    /// little about one of them as a missing bucket does.
    ///
    /// # Errors
    /// `Unavailable` if it is a directory that is missing or empty.
    pub async fn check_mounted(&self) -> Result<()> {
        let Backend::Folder(folder) = &self.backend else { return Ok(()) };
        if self.on_disk(folder, ".", |folder, _| folder.is_empty()).await? {
            return Err(Error::unavailable(format!("{} is missing or empty; is its volume mounted?", self.place)));
        }
        Ok(())
    }

    /// The store's clock, milliseconds since 1970, read off an object that is written into a folder for that.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer.
    pub async fn now_ms(&self, folder: &str) -> Result<u64> {
        let clock = format!("{folder}/clock");
        self.write(&clock, "\n".into()).await?;
        let now = self.look(&clock).await?.map_or(0, |object| object.modified_ms);
        self.remove(&clock).await.map(|()| now)
    }

    /// Removes an object. Fine if there is none.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer or does not allow it.
    pub async fn remove(&self, key: &str) -> Result<()> {
        self.remove_all(&[key.to_owned()]).await
    }

    /// An object with its version, if it is there.
    ///
    /// # Errors
    /// `Unavailable` where the store does not answer; `Unsupported` where it tells no version: without one, nothing may be
    /// written on top of the object.
    pub async fn read_versioned(&self, key: &str) -> Result<Option<(Bytes, ObjectVersion)>> {
        Ok(match self.read_if_changed(key, None).await? {
            Look::Other(bytes, version) => Some((bytes, version)),
            Look::Missing | Look::Same => None,
        })
    }

    /// As [`read_versioned`](Self::read_versioned), without its bytes if it still has the version that is known.
    ///
    /// # Errors
    /// As [`read_versioned`](Self::read_versioned).
    pub async fn read_if_changed(&self, key: &str, known: Option<&ObjectVersion>) -> Result<Look> {
        self.read_start_if_changed(key, known, None).await
    }

    /// As [`read_if_changed`](Self::read_if_changed), but a bucket sends at most `limit` bytes. So an answer of any other length is
    /// the whole object.
    ///
    /// # Errors
    /// As [`read_versioned`](Self::read_versioned).
    pub async fn read_start_if_changed(
        &self,
        key: &str,
        known: Option<&ObjectVersion>,
        limit: Option<usize>,
    ) -> Result<Look> {
        let found = match &self.backend {
            Backend::Folder(folder) => self.on_disk(folder, key, |folder, key| folder.read_versioned(key)).await,
            Backend::Bucket { store, .. } => {
                let tag = known.and_then(|known| known.0.e_tag.clone());
                let range = limit.map(|limit| GetRange::Bounded(0..limit as u64));
                let options = GetOptions { if_none_match: tag.clone(), range, ..GetOptions::default() };
                let read = async {
                    let got = store.get_opts(&self.path(key)?, options).await?;
                    let version = UpdateVersion { e_tag: got.meta.e_tag.clone(), version: got.meta.version.clone() };
                    // A store that knows no such condition sends the object in any case.
                    if tag.is_some() && version.e_tag == tag {
                        return Ok(None);
                    }
                    Ok::<_, StoreError>(Some((got.bytes().await?, ObjectVersion(version))))
                };
                match read.await {
                    Ok(Some(found)) => Ok(found),
                    Ok(None) => return Ok(Look::Same),
                    Err(StoreError::NotModified { .. }) if tag.is_some() => return Ok(Look::Same),
                    Err(error) => Err(self.failed("reading", key, error)),
                }
            }
        };
        match missing_is_none(found)? {
            None => Ok(Look::Missing),
            Some((_, ObjectVersion(UpdateVersion { e_tag: None, version: None }))) => Err(Error::unsupported(format!(
                "{}: the store tells no version of {key}, so it cannot be changed safely; use another store",
                self.place
            ))),
            Some((_, version)) if known == Some(&version) => Ok(Look::Same),
            Some((bytes, version)) => Ok(Look::Other(bytes, version)),
        }
    }

    /// Writes an object if none is there, or if the one that is there has the version.
    ///
    /// # Errors
    /// Nobody knows whether it was written.
    pub async fn write_if(&self, key: &str, bytes: Bytes, there: Option<&ObjectVersion>) -> Result<Conditional> {
        match &self.backend {
            Backend::Folder(folder) => {
                let there = there.cloned();
                self.on_disk(folder, key, move |folder, key| folder.write_if(key, &bytes, there.as_ref())).await
            }
            Backend::Bucket { store, .. } => {
                let mode = there.map_or(PutMode::Create, |version| PutMode::Update(version.0.clone()));
                let written =
                    async { store.put_opts(&self.path(key)?, PutPayload::from_bytes(bytes), mode.into()).await };
                match written.await {
                    Ok(_) => Ok(Conditional::Written),
                    // The library takes any 404 of S3 for a condition that does not hold.
                    Err(error) if StoreResponse::of(&error).is_some_and(|r| r.status == 404 && !r.is_missing_key()) => {
                        Err(self.failed("writing", key, error))
                    }
                    // Stores say it with 409, 412 or 304.
                    Err(
                        StoreError::AlreadyExists { .. }
                        | StoreError::Precondition { .. }
                        | StoreError::NotModified { .. },
                    ) => Ok(Conditional::Refused),
                    Err(error) => Err(self.failed("writing", key, error)),
                }
            }
        }
    }

    fn path(&self, key: &str) -> object_store::Result<Path> {
        let Backend::Bucket { prefix, .. } = &self.backend else { return Ok(Path::default()) };
        let whole = if prefix.as_ref().is_empty() { key.to_owned() } else { format!("{prefix}/{key}") };
        Path::parse(whole).map_err(StoreError::from)
    }

    fn failed(&self, doing: &str, key: &str, error: StoreError) -> Error {
        let what = format!("{}: {doing} {key}", self.place);
        let response = StoreResponse::of(&error);
        let code = response.as_ref().and_then(StoreResponse::code);
        let denied = matches!(error, StoreError::PermissionDenied { .. } | StoreError::Unauthenticated { .. });
        match store_kind(&error) {
            ErrorKind::NotFound => Error::not_found(format!("{what}: there is no such object")),
            ErrorKind::Unsupported => Error::unsupported(format!("{what}: {error}")),
            _ if code == Some("RequestTimeTooSkewed") => Error::unavailable(format!(
                "{what}: this machine's clock is too far off the store's; set it, and try again"
            )),
            ErrorKind::Invalid if response.as_ref().is_some_and(StoreResponse::is_missing_bucket) => {
                Error::invalid(format!("{what}: the bucket does not exist"))
            }
            ErrorKind::Invalid if denied => {
                Error::invalid(format!("{what} is not allowed with these credentials: {error}"))
            }
            ErrorKind::Invalid if response.as_ref().is_some_and(StoreResponse::is_wrong_region) => {
                Error::invalid(format!("{what}: the bucket is in another region; set `s3_region`"))
            }
            // Other refusals too, such as an expired token: a change of a head goes on only after this kind.
            _ => Error::unavailable(format!("{what}: {error}")),
        }
    }

    /// Works on a folder on a thread that may block.
    async fn on_disk<T: Send + 'static>(
        &self,
        folder: &Arc<Folder>,
        key: &str,
        work: impl FnOnce(&Folder, &str) -> std::io::Result<T> + Send + 'static,
    ) -> Result<T> {
        let (folder, key) = (Arc::clone(folder), key.to_owned());
        let what = format!("{}: {key}", self.place);
        let done = tokio::task::spawn_blocking(move || work(&folder, &key)).await;
        match done.map_err(|e| Error::internal(format!("{what}: {e}")))? {
            Ok(value) => Ok(value),
            Err(e) if e.kind() == std::io::ErrorKind::NotFound => {
                Err(Error::not_found(format!("{what}: there is no such object")))
            }
            Err(e) => Err(Error::unavailable(format!("{what}: {e}"))),
        }
    }
}

fn missing_is_none<T>(found: Result<T>) -> Result<Option<T>> {
    match found {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.kind == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Reads a part of a file and hashes it, on a thread that may block.
async fn read_part(file: Arc<File>, range: Range<u64>, mut hasher: Sha256) -> object_store::Result<(Bytes, Sha256)> {
    let failed = |source: Box<dyn std::error::Error + Send + Sync>| StoreError::Generic { store: "disk", source };
    let read = tokio::task::spawn_blocking(move || {
        let mut bytes = vec![0; usize::try_from(range.end - range.start).unwrap_or(usize::MAX)];
        file.read_exact_at(&mut bytes, range.start)?;
        hasher.update(&bytes);
        Ok::<_, std::io::Error>((Bytes::from(bytes), hasher))
    });
    read.await.map_err(|e| failed(e.into()))?.map_err(|e| failed(e.into()))
}

async fn send_parts(upload: &mut dyn MultipartUpload, file: Arc<File>, length: u64) -> object_store::Result<Sha256> {
    let mut hasher = Sha256::new();
    let mut parts = stream::FuturesUnordered::new();
    for number in 0..length.div_ceil(PART_BYTES) {
        let range = number * PART_BYTES..((number + 1) * PART_BYTES).min(length);
        let (bytes, hashed) = read_part(Arc::clone(&file), range, hasher).await?;
        hasher = hashed;
        parts.push(upload.put_part(PutPayload::from_bytes(bytes)));
        while parts.len() >= PARTS_IN_FLIGHT {
            parts.next().await.transpose()?;
        }
    }
    while parts.next().await.transpose()?.is_some() {}
    Ok(hasher)
}

/// What changes of a head need of a store, so that they can be tried on one with faults.
pub trait HeadStore: Send + Sync {
    /// See [`SnapshotStore::read_versioned`].
    fn read(&self, key: &str) -> impl Future<Output = Result<Option<(Bytes, ObjectVersion)>>> + Send;

    /// See [`SnapshotStore::write_if`].
    fn write(
        &self,
        key: &str,
        bytes: Bytes,
        there: Option<&ObjectVersion>,
    ) -> impl Future<Output = Result<Conditional>> + Send;

    /// See [`SnapshotStore::remove`].
    fn remove(&self, key: &str) -> impl Future<Output = Result<()>> + Send;
}

impl HeadStore for SnapshotStore {
    async fn read(&self, key: &str) -> Result<Option<(Bytes, ObjectVersion)>> {
        self.read_versioned(key).await
    }

    async fn write(&self, key: &str, bytes: Bytes, there: Option<&ObjectVersion>) -> Result<Conditional> {
        self.write_if(key, bytes, there).await
    }

    async fn remove(&self, key: &str) -> Result<()> {
        SnapshotStore::remove(self, key).await
    }
}
