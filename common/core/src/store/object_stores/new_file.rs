//! Writes a file that appears only when it is complete, and never replaces another.
//!
//! A small file is one conditional request. A large one is a multipart upload: S3 completes it conditionally, and in other
//! stores it goes to a temporary name and is copied conditionally, which for a local file is a hard link.
use std::{mem, sync::Arc, time::Duration};

use bytes::Bytes;
use object_store::{
    Attribute, Attributes, Error as Cause, GetOptions, MultipartUpload, ObjectStore, ObjectStoreExt, PutMode,
    PutMultipartOptions, PutOptions, PutPayload, PutPayloadMut, aws::AmazonS3ConfigKey, path::Path,
};
use tokio::task::JoinSet;
use uuid::Uuid;

use super::{
    NetworkConnector, bucket_builder,
    conditional::{CreateOnly, WholeObject},
    open_store, s3, store_error,
};
use crate::{
    runtime::{
        compute::network,
        error::{Error, Result, StoreResponse},
    },
    table::source::{Location, SourceSpec},
};

/// Most parts of an upload in S3 and Google Cloud Storage.
const MAX_PARTS: usize = 10_000;
/// Bytes of the parts that are sent at once, unless a single part is larger.
const IN_FLIGHT: usize = 40 << 20;
/// Longest wait for a copy that the store makes in the background, in seconds.
const COPY_SECONDS: usize = 3600;
/// The pauses before a file is sent again that has met another request for its name, in milliseconds.
const CONFLICT_PAUSES: [u64; 5] = [20, 80, 300, 1000, 3000];
/// The metadata key by which a writer recognises its own object.
const WRITER: &str = "anchowriter";

/// Parts double in size after each thousand, from 10 MiB to the limit of 5 GiB.
fn part_size(index: usize) -> usize {
    (10 << 20) << (index / 1000)
}

/// A file that is being written. Dropping it removes in the background what it has stored.
#[derive(Debug)]
pub struct NewFile {
    store: Arc<dyn ObjectStore>,
    path: Path,
    location: Location,
    id: String,
    buffer: PutPayloadMut,
    size: u64,
    parts: usize,
    pending: Pending,
}

/// What has to be removed unless the file is completed.
#[derive(Debug, Default)]
struct Pending {
    upload: Option<Box<dyn MultipartUpload>>,
    requests: JoinSet<object_store::Result<()>>,
    temporary: Option<Path>,
}

impl NewFile {
    /// Begins the file that `target` names.
    ///
    /// # Errors
    /// `AlreadyExists`; `Invalid` for a directory or a pattern.
    pub async fn create(target: &SourceSpec) -> Result<Self> {
        let (mut store, is_conditional) = open_for_writing(target, true)?;
        let location = target.from.clone();
        let path = location.path().trim_start_matches('/');
        if path.is_empty() || path.ends_with('/') || path.contains(['*', '?', '[']) {
            return Err(Error::invalid(format!("{location} is not the name of one file")));
        }
        let path = Path::parse(path).map_err(|e| Error::invalid(format!("{location}: {e}")))?;
        match store.head(&path).await {
            Ok(_) => return Err(exists(&location)),
            Err(Cause::NotFound { .. }) => {}
            // A user who may not list gets this for a missing key too. Only the condition then protects a file.
            Err(Cause::PermissionDenied { .. }) if is_conditional => store = open_for_writing(target, false)?.0,
            Err(error) => return Err(unwritable(&location, &error)),
        }
        let id = Uuid::new_v4().simple().to_string();
        let (buffer, pending) = (PutPayloadMut::new(), Pending::default());
        Ok(Self { store, path, location, id, buffer, size: 0, parts: 0, pending })
    }

    /// As [`create`](Self::create), for the file of this name in a directory.
    pub async fn create_in(directory: &SourceSpec, name: &str) -> Result<Self> {
        let mut target = directory.clone();
        let path = match &mut target.from {
            Location::File(path) | Location::S3 { key: path, .. } => path,
            Location::Cloud(cloud) => &mut cloud.url,
            Location::Remote(_) => return Err(Error::invalid(format!("{} is not a directory", directory.from))),
        };
        if !path.is_empty() && !path.ends_with('/') {
            path.push('/');
        }
        path.push_str(name);
        Self::create(&target).await
    }

