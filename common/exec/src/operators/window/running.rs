//! Ranks and [`Cumulative`] aggregates, a batch at a time. If a frame includes peers, a batch is held until the peer group
//! of its last row has ended. Batches within one peer group can wait on disk.
use std::{collections::VecDeque, sync::Arc};

use arrow::{
    array::{ArrayRef, RecordBatch, UInt64Array},
    datatypes::Schema,
};
use datafusion::{
    error::Result,
    execution::{
        SendableRecordBatchStream,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_plan::WindowExpr,
};
use futures::{StreamExt, stream};

use super::{
    Batches, Execution, boundaries::Boundaries, cumulative::Cumulative, functions::Function, ranking::Counter,
};
use crate::operators::{
    optional_memory,
    spill::{Timer, Writer, used_bytes},
};

/// The state of all functions of a node.
pub(super) struct Functions {
    /// With their positions among the functions, in ascending order.
    counters: Vec<(usize, Counter)>,
    aggregates: Vec<Cumulative>,
    /// `None` if no frame includes peers.
    peers: Option<Boundaries>,
}

impl Functions {
    /// `None` unless all can be computed here.
    pub(super) fn of(windows: &[Arc<dyn WindowExpr>], input: &Schema) -> Option<Self> {
        let (mut counters, mut aggregates, mut with_peers) = (Vec::new(), Vec::new(), Vec::new());
        for (position, window) in windows.iter().enumerate() {
            if let Some(Function::Counted(counted)) = Function::of(window.as_ref()) {
                counters.push((position, Counter::new(counted, window.as_ref())));
                continue;
            }
            let aggregate = Cumulative::of(window.as_ref(), input)?;
            if aggregate.includes_peers {
                with_peers.push(Arc::clone(window));
            }
            aggregates.push(aggregate);
        }
        let peers = with_peers.first().map(|window| Boundaries::of_peers(window.as_ref()));
        let agree = with_peers.windows(2).all(|pair| pair[0].order_by() == pair[1].order_by());
        agree.then_some(Self { counters, aggregates, peers })
    }
}

pub(super) fn stream(execution: Arc<Execution>, functions: Functions, input: SendableRecordBatchStream) -> Batches {
    let running = Running {
        partitions: Boundaries::new(execution.partition_keys()),
        memory: MemoryConsumer::new("WindowPeers").register(execution.context.memory_pool()),
        execution,
        functions,
        input: Some(input),
        held: VecDeque::new(),
        held_bytes: 0,
        complete: 0,
        writer: None,
        spilled: None,
    };
    stream::try_unfold(running, Running::advance).boxed()
}

/// A batch with the results of its functions.
struct Held {
    batch: RecordBatch,
    ranks: Vec<ArrayRef>,
    results: Vec<Vec<i128>>,
    /// The first row of its last peer group, whose results are set when that has ended.
    open_from: usize,
    bytes: usize,
}

struct Running {
    execution: Arc<Execution>,
    functions: Functions,
    /// `None` after its end.
    input: Option<SendableRecordBatchStream>,
    partitions: Boundaries,
    held: VecDeque<Held>,
    held_bytes: usize,
    /// So many of the first batches of `held` have their final results.
    complete: usize,
    /// The output for more rows of the open peer group, without the results that depend on it.
    writer: Option<Writer>,
    /// The same once the group has ended, with those results. It follows the complete batches.
    spilled: Option<(SendableRecordBatchStream, Vec<i128>)>,
    memory: MemoryReservation,
}

impl Running {
    async fn advance(mut self) -> Result<Option<(RecordBatch, Self)>> {
        while self.complete == 0 {
            if let Some((mut batches, last)) = self.spilled.take()
                && let Some(batch) = batches.next().await
            {
                let output = self.completed(&batch?, &last)?;
                self.spilled = Some((batches, last));
                return Ok(Some((output, self)));
            }
            let Some(input) = &mut self.input else { return Ok(None) };
            let next = input.next().await;
            let mut timer = Timer::start(&self.execution.compute);
            match next {
                Some(batch) => self.push(batch?)?,
                None => {
                    self.input = None;
                    self.close(&self.current())?;
                }
            }
            timer.yield_if_due().await;
        }
        Ok(self.pop()?.map(|batch| (batch, self)))
    }

    fn current(&self) -> Vec<i128> {
        self.functions.aggregates.iter().map(Cumulative::current).collect()
    }

    fn push(&mut self, batch: RecordBatch) -> Result<()> {
        let before = self.current();
        let partitions = self.partitions.starts(&batch)?;
        let mut held = Held { batch, ranks: Vec::new(), results: Vec::new(), open_from: 0, bytes: 0 };
        for (_, counter) in &mut self.functions.counters {
            held.ranks.push(Arc::new(UInt64Array::from(counter.next(&held.batch, &partitions)?)));
        }
        for aggregate in &mut self.functions.aggregates {
            held.results.push(aggregate.next(&held.batch, &partitions)?);
        }
        let Some(peers) = &mut self.functions.peers else {
            self.held.push_back(held);
            self.complete += 1;
            return Ok(());
        };
        let mut starts = peers.starts(&held.batch)?;
        starts.extend(partitions);
        // A stable sort merges the two runs.
        starts.sort();
        starts.dedup();
        if let Some(&first) = starts.first() {
            let at_end: Option<Vec<i128>> =
                first.checked_sub(1).map(|row| held.results.iter().map(|results| results[row]).collect());
            self.close(&at_end.unwrap_or(before))?;
        }
        let is_within_group = starts.is_empty();
        for end in starts.into_iter().filter(|end| *end > 0) {
            for (aggregate, results) in self.functions.aggregates.iter().zip(&mut held.results) {
                if aggregate.includes_peers {
                    let last = results[end - 1];
                    results[held.open_from..end].fill(last);
                }
            }
            held.open_from = end;
        }
        held.bytes = used_bytes(&held.batch) + held.batch.num_rows() * self.execution.exprs.len() * size_of::<i128>();
        if is_within_group && (self.writer.is_some() || !self.can_hold(held.bytes)) {
            return self.spill(held);
        }
        self.held_bytes += held.bytes;
        self.held.push_back(held);
        self.memory.resize(self.held_bytes);
        Ok(())
    }

    fn can_hold(&self, bytes: usize) -> bool {
        optional_memory::try_resize(&self.memory, self.held_bytes + bytes)
            || self.held.iter().map(|held| held.batch.num_rows()).sum::<usize>() <= self.execution.batch_size()
    }

    fn spill(&mut self, mut held: Held) -> Result<()> {
        for (aggregate, results) in self.functions.aggregates.iter().zip(&mut held.results) {
            if aggregate.includes_peers {
                results.fill(0);
            }
        }
        let (output, Execution { context, schema, spills, .. }) = (self.output(held)?, self.execution.as_ref());
        match &mut self.writer {
            Some(writer) => writer.push(&output),
            none => none.insert(Writer::new(context, Arc::clone(schema), spills.clone())?).push(&output),
        }
    }

    /// A spilled batch with the results at the end of its peer group.
    fn completed(&self, batch: &RecordBatch, last: &[i128]) -> Result<RecordBatch> {
        let (mut columns, first) = (batch.columns().to_vec(), self.execution.input_schema.fields().len());
        let positions = (0..self.execution.exprs.len())
            .filter(|position| self.functions.counters.iter().all(|(rank, _)| rank != position));
        for ((aggregate, last), position) in self.functions.aggregates.iter().zip(last).zip(positions) {
            if aggregate.includes_peers {
                columns[first + position] = aggregate.column(&vec![*last; batch.num_rows()])?;
            }
        }
        Ok(RecordBatch::try_new(batch.schema(), columns)?)
    }

    /// Ends the open peer group, with one result for each aggregate.
    fn close(&mut self, last: &[i128]) -> Result<()> {
        for held in self.held.iter_mut().skip(self.complete) {
            for ((aggregate, results), last) in self.functions.aggregates.iter().zip(&mut held.results).zip(last) {
                if aggregate.includes_peers {
                    results[held.open_from..].fill(*last);
                }
            }
        }
        self.complete = self.held.len();
        if let Some(writer) = self.writer.take() {
            self.spilled = Some((writer.finish()?.read()?, last.to_vec()));
        }
        Ok(())
    }

    /// The output for the first batch, which must be complete.
    fn pop(&mut self) -> Result<Option<RecordBatch>> {
        let Some(held) = self.held.pop_front() else { return Ok(None) };
        let _timer = Timer::start(&self.execution.compute);
        self.complete -= 1;
        self.held_bytes -= held.bytes;
        self.memory.shrink(self.memory.size().saturating_sub(self.held_bytes));
        self.output(held).map(Some)
    }

    fn output(&self, held: Held) -> Result<RecordBatch> {
        let mut columns = Vec::new();
        for (aggregate, results) in self.functions.aggregates.iter().zip(&held.results) {
            columns.push(aggregate.column(results)?);
        }
        for ((position, _), ranks) in self.functions.counters.iter().zip(held.ranks) {
            columns.insert(*position, ranks);
        }
        self.execution.output(&held.batch, columns)
    }
}
