//! Merges the small files that a transaction has staged. Each statement adds one, and visits all of them.
//!
//! The staged write keeps its ID and its rows, so a merge needs no undoing. Rows get new IDs, which are good for one statement only.

use std::collections::HashSet;
use std::sync::Arc;

use datafusion::execution::TaskContext;
use futures::StreamExt;
use uuid::Uuid;

use super::publish::remove_files;
use super::staged_writer::new_write;
use crate::error::Result;
use crate::failpoint::Step;
use crate::file::data_file::DataFile;
use crate::file::file_set::FinishedFiles;
use crate::file::record::Storage;
use crate::format::layout;
use crate::options::WriteOptions;
use crate::partition::pin::PinnedVersion;
use crate::partition::{Inner, Partition};
use crate::scan::{ScanRequest, scan};
use crate::state::Deletes;

/// Fewer files are not merged.
const MIN_FILES: usize = 16;
/// Together they have this many times the rows of the largest, so that a row is rewritten only a few times.
const MIN_GROWTH: u64 = 4;
/// A file with so many rows or bytes stays as it is.
const LARGE_ROWS: u64 = 16_384;
const LARGE_BYTES: u64 = 1 << 20;

impl Partition {
    /// Merges the last files of a staged write if that is due, except those in which the next statement `deletes` rows.
    pub(super) async fn merge_staged(&self, write_id: Uuid, deletes: &Deletes, options: WriteOptions) -> Result<()> {
        let (former, view) = {
            let mut state = self.inner.state.lock();
            let former = due(state.unshared_files(write_id, None), deletes);
            let Some(view) = state.pin_staged(write_id, &former) else { return Ok(()) };
            (former, view)
        };
        let pin = PinnedVersion::new(Arc::clone(&self.inner), view);
        let finished = match self.rewrite_staged(write_id, &pin, options).await {
            Ok(finished) => finished,
            // The statement needs neither the memory nor the disk space that this lacks.
            Err(error) => {
                tracing::debug!(partition = %self.inner.place, %error, "the files of a transaction stay unmerged");
                return Ok(());
            }
        };
        let record = move |inner: &Arc<Inner>| replace(inner, write_id, (&pin, &former), finished);
        let merged = self.blocking("merging staged files", record).await?;
        if let Some(uploads) = self.limit_unpublished(&merged) {
            uploads.await;
        }
        Ok(())
    }

    async fn rewrite_staged(
        &self,
        write_id: Uuid,
        pin: &PinnedVersion,
        options: WriteOptions,
    ) -> Result<FinishedFiles> {
        let mut files = self.inner.file_set(Arc::clone(&pin.view().schema), write_id, options);
        files.for_delta();
        let memory_pool = self.inner.options.memory_pool.clone();
        let request = ScanRequest { in_order: true, memory_pool, ..ScanRequest::default() };
        let mut rows = scan(std::slice::from_ref(pin), &request)?.execute(0, Arc::new(TaskContext::default()))?;
        while let Some(batch) = rows.next().await {
            files.write(batch?).await?;
        }
        files.finish().await
    }
}

/// Those of the last files that are worth merging, if any.
fn due(files: &[Arc<DataFile>], deletes: &Deletes) -> Vec<Arc<DataFile>> {
    let Some(last) = files.last() else { return Vec::new() };
    let (mut newest_first, mut count, mut rows, mut largest) = (Vec::new(), 0, 0_u64, 0_u64);
    for file in files.iter().rev().filter(|file| !deletes.contains_key(&file.id)) {
        let is_large = file.summary.rows >= LARGE_ROWS || file.summary.bytes >= LARGE_BYTES;
        if is_large || !file.is_local() || file.schema.id != last.schema.id {
            break;
        }
        newest_first.push(file);
        (rows, largest) = (rows + file.summary.rows, largest.max(file.summary.rows));
        if newest_first.len() >= MIN_FILES && rows >= largest * MIN_GROWTH {
            count = newest_first.len();
        }
    }
    newest_first.into_iter().take(count).rev().cloned().collect()
}

/// Records the merged files in the place of the `former` ones, which `pin` shows, and returns them. Does nothing if the
/// write has gone meanwhile, or has got a reader.
fn replace(
    inner: &Arc<Inner>,
    write_id: Uuid,
    (pin, former): (&PinnedVersion, &[Arc<DataFile>]),
    mut finished: FinishedFiles,
) -> Result<Vec<Arc<DataFile>>> {
    if finished.records.iter().any(|file| matches!(file.storage, Storage::File)) {
        inner.sync_files()?;
    }
    inner.step(Step::Seal)?;
    let files = finished.data_files(&inner.dir);
    let gone: HashSet<Uuid> = former.iter().map(|file| file.id).collect();
    let mut metastore = inner.metastore.lock();
    let write = {
        let state = inner.state.lock();
        let unshared = state.unshared_files(write_id, Some(pin.view()));
        let is_free = unshared.iter().filter(|file| gone.contains(&file.id)).count() == gone.len();
        match state.staged().get(&write_id) {
            Some(write) if is_free && finished.summary.rows == pin.summary().rows => write.merged(&gone, &files),
            _ => return Ok(Vec::new()),
        }
    };
    // The outcome of a failed commit may be unknown. Start-up removes the files if nothing names them.
    finished.created.keep();
    let names: Vec<String> = former.iter().map(|file| layout::file_name(file.id)).collect();
    let committed = metastore.seal_without(&new_write(write_id, &write, &finished.records, Some(write_id)), &names)?;
    inner.state.lock().replace_staged(write_id, write);
    inner.take_over_runs(&finished.records);
    drop(metastore);
    inner.make_durable(committed)?;
    remove_files(inner, former)?;
    Ok(files)
}
