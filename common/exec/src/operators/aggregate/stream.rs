//! Runs one stream of an aggregate within its share of memory.
//!
//! When the pool refuses, a partial aggregate emits its groups and starts again. Any other writes their states to hash
//! partitions on disk, and later merges each partition by itself, splitting it again if need be.
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use arrow::array::RecordBatch;
use datafusion::{
    common::resources_datafusion_err,
    error::{DataFusionError, Result},
    execution::{
        SendableRecordBatchStream, TaskContext,
        memory_pool::{MemoryConsumer, MemoryReservation},
    },
    physical_plan::{
        metrics::{BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder, RecordOutput, SpillMetrics},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, stream::try_unfold};

use super::{
    Spec,
    reduction::Reduction,
    sets::{Expansion, SETS_IN_MEMORY},
    table::{Output, Table},
};
use crate::operators::spill::{Partitioner, Spilled};

const PARTITIONS: usize = 16;

/// A partition that is too large after this many splits has groups that are too large by themselves.
const MAX_SPLITS: u32 = 4;

/// A table of at most this many bytes is kept even if the pool refuses it: it is no larger than the buffers of a spill.
const MIN_SPILL_BYTES: usize = 1 << 20;

/// Group numbers have 32 bits.
const MAX_GROUPS: usize = 1 << 30;

/// Longest time between two returns to the runtime.
pub(super) const TURN: Duration = Duration::from_millis(10);

pub(super) fn aggregate(
    spec: Arc<Spec>,
    input: SendableRecordBatchStream,
    context: Arc<TaskContext>,
    metrics: &ExecutionPlanMetricsSet,
    partition: usize,
) -> Result<SendableRecordBatchStream> {
    let schema = Arc::clone(&spec.schema);
    let options = &context.session_config().options().execution;
    let reduction = spec.is_partial.then(|| {
        let min_rows = options.skip_partial_aggregation_probe_rows_threshold;
        let reduction = Reduction::new(min_rows, options.skip_partial_aggregation_probe_ratio_threshold);
        (reduction, MetricBuilder::new(metrics).counter("skipped_aggregation_rows", partition))
    });
    let consumer = MemoryConsumer::new(format!("HashAggregate[{partition}]")).with_can_spill(true);
    let aggregation = Aggregation {
        table: Table::new(&spec, false)?,
        reservation: consumer.register(context.memory_pool()),
        baseline: BaselineMetrics::new(metrics, partition),
        spill_metrics: SpillMetrics::new(metrics, partition),
        input: Some(input),
        splits: 0,
        output: None,
        expansion: None,
        partitioner: None,
        waiting: Vec::new(),
        turn: Instant::now(),
        reduction,
        spec,
        context,
    };
    let batches = try_unfold(Box::new(aggregation), |mut aggregation| async move {
        let batch = aggregation.next_batch().await?;
        Ok::<_, DataFusionError>(batch.map(|batch| (batch, aggregation)))
    });
    Ok(Box::pin(RecordBatchStreamAdapter::new(schema, batches)))
}

struct Aggregation {
    spec: Arc<Spec>,
    context: Arc<TaskContext>,
    /// The node's input, or a spilled partition.
    input: Option<SendableRecordBatchStream>,
    /// How often the rows of `input` have been partitioned.
    splits: u32,
    table: Table,
    /// Groups on their way to the partitioner if there is one, and to the consumer otherwise.
    output: Option<Output>,
    /// In place of `output` if there are grouping sets.
    expansion: Option<Expansion>,
    partitioner: Option<Partitioner>,
    /// Spilled partitions, with their number of splits.
    waiting: Vec<(Spilled, u32)>,
    /// For a partial aggregate, with the rows that have passed through.
    reduction: Option<(Reduction, Count)>,
    reservation: MemoryReservation,
    baseline: BaselineMetrics,
    spill_metrics: SpillMetrics,
    turn: Instant,
}

impl Aggregation {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if self.turn.elapsed() >= TURN {
                tokio::task::yield_now().await;
                self.turn = Instant::now();
            }
            let batch = if self.output.is_some() {
                self.timed(Self::emit)?
            } else if self.expansion.is_some() {
                self.timed(Self::expand)?
            } else if let Some(input) = &mut self.input {
                let batch = input.next().await.transpose()?;
                self.timed(|this| this.consume(batch))?
            } else if self.timed(Self::open_partition)? {
                None
            } else {
                return Ok(None);
            };
            if let Some(batch) = batch {
                return Ok(Some(batch.record_output(&self.baseline)));
            }
        }
    }

    fn timed<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        let time = self.baseline.elapsed_compute().clone();
        let _timer = time.timer();
        work(self)
    }

    /// Takes the next batch of the input, or its end. Returns a batch that passes through.
    fn consume(&mut self, batch: Option<RecordBatch>) -> Result<Option<RecordBatch>> {
        let Some(batch) = batch else {
            if let Some(input) = self.input.take()
                && self.reduction.as_ref().is_some_and(|(reduction, _)| !reduction.has_seen_rows())
            {
                self.expansion = Expansion::of_no_rows(&self.spec, &input.schema())?;
            }
            return self.flush().map(|()| None);
        };
        if batch.num_rows() == 0 {
            return Ok(None);
        }
        if let Some((reduction, skipped)) = &mut self.reduction
            && reduction.skips(batch.num_rows())
        {
            skipped.add(batch.num_rows());
            return self.table.pass_through(&batch).map(Some);
        }
        self.table.add(&batch)?;
        let refusal = self.reserve().err();
        if let Some((reduction, _)) = &mut self.reduction {
            // Coarser sets reduce the rows even if the finest does not.
            let is_full = refusal.is_some();
            if (self.spec.sets.is_empty() && reduction.ends_table(self.table.len(), is_full)) || is_full {
                self.flush()?;
            }
        } else if let Some(refusal) = refusal {
            if self.splits == MAX_SPLITS {
                return Err(refusal);
            }
            if self.partitioner.is_none() {
                let (schema, metrics) = (Arc::clone(&self.spec.state_schema), self.spill_metrics.clone());
                self.partitioner = Some(Partitioner::new(&self.context, schema, PARTITIONS, self.splits, metrics)?);
            }
            self.flush()?;
        }
        Ok(None)
    }

    fn reserve(&self) -> Result<()> {
        if self.table.len() > MAX_GROUPS {
            return Err(resources_datafusion_err!("an aggregate has too many groups"));
        }
        let size = self.table.size() * if self.spec.sets.is_empty() { 1 } else { SETS_IN_MEMORY };
        self.reservation.try_resize(size).or_else(|refusal| if size <= MIN_SPILL_BYTES { Ok(()) } else { Err(refusal) })
    }

    /// Moves the table's groups to the output.
    fn flush(&mut self) -> Result<()> {
        if self.table.len() > 0 {
            let table = std::mem::replace(&mut self.table, Table::new(&self.spec, self.splits > 0)?);
            let output = table.finish(self.partitioner.is_some())?;
            if self.spec.sets.is_empty() {
                self.reservation.resize(self.reservation.size().min(output.size()));
                self.output = Some(output);
            } else {
                self.expansion = Some(Expansion::new(&self.spec, output));
            }
        }
        Ok(())
    }

    /// Spills or returns the next batch of the output.
    fn emit(&mut self) -> Result<Option<RecordBatch>> {
        let Some(output) = &mut self.output else { return Ok(None) };
        let batch = output.next_batch(self.context.session_config().batch_size())?;
        if output.is_exhausted() {
            self.output = None;
            self.reservation.free();
        }
        let Some(partitioner) = &mut self.partitioner else { return Ok(Some(batch)) };
        partitioner.push(&batch, &batch.columns()[..self.spec.keys.len()])?;
        Ok(None)
    }

    /// Takes the next step through the grouping sets.
    fn expand(&mut self) -> Result<Option<RecordBatch>> {
        let Some(expansion) = &mut self.expansion else { return Ok(None) };
        let batch = expansion.step(self.context.session_config().batch_size())?;
        if expansion.is_exhausted() {
            self.expansion = None;
            self.reservation.free();
        }
        Ok(batch)
    }

    /// Makes a spilled partition the input, and returns whether there was one.
    fn open_partition(&mut self) -> Result<bool> {
        if let Some(partitioner) = self.partitioner.take() {
            let splits = self.splits + 1;
            let partitions = partitioner.finish()?.into_iter().filter(|partition| partition.rows() > 0);
            self.waiting.extend(partitions.map(|partition| (partition, splits)));
        }
        let Some((partition, splits)) = self.waiting.pop() else { return Ok(false) };
        self.input = Some(partition.read()?);
        self.splits = splits;
        self.table = Table::new(&self.spec, true)?;
        Ok(true)
    }
}
