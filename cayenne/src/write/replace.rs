//! Putting new files in the place of old ones without changing the rows: the one way in which stored rows are rewritten.
//!
//! The version stays, its generation grows. Readers that hold the older generation keep its files. The swap
//! is a compare-and-swap: what was appended meanwhile is carried on, and files that changed meanwhile refuse it.

use std::collections::HashSet;
use std::sync::Arc;

use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::MemoryPool;
use uuid::Uuid;

use crate::error::{Error, Result};
use crate::failpoint::Step;
use crate::file::file_set::{FileSet, FinishedFiles};
use crate::format::layout;
use crate::keyed::carry::carry;
use crate::options::WriteOptions;
use crate::partition::pin::PinnedVersion;
use crate::partition::{Inner, Partition};
use crate::state::moved::MovedRows;
use crate::state::row_map::RowMap;
use crate::state::{Deletes, VisibleFile};
use crate::stats::DataSummary;

/// New files on their way into the place of old ones. Dropped before [`commit`](Self::commit), it removes what it wrote.
pub struct Replacement {
    partition: Partition,
    read: PinnedVersion,
    out: HashSet<Uuid>,
    files: FileSet,
    pub(crate) moves: Moves,
}

/// Where the rows go, counted file after file as the pinned version lists them.
pub(crate) enum Moves {
    Unknown,
    InOrder,
    Sorted(Arc<RowMap>),
}

/// What becomes of rows that were deleted in the old files meanwhile.
enum Carry {
    /// The swap is refused.
    Nothing,
    ByKey(Deletes),
    ByPosition,
}

/// What a replacement did.
#[derive(Debug, Clone, PartialEq)]
pub struct Replaced {
    /// The generation that has the new files.
    pub generation: u64,
    /// Files that it does not have any more.
    pub files_out: u64,
    /// Their bytes.
    pub bytes_out: u64,
    /// What the new files hold.
    pub new: DataSummary,
}

impl Partition {
    /// Starts to replace data files of a pinned version, whose rows the caller reads and writes again, in any order and
    /// without the deleted ones. [`PinnedVersion::data_files`] lists them, and
    /// [`ScanRequest::files`](crate::ScanRequest::files) reads them.
    ///
    /// # Errors
    /// [`Error::FilesChanged`] when one of them is not part of the pinned version, [`Error::ReadOnly`].
    pub fn replace_files(&self, read: &PinnedVersion, files: &[Uuid], options: WriteOptions) -> Result<Replacement> {
        self.inner.check_writable()?;
        let known: HashSet<Uuid> = read.files().iter().map(|entry| entry.file.id).collect();
        if let Some(missing) = files.iter().find(|id| !Arc::ptr_eq(read.inner(), &self.inner) || !known.contains(id)) {
            return Err(Error::FilesChanged {
                place: Arc::clone(&self.inner.place),
                detail: format!("data file '{}' is not part of the pinned version", layout::file_name(*missing)),
            });
        }
        let out: HashSet<Uuid> = files.iter().copied().collect();
        let mut files = self.inner.file_set(Arc::clone(&read.view().schema), Uuid::now_v7(), options);
        read.files()
            .iter()
            .filter(|entry| out.contains(&entry.file.id))
            .for_each(|entry| files.expect(entry.summary()));
        if self.inner.cold_tier().is_some() {
            files.backdate(out.iter().copied().max());
        }
        Ok(Replacement { partition: self.clone(), read: read.clone(), out, moves: Moves::Unknown, files })
    }

    /// Data files that must stay for now, because staged writes delete rows of them.
    pub fn held_files(&self) -> HashSet<Uuid> {
        self.inner.state.lock().held()
    }
}

impl Replacement {
    /// Takes in rows.
    ///
    /// # Errors
    /// As [`StagedWriter::write`](crate::StagedWriter::write).
    pub async fn write(&mut self, batch: RecordBatch) -> Result<()> {
        self.files.write(batch).await.map(|_| ())
    }

    /// As [`FileSet::for_compaction`].
    pub(crate) fn for_compaction(&mut self, pool: &dyn MemoryPool, uses_reserve: bool) {
        self.files.for_compaction(pool, uses_reserve);
    }

    /// Whether a file is being written: an encoder holds its buffers.
    pub fn has_open_file(&self) -> bool {
        self.files.has_open_file()
    }

    /// Ends the file that is being written. The next rows begin another one.
    ///
    /// # Errors
    /// As [`commit`](Self::commit); drop the replacement then.
    pub async fn end_file(&mut self) -> Result<()> {
        self.files.end_file().await
    }

