//! Where the bytes of data files come from.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use ancho_macros::async_trait;
use bytes::Bytes;

use crate::format::local_file::LocalFile;
use crate::manifest::partition::ManifestFile;
use crate::manifest::run::ManifestRun;
use crate::partition::pin::PinnedVersion;
use crate::partition::read::{length, read_file};

/// Gives the bytes of the data files of a manifest. What it gives is verified by whoever asks.
#[async_trait]
pub trait FileSource: Debug + Send + Sync {
    /// The bytes of a file from `range.start` up to `range.end`, which is at most its length.
    ///
    /// # Errors
    /// [`io::ErrorKind::NotFound`] when there is no such file, which is not asked for again; any other error may pass.
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes>;

    /// The same of the run of an index. A source has none unless it says so.
    ///
    /// # Errors
    /// Any; the run is made anew then.
    async fn read_run(&self, _run: &ManifestRun, _range: Range<u64>) -> io::Result<Bytes> {
        Err(io::ErrorKind::NotFound.into())
    }

    /// Whether the source has the file only in a store by now, and so not in its directory.
    fn is_cold(&self, _file: &ManifestFile) -> bool {
        false
    }

    /// Where a copy may leave large files instead of fetching them.
    fn remote(&self) -> Option<&super::RemoteSource> {
        None
    }
}

/// The files of the partition itself, as long as the pin lives.
#[async_trait]
impl FileSource for PinnedVersion {
    async fn read(&self, file: &ManifestFile, range: Range<u64>) -> io::Result<Bytes> {
        let known = self.files().iter().find(|known| known.file.id == file.id);
        let Some(known) = known.map(|known| Arc::clone(&known.file)) else {
            let message = format!("data file '{}' is not part of version {}", file.name(), self.version());
            return Err(io::Error::new(io::ErrorKind::NotFound, message));
        };
        read_file(self.partition(), known, range).await
    }

    async fn read_run(&self, run: &ManifestRun, range: Range<u64>) -> io::Result<Bytes> {
        read_range(self.inner().dir.join(run.name()), range).await
    }

    fn is_cold(&self, file: &ManifestFile) -> bool {
        self.files().iter().any(|known| known.file.id == file.id && !known.file.is_local())
    }
}

pub(super) async fn read_range(path: PathBuf, range: Range<u64>) -> io::Result<Bytes> {
    let read = move || -> io::Result<Bytes> {
        let mut bytes = vec![0; length(&range)?];
        LocalFile::open(&path)?.read_exact_at(&mut bytes, range.start)?;
        Ok(Bytes::from(bytes))
    };
    tokio::task::spawn_blocking(read).await.map_err(io::Error::other)?
}
