//! Evaluates window functions on a large partition without holding it: one pass for totals, and one for the output.
use std::{collections::VecDeque, sync::Arc};

use arrow::array::{ArrayRef, Float64Array, RecordBatch, UInt64Array};
use datafusion::{
    common::ScalarValue,
    error::Result,
    execution::memory_pool::{MemoryConsumer, MemoryReservation},
    logical_expr::Accumulator,
    physical_plan::WindowExpr,
};
use futures::{StreamExt, TryStreamExt, future::ready, stream};

use super::{
    Batches, Execution,
    boundaries::Boundaries,
    functions::{Counted, Function},
    ranking::Counter,
};
use crate::operators::spill::{Spilled, Timer};

/// An accumulator up to this size needs no permission from the pool.
const SMALL_STATE_BYTES: usize = 64 << 10;

/// The rows of a partition. Each reading gives the same batches, none of them empty.
#[derive(Debug)]
pub(super) enum Source {
    Memory(Vec<RecordBatch>),
    Disk(Spilled),
}

impl Source {
    fn read(&self) -> Result<Batches> {
        Ok(match self {
            Self::Memory(batches) => stream::iter(batches.clone()).map(Ok).boxed(),
            Self::Disk(spilled) => spilled.read()?.boxed(),
        })
    }
}

/// The output for a partition of `rows` rows, in an execution that has `functions`.
pub(super) fn stream(execution: Arc<Execution>, source: Source, rows: usize) -> Batches {
    stream::once(run(execution, source, rows as u64)).try_flatten().boxed()
}

async fn run(execution: Arc<Execution>, source: Source, rows: u64) -> Result<Batches> {
    let mut columns = Vec::new();
    for (function, window) in execution.functions.iter().flatten().zip(&execution.exprs) {
        columns.push(Column::new(function, window, &execution)?);
    }
    if columns.iter().any(Column::needs_first_pass) {
        let (mut batches, mut offset) = (source.read()?, 0);
        while let Some(batch) = batches.next().await {
            let (batch, timer) = (batch?, Timer::start(&execution.compute));
            for column in &mut columns {
                column.observe(&batch, offset)?;
            }
            offset += batch.num_rows() as u64;
            drop(timer);
            tokio::task::coop::consume_budget().await;
        }
    }
    let mut offset = 0;
    let mut output = move |batch: RecordBatch| -> Result<RecordBatch> {
        let _timer = Timer::start(&execution.compute);
        let mut values = Vec::new();
        for column in &mut columns {
            values.push(column.values(&batch, offset, rows)?);
        }
        offset += batch.num_rows() as u64;
        execution.output(&batch, values)
    };
    Ok(source.read()?.and_then(move |batch| ready(output(batch))).boxed())
}

/// The state of one function.
enum Column {
    Counted(Counter),
    PercentRank(Counter),
    CumeDist(PeerEnds),
    Ntile(u64),
    Total(Total),
}

impl Column {
    fn new(function: &Function, window: &Arc<dyn WindowExpr>, execution: &Execution) -> Result<Self> {
        Ok(match function {
            Function::Counted(counted) => Self::Counted(Counter::new(*counted, window.as_ref())),
            Function::PercentRank => Self::PercentRank(Counter::new(Counted::Rank, window.as_ref())),
            Function::CumeDist => Self::CumeDist(PeerEnds::new(window.as_ref())),
            Function::Ntile(buckets) => Self::Ntile(*buckets),
            Function::Total(aggregate) => Self::Total(Total {
                window: Arc::clone(window),
                accumulator: aggregate.create_accumulator()?,
                memory: MemoryConsumer::new("WindowAggregate").register(execution.context.memory_pool()),
                value: None,
            }),
        })
    }

    fn needs_first_pass(&self) -> bool {
        matches!(self, Self::CumeDist(_) | Self::Total(_))
    }

