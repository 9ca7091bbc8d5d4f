//! The first rows in some order (late materialization): a top-k of their sort keys finds them, and only they are read whole.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Formatter};
use std::sync::Arc;

use arrow::array::RecordBatch;
use arrow::datatypes::SchemaRef;
use datafusion::common::tree_node::{Transformed, TransformedResult, TreeNode, TreeNodeRecursion};
use datafusion::common::{internal_datafusion_err, internal_err};
use datafusion::error::{DataFusionError, Result as DFResult};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_expr::expressions::{Column, DynamicFilterPhysicalExpr, lit};
use datafusion::physical_expr::utils::{collect_columns, reassign_expr_columns};
use datafusion::physical_expr::{EquivalenceProperties, LexOrdering, PhysicalExpr, PhysicalSortExpr};
use datafusion::physical_plan::execution_plan::{Boundedness, EmissionType};
use datafusion::physical_plan::metrics::{ExecutionPlanMetricsSet, MetricBuilder, MetricsSet};
use datafusion::physical_plan::sorts::sort::SortExec;
use datafusion::physical_plan::sorts::sort_preserving_merge::SortPreservingMergeExec;
use datafusion::physical_plan::stream::{EmptyRecordBatchStream, RecordBatchStreamAdapter};
use datafusion::physical_plan::{
    DisplayAs, DisplayFormatType, ExecutionPlan, Partitioning, PlanProperties, collect, execute_stream,
};
use futures::TryStreamExt;
use uuid::Uuid;

use super::reader::PinnedFile;
use super::{ScanRequest, common_schema, mixed, scan_balanced, scan_files};
use crate::cache::column_block::ZONE_ROWS;
use crate::error::Result;
use crate::format::row_id::{position_set, rows_by_file};
use crate::partition::pin::PinnedVersion;
use crate::schema::TableSchema;

/// With fewer rows, in all or for each wanted one, the second step reads about all chunks anyway.
const MIN_ROWS: u64 = 2 * ZONE_ROWS as u64;
const MIN_ROWS_PER_WANTED: u64 = 64;
/// Least width of the columns that are no sort keys. One of variable length has that much.
const MIN_LATE_BYTES: usize = 32;
/// The metrics of the second step that add to those of the first.
const READING: [&str; 5] = ["blocks_cached", "blocks_decoded", "bytes_read", "reads", "reads_ahead"];

type Plan = Arc<dyn ExecutionPlan>;
type Expr = Arc<dyn PhysicalExpr>;

/// As [`scan_balanced`], but all rows may be left out that are not among the first `rows` in an `order`, which is over the
/// table's columns. Of rows that tie, any are kept. The plan's rows are not sorted, and it can be executed only once.
///
/// # Errors
/// Those of [`scan_balanced`].
pub fn scan_top(
    pins: &[PinnedVersion],
    request: &ScanRequest,
    max_used: usize,
    order: &[PhysicalSortExpr],
    rows: usize,
) -> Result<Plan> {
    let keys = order.iter().flat_map(|key| collect_columns(&key.expr)).map(|column| column.index());
    let keys = Vec::from_iter(keys.collect::<BTreeSet<usize>>());
    let table = common_schema(pins)?;
    let projection = request.projection.clone().unwrap_or_else(|| (0..table.columns()).collect());
    let late = projection.iter().filter(|column| !keys.contains(column));
    let late = late.filter_map(|column| table.logical.fields().get(*column));
    let late_bytes: usize = late.map(|field| field.data_type().primitive_width().unwrap_or(MIN_LATE_BYTES)).sum();
    let stored: u64 = pins.iter().flat_map(PinnedVersion::files).map(|entry| entry.rows()).sum();
    let pays = late_bytes >= MIN_LATE_BYTES && stored >= MIN_ROWS && stored / MIN_ROWS_PER_WANTED >= rows as u64;
    let is_plain = !request.row_ids && !request.in_order && request.limit.is_none();
    if !pays || !is_plain || rows == 0 || keys.is_empty() || mixed::by_stored_names(pins).len() > 1 {
        return scan_balanced(pins, request, max_used);
    }

    let order = over_columns(order, &keys, &table)?;
    // Only columns are its children: of two keys that contain one another, the outer one would be renumbered only in part.
    let filter = order.iter().flat_map(|key| collect_columns(&key.expr));
    let filter = filter.map(|column| Arc::new(column) as Expr).collect();
    let filter = Arc::new(DynamicFilterPhysicalExpr::new(filter, lit(true)));
    let mut narrow = ScanRequest { projection: Some(keys), row_ids: true, ..request.clone() };
    narrow.predicates.push(reassign_expr_columns(Arc::clone(&filter) as Expr, &table.logical)?);
    let sort = SortExec::new(order.clone(), scan_balanced(pins, &narrow, max_used)?).with_preserve_partitioning(true);
    let sort = sort.with_fetch(Some(rows)).with_dynamic_filter_expr(filter)?;
    let first = Arc::new(SortPreservingMergeExec::new(order, Arc::new(sort)).with_fetch(Some(rows)));

    let schema: SchemaRef = Arc::new(table.logical.project(&projection).map_err(DataFusionError::from)?);
    let properties = PlanProperties::new(
        EquivalenceProperties::new(schema),
        Partitioning::UnknownPartitioning(request.streams.max(1)),
        EmissionType::Final,
        Boundedness::Bounded,
    );
    let request = ScanRequest { predicates: Vec::new(), ..request.clone() };
    let whole = WholeRows { pins: pins.to_vec(), table, request, metrics: ExecutionPlanMetricsSet::new() };
    Ok(Arc::new(TopRowsExec { first, whole: Arc::new(whole), properties: Arc::new(properties) }))
}

