//! What a scan has decoded and not handed on yet, told to a pool.
//!
//! The file format decodes splits of a file ahead of the reader, so many for each core, and shows them only when they are taken.
//! So each is charged as much as the largest that was seen, for as long as the file is read. Where even one for each core is too
//! much, the file is read in pieces, one after the other.

use std::num::NonZeroUsize;
use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::common::resources_err;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileOpenFuture, FileOpener};
use datafusion::error::Result as DFResult;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryPool, MemoryReservation};
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::ScanRequest;
use super::reader::PinnedFile;
use crate::file::sizes::{SPLIT_ROWS, limit, row_bytes, slice_bytes};
use crate::format::session::cores;

/// Splits for each core where memory is plenty.
const MOST_SPLITS: usize = 4;
/// Scans may overdraw a pool by this part of it. An operator that can spill takes all that is free and gives it back only when it gets
/// more rows, which it never would if the scan below it were refused.
const OVERDRAFT_SHARE: usize = 4;

/// How far a scan reads ahead, and at whose cost.
#[derive(Clone)]
pub(crate) struct ReadAhead {
    /// Splits of a file that are decoded at once.
    splits: usize,
    pool: Option<Arc<dyn MemoryPool>>,
}

impl ReadAhead {
    /// As many splits as the request or else the table wants, or as fit into half of what is free now.
    pub(crate) fn new(of_table: Option<NonZeroUsize>, request: &ScanRequest, schema: &Schema) -> Self {
        let pool = request.memory_pool.clone();
        let free = pool.as_deref().map_or(usize::MAX, |pool| limit(pool).saturating_sub(pool.reserved()));
        let fitting =
            free / 2 / (row_bytes(schema, request.projection.as_deref()) * SPLIT_ROWS * request.streams).max(1);
        Self {
            splits: request.splits.or(of_table).map_or(fitting.clamp(1, MOST_SPLITS * cores()), NonZeroUsize::get),
            pool,
        }
    }

    /// In the terms of the file format.
    pub(crate) fn per_core(&self) -> usize {
        (self.splits / cores()).max(1)
    }

    /// The same files, read no further ahead than this and charged meanwhile.
    pub(crate) fn around(&self, files: Arc<dyn FileOpener>) -> Arc<dyn FileOpener> {
        Arc::new(Bounded { files, ahead: self.clone() })
    }

    /// What is to be read of a file, in the pieces that are read one by one; and about how many rows each has.
    fn pieces(&self, file: PartitionedFile) -> (Vec<PartitionedFile>, usize) {
        let rows = file
            .extension::<PinnedFile>()
            .map_or(0, |file| file.selected_rows().unwrap_or(file.entry.file.summary.rows));
        // The file format spreads rows evenly over the bytes of their file.
        let (start, end) = file.range();
        let rows = (u128::from(rows) * u128::from(end - start)).div_ceil(file.object_meta.size.max(1).into()) as usize;
        let count = if self.splits < cores() { rows.div_ceil(self.splits * SPLIT_ROWS) } else { 1 };
        if count <= 1 {
            return (vec![file], rows);
        }
        let step = (end - start).div_ceil(count as u64);
        let piece = |from: u64| file.clone().with_range(from.cast_signed(), end.min(from + step).cast_signed());
        ((start..end).step_by(step as usize).map(piece).collect(), rows.div_ceil(count))
    }
}

struct Bounded {
    files: Arc<dyn FileOpener>,
    ahead: ReadAhead,
}

impl FileOpener for Bounded {
    fn open(&self, file: PartitionedFile) -> DFResult<FileOpenFuture> {
        let ((pieces, rows), files) = (self.ahead.pieces(file), Arc::clone(&self.files));
        let batches =
            stream::iter(pieces).map(move |piece| files.open(piece)).and_then(|opening| opening).try_flatten();
        let splits = self.ahead.per_core() * cores();
        let account = self.ahead.pool.clone().map(|pool| (MemoryConsumer::new("cayenne scan").register(&pool), pool));
        let charged = batches.map(move |batch| {
            let batch = batch?;
            if let Some((memory, pool)) = &account {
                let ahead = rows.div_ceil(batch.num_rows().max(1)).clamp(1, splits);
                charge(pool.as_ref(), memory, slice_bytes(&batch) as usize * ahead)?;
            }
            Ok(batch)
        });
        Ok(std::future::ready(Ok(charged.boxed())).boxed())
    }
}

fn charge(pool: &dyn MemoryPool, memory: &MemoryReservation, bytes: usize) -> DFResult<()> {
    let Some(more) = bytes.checked_sub(memory.size()).filter(|more| *more > 0) else { return Ok(()) };
    let (limit, taken) = (limit(pool), pool.reserved());
    if taken.saturating_add(more) > limit.saturating_add(limit / OVERDRAFT_SHARE) {
        return resources_err!(
            "a scan needs {bytes} bytes of memory for decoded rows, and {taken} of {limit} are taken"
        );
    }
    memory.grow(more);
    Ok(())
}