    /// The first pass over a batch, which has `offset` rows of the partition before it.
    fn observe(&mut self, batch: &RecordBatch, offset: u64) -> Result<()> {
        match self {
            Self::CumeDist(ends) => ends.observe(batch, offset),
            Self::Total(total) => total.observe(batch),
            Self::Counted(_) | Self::PercentRank(_) | Self::Ntile(_) => Ok(()),
        }
    }

    /// The second pass, in a partition of `rows` rows.
    fn values(&mut self, batch: &RecordBatch, offset: u64, rows: u64) -> Result<ArrayRef> {
        let values: ArrayRef = match self {
            Self::Counted(counter) => Arc::new(UInt64Array::from(counter.next(batch, &[])?)),
            Self::PercentRank(counter) => {
                let others = (rows - 1).max(1) as f64;
                let ranks = counter.next(batch, &[])?;
                Arc::new(Float64Array::from_iter_values(ranks.into_iter().map(|rank| (rank - 1) as f64 / others)))
            }
            Self::CumeDist(ends) => {
                let ends = ends.of(batch, offset, rows)?;
                Arc::new(Float64Array::from_iter_values(ends.into_iter().map(|end| end as f64 / rows as f64)))
            }
            Self::Ntile(buckets) => {
                let positions = offset..offset + batch.num_rows() as u64;
                Arc::new(UInt64Array::from_iter_values(positions.map(|row| bucket(row, rows, *buckets))))
            }
            Self::Total(total) => total.repeated(batch.num_rows())?,
        };
        Ok(values)
    }
}

/// The bucket of a row, counted from 1. The first buckets have one row more than the others.
pub(super) fn bucket(row: u64, rows: u64, buckets: u64) -> u64 {
    let (size, larger) = (rows / buckets, rows % buckets);
    match row.checked_sub(larger * (size + 1)) {
        Some(beyond) => larger + beyond / size + 1,
        None => row / (size + 1) + 1,
    }
}

struct Total {
    window: Arc<dyn WindowExpr>,
    accumulator: Box<dyn Accumulator>,
    memory: MemoryReservation,
    value: Option<ScalarValue>,
}

impl Total {
    fn observe(&mut self, batch: &RecordBatch) -> Result<()> {
        self.accumulator.update_batch(&self.window.evaluate_args(batch)?)?;
        self.memory.try_resize(self.accumulator.size().saturating_sub(SMALL_STATE_BYTES))
    }

    fn repeated(&mut self, rows: usize) -> Result<ArrayRef> {
        match &mut self.value {
            Some(value) => value.to_array_of_size(rows),
            unknown => unknown.insert(self.accumulator.evaluate()?).to_array_of_size(rows),
        }
    }
}

/// Finds where each row's peer group ends, which may be many batches later.
struct PeerEnds {
    first_pass: Boundaries,
    second_pass: Boundaries,
    /// For each batch, the end of the group of its last row; missing for those that end with the partition.
    last_ends: VecDeque<u64>,
    observed_batches: usize,
}

impl PeerEnds {
    fn new(window: &dyn WindowExpr) -> Self {
        let (first_pass, second_pass) = (Boundaries::of_peers(window), Boundaries::of_peers(window));
        Self { first_pass, second_pass, last_ends: VecDeque::new(), observed_batches: 0 }
    }

    fn observe(&mut self, batch: &RecordBatch, offset: u64) -> Result<()> {
        if let Some(start) = self.first_pass.starts(batch)?.first() {
            self.last_ends.resize(self.observed_batches, offset + *start as u64);
        }
        self.observed_batches += 1;
        Ok(())
    }

    fn of(&mut self, batch: &RecordBatch, offset: u64, rows: u64) -> Result<Vec<u64>> {
        let mut ends = Vec::with_capacity(batch.num_rows());
        for start in self.second_pass.starts(batch)? {
            ends.resize(start, offset + start as u64);
        }
        ends.resize(batch.num_rows(), self.last_ends.pop_front().unwrap_or(rows));
        Ok(ends)
    }
}
