//! Streams ranks and [`Framed`] functions. It holds the rows that frames still reach, except for frames that start with the
//! partition: their kernels carry those rows over.
use std::{ops::Range, sync::Arc};

use arrow::{
    array::{ArrayRef, RecordBatch, UInt64Array},
    compute::concat_batches,
    datatypes::Schema,
};
use datafusion::{
    error::Result,
    execution::{
        SendableRecordBatchStream,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_expr_common::physical_expr::is_volatile,
    physical_plan::WindowExpr,
};
use futures::{StreamExt, TryStreamExt, stream};

use super::{
    Batches, Execution,
    boundaries::Boundaries,
    framed::Framed,
    frames::{Bound, Frame, Parts},
    functions::Function,
    partitions::slices,
    ranking::Counter,
};
use crate::operators::spill::{Timer, compact, offload, used_bytes};

/// What evaluating takes for each row, about: its frames, ranks and results.
const SCRATCH_BYTES_PER_ROW: usize = 48;

enum Column {
    Counted(Counter),
    /// With the position of its frame.
    Framed(Box<Framed>, usize),
}

/// The state of all functions of a node.
pub(super) struct Functions {
    columns: Vec<Column>,
    /// Each once.
    frames: Vec<Frame>,
}

impl Functions {
    /// `None` unless all can be computed here.
    pub(super) fn of(windows: &[Arc<dyn WindowExpr>], input: &Schema) -> Option<Self> {
        let (mut columns, mut frames) = (Vec::new(), Vec::new());
        for window in windows {
            // Held rows are evaluated again.
            let exprs = window.all_expressions();
            if exprs.args.iter().chain(&exprs.partition_by_exprs).chain(&exprs.order_by_exprs).any(is_volatile) {
                return None;
            }
            if let Some(Function::Counted(counted)) = Function::of(window.as_ref()) {
                columns.push(Column::Counted(Counter::new(counted, window.as_ref())));
                continue;
            }
            let framed = Framed::of(window, input)?;
            if !frames.contains(&framed.frame) {
                frames.push(framed.frame.clone());
            }
            let position = frames.iter().position(|frame| *frame == framed.frame)?;
            columns.push(Column::Framed(Box::new(framed), position));
        }
        Some(Self { columns, frames })
    }

    /// Whether a frame reaches the end of its partition, whatever the rows are.
    pub(super) fn need_whole_partitions(&self) -> bool {
        let is_whole = |frame: &Frame| matches!(frame.end, Bound::Groups(_)) && frame.order.is_empty();
        self.frames.iter().any(|frame| frame.end == Bound::Unbounded || is_whole(frame))
    }

    fn framed(&self) -> impl Iterator<Item = (&Framed, usize)> {
        self.columns.iter().filter_map(|column| match column {
            Column::Framed(framed, frame) => Some((&**framed, *frame)),
            Column::Counted(_) => None,
        })
    }
}

pub(super) fn stream(execution: Arc<Execution>, functions: Functions, input: SendableRecordBatchStream) -> Batches {
    let size = execution.batch_size();
    let memory = MemoryConsumer::new("WindowFrames").register(execution.context.memory_pool());
    let sliding = Sliding { execution, functions, input: Some(input), held: Vec::new(), done: 0, memory };
    stream::try_unfold(sliding, Sliding::advance).map_ok(move |batch| slices(batch, size)).try_flatten().boxed()
}

struct Sliding {
    execution: Arc<Execution>,
    functions: Functions,
    /// `None` after its end.
    input: Option<SendableRecordBatchStream>,
    held: Vec<RecordBatch>,
    /// So many of the held rows have been returned. After the first output it is at least 1, which shows whether the next
    /// row starts a partition.
    done: usize,
    /// Includes the last results until more rows are read.
    memory: MemoryReservation,
}

impl Sliding {
    async fn advance(mut self) -> Result<Option<(RecordBatch, Self)>> {
        while self.input.is_some() {
            let rows = self.read().await?;
            let is_long = self.execution.is_long(rows);
            let output;
            (output, self) = offload(is_long, async move { Ok((self.evaluate().await?, self)) }).await?;
            if let Some(output) = output {
                return Ok(Some((output, self)));
            }
        }
        Ok(None)
    }

    /// Reads more rows than are held or carried, so that each is evaluated only a few times; fewer if memory is short.
    /// Returns the number of all.
    async fn read(&mut self) -> Result<usize> {
        let carried = self.functions.framed().map(|(framed, _)| framed.kernel.carried()).max().unwrap_or(0);
        let kept = carried + self.held.iter().map(RecordBatch::num_rows).sum::<usize>();
        let mut bytes: usize = self.functions.framed().map(|(framed, _)| framed.kernel.size()).sum();
        bytes += self.held.iter().map(used_bytes).sum::<usize>();
        let mut rows = kept;
        while rows <= 2 * kept
            && let Some(input) = &mut self.input
        {
            // The rows are concatenated. One batch is no more than what every operator holds.
            let needed = 2 * bytes + rows * SCRATCH_BYTES_PER_ROW;
            if kept <= self.execution.batch_size() {
                self.memory.resize(needed);
            } else if let Err(refusal) = self.memory.try_resize(needed) {
                return if rows > kept + kept / 8 { Ok(rows) } else { Err(refusal) };
            }
            let Some(batch) = input.next().await.transpose()? else {
                self.input = None;
                break;
            };
            rows += batch.num_rows();
            if rows <= 2 * kept {
                bytes += used_bytes(&batch);
            }
            self.held.push(batch);
        }
        Ok(rows)
    }

    /// The output for the rows whose frames are complete.
    async fn evaluate(&mut self) -> Result<Option<RecordBatch>> {
        let mut timer = Timer::start(&self.execution.compute);
        let batch = concat_batches(&self.execution.input_schema, &std::mem::take(&mut self.held))?;
        let rows = batch.num_rows();
        let mut edges = Boundaries::new(self.execution.partition_keys()).starts(&batch)?;
        edges.push(rows);
        let (mut frames, mut ready) = (Vec::new(), rows);
        for frame in self.functions.frames.iter().filter(|_| rows > 0) {
            let parts = frame.parts(&batch, &edges)?;
            if self.input.is_some() {
                ready = ready.min(parts[parts.len() - 1].partition_point(|range| range.end < rows));
            }
            frames.push(parts);
        }
        if ready <= self.done {
            self.held.push(batch);
            return Ok(None);
        }
        let dropped = self.dropped(&frames, &edges, ready - 1);
        let wanted = self.done..ready;
        let input = batch.slice(wanted.start, wanted.len());
        let starts: Vec<usize> = edges.iter().filter_map(|edge| edge.checked_sub(wanted.start)).collect();
        let mut values: Vec<ArrayRef> = Vec::new();
        for column in &mut self.functions.columns {
            timer.yield_if_due().await;
            values.push(match column {
                Column::Counted(counter) => Arc::new(UInt64Array::from(counter.next(&input, &starts)?)),
                Column::Framed(framed, frame) => {
                    framed.evaluate(&batch, &frames[*frame], wanted.clone(), &dropped, &self.memory)?
                }
            });
        }
        self.held.push(compact(&batch.slice(dropped.end, rows - dropped.end))?);
        self.done = ready - dropped.end;
        self.execution.output(&input, values).map(Some)
    }

    /// The first rows of the partition of row `last` that later rows need at most in carried form.
    fn dropped(&self, frames: &[Parts], edges: &[usize], last: usize) -> Range<usize> {
        let needed = self.functions.framed().map(|(framed, frame)| {
            let range = &frames[frame][0][last];
            if framed.expands() { range.end } else { range.start }
        });
        edges[edges.partition_point(|edge| *edge <= last) - 1]..needed.fold(last, usize::min)
    }
}
