//! The leaf of a plan that reads a remote source: a database, a lake table or an HTTP endpoint.
//!
//! The node is planned with every split and can run as it is, which a scan of one split does in the scheduler. For a stage
//! of several tasks it is cut into variants, one per task. Only the connector knows what a split means.
#[cfg(test)]
mod tests;
mod wire;

use std::{
    fmt::{self, Debug, Formatter},
    sync::Arc,
};

use ancho_core::{
    error::{Condition, Error, ErrorKind},
    source::remote::Remote,
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::Bytes;
use datafusion::{
    common::{Statistics, stats::Precision, tree_node::TreeNodeRecursion},
    error::{DataFusionError, Result},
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
    prelude::SessionConfig,
};
use datafusion_distributed::DistributedConfig;
use futures::{StreamExt, TryStreamExt, stream, stream::BoxStream};

use super::scan::estimated_width;

/// The rows of a split.
pub type SplitRows = BoxStream<'static, ancho_core::error::Result<RecordBatch>>;

/// Reads a split in the given columns and batch size. The connectors are above this crate, so a process puts its reader into
/// the sessions of its tasks.
#[derive(Debug, Clone, Copy)]
pub struct SourceReader(pub fn(Remote, Bytes, SchemaRef, usize) -> SplitRows);

/// Marks an `Unavailable` error as that of a source, so that the statement does not wait as it would for a partition.
#[must_use]
pub fn source_error(error: Error) -> Error {
    if error.kind == ErrorKind::Unavailable { error.with(Condition::SourceUnavailable) } else { error }
}

/// How many splits the cluster can read at once.
#[must_use]
pub fn parallelism(config: &SessionConfig) -> usize {
    let tasks = DistributedConfig::from_config_options(config.options()).map_or(1, |config| config.max_tasks_per_stage);
    match config.target_partitions() {
        0 | 1 => 1,
        streams => streams * tasks.max(1),
    }
}

/// What all variants of a scan have in common.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceScan {
    pub remote: Remote,
    /// The projected columns.
    pub schema: SchemaRef,
    /// The filters that the splits apply, for `EXPLAIN`.
    pub filters: Vec<String>,
    /// Most rows of each stream.
    pub limit: Option<usize>,
    pub estimated_rows: Option<u64>,
}

/// What a scan has only in the process that planned it.
#[derive(Debug, Clone)]
struct Local {
    reader: SourceReader,
    _state: Arc<dyn Debug + Send + Sync>,
}

/// See the module.
#[derive(Debug)]
pub struct SourceScanExec {
    scan: Arc<SourceScan>,
    /// The splits of each stream.
    streams: Vec<Vec<Bytes>>,
    local: Option<Local>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
}

impl SourceScanExec {
    /// A scan of `splits` in so many streams. It holds on to `state`, which keeps the splits readable.
    #[must_use]
    pub fn new(
        scan: SourceScan,
        splits: Vec<Bytes>,
        streams: usize,
        reader: SourceReader,
        state: Arc<dyn Debug + Send + Sync>,
    ) -> Self {
        Self::of(Arc::new(scan), round_robin(splits, streams), Some(Local { reader, _state: state }))
    }

    fn of(scan: Arc<SourceScan>, streams: Vec<Vec<Bytes>>, local: Option<Local>) -> Self {
        let properties = Arc::new(PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&scan.schema)),
            Partitioning::UnknownPartitioning(streams.len()),
            EmissionType::Incremental,
            Boundedness::Bounded,
        ));
        Self { scan, streams, local, properties, metrics: ExecutionPlanMetricsSet::new() }
    }

    /// What is read.
    #[must_use]
    pub fn scan(&self) -> &SourceScan {
        &self.scan
    }

    /// How many splits are read.
    #[must_use]
    pub fn splits(&self) -> usize {
        self.streams.iter().map(Vec::len).sum()
    }

    /// How many tasks the scan can keep busy. A connector makes no splits that are too small for a task.
    #[must_use]
    pub fn desired_tasks(&self) -> usize {
        // A plan of one stream has no exchange, and must see all rows in one task.
        if self.streams.len() == 1 { 1 } else { self.splits().max(1) }
    }

    /// One scan for each task; together they read every split once.
    #[must_use]
    pub fn variants(&self, tasks: usize) -> Vec<Self> {
        let variant =
            |splits| Self::of(Arc::clone(&self.scan), round_robin(splits, self.streams.len()), self.local.clone());
        round_robin(self.streams.concat(), tasks).into_iter().map(variant).collect()
    }
}

fn round_robin(splits: Vec<Bytes>, groups: usize) -> Vec<Vec<Bytes>> {
    let count = groups.max(1);
    let mut groups = vec![Vec::new(); count];
    for (number, split) in splits.into_iter().enumerate() {
        groups[number % count].push(split);
    }
    groups
}

impl DisplayAs for SourceScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        let SourceScan { remote, schema, filters, limit, .. } = self.scan();
        let columns: Vec<&str> = schema.fields().iter().map(|field| field.name().as_str()).collect();
        write!(f, "SourceScanExec: source={}, splits={}, ", ancho_core::redact::urls(&remote.from), self.splits())?;
        write!(f, "projection=[{}]", columns.join(", "))?;
        if !filters.is_empty() {
            write!(f, ", filters=[{}]", filters.join(", "))?;
        }
        limit.map_or(Ok(()), |limit| write!(f, ", limit={limit}"))
    }
}

impl ExecutionPlan for SourceScanExec {
    fn name(&self) -> &'static str {
        "SourceScanExec"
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

    fn execute(&self, number: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let splits = self.streams.get(number).cloned();
        let splits = splits.ok_or_else(|| Error::internal(format!("a source scan has no stream {number}")))?;
        let config = context.session_config();
        let (scan, local, batch_size) = (Arc::clone(&self.scan), self.local.clone(), config.batch_size());
        let reader = local.as_ref().map(|local| local.reader);
        let reader = reader.or_else(|| config.get_extension::<SourceReader>().map(|reader| *reader));
        let SourceReader(read) = reader.ok_or_else(|| Error::internal("this process has no reader for sources"))?;
        let rows = stream::iter(splits).flat_map(move |split| {
            // The stream may outlive the node.
            let _ = &local;
            read(scan.remote.clone(), split, Arc::clone(&scan.schema), batch_size)
        });
        let rows = rows.map_err(|error| DataFusionError::from(source_error(error)));
        let rows = Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows));
        Ok(Box::pin(LimitStream::new(rows, 0, self.scan.limit, BaselineMetrics::new(&self.metrics, number))))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.metrics.clone_inner())
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        let mut statistics = Statistics::new_unknown(&self.scan.schema);
        if let Some(rows) = self.scan.estimated_rows.filter(|_| args.partition().is_none()) {
            let rows = usize::try_from(rows).unwrap_or(usize::MAX);
            let width: usize = self.scan.schema.fields().iter().map(|field| estimated_width(field.data_type())).sum();
            statistics.num_rows = Precision::Inexact(rows);
            statistics.total_byte_size = Precision::Inexact(rows.saturating_mul(width));
        }
        Ok(Arc::new(statistics))
    }
}
