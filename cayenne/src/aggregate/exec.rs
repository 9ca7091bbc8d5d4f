//! The plan that returns the partial aggregates of data files.

use std::fmt::{self, Debug, Formatter};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::compute::BatchCoalescer;
use arrow::datatypes::SchemaRef;
use datafusion::common::runtime::SpawnedTask;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt, TryStreamExt, stream};

use super::view::{Budget, Counts, ViewFile};

/// Files of one stream whose states are computed at once.
const CONCURRENT_FILES: usize = 4;
const BATCH_ROWS: usize = 8192;

type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The files are dealt out to the streams in turn.
pub(super) struct AggregateScanExec {
    files: Vec<ViewFile>,
    budget: Arc<dyn Budget>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
    counts: Counts,
}

impl AggregateScanExec {
    pub(super) fn new(schema: SchemaRef, files: Vec<ViewFile>, streams: usize, budget: Arc<dyn Budget>) -> Self {
        let metrics = ExecutionPlanMetricsSet::new();
        let counter = |name: &'static str| MetricBuilder::new(&metrics).global_counter(name);
        let counts = Counts {
            cached: counter("aggregate_files_cached"),
            updated: counter("aggregate_files_updated"),
            scanned: counter("aggregate_files_scanned"),
            rows_read: counter("aggregate_rows_read"),
        };
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(streams.max(1)),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self { files, budget, properties, metrics, counts }
    }
}

async fn groups_of(file: ViewFile, budget: Arc<dyn Budget>, counts: Counts) -> Result<Batches> {
    let mut batch = file.cached();
    if batch.is_some() {
        counts.cached.add(1);
    } else {
        let (file, counts) = (file.clone(), counts.clone());
        // In a task of its own: other queries may wait for this state, also while this stream is not polled.
        let task = SpawnedTask::spawn(async move { file.compute(budget.as_ref(), &counts).await });
        batch = task.join_unwind().await.map_err(|error| DataFusionError::ExecutionJoin(Box::new(error)))??;
    }
    match batch {
        Some(batch) => Ok(stream::iter([Ok(batch)]).boxed()),
        None => file.scan(counts),
    }
}

/// Most files have few groups.
fn coalesced(batches: Batches, schema: SchemaRef) -> Batches {
    let start = (batches.fuse(), BatchCoalescer::new(schema, BATCH_ROWS));
    let full = stream::try_unfold(start, |(mut batches, mut output)| async move {
        while !output.has_completed_batch() {
            let Some(batch) = batches.next().await else {
                output.finish_buffered_batch()?;
                break;
            };
            output.push_batch(batch?)?;
        }
        let batch = output.next_completed_batch();
        Ok::<_, DataFusionError>(batch.map(|batch| (batch, (batches, output))))
    });
    full.boxed()
}

impl Debug for AggregateScanExec {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "AggregateScanExec: files={}", self.files.len())
    }
}

impl DisplayAs for AggregateScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        Debug::fmt(self, f)
    }
}

impl ExecutionPlan for AggregateScanExec {
    fn name(&self) -> &'static str {
        "AggregateScanExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, stream: usize, _: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let own = self.files.iter().skip(stream).step_by(self.properties.partitioning.partition_count());
        let files: Vec<BoxFuture<'static, Result<Batches>>> =
            own.map(|file| groups_of(file.clone(), Arc::clone(&self.budget), self.counts.clone()).boxed()).collect();
        let batches = futures::stream::iter(files).buffered(CONCURRENT_FILES).try_flatten().boxed();
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), coalesced(batches, self.schema()))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }
}
