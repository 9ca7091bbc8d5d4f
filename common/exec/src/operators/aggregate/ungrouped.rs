//! An aggregate without `GROUP BY` over rows, if it has exact sums or averages for a [`Program`].
use std::{sync::Arc, time::Instant};

use ancho_kernels::totals::Groups;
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
    Call, Operator, SHARED_SUMS,
    program::Program,
    stream::TURN,
    sums::{SLICE_ROWS, Sums},
    table::evaluate,
};

#[derive(Debug)]
pub(super) struct Ungrouped {
    input: Arc<dyn ExecutionPlan>,
    calls: Arc<[Call]>,
    program: Arc<Program>,
    mode: AggregateMode,
    schema: SchemaRef,
    metrics: ExecutionPlanMetricsSet,
}

impl Ungrouped {
    pub(super) fn of(node: &AggregateExec) -> Option<Self> {
        let is_supported = node.group_expr().is_true_no_grouping()
            && node.mode().input_mode() == AggregateInputMode::Raw
            && node.dynamic_expressions_produced().is_empty()
            && node.aggr_expr().iter().all(|function| function.order_bys().is_empty());
        if !is_supported {
            return None;
        }
        let mut fields = Vec::new();
        let calls = Call::all_of(node, &mut fields)?;
        let program = Program::of(&calls, &Schema::new(fields), Some(node.input().schema().as_ref()))?;
        program.nodes.iter().any(|node| node.is_summed).then(|| Self {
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
            sums: Some(Sums::new(&self.program)),
            accumulators: self.calls.iter().map(|call| call.function.create_accumulator()).collect::<Result<_>>()?,
            reservation: MemoryConsumer::new(format!("Aggregate[{partition}]")).register(context.memory_pool()),
            baseline: BaselineMetrics::new(&self.metrics, partition),
        };
        let row = group.run(self.input.execute(partition, context)?, self.mode, Arc::clone(&self.schema));
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.schema), once(row))))
    }

    fn implementation(&self) -> Option<(&'static str, bool)> {
        Some((SHARED_SUMS, false))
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
            self.add(&batch)?;
            time.add_elapsed(start);
            if turn.elapsed() >= TURN {
                tokio::task::yield_now().await;
                turn = Instant::now();
            }
        }
        drop(input);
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
