//! What is stored beside a data file, so that it can stay in the store: block checksums, key filter and statistics.

use std::num::NonZeroUsize;
use std::path::Path;
use std::sync::Arc;

use datafusion::execution::TaskContext;
use datafusion::physical_plan::execute_stream;
use futures::StreamExt;
use uuid::Uuid;

use crate::error::{Error, Result};
use crate::file::checked::{BlockSums, CheckedFile};
use crate::file::cold::{decode_entries, encode_entries};
use crate::file::data_file::DataFile;
use crate::file::statistics::{StatisticsBuilder, covered_columns};
use crate::file::stored_metadata;
use crate::file::tail::LARGEST_TAIL_FILE;
use crate::format::layout;
use crate::keyed::reader::KeyReader;
use crate::keys::bloom::BloomFilter;
use crate::keys::cold::stored_hash;
use crate::partition::pin::PinnedVersion;
use crate::partition::remote::RemoteReader;
use crate::partition::verify::verify_file;
use crate::partition::{Inner, Partition, checksums, cold};
use crate::scan::reader::PinnedFile;
use crate::scan::{ScanRequest, scan_files};
use crate::state::VisibleFile;

/// Key filters stay on disk, so each takes at most this fraction of its file's size …
const FILTER_SHARE: u64 = 8;
/// … but may always have these bytes.
const SMALL_FILTER: u64 = 64 << 10;

impl Partition {
    /// What to store beside a data file of any version or staged write, once that is uploaded. `None` if there is
    /// nothing to store.
    ///
    /// # Errors
    /// Those of reading the file.
    pub async fn stored_metadata(&self, file: Uuid) -> Result<Option<Vec<u8>>> {
        let file = self.inner.known_file(file);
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
}

/// Writes the local copy of a cold file's metadata. It needs no sync: readers check it, and the store has it. Blocks.
pub(crate) fn keep_metadata(dir: &Path, file: Uuid, metadata: &[u8]) -> Result<()> {
    let path = layout::cold_metadata(dir, file);
    // Not with its parents: the partition may have been removed.
    let made = match std::fs::create_dir(dir.join(layout::COLD)) {
        Err(error) if error.kind() == std::io::ErrorKind::AlreadyExists => Ok(()),
        made => made,
    };
    made.and_then(|()| std::fs::write(&path, metadata)).map_err(|source| Error::io("write", &path, source))
}

/// The block checksums of a file, wherever it is.
pub(super) async fn checksums(pin: &PinnedVersion, file: &Arc<DataFile>) -> Result<BlockSums> {
    if let Some(cold) = file.cold() {
        return cold::checksums(pin.inner(), file, cold).await.cloned().map_err(|e| e.into_error(pin.inner(), file));
    }
    if let Some(remote) = file.remote() {
        return Ok(RemoteReader::open(pin.inner(), file, remote).await?.sums);
    }
    let file = Arc::clone(file);
    let read = move |inner: &Arc<Inner>| {
        let sums = CheckedFile::open(&file).and_then(|checked| checksums::load(inner, &checked));
        sums.map_err(|source| verify_file(inner, &file).err().unwrap_or_else(|| Error::io("read", &file.path, source)))
    };
    pin.partition().blocking("reading checksums", read).await
}

/// Of all rows, deleted or not, so that it serves every version.
pub(super) async fn key_filter(pin: &PinnedVersion, entry: &VisibleFile) -> Result<Vec<u8>> {
    let Some(keyed) = pin.inner().unique_key() else { return Ok(Vec::new()) };
    let stored = &entry.file.summary;
    let room = SMALL_FILTER.max(stored.bytes / FILTER_SHARE);
    // Twice the usual bits: a false positive costs a request.
    let mut filter = BloomFilter::with_capacity(stored.rows.saturating_mul(2).min(room / 2));
    let mut batches = KeyReader::new(pin, keyed).read(entry, Vec::new())?;
    while let Some(batch) = batches.next().await {
        let keys = batch?.keys;
        (0..keys.len()).for_each(|index| filter.add_hash(stored_hash(keys.get(index))));
    }
    while filter.memory() as u64 > room && filter.fold() {}
    Ok(filter.encode())
}

pub(super) async fn statistics(pin: &PinnedVersion, entry: &VisibleFile) -> Result<Vec<u8>> {
    let schema = &pin.view().schema;
    let columns = covered_columns(schema);
    if columns.is_empty() {
        return Ok(Vec::new());
    }
    let request = ScanRequest {
        projection: Some(columns),
        in_order: true,
        splits: NonZeroUsize::new(1),
        ..ScanRequest::default()
    };
    let plan = scan_files(pin, schema, vec![PinnedFile::new(pin, entry)], 1, &request)?;
    let mut batches = execute_stream(plan, Arc::new(TaskContext::default()))?;
    let mut builder = StatisticsBuilder::new(schema, entry.file.id);
    while let Some(batch) = batches.next().await {
        builder.push_covered(batch?.columns());
        tokio::task::yield_now().await;
    }
    Ok(encode_entries(&builder.finish_at_any_size(entry.file.summary.bytes)))
}
