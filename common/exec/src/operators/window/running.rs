//! Ranks and [`Cumulative`] aggregates, a batch at a time. If a frame includes peers, a batch is held until the peer group
//! of its last row has ended.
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
use crate::operators::spill::{Timer, used_bytes};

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
    memory: MemoryReservation,
}

impl Running {
    async fn advance(mut self) -> Result<Option<(RecordBatch, Self)>> {
        while self.complete == 0 {
            let Some(input) = &mut self.input else { return Ok(None) };
            let next = input.next().await;
            let mut timer = Timer::start(&self.execution.compute);
            match next {
                Some(batch) => self.push(batch?)?,
                None => {
                    self.input = None;
                    self.close(&self.current());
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
            self.close(&at_end.unwrap_or(before));
        }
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
        self.held_bytes += held.bytes;
        self.held.push_back(held);
        // Peers cannot spill. DataFusion holds them outside the pool, so a full pool is no reason to fail.
        let _ = self.memory.try_resize(self.held_bytes);
        Ok(())
    }

    /// Ends the open peer group, with one result for each aggregate.
    fn close(&mut self, last: &[i128]) {
        for held in self.held.iter_mut().skip(self.complete) {
            for ((aggregate, results), last) in self.functions.aggregates.iter().zip(&mut held.results).zip(last) {
                if aggregate.includes_peers {
                    results[held.open_from..].fill(*last);
                }
            }
        }
        self.complete = self.held.len();
    }

    /// The output for the first batch, which must be complete.
    fn pop(&mut self) -> Result<Option<RecordBatch>> {
        let Some(held) = self.held.pop_front() else { return Ok(None) };
        let _timer = Timer::start(&self.execution.compute);
        self.complete -= 1;
        self.held_bytes -= held.bytes;
        self.memory.shrink(self.memory.size().saturating_sub(self.held_bytes));
        let mut columns = Vec::new();
        for (aggregate, results) in self.functions.aggregates.iter().zip(&held.results) {
            columns.push(aggregate.column(results)?);
        }
        for ((position, _), ranks) in self.functions.counters.iter().zip(held.ranks) {
            columns.insert(*position, ranks);
        }
        self.execution.output(&held.batch, columns).map(Some)
    }
}
