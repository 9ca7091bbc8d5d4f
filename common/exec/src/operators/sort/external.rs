//! Sorts one stream: in memory if it fits, otherwise by spilling sorted runs and merging as many at a time as fit.
use std::{cmp::Reverse, sync::Arc};

use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    error::Result,
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryPool, UnboundedMemoryPool},
    },
    physical_expr::LexOrdering,
    physical_plan::{
        coop::make_cooperative,
        metrics::{BaselineMetrics, SpillMetrics},
        sorts::streaming_merge::StreamingMergeBuilder,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, stream};

use super::{
    limit::Limit,
    run::{Keyed, Run, Sorted},
};
use crate::operators::spill::{Share, Spilled, Timer, Writer, compact};

/// The most runs on disk. Each holds a file descriptor.
const MAX_RUNS: usize = 48;
/// A run is written in this many batches, so that a merge of all runs needs no more memory than one run did …
const BATCHES_PER_RUN: usize = 4 * MAX_RUNS;
/// … unless they would be smaller than this.
const MIN_BATCH_BYTES: usize = 64 << 10;
/// Keeps batches of wide rows small.
const MAX_BATCH_BYTES: usize = 16 << 20;
/// A merge holds this many batches of each run: the current one, its keys, and the one before.
const MERGE_BATCHES: usize = 3;
/// The read buffers of a spill file.
const READER_BYTES: usize = 256 << 10;
/// A run is cut to the limit when it has this many times its rows.
const LIMIT_FACTOR: usize = 4;

#[derive(Debug)]
pub(super) struct Sorter {
    context: Arc<TaskContext>,
    schema: SchemaRef,
    order: LexOrdering,
    limit: Limit,
    metrics: BaselineMetrics,
    spills: SpillMetrics,
    memory: Share,
    run: Run,
    spilled: Vec<Spilled>,
    /// The rows per batch of the latest run on disk.
    spilled_batch_rows: usize,
}

impl Sorter {
    pub(super) fn new(
        context: Arc<TaskContext>,
        schema: SchemaRef,
        order: LexOrdering,
        limit: Limit,
        metrics: BaselineMetrics,
        spills: SpillMetrics,
    ) -> Self {
        let memory = Share::new("Sort", &context);
        let (run, spilled) = (Run::default(), Vec::new());
        Self { context, schema, order, limit, metrics, spills, memory, run, spilled, spilled_batch_rows: 1 }
    }

    pub(super) async fn sort(mut self, mut input: SendableRecordBatchStream) -> Result<SendableRecordBatchStream> {
        while let Some(batch) = input.next().await {
            self.push(batch?).await?;
        }
        drop(input);
        if self.spilled.is_empty() {
            let sorted = self.sort_run().await?;
            return Ok(self.read_memory(sorted));
        }
        self.spill_run().await?;
        loop {
            let runs = self.take_smallest_runs(MAX_RUNS);
            if self.spilled.is_empty() {
                return self.read_merged(&runs);
            }
            self.merge_to_disk(runs).await?;
        }
    }

