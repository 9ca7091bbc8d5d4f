//! Runs one stream of an aggregate within its share of memory.
//!
//! A hash table that outgrows the cache moves to radix partitions.
//!
//! When the pool refuses, a partial aggregate emits its groups and starts again. Any other writes their states to hash
//! partitions on disk, and later merges each partition by itself, splitting it again if need be. If a table has not
//! reduced its rows, the next ones bypass it on their way to the consumer or to the disk.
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
        memory_pool::{MemoryConsumer, MemoryLimit, MemoryReservation},
    },
    physical_plan::{
        metrics::{BaselineMetrics, Count, ExecutionPlanMetricsSet, MetricBuilder, RecordOutput, SpillMetrics},
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, stream::try_unfold};

use super::{
    Spec,
    partitioned::{Partitioned, Phase},
    reduction::{Reduction, first_sample},
    sets::{Expansion, SETS_IN_MEMORY},
    table::{Output, Table, has_row_states},
};
use crate::operators::spill::{Partitioner, Spilled, offload, used_bytes};

pub(super) const SPILL_FILES: usize = 16;

/// A table moves to radix partitions only if the pool grants this many times its size.
const RADIX_HEADROOM: usize = 4;

/// Larger accumulators may take longer than a turn to finish.
const MAX_INLINE_BYTES: usize = 16 << 20;

/// A partition that is too large after this many splits has groups that are too large by themselves.
const MAX_SPLITS: u32 = 4;

/// A table of at most this many bytes is kept even if the pool refuses it: it is no larger than the buffers of a spill.
const MIN_SPILL_BYTES: usize = 1 << 20;

/// Group numbers have 32 bits.
const MAX_GROUPS: usize = 1 << 30;

/// The metric of the rows that have bypassed the table.
const SKIPPED_ROWS: &str = "skipped_aggregation_rows";

/// Longest time between two returns to the runtime.
pub(super) const TURN: Duration = Duration::from_millis(10);

