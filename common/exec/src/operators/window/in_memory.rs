//! Evaluates window functions on partitions that are in one batch: all partitions at once, or each with DataFusion.
use std::sync::Arc;

use arrow::{
    array::{Array, ArrayRef, Float64Array, RecordBatch, UInt64Array},
    compute::{concat, take},
};
use datafusion::{
    error::Result,
    execution::memory_pool::{MemoryConsumer, MemoryReservation},
    physical_plan::WindowExpr,
};

use super::{
    Batches, Execution,
    framed::Framed,
    frames::{Bound, Frame},
    functions::{Counted, Function},
    partitions::{holding, slices},
    ranking::Counter,
    two_passes::bucket,
};
use crate::operators::spill::Timer;

/// An aggregate of a whole partition of this size is fastest with an accumulator of its own.
const LARGE_PARTITION_ROWS: usize = 256;

/// The output for `batch`. `ends` are the ends of its partitions, none of which is empty.
pub(super) async fn evaluate(execution: Arc<Execution>, batch: RecordBatch, ends: Vec<usize>) -> Result<Batches> {
    let memory = MemoryConsumer::new("WindowResults").register(execution.context.memory_pool());
    let mut timer = Timer::start(&execution.compute);
    let edges = [vec![0], ends].concat();
    let mut values = Vec::new();
    for (position, window) in execution.exprs.iter().enumerate() {
        timer.yield_if_due().await;
        let at_once = match execution.vectorized.get(position) {
            Some(function) => function.lock().evaluate(window.as_ref(), &batch, &edges, &memory)?,
            None => None,
        };
        if let Some(column) = at_once {
            values.push(column);
            continue;
        }
        if let Some(frame) = Frame::of(window.as_ref(), batch.schema_ref()) {
            frame.check_local_times(&batch)?;
        }
        let mut pieces = Vec::new();
        for ends in edges.windows(2) {
            pieces.push(window.evaluate(&batch.slice(ends[0], ends[1] - ends[0]))?);
            timer.yield_if_due().await;
        }
        let arrays: Vec<&dyn Array> = pieces.iter().map(|piece| piece.as_ref()).collect();
        values.push(concat(&arrays)?);
    }
    Ok(holding(slices(execution.output(&batch, values)?, execution.batch_size()), memory))
}

/// The ways to compute a function for all partitions at once.
pub(super) struct Vectorized {
    pub(super) function: Option<Function>,
    pub(super) framed: Option<Framed>,
}

impl Vectorized {
    fn evaluate(
        &mut self,
        window: &dyn WindowExpr,
        batch: &RecordBatch,
        edges: &[usize],
        memory: &MemoryReservation,
    ) -> Result<Option<ArrayRef>> {
        // Each row with the start and the size of its partition.
        let rows =
            edges.windows(2).flat_map(|ends| (ends[0]..ends[1]).map(move |row| (row, ends[0], ends[1] - ends[0])));
        let values: ArrayRef = match (&self.function, &mut self.framed) {
            (Some(Function::Counted(counted)), _) => {
                Arc::new(UInt64Array::from(Counter::new(*counted, window).next(batch, edges)?))
            }
            (Some(Function::PercentRank), _) => {
                let ranks = Counter::new(Counted::Rank, window).next(batch, edges)?;
                let shares = rows.map(|(row, _, size)| (ranks[row] - 1) as f64 / (size - 1).max(1) as f64);
                Arc::new(Float64Array::from_iter_values(shares))
            }
            (Some(Function::CumeDist), _) => {
                let frame = Frame::new(Bound::Unbounded, Bound::Groups(0), window.order_by());
                let frames = frame.ranges(batch, edges)?;
                Arc::new(Float64Array::from_iter_values(
                    rows.map(|(row, _, size)| frames[row].len() as f64 / size as f64),
                ))
            }
            (Some(Function::Ntile(buckets)), _) => {
                let numbers = rows.map(|(row, start, size)| bucket((row - start) as u64, size as u64, *buckets));
                Arc::new(UInt64Array::from_iter_values(numbers))
            }
            (Some(Function::Total(_)), _) if batch.num_rows() >= LARGE_PARTITION_ROWS * (edges.len() - 1) => {
                return Ok(None);
            }
            // Collected values may be large, so their kernel must see every copy.
            (Some(Function::Total(call)), Some(framed)) if !call.fun().name().ends_with("_agg") => {
                let partitions: Vec<_> = edges.windows(2).map(|ends| ends[0]..ends[1]).collect();
                let mut numbers = Vec::with_capacity(batch.num_rows());
                partitions.iter().zip(0_u64..).for_each(|(rows, number)| numbers.resize(rows.end, number));
                take(
                    &framed.evaluate(batch, &[partitions], 0..edges.len() - 1, &(0..0), memory)?,
                    &UInt64Array::from(numbers),
                    None,
                )?
            }
            (_, Some(framed)) => {
                let parts = framed.frame.parts(batch, edges)?;
                framed.evaluate(batch, &parts, 0..batch.num_rows(), &(0..0), memory)?
            }
            (_, None) => return Ok(None),
        };
        Ok(Some(values))
    }
}
