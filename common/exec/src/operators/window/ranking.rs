//! `row_number`, `rank` and `dense_rank`, a batch at a time.
use std::sync::Arc;

use arrow::array::{ArrayRef, RecordBatch, UInt64Array};
use datafusion::{error::Result, execution::SendableRecordBatchStream, physical_plan::WindowExpr};
use futures::{StreamExt, TryStreamExt, future::ready};

use super::{
    Batches, Execution,
    boundaries::Boundaries,
    functions::{Counted, Function},
};
use crate::operators::spill::Timer;

/// For an execution that has only such functions.
pub(super) fn stream(execution: Arc<Execution>, input: SendableRecordBatchStream) -> Batches {
    let mut partitions = Boundaries::new(execution.partition_keys());
    let mut counters = Vec::new();
    for (function, window) in execution.functions.iter().flatten().zip(&execution.exprs) {
        if let Function::Counted(counted) = function {
            counters.push(Counter::new(*counted, window.as_ref()));
        }
    }
    let mut numbered = move |batch: RecordBatch| -> Result<RecordBatch> {
        let _timer = Timer::start(&execution.compute);
        let starts = partitions.starts(&batch)?;
        let mut values: Vec<ArrayRef> = Vec::new();
        for counter in &mut counters {
            values.push(Arc::new(UInt64Array::from(counter.next(&batch, &starts)?)));
        }
        execution.output(&batch, values)
    };
    input.and_then(move |batch| ready(numbered(batch))).boxed()
}

/// Computes one function for consecutive batches.
#[derive(Debug)]
pub(super) struct Counter {
    function: Counted,
    peers: Boundaries,
    /// The rows of the current partition so far.
    rows: u64,
    /// The function's value for the last of them.
    value: u64,
}

impl Counter {
    pub(super) fn new(function: Counted, window: &dyn WindowExpr) -> Self {
        Self { function, peers: Boundaries::of_peers(window), rows: 0, value: 0 }
    }

    /// The values for the next batch, in which partitions start at the rows `partitions`.
    pub(super) fn next(&mut self, batch: &RecordBatch, partitions: &[usize]) -> Result<Vec<u64>> {
        let mut starts_peers = vec![self.function == Counted::RowNumber; batch.num_rows()];
        if self.function != Counted::RowNumber {
            for row in self.peers.starts(batch)? {
                starts_peers[row] = true;
            }
        }
        let mut partitions = partitions.iter().copied().peekable();
        let mut values = Vec::with_capacity(batch.num_rows());
        for (row, starts_peers) in starts_peers.into_iter().enumerate() {
            if partitions.next_if_eq(&row).is_some() {
                (self.rows, self.value) = (1, 1);
            } else {
                self.rows += 1;
                if starts_peers {
                    self.value = if self.function == Counted::DenseRank { self.value + 1 } else { self.rows };
                }
            }
            values.push(self.value);
        }
        Ok(values)
    }
}
