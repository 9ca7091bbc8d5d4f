//! One version of a file, read by requests of bounded size. A store's timeout covers a whole response, so a single
//! request cannot read a large file.
use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    ops::Range,
    sync::Arc,
};

use bytes::Bytes;
use chrono::{DateTime, Utc};
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};
use object_store::{GetOptions, GetResultPayload, ObjectMeta, ObjectStore};
use tokio_util::task::AbortOnDropHandle;

use super::store_error;
use crate::runtime::error::{Error, ErrorKind, FileFault, Result, store_kind};

/// Most bytes of one request.
const PIECE: u64 = 4 << 20;
/// Requests of a stream that run at once.
const READ_AHEAD: usize = 3;

/// A file as it was listed. Reading fails if it has changed since.
#[derive(Debug, Clone)]
pub struct SourceFile(Arc<Listed>);

#[derive(Debug)]
struct Listed {
    store: Arc<dyn ObjectStore>,
    meta: ObjectMeta,
    name: String,
}

impl SourceFile {
    /// `name` is what messages call the file.
    #[must_use]
    pub fn new(store: Arc<dyn ObjectStore>, meta: ObjectMeta, name: String) -> Self {
        Self(Arc::new(Listed { store, meta, name }))
    }

    /// What messages call it.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// In bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.0.meta.size
    }

    /// As it was listed.
    #[must_use]
    pub fn meta(&self) -> &ObjectMeta {
        &self.0.meta
    }

    /// Exactly these bytes.
    ///
    /// # Errors
    /// `Conflict` if the file was changed or removed; `Invalid` if the range is not inside it.
    pub async fn range(&self, range: Range<u64>) -> Result<Bytes> {
        self.check(&range)?;
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        let first = self.start_of(range.clone()).await?;
        let rest = range.start + first.len() as u64..range.end;
        if rest.is_empty() {
            return Ok(first);
        }
        let mut bytes = Vec::with_capacity((range.end - range.start) as usize);
        bytes.extend_from_slice(&first);
        let mut pieces = self.stream(rest);
        while let Some(piece) = pieces.try_next().await? {
            bytes.extend_from_slice(&piece);
        }
        Ok(bytes.into())
    }

    /// These bytes in pieces of at most 4 MiB, of which two are read ahead. It fails as [`range`](Self::range) does.
    pub fn stream(&self, range: Range<u64>) -> BoxStream<'static, Result<Bytes>> {
        if let Err(error) = self.check(&range) {
            return stream::iter([Err(error)]).boxed();
        }
        let (file, end) = (self.clone(), range.end);
        let read = move |start: u64| {
            let file = file.clone();
            // A task goes on while the consumer is busy with the previous piece.
            let task = tokio::spawn(async move { file.start_of(start..end.min(start + PIECE)).await });
            let task = AbortOnDropHandle::new(task);
            async move { task.await.unwrap_or_else(|e| Err(Error::internal(format!("reading a file: {e}")))) }
        };
        stream::iter(range.step_by(PIECE as usize)).map(read).buffered(READ_AHEAD).boxed()
    }

    fn check(&self, range: &Range<u64>) -> Result<()> {
        if range.start <= range.end && range.end <= self.size() {
            return Ok(());
        }
        Err(Error::invalid(format!(
            "{} is corrupt or truncated: it has {} bytes, and bytes {} to {} are needed",
            self.name(),
            self.size(),
            range.start,
            range.end
        )))
    }

    /// One request: for the first piece of a range that is not empty, or for all of it if the file is local.
    async fn start_of(&self, range: Range<u64>) -> Result<Bytes> {
        let Listed { store, meta, name } = &*self.0;
        let unreadable = |error: object_store::Error| match error {
            object_store::Error::Precondition { .. } => self.changed(),
            error if store_kind(&error) == ErrorKind::NotFound => self.changed(),
            error => store_error(&format!("{name} cannot be read"), &error),
        };
        let piece = range.start..range.end.min(range.start + PIECE);
        let options = GetOptions::new().with_range(Some(piece.clone())).with_if_match(meta.e_tag.clone());
        let response = store.get_opts(&meta.location, options).await.map_err(unreadable)?;
        // Not every server honours the condition.
        if !is_same_version(meta, &response.meta) {
            return Err(self.changed());
        }
        if let GetResultPayload::File(file, _) = response.payload {
            let opened = response.meta;
            let read = tokio::task::spawn_blocking(move || read_local(file, range, &opened)).await;
            let read = read.map_err(|e| Error::internal(format!("reading {name}: {e}")))?;
            let bytes = read.map_err(|e| Error::unavailable(format!("{name} cannot be read: {e}")))?;
            return bytes.ok_or_else(|| self.changed());
        }
        let bytes = response.bytes().await.map_err(unreadable)?;
        if bytes.len() as u64 != piece.end - piece.start {
            return Err(Error::unavailable(format!("{name} cannot be read: the store sent an incomplete response")));
        }
        Ok(bytes)
    }

    fn changed(&self) -> Error {
        Error::conflict(format!("{} was changed or removed while it was read; try again", self.name()))
            .with_file_fault(FileFault::Changed)
    }
}

