//! Batches that a statement keeps for its next attempt: the last few in memory, the others in a temporary file.
use std::{fmt::Display, io::BufWriter, ops::Range, sync::Arc};

use ancho_core::{
    disk::Disk,
    error::{Error, Result},
    spool::{Budget, QUOTA_METRIC, SpoolFile},
};
use ancho_semantics::functions::vectorized::views::compact_batch;
use arrow::{
    array::RecordBatch,
    ipc::{reader::StreamReader, writer::StreamWriter},
};
use datafusion::common::utils::memory::get_record_batch_memory_size;
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};
use metrics::{counter, describe_counter, describe_gauge};
use tokio::task::{JoinHandle, spawn_blocking};

pub(crate) const DEFAULT_BYTES: u64 = 8 << 30;
/// Batches are written in segments of this size. One fills while the one before is written.
const SEGMENT_BYTES: usize = 8 << 20;
/// The memory of an array beside its buffers.
const COLUMN_BYTES: usize = 256;
/// Spools leave this much free, or a tenth of a smaller disk, for the writes that cannot do without.
const RESERVE_BYTES: u64 = 4 << 30;

const OVERFLOWS: &str = "ancho_scheduler_spool_overflows_total";
pub(crate) const RESUMED: &str = "ancho_scheduler_resumed_statements_total";

pub(crate) fn describe_metrics() {
    describe_gauge!(QUOTA_METRIC, "Disk space that results and ingestions use to survive the loss of an executor");
    describe_counter!(OVERFLOWS, "Spools that were discarded for lack of budget or disk space");
    describe_counter!(RESUMED, "Times that a result was resumed or an ingestion was replayed with success");
}

/// A sequence of batches. One that cannot keep them all discards them all, and only reading it fails.
pub(crate) struct Spool {
    budget: Arc<Budget>,
    content: Result<Content>,
}

#[derive(Default)]
struct Content {
    file: Option<Arc<SpoolFile>>,
    segments: Vec<Range<u64>>,
    writing: Option<JoinHandle<Result<Range<u64>>>>,
    tail: Vec<RecordBatch>,
    tail_bytes: usize,
}

impl Spool {
    pub(crate) fn new(budget: &Arc<Budget>) -> Self {
        Self { budget: Arc::clone(budget), content: Ok(Content::default()) }
    }

    /// Fails if the batches were discarded.
    pub(crate) fn check(&self) -> Result<()> {
        self.content.as_ref().map(|_| ()).map_err(Error::clone)
    }

    pub(crate) fn discard(&mut self, reason: Error) {
        self.content = Err(reason);
    }

    /// Call [`Self::make_room`] between batches.
    pub(crate) fn push(&mut self, batch: RecordBatch) {
        if let Ok(content) = &mut self.content
            && batch.num_rows() > 0
        {
            content.tail_bytes += get_record_batch_memory_size(&batch) + COLUMN_BYTES * (batch.num_columns() + 1);
            content.tail.push(batch);
        }
    }

    /// Starts to write a full segment, and waits only for the one before it. Cancel safe.
    pub(crate) async fn make_room(&mut self) {
        if let Ok(content) = &mut self.content
            && content.tail_bytes >= SEGMENT_BYTES
            && let Err(error) = content.finish_write().await.and_then(|()| content.start_write(&self.budget))
        {
            self.overflow(error);
        }
    }

    /// The batches so far, in order. More can be pushed afterwards.
    pub(crate) async fn read(&mut self) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        if let Ok(content) = &mut self.content
            && let Err(error) = content.finish_write().await
        {
            self.overflow(error);
        }
        let content = self.content.as_ref().map_err(Error::clone)?;
        let tail = stream::iter(content.tail.clone()).map(Ok::<_, Error>);
        let Some(file) = content.file.clone() else { return Ok(tail.boxed()) };
        let written = stream::iter(content.segments.clone()).then(move |segment| {
            let file = Arc::clone(&file);
            async move {
                let batches = spawn_blocking(move || read_segment(&file, segment)).await.map_err(failed)??;
                Ok::<_, Error>(stream::iter(batches).map(Ok::<_, Error>))
            }
        });
        Ok(written.try_flatten().chain(tail).boxed())
    }

    fn overflow(&mut self, error: Error) {
        tracing::info!(%error, "a statement will not survive the loss of an executor");
        counter!(OVERFLOWS).increment(1);
        self.discard(error);
    }
}

