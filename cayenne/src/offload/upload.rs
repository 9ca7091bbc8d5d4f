//! Uploads one data file, with all that is needed to leave it in the store: block checksums, key filter and statistics.

use std::fs::File;
use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use datafusion::execution::TaskContext;
use datafusion::physical_plan::execute_stream;
use futures::StreamExt;
use uuid::Uuid;

use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::checked::{BlockSums, CheckedFile};
use crate::file::cold::{Cold, ColdObject, ColdSection, encode_entries};
use crate::file::data_file::DataFile;
use crate::file::file_set::CreatedFiles;
use crate::file::statistics::{StatisticsBuilder, covered_columns};
use crate::format::encoding::Checksum;
use crate::format::layout;
use crate::format::local_file::{self, LocalFile};
use crate::keyed::reader::KeyReader;
use crate::keys::bloom::BloomFilter;
use crate::keys::cold::stored_hash;
use crate::partition::cold::{self, ColdTier};
use crate::partition::pin::PinnedVersion;
use crate::partition::remote::RemoteReader;
use crate::partition::verify::verify_file;
use crate::partition::{Inner, checksums};
use crate::scan::reader::PinnedFile;
use crate::scan::{ScanRequest, scan_files};
use crate::state::VisibleFile;

/// Key filters stay on disk, so each takes at most this fraction of its file's size …
const FILTER_SHARE: u64 = 8;
/// … but may always have these bytes.
const SMALL_FILTER: u64 = 64 << 10;

/// A file that is in the store, and that nothing names yet.
pub(crate) struct Uploaded {
    pub(crate) cold: Cold,
    pub(crate) metadata: Bytes,
}

/// The file need not be part of the pinned version, which only lends its columns.
pub(crate) async fn upload(pin: &PinnedVersion, tier: &ColdTier, file: &Arc<DataFile>) -> Result<Uploaded> {
    let inner = pin.inner();
    let entry = VisibleFile::new(file, 0, &pin.view().schema);
    let checksums: Vec<u8> = checksums(pin, file).await?.iter().flat_map(|sum| sum.to_le_bytes()).collect();
    let keys = key_filter(pin, &entry).await?;
    let statistics = statistics(pin, &entry).await?;
    // Held from before the upload, so that no clean-up takes the objects for abandoned.
    let cold = Cold::new(ColdObject {
        key: format!("{}/{}/{}", tier.folder, inner.identity.partition_id, Uuid::now_v7().simple()),
        checksums: ColdSection::of(&checksums),
        keys: ColdSection::of(&keys),
        statistics: ColdSection::of(&statistics),
    });
    let metadata = Bytes::from([checksums, keys, statistics].concat());
    let failed = |error: std::io::Error| Error::ColdUnavailable {
        place: Arc::clone(&inner.place),
        file: file.name.clone(),
        detail: error.to_string(),
    };
    inner.step(Step::Upload)?;
    let (bytes, sha256) = (file.summary.bytes, Checksum(file.sha256));
    let joined = if local_file::is_in_pieces(&file.path) { Some(join_pieces(pin, file).await?) } else { None };
    let path = joined.as_ref().map_or(&file.path, |(path, _)| path);
    tier.store.put_file(&cold.object.data_key(), path, bytes, sha256).await.map_err(failed)?;
    drop(joined);
    inner.step(Step::Upload)?;
    tier.store.put(&cold.object.metadata_key(), metadata.clone()).await.map_err(failed)?;
    Ok(Uploaded { cold, metadata })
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

/// A temporary whole copy of a file that was derived before the table had a cold tier. The store checks its hash.
async fn join_pieces(pin: &PinnedVersion, file: &Arc<DataFile>) -> Result<(PathBuf, CreatedFiles)> {
    let file = Arc::clone(file);
    let join = move |inner: &Arc<Inner>| {
        // After a crash, it is an orphan like any other.
        let name = layout::file_name(layout::new_file_id());
        let (path, created) = (inner.dir.join(&name), CreatedFiles::of(&inner.context, vec![name]));
        let copy = || -> io::Result<()> {
            let (local, mut whole) = (LocalFile::open(&file.path)?, File::create_new(&path)?);
            for piece in local.pieces() {
                io::copy(&mut &piece.handle, &mut whole)?;
            }
            Ok(())
        };
        copy().map_err(|source| Error::io("copy", &file.path, source))?;
        Ok((path, created))
    };
    pin.partition().blocking("copying a data file", join).await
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
