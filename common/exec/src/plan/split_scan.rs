//! The leaf for splits that any task may read: those of files, remote sources, snapshots and stable scans.
//!
//! The node is planned with all splits. For a stage of several tasks it is cut into variants, one per task.
//! A new kind implements [`SplitScan`], and is added to [`as_leaf`] and the codec.
use std::{
    fmt::{self, Debug, Formatter},
    sync::Arc,
};

use ancho_core::error::Error;
use ancho_semantics::figures::{Figures, counted};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    common::{Statistics, tree_node::TreeNodeRecursion},
    error::Result,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{EquivalenceProperties, Partitioning, PhysicalExpr},
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties,
        execution_plan::{Boundedness, EmissionType},
        limit::LimitStream,
        metrics::{BaselineMetrics, ExecutionPlanMetricsSet, MetricsSet},
        statistics::StatisticsArgs,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::stream::BoxStream;

use super::{
    file_scan::FileSplits, snapshot_scan::SnapshotSplits, source_scan::SourceSplits, stable_scan::StableSplits,
};

/// The rows of one stream.
pub type Batches = BoxStream<'static, Result<RecordBatch>>;

/// What differs between the kinds of splits.
pub trait SplitScan: Debug + Send + Sync + Sized + 'static {
    /// The node's name in plans.
    const NAME: &'static str;
    /// Whether the coordinator's own stage may read it.
    const RUNS_IN_COORDINATOR: bool = true;

    /// What errors call it.
    fn subject(&self) -> String;
    /// Writes what `EXPLAIN` shows after the name. `columns` lists the output.
    fn describe(&self, columns: &str, f: &mut Formatter<'_>) -> fmt::Result;
    /// Estimates for all streams together.
    fn statistics(&self, schema: &SchemaRef) -> Statistics;
    fn streams(&self) -> usize;
    fn splits(&self) -> usize;
    fn desired_tasks(&self) -> usize;
    /// A share for each task, with as many streams as the whole.
    fn divide(&self, tasks: usize) -> Vec<Self>;
    /// Opens a stream whose number is below [`Self::streams`].
    fn read(&self, stream: usize, schema: SchemaRef, context: Arc<TaskContext>) -> Result<Batches>;

    /// Most rows of each stream.
    fn limit(&self) -> Option<usize> {
        None
    }

    /// Whether the shares together have its splits.
    fn consists_of(&self, shares: &[&Self]) -> bool {
        shares.iter().map(|share| share.splits()).sum::<usize>() == self.splits()
    }
}

/// See the module.
#[derive(Debug, Clone)]
pub struct SplitScanExec<S> {
    pub(super) inner: S,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl<S: SplitScan> SplitScanExec<S> {
    pub(super) fn of(schema: SchemaRef, inner: S) -> Self {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(schema),
            Partitioning::UnknownPartitioning(inner.streams()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self { inner, properties, metrics: ExecutionPlanMetricsSet::new() }
    }

    /// How many splits are read.
    #[must_use]
    pub fn splits(&self) -> usize {
        self.inner.splits()
    }

    /// How many tasks the scan can keep busy.
    #[must_use]
    pub fn desired_tasks(&self) -> usize {
        // A plan of one stream has no exchange, and must see all rows in one task.
        if self.inner.streams() == 1 { 1 } else { self.inner.desired_tasks().max(1) }
    }

    /// One scan for each task; together they read every split once.
    #[must_use]
    pub fn variants(&self, tasks: usize) -> Vec<Self> {
        self.inner.divide(tasks.max(1)).into_iter().map(|share| Self::of(self.schema(), share)).collect()
    }
}

/// A split scan of any kind, as distribution sees it.
pub trait Leaf {
    /// As [`SplitScanExec::desired_tasks`].
    fn task_count(&self) -> usize;
    /// As [`SplitScanExec::variants`].
    fn task_plans(&self, tasks: usize) -> Vec<Arc<dyn ExecutionPlan>>;
    /// Checks that a stage of so many tasks, or the coordinator's own, reads each split once; the error says what not.
    fn check(&self, variants: &[Arc<dyn ExecutionPlan>], tasks: Option<usize>) -> Result<(), String>;
}

/// The node, if it is a split scan.
#[must_use]
pub fn as_leaf(node: &Arc<dyn ExecutionPlan>) -> Option<&dyn Leaf> {
    fn of_kind<S: SplitScan>(node: &Arc<dyn ExecutionPlan>) -> Option<&dyn Leaf> {
        node.downcast_ref::<SplitScanExec<S>>().map(|scan| scan as &dyn Leaf)
    }
    of_kind::<FileSplits>(node)
        .or_else(|| of_kind::<SourceSplits>(node))
        .or_else(|| of_kind::<SnapshotSplits>(node))
        .or_else(|| of_kind::<StableSplits>(node))
}

impl<S: SplitScan> Leaf for SplitScanExec<S> {
    fn task_count(&self) -> usize {
        self.desired_tasks()
    }

    fn task_plans(&self, tasks: usize) -> Vec<Arc<dyn ExecutionPlan>> {
        self.variants(tasks).into_iter().map(|variant| Arc::new(variant) as Arc<dyn ExecutionPlan>).collect()
    }

    fn check(&self, variants: &[Arc<dyn ExecutionPlan>], tasks: Option<usize>) -> Result<(), String> {
        let shares: Vec<&S> = variants.iter().filter_map(|v| v.downcast_ref::<Self>()).map(|v| &v.inner).collect();
        if tasks.or(S::RUNS_IN_COORDINATOR.then_some(1)) == Some(variants.len()) && self.inner.consists_of(&shares) {
            return Ok(());
        }
        Err(format!("{} would not be read exactly once", self.inner.subject()))
    }
}

impl<S: SplitScan> DisplayAs for SplitScanExec<S> {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        let schema = self.schema();
        let columns: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(f, "{}: ", S::NAME)?;
        self.inner.describe(&columns.join(", "), f)?;
        self.inner.limit().map_or(Ok(()), |limit| write!(f, ", limit={limit}"))
    }
}

impl<S: SplitScan> ExecutionPlan for SplitScanExec<S> {
    fn name(&self) -> &'static str {
        S::NAME
    }

    fn static_name() -> &'static str {
        S::NAME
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

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        if stream >= self.inner.streams() {
            return Err(Error::internal(format!("a {} has no stream {stream}", S::NAME)).into());
        }
        let rows = self.inner.read(stream, self.schema(), context)?;
        let mut rows: SendableRecordBatchStream = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));
        if let Some(limit) = self.inner.limit() {
            let unused = BaselineMetrics::new(&ExecutionPlanMetricsSet::new(), stream);
            rows = Box::pin(LimitStream::new(rows, 0, Some(limit), unused));
        }
        Ok(counted(rows, Figures::of_source(&self.metrics, stream)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        Ok(Arc::new(match args.partition() {
            Some(_) => Statistics::new_unknown(&self.schema()),
            None => self.inner.statistics(&self.schema()),
        }))
    }
}
