//! The plan node of a scan over column blocks.

use std::fmt::{self, Formatter};
use std::ops::Range;
use std::sync::Arc;

use ancho_types::key_filter::KeyFilter;
use arrow::datatypes::{DataType, Field, SchemaBuilder, SchemaRef};
use datafusion::common::internal_err;
use datafusion::common::tree_node::TreeNodeRecursion;
use datafusion::error::Result;
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::{EquivalenceProperties, PhysicalExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType, SchedulingType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::stream::RecordBatchStreamAdapter;
use datafusion::physical_plan::{DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties};

use super::condition::Condition;
use super::stream::BlockStream;
use crate::cache::column_block::ZONE_ROWS;
use crate::format::row_id::FILE_COLUMN;
use crate::scan::join_keys::JoinKeyHint;
use crate::scan::reader::{LocalReaderFactory, PinnedFile};
use crate::scan::row_ids::row_field;
use crate::scan::source::Pruning;
use crate::scan::split::{self, FileSize};
use crate::scan::{Predicates, ScanRequest};
use crate::schema::TableSchema;

/// Some zones of a file.
#[derive(Debug, Clone)]
pub(super) struct Piece {
    pub(super) file: PinnedFile,
    pub(super) zones: Range<u64>,
}

/// What all streams of a scan share.
#[derive(Debug)]
pub(super) struct BlockScan {
    pub(super) table: Arc<TableSchema>,
    pub(super) projection: Vec<usize>,
    /// The file and the position of each row follow the projection.
    pub(super) row_ids: bool,
    pub(super) output: SchemaRef,
    pub(super) conditions: Vec<Condition>,
    /// Filters of joins, each with its column.
    pub(super) join_keys: Vec<(usize, Arc<KeyFilter>)>,
    pub(super) dynamic_filters: Vec<Arc<dyn PhysicalExpr>>,
    pub(super) readers: Arc<LocalReaderFactory>,
    pub(super) metrics: ExecutionPlanMetricsSet,
}

/// Has the metrics of the file scan. `bytes_read` and `reads` count only what `blocks_decoded` needed; `blocks_cached` were
/// found in the cache.
#[derive(Debug)]
pub(super) struct BlockScanExec {
    scan: Arc<BlockScan>,
    streams: Vec<Vec<Piece>>,
    properties: Arc<PlanProperties>,
}

impl BlockScanExec {
    pub(super) fn try_new(
        table: Arc<TableSchema>,
        files: &[PinnedFile],
        pruning: &Pruning,
        projection: Vec<usize>,
        predicates: &Predicates,
        request: &ScanRequest,
    ) -> Result<Self> {
        let (streams, row_ids) = (request.streams.max(1), request.row_ids);
        let metrics = ExecutionPlanMetricsSet::new();
        pruning.report(&metrics);
        let counter = |name: &'static str| MetricBuilder::new(&metrics).global_counter(name);
        let readers = Arc::new(LocalReaderFactory { bytes_read: counter("bytes_read"), reads: counter("reads") });
        let (mut join_keys, mut dynamic_filters) = (Vec::new(), Vec::new());
        for hint in &predicates.hints {
            match hint.downcast_ref::<JoinKeyHint>() {
                Some(hint) => join_keys.extend(hint.column_and_keys()),
                None => dynamic_filters.push(Arc::clone(hint)),
            }
        }
        let mut output = SchemaBuilder::from(table.logical.project(&projection)?);
        if row_ids {
            output.push(Field::new(FILE_COLUMN, DataType::Utf8View, false));
            output.push(row_field());
        }
        let output = Arc::new(output.finish());
        let properties = PlanProperties::new(
            EquivalenceProperties::new(Arc::clone(&output)),
            Partitioning::UnknownPartitioning(streams),
            EmissionType::Incremental,
            Boundedness::Bounded,
        );
        let conditions = Condition::exact(&predicates.exact, &table.logical)?;
        let scan =
            BlockScan { table, projection, row_ids, output, conditions, join_keys, dynamic_filters, readers, metrics };
        Ok(Self {
            scan: Arc::new(scan),
            streams: pieces(files, streams),
            properties: Arc::new(properties.with_scheduling_type(SchedulingType::Cooperative)),
        })
    }
}

fn pieces(files: &[PinnedFile], streams: usize) -> Vec<Vec<Piece>> {
    // With a byte for each row, the ranges are rows.
    let sizes = files.iter().map(|file| file.entry.file.summary.rows).map(|rows| FileSize { rows, bytes: rows });
    let sizes: Vec<FileSize> = sizes.collect();
    let zones = |piece: split::Piece| {
        let (start, end) =
            piece.range.map_or((0, sizes[piece.file].rows), |(a, b)| (a.unsigned_abs(), b.unsigned_abs()));
        let zone = |row: u64| row.div_ceil(ZONE_ROWS as u64);
        Piece { file: files[piece.file].clone(), zones: zone(start)..zone(end) }
    };
    split::split(&sizes, streams).into_iter().map(|pieces| pieces.into_iter().map(zones).collect()).collect()
}

impl DisplayAs for BlockScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "BlockScanExec: projection={:?}", self.scan.projection)
    }
}

impl ExecutionPlan for BlockScanExec {
    fn name(&self) -> &'static str {
        "BlockScanExec"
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
        let Some(pieces) = self.streams.get(stream) else { return internal_err!("a scan has no stream {stream}") };
        let batch_rows = context.session_config().batch_size();
        let reader = BlockStream::new(Arc::clone(&self.scan), pieces.clone(), stream, batch_rows);
        let batches = futures::stream::try_unfold(reader, |mut reader| async move {
            Ok(reader.next().await?.map(|batch| (batch, reader)))
        });
        Ok(Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&self.scan.output), batches)))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.scan.metrics.clone_inner())
    }
}
