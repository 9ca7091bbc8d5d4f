//! An aggregate without `GROUP BY`, if it has exact sums or averages for a [`Program`], or may take long to finish.
use std::{sync::Arc, time::Instant};

use ancho_kernels::totals::Groups;
use ancho_semantics::functions::vectorized::collects_rows;
use arrow::{
    array::RecordBatch,
    datatypes::{Schema, SchemaRef},
};
use datafusion::{
    error::Result,
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    logical_expr::Accumulator,
    physical_plan::{
        ExecutionPlan,
        aggregates::{AggregateExec, AggregateInputMode, AggregateMode, finalize_aggregation},
        filter::batch_filter,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet, RecordOutput},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{TryStreamExt, stream::once};

use super::{
    Call, Operator, RULE, SHARED_SUMS,
    program::Program,
    stream::TURN,
    sums::{SLICE_ROWS, Sums},
    table::evaluate,
};
use crate::operators::spill::{Timer, offload, used_bytes};

/// Larger states take too long to merge or finish on a thread that other tasks share.
const LARGE_BYTES: usize = if cfg!(test) { 1 << 10 } else { 4 << 20 };

#[derive(Debug)]
pub(super) struct Ungrouped {
    input: Arc<dyn ExecutionPlan>,
    calls: Arc<[Call]>,
    program: Option<Arc<Program>>,
    mode: AggregateMode,
    schema: SchemaRef,
    metrics: ExecutionPlanMetricsSet,
}

impl Ungrouped {
    pub(super) fn of(node: &AggregateExec) -> Option<Self> {
        let has_rows = node.mode().input_mode() == AggregateInputMode::Raw;
        let collects = || node.aggr_expr().iter().any(|function| collects_rows(function));
        let is_supported = node.group_expr().is_true_no_grouping()
            && (has_rows || collects())
            && node.dynamic_expressions_produced().is_empty()
            && node.aggr_expr().iter().all(|function| function.order_bys().is_empty());
        if !is_supported {
            return None;
        }
        let mut fields = Vec::new();
        let calls = Call::all_of(node, &mut fields)?;
        let program = has_rows.then(|| Program::of(&calls, &Schema::new(fields), Some(node.input().schema().as_ref())));
        let program = program.flatten().filter(|program| program.nodes.iter().any(|node| node.is_summed));
        (program.is_some() || collects()).then(|| Self {
            input: Arc::clone(node.input()),
            calls: calls.into(),
            program,
            mode: *node.mode(),
            schema: node.schema(),
            metrics: ExecutionPlanMetricsSet::new(),
        })
    }
}

impl Operator for Ungrouped {
    fn execute(&self, partition: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let group = OnlyGroup {
            calls: Arc::clone(&self.calls),
            sums: self.program.as_ref().map(Sums::new),
            accumulators: self.calls.iter().map(|call| call.function.create_accumulator()).collect::<Result<_>>()?,
            reservation: MemoryConsumer::new(format!("Aggregate[{partition}]")).register(context.memory_pool()),
            baseline: BaselineMetrics::new(&self.metrics, partition),
        };
        let row = group.run(self.input.execute(partition, context)?, self.mode, Arc::clone(&self.schema));
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), once(row))))
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        Some((if self.program.is_some() { SHARED_SUMS } else { RULE }, false))
    }

    fn metrics(&self) -> MetricsSet {
        self.metrics.clone_inner()
    }
}

struct OnlyGroup {
    calls: Arc<[Call]>,
    /// Until it declines rows.
    sums: Option<Sums>,
    accumulators: Vec<Box<dyn Accumulator>>,
    reservation: MemoryReservation,
    baseline: BaselineMetrics,
}

impl OnlyGroup {
    async fn run(
        mut self,
        mut input: SendableRecordBatchStream,
        mode: AggregateMode,
        schema: SchemaRef,
    ) -> Result<RecordBatch> {
        let (time, mut turn) = (self.baseline.elapsed_compute().clone(), Instant::now());
        while let Some(batch) = input.try_next().await? {
            let start = Instant::now();
            if mode.input_mode() == AggregateInputMode::Raw {
                self.add(&batch)?;
            } else {
                self = offload(used_bytes(&batch) > LARGE_BYTES, async move { self.merged(&batch) }).await?;
            }
            time.add_elapsed(start);
            if turn.elapsed() >= TURN {
                ancho_core::compute::task::yield_now().await;
                turn = Instant::now();
            }
        }
        drop(input);
        offload(self.reservation.size() > LARGE_BYTES, async move { self.finish(mode, schema) }).await
    }

    fn merged(mut self, states: &RecordBatch) -> Result<Self> {
        for (call, accumulator) in self.calls.iter().zip(&mut self.accumulators) {
            let before = accumulator.size();
            accumulator.merge_batch(&states.columns()[call.state.clone()])?;
            if let grown @ 1.. = accumulator.size().saturating_sub(before) {
                self.reservation.try_grow(grown)?;
            }
        }
        Ok(self)
    }

    fn finish(mut self, mode: AggregateMode, schema: SchemaRef) -> Result<RecordBatch> {
        let _timer = Timer::start(self.baseline.elapsed_compute());
        self.hand_over()?;
        let columns = finalize_aggregation(&mut self.accumulators, &mode)?;
        Ok(RecordBatch::try_new(schema, columns)?.record_output(&self.baseline))
    }

    fn add(&mut self, batch: &RecordBatch) -> Result<()> {
        let (rows, mut summed) = (batch.num_rows(), 0);
        while let Some(sums) = self.sums.as_mut().filter(|_| summed < rows) {
            let slice = batch.slice(summed, SLICE_ROWS.min(rows - summed));
            if !sums.add(&slice, Groups { of_rows: &[], count: 1 }) {
                break;
            }
            summed += slice.num_rows();
        }
        for (index, (call, accumulator)) in self.calls.iter().zip(&mut self.accumulators).enumerate() {
            let start = if self.sums.as_ref().is_some_and(|sums| sums.computes(index)) { summed } else { 0 };
            if start == rows {
                continue;
            }
            let mut rest = batch.slice(start, rows - start);
            if let Some(filter) = &call.filter {
                rest = batch_filter(&rest, filter)?;
            }
            let before = accumulator.size();
            accumulator.update_batch(&evaluate(&call.arguments, &rest)?)?;
            if let grown @ 1.. = accumulator.size().saturating_sub(before) {
                self.reservation.try_grow(grown)?;
            }
        }
        if summed < rows { self.hand_over() } else { Ok(()) }
    }

    /// Moves the program's totals into the calls' accumulators.
    fn hand_over(&mut self) -> Result<()> {
        let Some(sums) = self.sums.take().filter(|sums| sums.groups() > 0) else { return Ok(()) };
        for (call, accumulator) in self.accumulators.iter_mut().enumerate().filter(|(call, _)| sums.computes(*call)) {
            accumulator.merge_batch(&sums.state(call, &(0..1)))?;
        }
        Ok(())
    }
}
