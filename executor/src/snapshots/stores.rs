//! The object stores that this executor has opened, and its reads of their data files.
use std::{collections::HashMap, fmt, io, ops::Range, sync::Arc, time::Duration};

use ancho_core::{
    error::{Error, ErrorKind, Result},
    snapshot::{SnapshotLocation, SnapshotStore, names},
};
use ancho_macros::async_trait;
use bytes::Bytes;
use cayenne::{FileStore, ReadPriority, StoreFolder};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use crate::{fetch::Throttle, metric};

/// How long a read of a remote file may take, with its retries. Commits and assignments can wait for one.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The same for its metadata. A move takes the files from their owner after that.
const METADATA_TIMEOUT: Duration = Duration::from_secs(5);

/// See the module.
#[derive(Debug)]
pub(super) struct Stores {
    /// By what was said of them.
    open: Mutex<HashMap<String, SnapshotStore>>,
    pub(super) throttle: Arc<Throttle>,
    /// Connections belong to the runtime that made them, and must not wait behind queries.
    runtime: Handle,
}

impl Stores {
    pub(super) fn new(throttle: Arc<Throttle>) -> Arc<Self> {
        Arc::new(Self { open: Mutex::default(), throttle, runtime: Handle::current() })
    }

    /// The store that a JSON text names.
    pub(super) fn get(&self, location: &str) -> Result<SnapshotStore> {
        if let Some(store) = self.open.lock().get(location) {
            return Ok(store.clone());
        }
        let parsed: SnapshotLocation = serde_json::from_str(location)
            .map_err(|e| Error::unsupported(format!("a location of snapshots cannot be read by this release: {e}")))?;
        let store = parsed.open()?;
        self.open.lock().insert(location.to_owned(), store.clone());
        Ok(store)
    }

    async fn request(
        &self,
        at: &StoreFolder,
        key: String,
        range: Option<Range<u64>>,
        limit: Duration,
    ) -> io::Result<Bytes> {
        let store = self.get(&at.location).map_err(|error| io::Error::other(error.message))?;
        let request = async move {
            let read = async {
                let read = match range {
                    Some(range) => read_range(&store, &key, range).await,
                    None => store.read(&key).await.map_err(as_io),
                };
                if read.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
                    store.check_mounted().await.map_err(as_io)?;
                }
                read
            };
            let late =
                |_| io::Error::new(io::ErrorKind::TimedOut, format!("{} did not answer in {limit:?}", store.place()));
            tokio::time::timeout(limit, read).await.map_err(late)?
        };
        AbortOnDropHandle::new(self.runtime.spawn(request)).await?
    }
}

#[async_trait]
impl FileStore for Stores {
    async fn read(&self, at: &StoreFolder, file: Uuid, range: Range<u64>, priority: ReadPriority) -> io::Result<Bytes> {
        if priority == ReadPriority::Background {
            self.throttle.take(range.end - range.start).await;
        }
        let bytes = self.request(at, names::file(&at.folder, file), Some(range), READ_TIMEOUT).await?;
        metrics::counter!(metric::RESTORED_BYTES).increment(bytes.len() as u64);
        Ok(bytes)
    }

    async fn read_metadata(&self, at: &StoreFolder, file: Uuid, bytes: Option<u64>) -> io::Result<Bytes> {
        self.request(at, names::file_metadata(&at.folder, file), bytes.map(|bytes| 0..bytes), METADATA_TIMEOUT).await
    }
}

/// Tells a missing or truncated object from a store that fails.
pub(super) async fn read_range(store: &SnapshotStore, key: &str, range: Range<u64>) -> io::Result<Bytes> {
    let end = range.end;
    match store.read_range(key, range).await {
        Err(error) if error.kind != ErrorKind::NotFound => {
            // Each store has words of its own for a range beyond the end.
            Err(match store.look(key).await {
                Ok(Some(found)) if found.bytes < end => {
                    io::Error::new(io::ErrorKind::UnexpectedEof, format!("it has only {} bytes", found.bytes))
                }
                _ => as_io(error),
            })
        }
        read => read.map_err(as_io),
    }
}

/// An error on its way through Cayenne, which shows only its text.
#[derive(Debug)]
struct Wrapped(Error);

impl fmt::Display for Wrapped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl std::error::Error for Wrapped {}

pub(crate) fn as_io(error: Error) -> io::Error {
    let kind = if error.kind == ErrorKind::NotFound { io::ErrorKind::NotFound } else { io::ErrorKind::Other };
    io::Error::new(kind, Wrapped(error))
}

/// The inverse of [`as_io`].
pub(super) fn from_io(error: io::Error) -> Error {
    error.downcast::<Wrapped>().map_or_else(|other| Error::unavailable(other.to_string()), |wrapped| wrapped.0)
}