/// `streams` are those of all tasks of the stage.
pub(super) fn aggregate(
    spec: Arc<Spec>,
    input: SendableRecordBatchStream,
    context: Arc<TaskContext>,
    metrics: &ExecutionPlanMetricsSet,
    partition: usize,
    streams: usize,
) -> Result<SendableRecordBatchStream> {
    let schema = Arc::clone(&spec.schema);
    let options = &context.session_config().options().execution;
    let reduction = if spec.is_partial {
        let min_rows = first_sample(options.skip_partial_aggregation_probe_rows_threshold, streams);
        Reduction::new(min_rows, options.skip_partial_aggregation_probe_ratio_threshold)
    } else {
        Reduction::of_spills()
    };
    let consumer = MemoryConsumer::new(format!("HashAggregate[{partition}]")).with_can_spill(true);
    let aggregation = Aggregation {
        table: Table::new(&spec, false)?,
        reservation: consumer.register(context.memory_pool()),
        baseline: BaselineMetrics::new(metrics, partition),
        spill_metrics: SpillMetrics::new(metrics, partition),
        skipped_rows: spec.is_partial.then(|| MetricBuilder::new(metrics).counter(SKIPPED_ROWS, partition)),
        has_row_states: has_row_states(&spec, &input.schema()),
        input: Some(input),
        splits: 0,
        partitioned: None,
        radix_rows: None,
        finishing: None,
        output: None,
        metrics: metrics.clone(),
        partition,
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
    /// Has the groups in place of `table`, which stays empty.
    partitioned: Option<Partitioned>,
    /// A table that is about to become the output.
    finishing: Option<Table>,
    /// Groups on their way to the first of these that exists: the radix partitions, the partitioner, the consumer.
    output: Option<Output>,
    /// In place of `output` if there are grouping sets.
    expansion: Option<Expansion>,
    partitioner: Option<Partitioner>,
    /// Spilled partitions, with their number of splits.
    waiting: Vec<(Spilled, u32)>,
    /// Of `input`.
    reduction: Reduction,
    /// Whether rows can be spilled without being grouped.
    has_row_states: bool,
    reservation: MemoryReservation,
    baseline: BaselineMetrics,
    spill_metrics: SpillMetrics,
    /// These two are registered in `metrics` when they are first needed.
    radix_rows: Option<Count>,
    skipped_rows: Option<Count>,
    metrics: ExecutionPlanMetricsSet,
    partition: usize,
    turn: Instant,
}

impl Aggregation {
    async fn next_batch(&mut self) -> Result<Option<RecordBatch>> {
        loop {
            if self.turn.elapsed() >= TURN {
                ancho_core::compute::task::yield_now().await;
                self.turn = Instant::now();
            }
            let batch = if let Some(table) = self.finishing.take() {
                self.finish(table).await?;
                None
            } else if self.output.is_some() {
                self.timed(Self::emit)?
            } else if self.partitioned.as_ref().is_some_and(|partitioned| partitioned.phase() != Phase::Filling) {
                self.timed(Self::advance)?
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
                && self.spec.is_partial
                && !self.reduction.has_seen_rows()
            {
                self.expansion = Expansion::of_no_rows(&self.spec, &input.schema())?;
            }
            return self.flush().map(|()| None);
        };
        if batch.num_rows() == 0 {
            return Ok(None);
        }
        if self.reduction.is_weighing() {
            self.reduction.weigh(self.table.row_bytes(&batch)?);
        }
        if self.reduction.skips(batch.num_rows()) {
            let counter = || MetricBuilder::new(&self.metrics).counter(SKIPPED_ROWS, self.partition);
            self.skipped_rows.get_or_insert_with(counter).add(batch.num_rows());
            let schema = if self.spec.is_partial { &self.spec.schema } else { &self.spec.state_schema };
            let states = self.table.states_of(&batch, schema)?;
            return self.deliver(states, None);
        }
        if let Some(partitioned) = &mut self.partitioned {
            partitioned.push(&self.table.states_of(&batch, &self.spec.state_schema)?)?;
            let counter = || MetricBuilder::new(&self.metrics).counter("radix_partitioned_rows", self.partition);
            self.radix_rows.get_or_insert_with(counter).add(batch.num_rows());
        } else {
            self.table.add(&batch)?;
        }
        self.review()?;
        if self.table.has_outgrown_cache() && self.reserve(RADIX_HEADROOM * self.table.size()).is_ok() {
            let partitioned = Partitioned::new(&self.spec, self.splits, self.table.len());
            self.flush()?;
            self.partitioned = Some(partitioned);
        }
        Ok(None)
    }

    /// Counts the groups' memory, and decides whether they stay.
    fn review(&mut self) -> Result<()> {
        let (groups, size) = match &self.partitioned {
            Some(partitioned) => (partitioned.groups(), partitioned.size()),
            None => (self.table.len(), self.table.size() * if self.spec.sets.is_empty() { 1 } else { SETS_IN_MEMORY }),
        };
        let refusal = self.reserve(size).err();
        if refusal.is_some() && self.partitioned.as_mut().is_some_and(Partitioned::start_shrinking) {
            return Ok(());
        }
        if self.spec.is_partial {
            // Coarser sets reduce the rows even if the finest does not.
            let is_full = refusal.is_some();
            if (self.spec.sets.is_empty() && self.reduction.ends_table(groups, is_full)) || is_full {
                self.flush()?;
            }
        } else if let Some(refusal) = refusal {
            if self.splits == MAX_SPLITS {
                return Err(refusal);
            }
            if self.partitioner.is_none() {
                let (schema, metrics) = (Arc::clone(&self.spec.state_schema), self.spill_metrics.clone());
                self.partitioner = Some(Partitioner::new(&self.context, schema, SPILL_FILES, self.splits, metrics)?);
            }
            if self.has_row_states {
                self.reduction.ends_table(groups, true);
            }
            self.flush()?;
        }
        Ok(())
    }

    fn reserve(&self, size: usize) -> Result<()> {
        if self.partitioned.as_ref().map_or(self.table.len(), Partitioned::groups) > MAX_GROUPS {
            return Err(resources_datafusion_err!("an aggregate has too many groups"));
        }
        // A fair share also counts the operators that hold nothing, so it applies only once half of the pool is in use.
        let (pool, growth) = (self.context.memory_pool(), size.saturating_sub(self.reservation.size()));
        if growth == 0
            || matches!(pool.memory_limit(), MemoryLimit::Finite(limit) if pool.reserved() + growth <= limit / 2)
        {
            self.reservation.resize(size);
            return Ok(());
        }
        self.reservation.try_resize(size).or_else(|refusal| if size <= MIN_SPILL_BYTES { Ok(()) } else { Err(refusal) })
    }

    /// Begins to emit all groups.
    fn flush(&mut self) -> Result<()> {
        if let Some(partitioned) = &mut self.partitioned {
            partitioned.start_emitting();
        } else if self.table.len() > 0 {
            self.finishing = Some(std::mem::replace(&mut self.table, Table::new(&self.spec, self.splits > 0)?));
        }
        Ok(())
    }

    /// Moves a table's groups to the output.
    async fn finish(&mut self, table: Table) -> Result<()> {
        let (start, is_long) = (Instant::now(), table.accumulator_bytes() > MAX_INLINE_BYTES);
        let keeps_states = self.partitioned.is_some() || self.partitioner.is_some();
        let output = offload(is_long, async move { table.finish(keeps_states) }).await?;
        if self.spec.sets.is_empty() {
            if self.partitioned.is_none() {
                self.reservation.resize(self.reservation.size().min(output.size()));
            }
            self.output = Some(output);
        } else {
            self.expansion = Some(Expansion::new(&self.spec, output));
        }
        self.baseline.elapsed_compute().add_elapsed(start);
        Ok(())
    }

    /// Partitions, spills or returns the next batch of the output.
    fn emit(&mut self) -> Result<Option<RecordBatch>> {
        let Some(output) = &mut self.output else { return Ok(None) };
        let batch = output.next_batch(self.context.session_config().batch_size())?;
        self.output.take_if(|output| output.is_exhausted());
        if let Some(partitioned) = &mut self.partitioned {
            return partitioned.push(&batch).map(|()| None);
        }
        if self.output.is_none() {
            self.reservation.free();
        }
        self.deliver(batch, None)
    }

    /// Spills or returns groups. `file` is the one that all of them belong to, if that is known.
    fn deliver(&mut self, batch: RecordBatch, file: Option<usize>) -> Result<Option<RecordBatch>> {
        self.reduction.count_output(|| used_bytes(&batch));
        match (&mut self.partitioner, file) {
            (None, _) => return Ok(Some(batch)),
            (Some(partitioner), Some(file)) => partitioner.push_to(file, &batch)?,
            (Some(partitioner), None) => partitioner.push(&batch, &batch.columns()[..self.spec.keys.len()])?,
        }
        Ok(None)
    }

    /// Takes the next step through the radix partitions.
    fn advance(&mut self) -> Result<Option<RecordBatch>> {
        let Some(partitioned) = &mut self.partitioned else { return Ok(None) };
        if partitioned.phase() == Phase::Merging {
            if partitioned.merge()? {
                self.review()?;
            }
            return Ok(None);
        }
        let file = partitioned.spill_file();
        let batch = partitioned.emit(self.context.session_config().batch_size(), self.partitioner.is_some())?;
        if partitioned.is_exhausted() {
            self.partitioned = None;
            self.reservation.free();
        } else if batch.is_some() {
            self.reservation.resize(self.reservation.size().min(partitioned.size()));
        }
        batch.map_or(Ok(None), |batch| self.deliver(batch, file))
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
        self.input = Some(partition.scan());
        self.reduction = Reduction::of_spills();
        self.splits = splits;
        self.table = Table::new(&self.spec, true)?;
        Ok(true)
    }
}