    /// Makes the new files durable, checks them, and puts them in the place of the old ones.
    ///
    /// # Errors
    /// [`Error::FilesChanged`] when rows of the old files were deleted, or the files replaced, since the version was pinned, or
    /// when a staged write deletes rows of them; [`Error::ReplacementRows`] when the number of rows is not that of the old
    /// files; of the disk and the encoder. Then nothing has changed.
    pub async fn commit(self) -> Result<Replaced> {
        let Self { partition, read, out, files, moves } = self;
        let files = files.finish().await?;
        // Before the commit lock, which writers wait for.
        let has_files = !files.records.is_empty();
        let sync = move |inner: &Arc<Inner>| {
            inner.step(Step::SyncDirectory)?;
            if has_files { inner.sync_files() } else { Ok(()) }
        };
        partition.blocking("syncing new files", sync).await?;
        let carries = partition.carries_deletes();
        let mut carried = match moves {
            Moves::InOrder | Moves::Sorted(_) if carries => Carry::ByPosition,
            // A sort takes too long to begin again with each delete.
            Moves::Sorted(_) if partition.inner.unique_key().is_none() => Carry::ByPosition,
            _ => Carry::Nothing,
        };
        let Some(keyed) = partition.inner.keyed.clone() else {
            return partition
                .blocking("replacing files", move |inner| replace(inner, &read, &out, files, &moves, carried))
                .await;
        };
        let guard = keyed.begin_commit().await;
        if carries && matches!(moves, Moves::Unknown) {
            let now = partition.pin(None)?;
            let new = files.data_files(&partition.inner.dir);
            let new: Vec<VisibleFile> = new.iter().map(|file| VisibleFile::new(file, 0, &now.view().schema)).collect();
            carried = carry(&keyed, &read, &now, &out, &new).await?.map_or(Carry::Nothing, Carry::ByKey);
        }
        let (replaced, guard) = partition
            .blocking("replacing files", move |inner| {
                replace(inner, &read, &out, files, &moves, carried).map(|replaced| (replaced, guard))
            })
            .await?;
        if partition.inner.unique_key().is_none() {
            return Ok(replaced);
        }
        keyed.try_cover(&partition, &guard).await;
        Ok(replaced)
    }
}

fn replace(
    inner: &Arc<Inner>,
    read: &PinnedVersion,
    out: &HashSet<Uuid>,
    mut files: FinishedFiles,
    moves: &Moves,
    carried: Carry,
) -> Result<Replaced> {
    let place = || Arc::clone(&inner.place);
    let expected: u64 =
        read.files().iter().filter(|entry| out.contains(&entry.file.id)).map(|entry| entry.rows()).sum();
    if files.summary.rows != expected {
        return Err(Error::ReplacementRows { place: place(), expected, found: files.summary.rows });
    }
    let new = files.data_files(&inner.dir);
    let old = read.files().iter().filter(|entry| out.contains(&entry.file.id));
    let moved = match moves {
        Moves::Unknown => MovedRows::default(),
        Moves::InOrder => MovedRows::new(old, &new, None),
        Moves::Sorted(map) => MovedRows::new(old, &new, Some(map)),
    };
    let mut metastore = inner.metastore.lock();
    inner.step(Step::Replace)?;
    let carried = match carried {
        Carry::Nothing => None,
        Carry::ByKey(deletes) => Some(deletes),
        Carry::ByPosition => {
            // They stay as they are while the metastore is locked.
            let now = Arc::clone(&inner.state.lock().current().files);
            moved.deleted_between(read.files(), &now)
        }
    };
    let planned = inner.state.lock().plan_replace(read.view(), out, new, carried.as_ref());
    let change = planned.map_err(|detail| Error::FilesChanged { place: place(), detail })?;
    if let Err(error) = metastore.replace(&files.records, &change) {
        // If the outcome of the commit is unknown the files must stay; start-up removes them if nothing names them.
        let unnamed = files.records.iter().all(|file| matches!(metastore.knows_file(&file.path), Ok(false)));
        if !unnamed {
            files.created.keep();
        }
        return Err(error);
    }
    files.created.keep();
    let replaced = Replaced {
        generation: change.view.generation,
        files_out: change.removed.len() as u64,
        bytes_out: change.removed.iter().map(|file| file.summary.bytes).sum(),
        new: files.summary.clone(),
    };
    let mut state = inner.state.lock();
    state.moved.add(moved);
    state.replace(change);
    drop(state);
    inner.take_over_runs(&files.records);
    if let Some(notify) = inner.on_replaced.get() {
        notify(inner);
    }
    inner.step(Step::Replaced)?;
    Ok(replaced)
}
