//! Makes local files remote, and keeps remote ones pointed at the folder that will go on having them.
//!
//! The order is: read the object back, record it in the metastore, remove the local file. A crash leaves at most a local
//! copy that the next `open` removes.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures::{StreamExt, TryStreamExt, stream};
use uuid::Uuid;

use super::fill::{IN_FLIGHT, strides};
use super::upload::{checksums, key_filter, statistics};
use crate::error::Result;
use crate::failpoint::Step;
use crate::file::cold::decode_entries;
use crate::file::data_file::DataFile;
use crate::file::remote::{Remote, StoreFolder};
use crate::file::stored_metadata;
use crate::file::tail::{LARGEST_TAIL_FILE, damaged};
use crate::format::hash::Sha256;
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
    /// From now on, large files have [`stored_metadata`](Self::stored_metadata). Release 0.2.0 would not purge it.
    #[doc(hidden)]
    pub fn describe_uploads(&self) {
        self.inner.describes_uploads.store(true, Ordering::Relaxed);
    }

    /// What to store beside a data file of any version or staged write, once that is uploaded. `None` if there is
    /// nothing to store.
    ///
    /// # Errors
    /// Those of reading the file.
    #[doc(hidden)]
    pub async fn stored_metadata(&self, file: Uuid) -> Result<Option<Vec<u8>>> {
        let file = self.inner.known_file(file).filter(|_| self.inner.describes_uploads.load(Ordering::Relaxed));
        let Some(file) = file.filter(|file| file.summary.bytes > LARGEST_TAIL_FILE && !file.in_tail) else {
            return Ok(None);
        };
        let pin = self.pin(None)?;
        let sums = checksums(&pin, &file).await?;
        self.fetch_statistics(&file).await;
        let name = file.name.clone();
        let read = move |inner: &Arc<Inner>| Ok(inner.metastore.lock().all_statistics(&name));
        let mut entries = self.blocking("reading statistics", read).await?;
        if entries.is_empty() && file.is_local() {
            let computed = Box::pin(statistics(&pin, &VisibleFile::new(&file, 0, &pin.view().schema))).await?;
            entries = decode_entries(&computed).unwrap_or_default();
        }
        Ok(Some(stored_metadata::encode(&file.sha256, &sums, &entries)))
    }

    /// Frees what a data file takes on disk. A whole one goes only after it was read back from `folder`, whose objects must
    /// stay while the partition has the file. Readers and writers go on.
    ///
    /// # Errors
    /// [`Error::ColdUnavailable`](crate::Error::ColdUnavailable), and those of the disk. The file stays readable.
    #[doc(hidden)]
    pub async fn evict(&self, file: Uuid, folder: &StoreFolder) -> Result<Eviction> {
        self.inner.check_writable()?;
        let pin = self.pin(None)?;
        let found = pin.files().iter().find(|entry| entry.file.id == file && is_large(&entry.file));
        let Some(file) = found.map(|entry| Arc::clone(&entry.file)) else { return Ok(Eviction::Done) };
        if let Some(remote) = file.remote() {
            return self.blocking("evicting blocks", move |_| remote.clear().map(|()| Eviction::Done)).await;
        }
        let Some(sums) = self.inner.stored_checksums(&file, folder).await? else { return Ok(Eviction::NotStored) };
        let remote = Arc::new(Remote::new(&self.inner.dir, file.id, folder.clone()));
        let reader = RemoteReader::with_checksums(&self.inner, &file, Arc::clone(&remote), Arc::clone(&sums));
        match read_back(&self.inner, &reader).await {
            Err(error) if error.is_damage() => return Ok(Eviction::Corrupt),
            outcome => outcome?,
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
            drop(pin);
            Ok(Eviction::Done)
        })
        .await
    }

    /// Reads remote files from `folder` from now on, as far as it has them.
    ///
    /// # Errors
    /// As [`evict`](Self::evict).
    #[doc(hidden)]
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
    #[doc(hidden)]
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

/// The object is about to become the only copy.
async fn read_back(inner: &Inner, reader: &RemoteReader) -> Result<()> {
    let fetch = |blocks| reader.fetch(blocks, ReadPriority::Background);
    let mut pieces = stream::iter(strides(reader.file.summary.bytes)).map(fetch).buffered(IN_FLIGHT).boxed();
    let mut hasher = Sha256::default();
    while let Some(piece) = pieces.try_next().await? {
        let hashing = tokio::task::spawn_blocking(move || {
            hasher.update(&piece);
            hasher
        });
        hasher = hashing.await.map_err(|error| inner.died("hashing a data file", error))?;
    }
    match hasher.finish() == reader.file.sha256 {
        true => Ok(()),
        false => Err(damaged(inner, &reader.file.name, "its object has another SHA-256".to_owned())),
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