/// The same order over only these columns of the table, which ascend.
fn over_columns(order: &[PhysicalSortExpr], columns: &[usize], table: &TableSchema) -> DFResult<LexOrdering> {
    let renumber = |node: Expr| -> DFResult<Transformed<Expr>> {
        let Some(index) = node.downcast_ref::<Column>().map(Column::index) else { return Ok(Transformed::no(node)) };
        let Some(field) = table.logical.fields().get(index) else {
            return internal_err!("a sort key reads {node}, which the table does not have");
        };
        let column = Column::new(field.name(), columns.partition_point(|other| *other < index));
        Ok(Transformed::yes(Arc::new(column) as Expr))
    };
    let mut keys = Vec::new();
    for key in order {
        keys.push(PhysicalSortExpr::new(Arc::clone(&key.expr).transform(renumber).data()?, key.options));
    }
    LexOrdering::new(keys).ok_or_else(|| internal_datafusion_err!("an order has no keys"))
}

/// The second step.
#[derive(Debug)]
struct WholeRows {
    /// At least one.
    pins: Vec<PinnedVersion>,
    table: Arc<TableSchema>,
    request: ScanRequest,
    metrics: ExecutionPlanMetricsSet,
}

impl WholeRows {
    /// The scan of the rows that these batches name.
    fn scan(&self, named: &[RecordBatch]) -> DFResult<Plan> {
        let mut positions: BTreeMap<Uuid, Vec<u64>> = BTreeMap::new();
        for batch in named {
            for (file, rows) in rows_by_file(batch).map_err(DataFusionError::Internal)? {
                positions.entry(file).or_default().extend(rows);
            }
        }
        let mut files = Vec::new();
        for pin in &self.pins {
            for entry in pin.files() {
                let rows = positions.remove(&entry.file.id);
                files.extend(rows.map(|rows| PinnedFile::rows(pin, entry, position_set(&rows))));
            }
        }
        if let Some(file) = positions.keys().next() {
            return internal_err!("a top-k names the data file {file}, which it has not read");
        }
        let total = files.len();
        let plan = scan_files(&self.pins[0], &self.table, files, total, &self.request)?;
        let metrics = plan.metrics().unwrap_or_default();
        for metric in metrics.iter().filter(|metric| READING.contains(&metric.value().name())) {
            self.metrics.register(Arc::clone(metric));
        }
        let rows: usize = named.iter().map(RecordBatch::num_rows).sum();
        MetricBuilder::new(&self.metrics).global_counter("rows_read_late").add(rows);
        Ok(plan)
    }
}

/// Returns all rows in its first stream.
#[derive(Debug)]
struct TopRowsExec {
    /// One stream of sort keys and row IDs.
    first: Plan,
    whole: Arc<WholeRows>,
    properties: Arc<PlanProperties>,
}

impl DisplayAs for TopRowsExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl ExecutionPlan for TopRowsExec {
    fn name(&self) -> &'static str {
        "TopRowsExec"
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Plan> {
        vec![&self.first]
    }

    fn apply_expressions(
        &self,
        _: &mut dyn FnMut(&Expr) -> DFResult<TreeNodeRecursion>,
    ) -> DFResult<TreeNodeRecursion> {
        Ok(TreeNodeRecursion::Continue)
    }

    fn with_new_children(self: Arc<Self>, mut children: Vec<Plan>) -> DFResult<Plan> {
        let first = children.pop().ok_or_else(|| internal_datafusion_err!("TopRowsExec needs one input"))?;
        Ok(Arc::new(Self { first, whole: Arc::clone(&self.whole), properties: Arc::clone(&self.properties) }))
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> DFResult<SendableRecordBatchStream> {
        if stream > 0 {
            return Ok(Box::pin(EmptyRecordBatchStream::new(self.schema())));
        }
        let (first, whole) = (Arc::clone(&self.first), Arc::clone(&self.whole));
        let opened = async move {
            let named = collect(first, Arc::clone(&context)).await?;
            execute_stream(whole.scan(&named)?, context)
        };
        Ok(Box::pin(RecordBatchStreamAdapter::new(self.schema(), futures::stream::once(opened).try_flatten())))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        Some(self.whole.metrics.clone_inner())
    }
}
