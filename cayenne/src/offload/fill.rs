//! Makes remote files local: their missing blocks are fetched, and the sparse file is verified and takes its place.

use std::fs::File;
use std::ops::Range;
use std::sync::Arc;

use futures::{StreamExt, TryStreamExt, stream};
use uuid::Uuid;

use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::data_file::DataFile;
use crate::file::remote::Remote;
use crate::format::hash::BLOCK;
use crate::format::sink::hash_file;
use crate::metastore::Metastore;
use crate::partition::remote::RemoteReader;
use crate::partition::{Inner, Partition};

/// Bytes of one request, and the requests that are under way for one file.
const STRIDE: u64 = 128 * BLOCK as u64;
pub(super) const IN_FLIGHT: usize = 4;
/// Files that are warmed at a time.
const WARMED: usize = 2;

pub(super) fn strides(bytes: u64) -> impl Iterator<Item = Range<u64>> + Send {
    (0..bytes).step_by(STRIDE as usize).map(move |start| start..bytes.min(start + STRIDE))
}

impl Partition {
    /// Makes a remote file of the current version local. Readers and writers go on.
    ///
    /// # Errors
    /// [`Error::ColdUnavailable`], [`Error::FileDamaged`], [`Error::NoRoomForCopy`] and those of the disk. The blocks that
    /// have come stay.
    pub async fn fill(&self, file: Uuid) -> Result<()> {
        let (inner, pin) = (&self.inner, self.pin(None)?);
        inner.check_writable()?;
        let found = pin.files().iter().find(|entry| entry.file.id == file);
        let Some((file, remote)) = found.and_then(|entry| Some((Arc::clone(&entry.file), entry.file.remote()?))) else {
            return Ok(());
        };
        let _one = remote.filling.lock().await;
        if file.remote().is_none() {
            return Ok(());
        }
        let bytes = file.summary.bytes;
        inner.options.disk.check_copy(&inner.dir, &inner.place, bytes.saturating_sub(remote.cached_bytes()))?;
        let reader = RemoteReader::open(inner, &file, Arc::clone(&remote)).await?;
        let filled = stream::iter(strides(bytes)).map(|blocks| reader.fill(blocks)).buffer_unordered(IN_FLIGHT);
        filled.boxed().try_collect::<()>().await?;
        // With the pin, since it goes on if the caller gives up.
        let finish = move |inner: &Arc<Inner>| complete(inner, &reader.file, &reader.remote).map(|()| drop(pin));
        self.blocking("completing a data file", finish).await?;
        self.index_filled(&file).await;
        Ok(())
    }

    /// [Fills](Self::fill) these files in their order, as far as the disk cache has room. `done` is told the bytes of each.
    ///
    /// # Errors
    /// Those of `fill`, but for a lack of room.
    pub async fn warm(&self, files: &[Uuid], done: &(dyn Fn(u64) + Sync)) -> Result<()> {
        let Some(cache) = self.inner.disk_cache.get() else { return Ok(()) };
        let mut fitting = Vec::new();
        for file in files.iter().filter_map(|id| self.inner.known_file(*id)) {
            let missing = file.remote().map(|remote| file.summary.bytes.saturating_sub(remote.cached_bytes()));
            if missing.is_some_and(|bytes| cache.admit(bytes, false)) {
                fitting.push((file.id, file.summary.bytes));
            }
        }
        let fill = |(file, bytes): (Uuid, u64)| async move {
            let filled = self.fill(file).await.map(|()| done(bytes));
            filled.or_else(|error| if error.is_disk_full() { Ok(()) } else { Err(error) })
        };
        stream::iter(fitting).map(fill).buffer_unordered(WARMED).boxed().try_collect().await
    }

    /// Reads the keys of a file that the index has passed over while it was remote.
    async fn index_filled(&self, file: &DataFile) {
        let Some(keyed) = self.inner.unique_key() else { return };
        let guard = keyed.begin_commit().await;
        if keyed.with_index(|indexed| indexed.uncover_unread(file.id)) {
            Box::pin(keyed.try_cover(self, &guard)).await;
        }
    }
}

/// Blocks.
fn complete(inner: &Inner, file: &DataFile, remote: &Arc<Remote>) -> Result<()> {
    let is_current = || file.remote().is_some_and(|now| Arc::ptr_eq(&now, remote));
    let failed = |source| Error::io("complete", &remote.path, source);
    // Open from here on, so that an eviction in between is noticed.
    let handle = match File::open(&remote.path) {
        Err(_) if !is_current() => return Ok(()),
        opened => opened.map_err(failed)?,
    };
    if hash_file(&remote.path).map_err(failed)?.sha256 != file.sha256 {
        remote.clear()?;
        return Err(failed(std::io::Error::other("its blocks do not add up to the file")));
    }
    handle.sync_all().map_err(failed)?;
    inner.step(Step::InstallFiles)?;
    let mut metastore = inner.metastore.lock();
    inner.check_writable()?;
    if !is_current() {
        return Ok(());
    }
    remote.move_to(&handle, &file.path).map_err(failed)?;
    inner.sync_files()?;
    inner.step(Step::Install)?;
    make_local(inner, &mut metastore, file)
}

/// Records that a remote file is whole and durable at its path. Does nothing for another. Blocks.
pub(crate) fn make_local(inner: &Inner, metastore: &mut Metastore, file: &DataFile) -> Result<()> {
    let Some(remote) = file.remote() else { return Ok(()) };
    metastore.set_local(&file.name)?;
    file.set_remote(None);
    inner.clear_damage(file.id);
    remote.close()
}
