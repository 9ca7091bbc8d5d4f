//! Makes local files remote, and keeps remote ones pointed at the folder that will go on having them.
//!
//! The order is: read the object back, record it in the metastore, remove the local file. A crash leaves at most a local
//! copy that the next `open` removes.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::FutureExt;
use uuid::Uuid;

use super::metadata::key_filter;
use super::upload::{read_back, read_error};
use crate::error::Result;
use crate::failpoint::Step;
use crate::file::data_file::DataFile;
use crate::file::remote::{Remote, StoreFolder};
use crate::file::stored_metadata;
use crate::format::encoding::Checksum;
use crate::format::layout;
use crate::metastore::RemoteRecord;
use crate::partition::disk_cache::{ReadPriority, is_large};
use crate::partition::pin::PinnedVersion;
use crate::partition::remote::RemoteReader;
use crate::partition::{Inner, Partition};
use crate::state::VisibleFile;

/// How an eviction ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Eviction {
    /// Nothing of the file is on disk any more.
    Done,
    /// The folder does not have its metadata.
    NotStored,
    /// The folder has its metadata, but its object is missing or corrupt.
    Corrupt,
}

impl Partition {
    /// Frees what a data file takes on disk. A whole one goes only after it was read back from `folder`, whose objects must
    /// stay while the partition has the file. Readers and writers go on.
    ///
    /// # Errors
    /// [`Error::ColdUnavailable`](crate::Error::ColdUnavailable), and those of the disk. The file stays readable.
    pub async fn evict(&self, file: Uuid, folder: &StoreFolder) -> Result<Eviction> {
        self.inner.check_writable()?;
        let pin = self.pin(None)?;
        let found = pin.files().iter().find(|entry| entry.file.id == file && is_large(&entry.file));
        let Some(file) = found.map(|entry| Arc::clone(&entry.file)) else { return Ok(Eviction::Done) };
        if let Some(remote) = file.remote() {
            return self.blocking("evicting blocks", move |_| remote.clear().map(|()| Eviction::Done)).await;
        }
        // Nothing else keeps the object if the file is superseded from now on, or the partition leaves.
        let held = Arc::new((file.id, folder.clone()));
        self.inner.evicting.lock().retain(|other| other.strong_count() > 0);
        self.inner.evicting.lock().push(Arc::downgrade(&held));
        let Some(sums) = self.inner.stored_checksums(&file, folder).await? else { return Ok(Eviction::NotStored) };
        let remote = Arc::new(Remote::new(&self.inner.dir, file.id, folder.clone()));
        let reader = RemoteReader::with_checksums(&self.inner, &file, Arc::clone(&remote), Arc::clone(&sums));
        if !is_intact(&reader).await? {
            return Ok(Eviction::Corrupt);
        }
        // On a full disk it is made later, from the store.
        if let Err(error) = Box::pin(keep_filter(&pin, &file, &remote)).await {
            tracing::debug!(partition = %self.inner.place, %error, "a file is evicted without its key filter");
        }
        let record = RemoteRecord { path: file.name.clone(), folder: folder.clone(), sha256: file.sha256, sums };
        self.blocking("evicting a file", move |inner| {
            // Filling and repairs move files under this lock too.
            let mut metastore = inner.metastore.lock();
            inner.check_writable()?;
            if file.is_local() {
                inner.step(Step::RecordCold)?;
                let recorded = metastore.set_remote(&record);
                // A commit that failed may have taken effect, so the object is needed from now on. The local file stays then.
                file.set_remote(Some(remote));
                recorded?;
                inner.clear_damage(file.id);
                inner.step(Step::RemoveLocalCopy)?;
                layout::remove_file(&file.path)?;
            }
            drop((pin, held));
            Ok(Eviction::Done)
        })
        .await
    }

