//! What a scan has decoded and not handed on yet, told to a pool.
//!
//! The file format decodes splits of a file ahead of the reader, so many for each core, and shows them only when they are taken.
//! So each is charged as much as the largest that was seen, for as long as the file is read.

use std::num::NonZeroUsize;
use std::sync::Arc;

use arrow::datatypes::Schema;
use datafusion::common::resources_err;
use datafusion::datasource::listing::PartitionedFile;
use datafusion::datasource::physical_plan::{FileOpenFuture, FileOpener};
use datafusion::error::Result as DFResult;
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation};
use futures::{FutureExt, StreamExt};

use super::ScanRequest;
use super::reader::PinnedFile;
use crate::data_file_writer::slice_bytes;
use crate::session::cores;

/// Splits for each core where memory is plenty.
const MOST_SPLITS: usize = 4;
/// Rows of a split at most.
const SPLIT_ROWS: usize = 100_000;
/// A guess at a value whose type does not tell its size.
const VALUE_BYTES: usize = 32;
/// Scans may overdraw a pool by this part of it. An operator that can spill takes all that is free and gives it back only when it gets
/// more rows, which it never would if the scan below it were refused.
const OVERDRAFT_SHARE: usize = 4;

/// How far a scan reads ahead, and at whose cost.
#[derive(Clone)]
pub(crate) struct ReadAhead {
    /// Splits of a file that are decoded at once, for each core.
    pub(crate) splits: usize,
    pool: Option<Arc<dyn MemoryPool>>,
}

impl ReadAhead {
    /// As many splits as `wanted`, or as fit into half of what is free now.
    pub(crate) fn new(wanted: Option<NonZeroUsize>, request: &ScanRequest, schema: &Schema) -> Self {
        let pool = request.memory_pool.clone();
        let read = schema
            .fields()
            .iter()
            .enumerate()
            .filter(|(at, _)| request.projection.as_ref().is_none_or(|columns| columns.contains(at)));
        let row: usize = read.map(|(_, field)| field.data_type().primitive_width().unwrap_or(VALUE_BYTES)).sum();
        let free = pool.as_deref().map_or(usize::MAX, |pool| limit(pool).saturating_sub(pool.reserved()));
        let fitting = free / 2 / (row * SPLIT_ROWS * cores() * request.streams).max(1);
        Self { splits: wanted.map_or(fitting.clamp(1, MOST_SPLITS), NonZeroUsize::get), pool }
    }

    /// The same files, charged while they are read.
    pub(crate) fn charging(&self, files: Arc<dyn FileOpener>) -> Arc<dyn FileOpener> {
        match &self.pool {
            Some(pool) => Arc::new(Charging { files, pool: Arc::clone(pool), splits: (self.splits * cores()) as u64 }),
            None => files,
        }
    }
}

struct Charging {
    files: Arc<dyn FileOpener>,
    pool: Arc<dyn MemoryPool>,
    splits: u64,
}

impl FileOpener for Charging {
    fn open(&self, file: PartitionedFile) -> DFResult<FileOpenFuture> {
        let rows = file
            .extension::<PinnedFile>()
            .map_or(u64::MAX, |file| file.selected_rows().unwrap_or(file.entry.file.summary.rows));
        let (opening, pool, splits) = (self.files.open(file)?, Arc::clone(&self.pool), self.splits);
        Ok(async move {
            let memory = MemoryConsumer::new("cayenne scan").register(&pool);
            let charged = opening.await?.map(move |batch| {
                let batch = batch?;
                let ahead = splits.min(rows.div_ceil(batch.num_rows().max(1) as u64));
                charge(pool.as_ref(), &memory, usize::try_from(slice_bytes(&batch) * ahead).unwrap_or(usize::MAX))?;
                Ok(batch)
            });
            Ok(charged.boxed())
        }
        .boxed())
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

fn limit(pool: &dyn MemoryPool) -> usize {
    match pool.memory_limit() {
        MemoryLimit::Finite(limit) => limit,
        MemoryLimit::Infinite | MemoryLimit::Unknown => usize::MAX,
    }
}