    /// Appends bytes.
    ///
    /// # Errors
    /// The store did not take an earlier part, or the file is too large.
    pub async fn write(&mut self, mut bytes: Bytes) -> Result<()> {
        self.size += bytes.len() as u64;
        while !bytes.is_empty() {
            if self.parts == MAX_PARTS {
                return Err(Error::invalid(format!("{} would exceed {MAX_PARTS} parts, about 9 TiB", self.location)));
            }
            let room = part_size(self.parts) - self.buffer.content_length();
            let piece = bytes.split_to(room.min(bytes.len()));
            let fills_part = piece.len() == room;
            self.buffer.push(piece);
            if fills_part {
                self.send_part().await.map_err(|e| unwritable(&self.location, &e))?;
            }
        }
        Ok(())
    }

    /// Makes the file appear.
    ///
    /// # Errors
    /// `AlreadyExists` if another writer came first.
    pub async fn finish(mut self) -> Result<()> {
        let mut outcome = self.publish().await;
        // A request whose response was lost is repeated, and then meets its own object.
        if outcome.is_err() && self.is_published().await {
            outcome = Ok(());
        }
        if outcome.is_ok() && self.pending.temporary.is_some() {
            outcome = self.wait_for_copy().await;
        }
        let outcome = outcome.map_err(|error| match error {
            _ if is_conflict(&error) => Error::unavailable(format!(
                "{} was not written, since another request for its name was under way; try again",
                self.location
            )),
            Cause::AlreadyExists { .. } | Cause::Precondition { .. } => exists(&self.location),
            error => unwritable(&self.location, &error),
        });
        self.close().await;
        outcome
    }

    /// Waits until the parts and the temporary file are removed. Called instead of `finish`, it gives the file up.
    pub async fn close(mut self) {
        // In a task, so that it goes on if the caller is cancelled.
        let removal = tokio::spawn(mem::take(&mut self.pending).remove(Arc::clone(&self.store)));
        let _ = removal.await;
    }

    fn attributes(&self) -> Attributes {
        let mut attributes = Attributes::new();
        if !matches!(self.location, Location::File(_)) {
            attributes.insert(Attribute::Metadata(WRITER.into()), self.id.clone().into());
        }
        attributes
    }

    async fn send_part(&mut self) -> object_store::Result<()> {
        self.wait_for_parts((IN_FLIGHT / part_size(self.parts)).saturating_sub(1)).await?;
        let mut upload = match self.pending.upload.take() {
            Some(upload) => upload,
            None => {
                if !matches!(self.location, Location::S3 { .. }) {
                    // The leading dot hides it from loads of the directory.
                    let directory = self.path.as_ref().rsplit_once('/').map_or("", |(directory, _)| directory);
                    self.pending.temporary = Some(Path::parse(format!("{directory}/.{}.part", self.id))?);
                }
                let options = PutMultipartOptions::from(self.attributes());
                let path = self.pending.temporary.as_ref().unwrap_or(&self.path);
                self.store.put_multipart_opts(path, options).await?
            }
        };
        self.pending.requests.spawn(upload.put_part(PutPayload::from(mem::take(&mut self.buffer))));
        self.pending.upload = Some(upload);
        self.parts += 1;
        Ok(())
    }

    /// Until at most so many are being sent.
    async fn wait_for_parts(&mut self, most: usize) -> object_store::Result<()> {
        while self.pending.requests.len() > most {
            if let Some(sent) = self.pending.requests.join_next().await {
                sent??;
            }
        }
        Ok(())
    }

    async fn publish(&mut self) -> object_store::Result<()> {
        if self.parts == 0 {
            let mut options = PutOptions::from(self.attributes());
            if matches!(self.location, Location::S3 { .. }) {
                options.extensions.insert(WholeObject);
            } else {
                options.mode = PutMode::Create;
            }
            let payload = PutPayload::from(mem::take(&mut self.buffer));
            for pause in CONFLICT_PAUSES {
                match self.store.put_opts(&self.path, payload.clone(), options.clone()).await {
                    Err(error) if is_conflict(&error) => {}
                    sent => return sent.map(drop),
                }
                tokio::time::sleep(Duration::from_millis(pause)).await;
            }
            return self.store.put_opts(&self.path, payload, options).await.map(drop);
        }
        if !self.buffer.is_empty() {
            self.send_part().await?;
        }
        self.wait_for_parts(0).await?;
        if let Some(upload) = &mut self.pending.upload {
            upload.complete().await?;
        }
        self.pending.upload = None;
        match &self.pending.temporary {
            Some(temporary) => self.store.copy_if_not_exists(temporary, &self.path).await,
            None => Ok(()),
        }
    }

    // These two take `&mut self` because an upload is not `Sync`.
    async fn is_published(&mut self) -> bool {
        let found = self.store.get_opts(&self.path, GetOptions::new().with_head(true)).await;
        let writer = Attribute::Metadata(WRITER.into());
        found.is_ok_and(|found| found.attributes.get(&writer).is_some_and(|id| **id == *self.id))
    }