fn is_same_version(listed: &ObjectMeta, found: &ObjectMeta) -> bool {
    // Listings and headers differ in how they quote a tag.
    fn tag(meta: &ObjectMeta) -> Option<&str> {
        meta.e_tag.as_deref().map(|tag| tag.trim_start_matches("W/").trim_matches('"'))
    }
    listed.size == found.size && tag(listed).zip(tag(found)).is_none_or(|(listed, found)| listed == found)
}

/// `None` if the file was written to since it was opened.
fn read_local(mut file: File, range: Range<u64>, opened: &ObjectMeta) -> io::Result<Option<Bytes>> {
    let length = range.end - range.start;
    let mut bytes = Vec::with_capacity(length as usize);
    file.seek(SeekFrom::Start(range.start))?;
    (&mut file).take(length).read_to_end(&mut bytes)?;
    let now = file.metadata()?;
    let unchanged = now.len() == opened.size && DateTime::<Utc>::from(now.modified()?) == opened.last_modified;
    Ok((unchanged && bytes.len() as u64 == length).then(|| Bytes::from(bytes)))
}

#[cfg(test)]
mod tests {
    use object_store::{ObjectStoreExt, local::LocalFileSystem, memory::InMemory, path::Path};

    use super::*;
    use crate::runtime::error::ErrorKind;

    fn stores(dir: &std::path::Path) -> [Arc<dyn ObjectStore>; 2] {
        [Arc::new(InMemory::new()), Arc::new(LocalFileSystem::new_with_prefix(dir).unwrap())]
    }

    async fn put(store: &Arc<dyn ObjectStore>, bytes: Bytes) -> SourceFile {
        let path = Path::from("a");
        store.put(&path, bytes.into()).await.unwrap();
        SourceFile::new(Arc::clone(store), store.head(&path).await.unwrap(), "a.csv".to_owned())
    }

    #[tokio::test]
    async fn ranges_are_read_whole_and_streams_in_bounded_pieces() {
        let dir = tempfile::tempdir().unwrap();
        let content = Bytes::from(b"0123456".repeat(PIECE as usize / 3));
        let size = content.len() as u64;
        for store in stores(dir.path()) {
            let file = put(&store, content.clone()).await;
            for (range, count) in [(0..0, 0), (size..size, 0), (3..9, 1), (1..PIECE + 1, 1), (5..size, 3)] {
                let expected = content.slice(range.start as usize..range.end as usize);
                assert!(file.range(range.clone()).await.unwrap() == expected, "{range:?}");
                let pieces: Vec<Bytes> = file.stream(range.clone()).try_collect().await.unwrap();
                assert!(pieces.len() == count && pieces.concat() == expected, "{range:?}");
            }
            assert_eq!(file.range(1..size + 1).await.unwrap_err().kind, ErrorKind::Invalid);
            assert_eq!(file.stream(0..u64::MAX).try_next().await.unwrap_err().kind, ErrorKind::Invalid);
        }
    }

    #[tokio::test]
    async fn a_file_that_was_replaced_or_removed_is_not_read() {
        let dir = tempfile::tempdir().unwrap();
        for store in stores(dir.path()) {
            let old = put(&store, Bytes::from_static(b"old")).await;
            let new = put(&store, Bytes::from_static(b"new")).await;
            let replaced = old.stream(0..3).try_next().await.unwrap_err();
            store.delete(&new.meta().location).await.unwrap();
            for error in [replaced, new.range(0..3).await.unwrap_err()] {
                assert_eq!(error.kind, ErrorKind::Conflict);
                assert!(error.message.starts_with("a.csv was changed"), "{error}");
            }
        }
    }
}