impl Content {
    fn start_write(&mut self, budget: &Arc<Budget>) -> Result<()> {
        let create = || SpoolFile::create(Some(Arc::clone(budget))).map(Arc::new);
        let file = self.file.take().map_or_else(create, Ok).map_err(failed)?;
        let batches = std::mem::take(&mut self.tail);
        (self.file, self.tail_bytes) = (Some(Arc::clone(&file)), 0);
        self.writing = Some(spawn_blocking(move || write_segment(&file, &batches)));
        Ok(())
    }

    async fn finish_write(&mut self) -> Result<()> {
        let Some(writing) = &mut self.writing else { return Ok(()) };
        let written = writing.await;
        self.writing = None;
        self.segments.push(written.map_err(failed)??);
        Ok(())
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        // Closing a large file blocks while its pages are freed.
        if let (Some(file), Ok(runtime)) = (self.file.take(), tokio::runtime::Handle::try_current()) {
            runtime.spawn_blocking(move || drop(file));
        }
    }
}

/// Each segment is an Arrow IPC stream.
fn write_segment(file: &SpoolFile, batches: &[RecordBatch]) -> Result<Range<u64>> {
    let disk = Disk::of(&std::env::temp_dir(), 0).map_err(failed)?;
    if disk.free_bytes < RESERVE_BYTES.min(disk.total_bytes / 10) {
        return Err(failed("the scheduler's temporary directory is nearly full"));
    }
    let start = file.size();
    let output = BufWriter::with_capacity(32 << 10, file);
    let mut writer = StreamWriter::try_new(output, batches[0].schema_ref()).map_err(failed)?;
    for batch in batches {
        writer.write(&compact_batch(batch)?).map_err(failed)?;
    }
    writer.finish().and_then(|()| writer.flush()).map_err(failed)?;
    Ok(start..file.size())
}

fn read_segment(file: &SpoolFile, segment: Range<u64>) -> Result<Vec<RecordBatch>> {
    let bytes = file.read(segment).map_err(failed)?;
    StreamReader::try_new(bytes.as_slice(), None).map_err(failed)?.map(|batch| batch.map_err(failed)).collect()
}

fn failed(cause: impl Display) -> Error {
    Error::exhausted(format!("spooling failed: {cause}"))
}

#[cfg(test)]
mod tests {
    use arrow::array::Int64Array;

    use super::*;

    /// Pushes batches of 3 MiB.
    async fn fill(spool: &mut Spool, values: Range<i64>) -> Vec<RecordBatch> {
        let batch = |n| RecordBatch::try_from_iter([("n", Arc::new(Int64Array::from(vec![n; 3 << 17])) as _)]).unwrap();
        let batches: Vec<_> = values.map(batch).collect();
        for batch in &batches {
            spool.make_room().await;
            spool.push(batch.clone());
        }
        batches
    }

    #[tokio::test]
    async fn batches_come_back_in_order_from_memory_and_disk() {
        let budget = Budget::quota(20 << 20);
        let (mut spool, mut pushed) = (Spool::new(&budget), Vec::new());
        for (values, mebibytes) in [(0..2, 0), (2..4, 9), (4..8, 18)] {
            pushed.extend(fill(&mut spool, values).await);
            assert!(spool.read().await.unwrap().try_collect::<Vec<_>>().await.unwrap() == pushed);
            let file = spool.content.as_ref().unwrap().file.as_ref();
            assert_eq!(file.map_or(0, |file| file.size() >> 20), mebibytes);
        }

        let mut other = Spool::new(&budget);
        fill(&mut other, 0..4).await;
        assert!(other.read().await.err().unwrap().message.contains("--spool-size (20 MiB)"));
        assert!(spool.read().await.is_ok());
    }

    #[tokio::test]
    async fn a_spool_that_cannot_write_gives_no_batch() {
        let mut spool = Spool::new(&Budget::quota(1));
        fill(&mut spool, 0..5).await;
        assert!(spool.read().await.is_err());
    }
}
