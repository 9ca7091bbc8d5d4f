//! Moves data files to the cold tier: unchanged and under their IDs, so versions, row IDs and deletes stay as they are.
//!
//! The order is: upload both objects, record them in the metastore, remove the local file. A crash leaves either objects
//! that nobody uses or a local copy that the next `open` removes.
//!
//! * `upload`: one file and its `metadata`, also for journals and snapshots
//! * `unpublished`: files of writes that are still running
//! * `evict`, `fill`: files that a journal has leave the disk and come back, without a cold tier

pub(crate) mod evict;
pub(crate) mod fill;
pub(crate) mod metadata;
pub(crate) mod unpublished;
pub(crate) mod upload;

use std::collections::HashMap;
use std::sync::Arc;

use uuid::Uuid;

use self::metadata::keep_metadata;
use self::upload::{Uploaded, upload_cold};
use crate::error::Result;
use crate::failpoint::Step;
use crate::file::cold::{Cold, ColdObject};
use crate::file::data_file::DataFile;
use crate::format::{layout, local_file};
use crate::partition::cold::{ColdTier, read_checked};
use crate::partition::pin::PinnedVersion;
use crate::partition::{Inner, Partition};

impl Partition {
    /// Moves a data file of any version to the cold tier. Readers and writers go on. Returns whether it did: not
    /// without a tier, nor for a file that is gone, cold already or in the tail.
    ///
    /// # Errors
    /// [`Error::ColdUnavailable`](crate::Error::ColdUnavailable), and those of the disk. The file stays readable.
    pub async fn offload(&self, file: Uuid) -> Result<bool> {
        let pin = self.pin(None)?;
        match (self.inner.cold_tier(), self.inner.known_file(file)) {
            (Some(tier), Some(file)) if !file.in_tail && file.is_local() => {
                match offload(&pin, &tier, &file).await {
                    // Its last version expired meanwhile.
                    Err(_) if self.inner.known_file(file.id).is_none() => Ok(false),
                    done => done.map(|()| true),
                }
            }
            _ => Ok(false),
        }
    }

    /// Downloads the metadata of cold files that has no local copy, as after a move. Until then, each such file may hold
    /// any key within its bounds, and has no optimizer statistics. Returns for how many files it did.
    ///
    /// # Errors
    /// [`Error::ColdUnavailable`](crate::Error::ColdUnavailable), [`Error::ColdFileCorrupt`](crate::Error::ColdFileCorrupt)
    /// and those of the disk.
    pub async fn fetch_cold_metadata(&self) -> Result<u64> {
        self.inner.check_writable()?;
        let pin = self.pin(None)?;
        let cold = pin.files().iter().filter(|entry| entry.file.cold().is_some());
        let mut files: Vec<Arc<DataFile>> = cold.map(|entry| Arc::clone(&entry.file)).collect();
        if files.is_empty() {
            return Ok(0);
        }
        let lacking = move |inner: &Arc<Inner>| {
            files.retain(|file| {
                let found = std::fs::metadata(layout::cold_metadata(&inner.dir, file.id)).ok();
                found.map(|found| found.len()) != file.cold().map(|cold| cold.object.metadata_bytes())
            });
            Ok(files)
        };
        let files = self.blocking("listing cold metadata", lacking).await?;
        for file in &files {
            let Some(cold) = file.cold() else { continue };
            let object = &cold.object;
            let is_intact = |bytes: &[u8]| object.is_metadata(bytes);
            let read = read_checked(&self.inner, &object.metadata_key(), 0..object.metadata_bytes(), is_intact).await;
            let (id, bytes) = (file.id, read.map_err(|failure| failure.into_error(&self.inner, file))?);
            self.blocking("keeping cold metadata", move |inner| keep_metadata(&inner.dir, id, &bytes)).await?;
            if let Some(keyed) = self.inner.unique_key() {
                keyed.load_cold_filter(&self.inner, file).await;
            }
        }
        Ok(files.len() as u64)
    }

    /// Drops the local copies of files that another replica has uploaded.
    pub(crate) async fn adopt_cold(&self, objects: HashMap<Uuid, ColdObject>) -> Result<()> {
        if objects.is_empty() {
            return Ok(());
        }
        let adopt = move |inner: &Arc<Inner>| {
            let files = inner.state.lock().all_files();
            let local = files.into_iter().filter(|file| !file.in_tail && file.cold().is_none());
            let with_object = |file: Arc<DataFile>| Some((Cold::new(objects.get(&file.id)?.clone()), file));
            record(inner, local.filter_map(with_object).collect())
        };
        self.blocking("adopting cold files", adopt).await
    }
}

/// Uploads a local file, whether it is published, staged or not recorded yet, and removes it.
async fn offload(pin: &PinnedVersion, tier: &ColdTier, file: &Arc<DataFile>) -> Result<()> {
    pin.inner().check_writable()?;
    let Uploaded { cold, metadata } = match upload_cold(pin, tier, file).await {
        Ok(uploaded) => uploaded,
        // Another upload came first.
        Err(_) if file.cold().is_some() => return Ok(()),
        Err(error) => return Err(error),
    };
    let file = Arc::clone(file);
    let finish = move |inner: &Arc<Inner>| {
        if file.cold().is_some() || !local_file::exists(&file.path) {
            return Ok(());
        }
        if let Err(error) = keep_metadata(&inner.dir, file.id, &metadata) {
            // A full disk must not prevent freeing it.
            tracing::warn!(partition = %inner.place, %error, "the metadata of a cold file is downloaded later");
        }
        record(inner, vec![(cold, file)])
    };
    pin.partition().blocking("recording a cold file", finish).await
}

/// Makes files cold. One that the metastore does not know yet is recorded as cold when its write is. Blocks.
fn record(inner: &Inner, mut files: Vec<(Cold, Arc<DataFile>)>) -> Result<()> {
    // Writes are recorded under this lock too, so each sees the other.
    let mut metastore = inner.metastore.lock();
    files.retain(|(_, file)| file.cold().is_none());
    if files.is_empty() {
        return Ok(());
    }
    inner.step(Step::RecordCold)?;
    let mut known = Vec::new();
    for (cold, file) in &files {
        if metastore.knows_file(&file.name)? {
            known.push((file.name.as_str(), &cold.object));
        }
    }
    if !known.is_empty()
        && let Err(error) = metastore.set_cold(&known)
    {
        // The commit may have taken effect all the same.
        inner.maybe_cold.lock().extend(files.into_iter().map(|(cold, _)| cold));
        return Err(error);
    }
    let mut local = Vec::new();
    for (cold, file) in files {
        file.set_cold(cold);
        if let Some(remote) = file.remote() {
            file.set_remote(None);
            // The next start removes it otherwise.
            let _ = remote.close();
        }
        local.push(file);
    }
    drop(metastore);
    inner.step(Step::RemoveLocalCopy)?;
    local.iter().try_for_each(|file| layout::remove_file(&file.path))
}