    async fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let timer = self.timer();
        let batch = self.limit.candidates(batch, &self.order)?;
        if batch.num_rows() == 0 {
            return Ok(());
        }
        let keyed = Keyed::new(&batch, &self.order)?;
        drop((batch, timer));
        if !(self.run.has_room_for(&keyed) && self.memory.try_grow(keyed.bytes)) {
            self.spill_run().await?;
            if self.spilled.len() >= MAX_RUNS {
                let runs = self.take_smallest_runs(MAX_RUNS / 2);
                self.merge_to_disk(runs).await?;
            }
            // The batch is in memory anyway.
            self.memory.grow(keyed.bytes);
        }
        self.run.push(keyed);
        if self.run.rows() / LIMIT_FACTOR >= self.limit.rows {
            self.cut_run().await?;
        }
        Ok(())
    }

    /// Keeps only the rows within the limit.
    async fn cut_run(&mut self) -> Result<()> {
        let mut sorted = self.sort_run().await?;
        let (batch_rows, mut timer) = (sorted.rows_within(MAX_BATCH_BYTES).min(self.batch_size()), self.timer());
        let mut bytes = 0;
        while let Some(batch) = sorted.next_batch(batch_rows)? {
            let keyed = Keyed::new(&batch, &self.order)?;
            bytes += keyed.bytes;
            self.run.push(keyed);
            if sorted.returned() == self.limit.rows {
                self.limit.tighten(&batch, &self.order)?;
            }
            timer.yield_if_due().await;
        }
        self.memory.free();
        self.memory.grow(bytes);
        Ok(())
    }

    fn timer(&self) -> Timer {
        Timer::start(self.metrics.elapsed_compute())
    }

    fn batch_size(&self) -> usize {
        self.context.session_config().batch_size()
    }

    fn writer(&self) -> Result<Writer> {
        Writer::new(&self.context, Arc::clone(&self.schema), self.spills.clone())
    }

    async fn sort_run(&mut self) -> Result<Sorted> {
        let mut timer = self.timer();
        std::mem::take(&mut self.run).sort(Arc::clone(&self.schema), &self.order, self.limit.rows, &mut timer).await
    }

    async fn spill_run(&mut self) -> Result<()> {
        if self.run.is_empty() {
            return Ok(());
        }
        let mut sorted = self.sort_run().await?;
        let batch_bytes = (sorted.bytes() / BATCHES_PER_RUN).clamp(MIN_BATCH_BYTES, MAX_BATCH_BYTES);
        self.spilled_batch_rows = sorted.rows_within(batch_bytes).min(self.batch_size());
        let (mut writer, mut timer) = (self.writer()?, self.timer());
        while let Some(batch) = sorted.next_batch(self.spilled_batch_rows)? {
            writer.push(&batch)?;
            if sorted.returned() == self.limit.rows {
                self.limit.tighten(&batch, &self.order)?;
            }
            timer.yield_if_due().await;
        }
        self.spilled.push(writer.finish()?);
        self.memory.free();
        Ok(())
    }

    /// Removes the runs for the next merge and reserves its memory. Two runs are merged even if they do not fit.
    fn take_smallest_runs(&mut self, most: usize) -> Vec<Spilled> {
        self.spilled.sort_by_key(|run| Reverse(run.bytes()));
        let mut runs = Vec::new();
        while runs.len() < most
            && let Some(run) = self.spilled.last()
        {
            let bytes = MERGE_BATCHES * run.largest_batch() + READER_BYTES;
            if runs.len() < 2 {
                self.memory.grow(bytes);
            } else if !self.memory.try_grow(bytes) {
                break;
            }
            runs.extend(self.spilled.pop());
        }
        runs
    }

    fn merge(&self, runs: &[Spilled], batch_rows: usize) -> Result<SendableRecordBatchStream> {
        // Its memory is reserved already. It would count a spilled batch's buffer once for each key.
        let uncounted: Arc<dyn MemoryPool> = Arc::new(UnboundedMemoryPool::default());
        StreamingMergeBuilder::new()
            .with_streams(runs.iter().map(Spilled::read).collect::<Result<_>>()?)
            .with_schema(Arc::clone(&self.schema))
            .with_expressions(&self.order)
            .with_metrics(self.metrics.intermediate())
            .with_batch_size(batch_rows)
            .with_fetch((self.limit.rows < usize::MAX).then_some(self.limit.rows))
            .with_round_robin_tie_breaker(false)
            .with_reservation(MemoryConsumer::new("SortMerge").register(&uncounted))
            .build()
    }

    async fn merge_to_disk(&mut self, runs: Vec<Spilled>) -> Result<()> {
        let mut merged = self.merge(&runs, self.spilled_batch_rows)?;
        let mut writer = self.writer()?;
        while let Some(batch) = merged.next().await {
            let _timer = self.timer();
            writer.push(&batch?)?;
        }
        self.spilled.push(writer.finish()?);
        self.memory.free();
        Ok(())
    }

    fn read_merged(self, runs: &[Spilled]) -> Result<SendableRecordBatchStream> {
        let batch_rows = (self.spilled_batch_rows * runs.len()).min(self.batch_size());
        let merged = self.merge(runs, batch_rows)?;
        let batches = stream::unfold((merged, self.memory), |(mut merged, memory)| async move {
            let batch = merged.next().await?;
            Some((batch.and_then(|batch| compact(&batch)), (merged, memory)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema, batches)))
    }

    fn read_memory(self, sorted: Sorted) -> SendableRecordBatchStream {
        self.memory.shrink(sorted.released_bytes());
        let batch_rows = sorted.rows_within(MAX_BATCH_BYTES).min(self.batch_size());
        let (metrics, mut held) = (self.metrics, Some((sorted, self.memory)));
        let batches = std::iter::from_fn(move || {
            let _timer = Timer::start(metrics.elapsed_compute());
            let next = held.as_mut()?.0.next_batch(batch_rows).transpose();
            if !matches!(next, Some(Ok(_))) {
                held = None;
            }
            next
        });
        make_cooperative(Box::pin(RecordBatchStreamAdapter::new(self.schema, stream::iter(batches))))
    }
}
