//! A temporary whole copy of a file that is cold, remote or in pieces. Snapshots and journals have their own copies, so that no clean-up
//! depends on another.
use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
};

use ancho_common::error::{Error, Result};
use cayenne::{FileSource, ManifestFile};
use uuid::Uuid;

use super::upload::unreadable;

const RANGE_BYTES: u64 = 8 << 20;

/// Removed when it is dropped.
pub(super) struct Download(pub(super) PathBuf);

impl Download {
    /// It is named like a data file in the partition's `dir`, so that opening the partition removes what a crash leaves.
    pub(super) async fn of(source: &dyn FileSource, dir: &Path, file: &ManifestFile) -> Result<Self> {
        let download = Self(dir.join(ManifestFile { id: Uuid::now_v7(), ..file.clone() }.name()));
        let failed = |e: std::io::Error| Error::unavailable(format!("writing {}: {e}", download.0.display()));
        let mut local = File::create_new(&download.0).map_err(failed)?;
        for number in 0..file.bytes.div_ceil(RANGE_BYTES) {
            let range = number * RANGE_BYTES..((number + 1) * RANGE_BYTES).min(file.bytes);
            let bytes = source.read(file, range).await.map_err(|e| unreadable(file, &e))?;
            let writing = tokio::task::spawn_blocking(move || local.write_all(&bytes).map(|()| local));
            local = writing.await.map_err(|e| Error::internal(e.to_string()))?.map_err(failed)?;
        }
        Ok(download)
    }
}

impl Drop for Download {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}
