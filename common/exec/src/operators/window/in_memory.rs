//! Evaluates window functions with DataFusion, on partitions that are in one batch.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, RecordBatch},
    compute::concat,
};
use datafusion::error::Result;

use super::Execution;
use crate::operators::spill::Timer;

/// The output for `batch`. `ends` are the ends of its partitions, none of which is empty.
pub(super) async fn evaluate(execution: Arc<Execution>, batch: RecordBatch, ends: Vec<usize>) -> Result<RecordBatch> {
    let mut timer = Timer::start(&execution.compute);
    let mut pieces: Vec<Vec<ArrayRef>> = vec![Vec::new(); execution.exprs.len()];
    let mut start = 0;
    for end in ends {
        let partition = batch.slice(start, end - start);
        for (pieces, window) in pieces.iter_mut().zip(&execution.exprs) {
            pieces.push(window.evaluate(&partition)?);
        }
        start = end;
        timer.yield_if_due().await;
    }
    let mut values = Vec::new();
    for pieces in &pieces {
        let arrays: Vec<&dyn Array> = pieces.iter().map(|piece| piece.as_ref()).collect();
        values.push(concat(&arrays)?);
    }
    execution.output(&batch, values)
}