    /// Azure may copy in the background, and needs the temporary file until it is done.
    async fn wait_for_copy(&mut self) -> object_store::Result<()> {
        for _ in 0..COPY_SECONDS {
            if self.store.head(&self.path).await?.size == self.size {
                return Ok(());
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        Err(Cause::Generic { store: "copy", source: "the store did not complete the file within an hour".into() })
    }
}

impl Drop for NewFile {
    fn drop(&mut self) {
        let pending = mem::take(&mut self.pending);
        if (pending.upload.is_some() || pending.temporary.is_some())
            && let Some(runtime) = network()
        {
            runtime.spawn(pending.remove(Arc::clone(&self.store)));
        }
    }
}

impl Pending {
    async fn remove(mut self, store: Arc<dyn ObjectStore>) {
        self.requests.shutdown().await;
        if let Some(upload) = &mut self.upload {
            warn_of_leftovers(upload.abort().await);
        }
        if let Some(temporary) = &self.temporary {
            warn_of_leftovers(store.delete(temporary).await);
        }
    }
}

/// Also returns whether its writes are conditional. With `falls_back`, they are so only if the store supports that.
fn open_for_writing(target: &SourceSpec, falls_back: bool) -> Result<(Arc<dyn ObjectStore>, bool)> {
    let Location::S3 { bucket, .. } = &target.from else { return Ok((open_store(target)?, true)) };
    let mut builder = bucket_builder(bucket, &target.s3.clone().unwrap_or_default())?;
    let is_conditional = builder.get_config_value(&AmazonS3ConfigKey::ConditionalPut).as_deref() != Some("disabled");
    if is_conditional {
        builder = builder.with_http_connector(CreateOnly { network: NetworkConnector::new(), falls_back });
    }
    Ok((s3::build(bucket, builder)?, is_conditional))
}

/// Unlike other stores' 409, this one does not say that the object exists. A multipart upload has to begin anew after it.
fn is_conflict(error: &Cause) -> bool {
    StoreResponse::of(error)
        .is_some_and(|response| matches!(response.code(), Some("ConditionalRequestConflict" | "OperationAborted")))
}

fn warn_of_leftovers(removal: object_store::Result<()>) {
    match removal {
        Ok(()) | Err(Cause::NotFound { .. }) => {}
        Err(error) => tracing::warn!(%error, "the parts of an upload could not be removed"),
    }
}

fn exists(location: &Location) -> Error {
    Error::already_exists(format!("{location} exists already; remove it, or name another file"))
}

fn unwritable(location: &Location, error: &Cause) -> Error {
    store_error(&format!("{location} cannot be written"), error)
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::runtime::error::ErrorKind;

    async fn begin(dir: &std::path::Path, byte: u8, size: usize) -> NewFile {
        let target = SourceSpec::of(&format!("file://{}/a.csv", dir.display()), []).unwrap();
        let mut file = NewFile::create(&target).await.unwrap();
        file.write(vec![byte; size].into()).await.unwrap();
        file
    }

    fn entries(dir: &std::path::Path) -> usize {
        fs::read_dir(dir).unwrap().count()
    }

    #[test]
    fn the_parts_hold_the_largest_object() {
        assert_eq!((part_size(0), part_size(MAX_PARTS - 1)), (10 << 20, 5 << 30));
        assert!((0..MAX_PARTS).map(part_size).sum::<usize>() > 5 << 40);
    }

    #[tokio::test]
    async fn of_two_writers_the_first_to_finish_wins() {
        for size in [0, 3, part_size(0), part_size(0) + 1] {
            let dir = tempfile::tempdir().unwrap();
            let (late, early) = (begin(dir.path(), 1, size).await, begin(dir.path(), 2, size).await);
            early.finish().await.unwrap();
            assert_eq!(late.finish().await.unwrap_err().kind, ErrorKind::AlreadyExists);
            assert!(fs::read(dir.path().join("a.csv")).unwrap() == vec![2; size], "{size}");
            assert_eq!(entries(dir.path()), 1);
        }
    }

    #[tokio::test]
    async fn a_file_that_is_given_up_or_dropped_leaves_nothing() {
        let dir = tempfile::tempdir().unwrap();
        begin(dir.path(), 1, part_size(0)).await.close().await;
        assert_eq!(entries(dir.path()), 0);
        let file = begin(dir.path(), 1, part_size(0)).await;
        assert_eq!(entries(dir.path()), 1);
        drop(file);
        let removed = async {
            while entries(dir.path()) > 0 {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(10), removed).await.unwrap();
    }
}
