//! Cuts a sorted stream into window partitions, and holds only the one that is not complete yet.
use std::sync::Arc;

use arrow::{array::RecordBatch, compute::concat_batches};
use datafusion::{
    common::ScalarValue,
    error::Result,
    execution::{
        SendableRecordBatchStream,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    Batches, Execution,
    boundaries::Boundaries,
    in_memory,
    two_passes::{self, Source},
};
use crate::operators::spill::{Share, Timer, Writer, compact, offload, used_bytes};

pub(super) fn stream(execution: Arc<Execution>, input: SendableRecordBatchStream) -> Batches {
    let boundaries = Boundaries::new(execution.partition_keys());
    let cutter = Cutter { execution, input: Some(input), boundaries, open: None };
    stream::try_unfold(cutter, Cutter::advance).try_flatten().boxed()
}

struct Cutter {
    execution: Arc<Execution>,
    /// `None` after its end.
    input: Option<SendableRecordBatchStream>,
    boundaries: Boundaries,
    open: Option<Partition>,
}

impl Cutter {
    /// Reads a batch, and returns the output for the partitions that it completes.
    async fn advance(mut self) -> Result<Option<(Batches, Self)>> {
        let Some(input) = &mut self.input else { return Ok(None) };
        let next = input.next().await;
        let output = match next {
            Some(batch) => self.cut(&batch?)?,
            None => {
                self.input = None;
                self.close()?
            }
        };
        Ok(Some((output, self)))
    }

    fn cut(&mut self, batch: &RecordBatch) -> Result<Batches> {
        let _timer = Timer::start(&self.execution.compute);
        let starts = self.boundaries.starts(batch)?;
        let (Some(&first), Some(&last)) = (starts.first(), starts.last()) else {
            self.extend(batch)?;
            return Ok(stream::empty().boxed());
        };
        self.extend(&batch.slice(0, first))?;
        let closed = self.close()?;
        self.extend(&batch.slice(last, batch.num_rows() - last))?;
        if first == last {
            return Ok(closed);
        }
        let ends = starts[1..].iter().map(|start| start - first).collect();
        let inner = in_memory::evaluate(Arc::clone(&self.execution), batch.slice(first, last - first), ends);
        Ok(closed.chain(stream::once(inner).try_flatten()).boxed())
    }

    fn extend(&mut self, rows: &RecordBatch) -> Result<()> {
        if rows.num_rows() == 0 {
            return Ok(());
        }
        let execution = &self.execution;
        self.open.get_or_insert_with(|| Partition::new(execution)).push(rows, execution)
    }

    fn close(&mut self) -> Result<Batches> {
        match self.open.take() {
            Some(partition) => partition.output(Arc::clone(&self.execution)),
            None => Ok(stream::empty().boxed()),
        }
    }
}

/// The rows of one window partition.
struct Partition {
    rows: usize,
    /// Empty once it is spilled.
    batches: Vec<RecordBatch>,
    storage: Storage,
}

enum Storage {
    /// The functions need all rows in memory.
    Pinned(MemoryReservation),
    Spillable(Share),
    Spilled(Box<Writer>),
}

impl Partition {
    fn new(execution: &Execution) -> Self {
        let storage = if execution.functions.is_some() {
            Storage::Spillable(Share::new("Window", &execution.context))
        } else {
            Storage::Pinned(MemoryConsumer::new("WindowPartition").register(execution.context.memory_pool()))
        };
        Self { rows: 0, batches: Vec::new(), storage }
    }

    fn push(&mut self, batch: &RecordBatch, execution: &Execution) -> Result<()> {
        self.rows += batch.num_rows();
        // A partition of one batch's size is no larger than what every operator holds.
        let is_small = self.rows <= execution.batch_size();
        match &mut self.storage {
            Storage::Spilled(writer) => return writer.push(batch),
            Storage::Pinned(memory) => {
                // The rows are concatenated, and DataFusion makes one scalar for each before it builds a column.
                let per_row = size_of::<ScalarValue>() + execution.exprs.len() * size_of::<u128>();
                let bytes = 2 * used_bytes(batch) + batch.num_rows() * per_row;
                if is_small { memory.grow(bytes) } else { memory.try_grow(bytes)? }
            }
            Storage::Spillable(memory) if is_small => memory.grow(used_bytes(batch)),
            Storage::Spillable(memory) => {
                if !memory.try_grow(used_bytes(batch)) {
                    return self.spill(batch, execution);
                }
            }
        }
        self.batches.push(compact(batch)?);
        Ok(())
    }

    fn spill(&mut self, next: &RecordBatch, execution: &Execution) -> Result<()> {
        let schema = Arc::clone(&execution.input_schema);
        let mut writer = Writer::new(&execution.context, schema, execution.spills.clone())?;
        for batch in std::mem::take(&mut self.batches) {
            writer.push(&batch)?;
        }
        writer.push(next)?;
        self.storage = Storage::Spilled(Box::new(writer));
        Ok(())
    }

    fn output(self, execution: Arc<Execution>) -> Result<Batches> {
        let Self { rows, batches, storage } = self;
        Ok(match storage {
            Storage::Spilled(writer) => two_passes::stream(execution, Source::Disk(writer.finish()?), rows),
            Storage::Spillable(memory) if rows > execution.batch_size() => {
                holding(two_passes::stream(execution, Source::Memory(batches), rows), memory)
            }
            held => {
                let is_long = execution.is_long(rows);
                // The reservation lasts as long as the work, also if that is cancelled.
                let whole = offload(is_long, async move {
                    let batch = concat_batches(&execution.input_schema, &batches)?;
                    drop(batches);
                    Ok(holding(in_memory::evaluate(execution, batch, vec![rows]).await?, held))
                });
                stream::once(whole).try_flatten().boxed()
            }
        })
    }
}

pub(super) fn slices(batch: RecordBatch, size: usize) -> Batches {
    let rows = batch.num_rows();
    stream::iter((0..rows).step_by(size).map(move |start| Ok(batch.slice(start, size.min(rows - start))))).boxed()
}

/// Keeps a reservation until the batches have been read.
pub(super) fn holding(batches: Batches, memory: impl Send + 'static) -> Batches {
    let held = batches.map(move |batch| {
        let _ = &memory;
        batch
    });
    held.boxed()
}
