//! Other copies of the data files that a restore finds missing or corrupt. A file has the same ID and bytes everywhere, so a
//! replica or a snapshot of any age will do.
use std::{collections::HashMap, io, ops::Range, sync::Arc};

use bytes::Bytes;
use cayenne::{FileSource, ManifestFile};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::source::is_missing;

/// Asks where a partition's files may be now.
pub(crate) type FindSpares = Box<dyn Fn() -> BoxFuture<'static, Vec<Spare>> + Send + Sync>;

/// A place that may have a file.
#[derive(Debug)]
pub(crate) struct Spare {
    pub(crate) files: Arc<dyn FileSource>,
    /// A store that fails is waited for. A replica is not: it may be waiting for a restore itself.
    pub(crate) is_store: bool,
}

/// The places that a restore tries after the folder of its manifest.
#[derive(Debug)]
pub(super) struct Spares {
    places: Vec<Spare>,
    /// By file name, how many places are skipped because a download had the wrong hash. The manifest's folder is the first.
    skipped: Mutex<HashMap<String, usize>>,
}

impl Spares {
    pub(super) fn new(places: Vec<Spare>) -> Self {
        Self { places, skipped: Mutex::default() }
    }

    /// Reads from the first place that has the bytes. `own` reads them from the manifest's folder.
    pub(super) async fn read(
        &self,
        file: &ManifestFile,
        range: Range<u64>,
        own: impl Future<Output = io::Result<Bytes>>,
    ) -> io::Result<Bytes> {
        let skipped = self.skipped.lock().get(&file.name()).copied().unwrap_or(0);
        if skipped == 0 {
            match own.await {
                Err(error) if is_missing(&error) => {}
                read => return read,
            }
        }
        let mut failure = io::Error::new(io::ErrorKind::NotFound, "no replica or snapshot has a valid copy");
        for place in &self.places[skipped.saturating_sub(1)..] {
            match place.files.read(file, range.clone()).await {
                Ok(bytes) if bytes.len() as u64 == range.end - range.start => return Ok(bytes),
                Err(error) if place.is_store && !is_missing(&error) => failure = error,
                _ => {}
            }
        }
        Err(failure)
    }

    /// Skips one more place for a file whose download had the wrong hash.
    pub(super) fn reject(&self, file: &str) {
        let mut all = self.skipped.lock();
        let skipped = all.entry(file.to_owned()).or_default();
        *skipped = (*skipped + 1).min(self.places.len() + 1);
    }

    /// Grows for as long as another try would read a file from another place.
    pub(super) fn rejections(&self) -> usize {
        self.skipped.lock().values().sum()
    }
}