    /// Reads remote files from `folder` from now on, as far as it has them.
    ///
    /// # Errors
    /// As [`evict`](Self::evict).
    pub async fn redirect_remote_files(&self, folder: &StoreFolder) -> Result<()> {
        let files: Vec<Arc<DataFile>> = self.inner.state.lock().living_files().cloned().collect();
        for file in files {
            let Some(remote) = file.remote().filter(|remote| *remote.folder.lock() != *folder) else { continue };
            let Some(sums) = self.inner.stored_checksums(&file, folder).await? else { continue };
            let record = RemoteRecord { path: file.name.clone(), folder: folder.clone(), sha256: file.sha256, sums };
            let redirect = move |inner: &Arc<Inner>| {
                let mut metastore = inner.metastore.lock();
                inner.check_writable()?;
                if file.remote().is_some_and(|now| Arc::ptr_eq(&now, &remote)) && metastore.knows_file(&file.name)? {
                    metastore.set_remote(&record)?;
                    *remote.folder.lock() = record.folder;
                }
                Ok(())
            };
            self.blocking("recording a remote file", redirect).await?;
        }
        Ok(())
    }

    /// Gives remote files that have none a key filter, by reading their keys once. Without it, each write searches them.
    ///
    /// # Errors
    /// Those of [`scan`](crate::scan) and of the disk.
    pub async fn filter_remote_keys(&self) -> Result<()> {
        let (pin, Some(keyed)) = (self.pin(None)?, self.inner.unique_key()) else { return Ok(()) };
        for file in pin.files().iter().map(|entry| &entry.file) {
            if let Some(remote) = file.remote().filter(|remote| !remote.has_filter.load(Ordering::Relaxed)) {
                Box::pin(keep_filter(&pin, file, &remote)).await?;
                keyed.load_cold_filter(&self.inner, file).await;
            }
        }
        Ok(())
    }

    /// Brings the statistics of a remote file into the metastore, once. Estimates do without them if that fails.
    pub(crate) async fn fetch_statistics(&self, file: &Arc<DataFile>) {
        let Some(remote) = file.remote().filter(|remote| !remote.has_statistics.load(Ordering::Relaxed)) else {
            return;
        };
        let fetch = async {
            let name = file.name.clone();
            let has = move |inner: &Arc<Inner>| Ok(!inner.metastore.lock().all_statistics(&name).is_empty());
            if self.blocking("reading statistics", has).await? {
                return Ok(true);
            }
            let folder = remote.folder.lock().clone();
            let Ok(object) = self.inner.disk_cache(file)?.store.read_metadata(&folder, file.id, None).await else {
                return Ok(false);
            };
            let entries = stored_metadata::decode_statistics(&object, &file.sha256, file.summary.bytes);
            let (name, entries) = (file.name.clone(), entries.unwrap_or_default());
            let record = move |inner: &Arc<Inner>| inner.metastore.lock().set_statistics(&name, &entries);
            self.blocking("recording statistics", record).await.map(|()| true)
        };
        remote.has_statistics.store(fetch.await.unwrap_or(false), Ordering::Relaxed);
    }
}

/// Whether the object has the file's bytes, and its metadata their checksums.
async fn is_intact(reader: &RemoteReader) -> Result<bool> {
    let file = &reader.file;
    let read = move |blocks: Range<u64>| {
        async move { reader.fetch(blocks, ReadPriority::Background).await.map_err(io::Error::other) }.boxed()
    };
    match read_back(file.summary.bytes, Checksum(file.sha256), read).await.map_err(|e| read_error(&file.path, e)) {
        Err(error) if error.is_damage() => Ok(false),
        outcome => outcome,
    }
}

/// Puts the file's key filter into the metastore, unless it is there or the table has no key.
async fn keep_filter(pin: &PinnedVersion, file: &Arc<DataFile>, remote: &Remote) -> Result<()> {
    let (partition, name) = (pin.partition(), file.name.clone());
    let has = move |inner: &Arc<Inner>| Ok(inner.metastore.lock().key_filter(&name).is_some());
    if pin.inner().unique_key().is_some() && !partition.blocking("reading a key filter", has).await? {
        let (filter, name) =
            (key_filter(pin, &VisibleFile::new(file, 0, &pin.view().schema)).await?, file.name.clone());
        partition
            .blocking("recording a key filter", move |inner| inner.metastore.lock().set_key_filter(&name, filter))
            .await?;
    }
    remote.has_filter.store(true, Ordering::Relaxed);
    Ok(())
}
