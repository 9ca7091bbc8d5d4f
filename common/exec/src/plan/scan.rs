//! The leaf of every query: a scan of partitions, each read by the executor that owns it.
//!
//! The node lives through three forms. Planned: it names all partitions the query reads of one table, with their
//! owners. Stamped: it also carries the query's slot list, the same in every leaf of the query, so that task `i` of
//! every stage runs on slot `i`'s executor. Variant: what one slot's executor is to read; this form travels, and it
//! refuses to run anywhere else.
//!
//! It claims no order and no hash partitioning, since neither would survive a shuffle between processes; only the
//! bucketed form ([`CayenneScanExec::bucketed`]) claims a hash on the bucket column, for joins of tables that are
//! bucketed alike.
use std::{
    fmt::{self, Formatter},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    task::Poll,
};

use ancho_core::{alter::uncommitted::unmarked, error::Error, ids::TableId, row_ids, tree::Tree};
use ancho_semantics::{
    dialect::floats,
    exact::decimal_kernels::with_interval_kernels,
    figures::{Figures, counted},
};
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::{
    common::{
        Statistics,
        config::ConfigOptions,
        stats::Precision,
        tree_node::{Transformed, TransformedResult, TreeNodeRecursion},
    },
    error::{DataFusionError, Result},
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{
        EquivalenceProperties, Partitioning, PhysicalExpr, PhysicalSortExpr, expressions::Column,
        utils::collect_columns,
    },
    physical_plan::{
        DisplayAs, DisplayFormatType, ExecutionPlan, PlanProperties, apply_expression_roots,
        execution_plan::{Boundedness, EmissionType},
        filter_pushdown::{ChildPushdownResult, FilterPushdownPhase, FilterPushdownPropagation, PushedDown},
        metrics::{ExecutionPlanMetricsSet, MetricsSet},
        projection::{EmbeddedProjection, ProjectionExec, ProjectionExpr, try_embed_projection},
        statistics::StatisticsArgs,
        stream::RecordBatchStreamAdapter,
    },
};
use futures::{StreamExt, TryStreamExt};
use parking_lot::Mutex;

use super::{
    aggregate_scan::{AggregateScan, Candidate, RollUp},
    change_scan::{ChangeScan, WEIGHT, without_weight},
    host::{HostExtension, LocalAggregate, LocalScan, ScanBuckets, ScanHost, ScanPartition, TopRows},
    join_filters::{IndexLookup, ScanFilter},
    local_plan::LocalPlan,
    pacing::pace,
    small_batches::concatenated,
};
use crate::operators::{BLOCK_SCAN, LATE_COLUMNS, Switches};

/// One position of the query's executor list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Slot {
    /// Executor id.
    pub executor: String,
    /// Where it is reached.
    pub url: String,
}

/// A partition and the executor that is to read it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedPartition {
    /// What to read.
    pub scan: ScanPartition,
    /// Its owner.
    pub owner: Slot,
    /// Bucket number, in the bucket expression of the scan's layout.
    pub bucket: Option<u32>,
}

/// How a table is bucketed, as far as co-located joins need it. Two scans with equal layouts keep equal keys in equal
/// streams of equal slots.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketLayout {
    /// Number of buckets.
    pub buckets: u32,
    /// Version of the hash.
    pub hash_version: u32,
    /// Index of the bucket column in the table's schema.
    pub column: usize,
}

/// What a scan reads: fixed when the query is planned.
#[derive(Debug, Clone)]
pub struct ScanSource {
    /// Table.
    pub table_id: TableId,
    /// Name, for people.
    pub table: String,
    /// Schema of the whole table.
    pub schema: SchemaRef,
    /// Partitions to read, after pruning.
    pub partitions: Vec<PlacedPartition>,
    /// Partitions of the table before pruning.
    pub total_partitions: usize,
    /// Present for tables with a bucket among their partition expressions.
    pub layout: Option<BucketLayout>,
    /// Estimates over `partitions`, one entry per column of `schema`.
    pub statistics: Statistics,
}

/// The part of one slot.
#[derive(Debug, Clone)]
struct Variant {
    slot: Slot,
    partitions: Vec<ScanPartition>,
    /// Stream of each partition, in bucketed mode.
    stream_of: Option<Vec<usize>>,
}

/// See the module.
#[derive(Debug, Clone)]
pub struct CayenneScanExec {
    source: Arc<ScanSource>,
    projection: Vec<usize>,
    predicates: Vec<Arc<dyn PhysicalExpr>>,
    limit: Option<usize>,
    streams: usize,
    slots: Option<Arc<[Slot]>>,
    /// Claims a hash on these output columns: every stream holds whole buckets.
    bucketed: Option<Vec<usize>>,
    /// The stream of each bucket, modulo its length.
    bucket_streams: Option<Arc<[usize]>>,
    variant: Option<Variant>,
    host: Option<Arc<dyn ScanHost>>,
    properties: Arc<PlanProperties>,
    metrics: ExecutionPlanMetricsSet,
    local: Arc<LocalPlan>,
    /// Streams that were read to their end.
    ended: Arc<AtomicUsize>,
    /// Added by the joins above, where the task runs. They do not travel.
    join_filters: Arc<Mutex<Vec<ScanFilter>>>,
    index_lookups: Arc<Mutex<Vec<IndexLookup>>>,
    /// Likewise set by the sort above.
    top: Arc<OnceLock<TopRows>>,
    /// The maintained aggregates that could stand in for its rows. They do not travel.
    candidates: Arc<[Candidate]>,
    roll_ups: Arc<[RollUp]>,
    /// If set, the source's schema is that of the aggregate's states.
    aggregate: Option<Arc<AggregateScan>>,
    /// If set, the source's schema ends in the weight.
    changes: Option<Arc<ChangeScan>>,
    /// Of a variant's partitions.
    buckets: Option<Arc<ScanBuckets>>,
}

/// The fields that travel; see [`CayenneScanExec::encode_parts`].
#[derive(Debug, Clone)]
pub struct VariantParts {
    /// Slot it is for.
    pub slot: Slot,
    /// What to read there.
    pub partitions: Vec<ScanPartition>,
    /// Stream of each partition, in bucketed mode.
    pub stream_of: Option<Vec<usize>>,
    /// Columns of the table.
    pub projection: Vec<usize>,
    /// Conjuncts over the table's schema.
    pub predicates: Vec<Arc<dyn PhysicalExpr>>,
    /// Rows needed of each stream.
    pub limit: Option<usize>,
    /// Output streams.
    pub streams: usize,
    /// Output columns whose hash is claimed.
    pub bucketed: Option<Vec<usize>>,
}

/// Bytes that one value takes in memory, roughly.
#[must_use]
pub fn estimated_width(data_type: &DataType) -> usize {
    data_type.primitive_width().unwrap_or(match data_type {
        DataType::Boolean => 1,
        DataType::Dictionary(_, _) => 8,
        _ => 32,
    })
}

fn properties(schema: SchemaRef, streams: usize, bucketed: Option<&[usize]>) -> Arc<PlanProperties> {
    let partitioning = match bucketed {
        Some(columns) => {
            let column = |i: &usize| Arc::new(Column::new(schema.field(*i).name(), *i)) as Arc<dyn PhysicalExpr>;
            Partitioning::Hash(columns.iter().map(column).collect(), streams)
        }
        None => Partitioning::UnknownPartitioning(streams),
    };
    Arc::new(PlanProperties::new(
        EquivalenceProperties::new(schema),
        partitioning,
        EmissionType::Incremental,
        Boundedness::Bounded,
    ))
}

impl CayenneScanExec {
    /// A planned scan. `streams` is at least 2: a leaf with a single stream could end up in the coordinator's own
    /// stage, where no partition is.
    ///
    /// # Errors
    /// The projection names a column that does not exist.
    pub fn try_new(
        source: Arc<ScanSource>,
        projection: Option<Vec<usize>>,
        limit: Option<usize>,
        streams: usize,
    ) -> Result<Self> {
        let projection = projection.unwrap_or_else(|| (0..source.schema.fields().len()).collect());
        let schema = unmarked(Arc::new(source.schema.project(&projection)?));
        let streams = streams.max(2);
        Ok(Self {
            properties: properties(schema, streams, None),
            source,
            projection,
            predicates: Vec::new(),
            limit,
            streams,
            slots: None,
            bucketed: None,
            bucket_streams: None,
            variant: None,
            host: None,
            metrics: ExecutionPlanMetricsSet::new(),
            local: Arc::default(),
            ended: Arc::default(),
            join_filters: Arc::default(),
            index_lookups: Arc::default(),
            top: Arc::default(),
            candidates: Arc::default(),
            roll_ups: Arc::default(),
            aggregate: None,
            changes: None,
            buckets: None,
        })
    }

    /// A variant as it arrives on an executor.
    ///
    /// # Errors
    /// The projection names a column that does not exist.
    pub fn from_parts(
        table_id: TableId,
        table: String,
        schema: SchemaRef,
        parts: VariantParts,
        host: Option<Arc<dyn ScanHost>>,
    ) -> Result<Self> {
        let statistics = Statistics::new_unknown(&schema);
        let source = ScanSource {
            table_id,
            table,
            schema,
            partitions: Vec::new(),
            total_partitions: parts.partitions.len(),
            layout: None,
            statistics,
        };
        let mut scan = Self::try_new(Arc::new(source), Some(parts.projection), parts.limit, parts.streams)?;
        scan.streams = parts.streams;
        scan.predicates = parts.predicates;
        scan.bucketed = parts.bucketed;
        scan.properties = properties(scan.schema(), scan.streams, scan.bucketed.as_deref());
        scan.variant = Some(Variant { slot: parts.slot, partitions: parts.partitions, stream_of: parts.stream_of });
        scan.host = host;
        Ok(scan)
    }

    /// The same scan, with the maintained aggregates whose filter is the query's.
    #[must_use]
    pub fn with_candidates(self, candidates: Vec<Candidate>) -> Self {
        Self { candidates: candidates.into(), ..self }
    }

    /// The maintained aggregates that could stand in for its rows.
    #[must_use]
    pub fn candidates(&self) -> &[Candidate] {
        if self.limit.is_some() { &[] } else { &self.candidates }
    }

    /// The same scan, with the maintained aggregates from whose groups the query's may be derived.
    #[must_use]
    pub fn with_roll_ups(self, roll_ups: Vec<RollUp>) -> Self {
        Self { roll_ups: roll_ups.into(), ..self }
    }

    /// The maintained aggregates from whose groups the query's may be derived.
    #[must_use]
    pub fn roll_ups(&self) -> &[RollUp] {
        if self.limit.is_some() { &[] } else { &self.roll_ups }
    }

    /// A planned scan of the same partitions that returns the states of an aggregate, in the columns of `schema`.
    ///
    /// # Errors
    /// As [`try_new`](Self::try_new).
    pub fn aggregated(&self, aggregate: AggregateScan, schema: SchemaRef) -> Result<Self> {
        let statistics = Statistics { num_rows: self.source.statistics.num_rows, ..Statistics::new_unknown(&schema) };
        let source = ScanSource { schema, layout: None, statistics, ..ScanSource::clone(&self.source) };
        Ok(Self::try_new(Arc::new(source), None, None, self.streams)?.with_aggregate(aggregate))
    }

    pub(super) fn with_aggregate(self, aggregate: AggregateScan) -> Self {
        Self { aggregate: Some(Arc::new(aggregate)), ..self }
    }

    /// The maintained aggregate whose states it returns instead of rows.
    #[must_use]
    pub fn aggregate(&self) -> Option<&Arc<AggregateScan>> {
        self.aggregate.as_ref()
    }

    /// The same scan, returning the change since older versions. Its source must have the weight, and no layout.
    #[must_use]
    pub fn with_changes(self, changes: ChangeScan) -> Self {
        Self { changes: Some(Arc::new(changes)), limit: None, ..self }
    }

    /// Set if it returns a change instead of the rows.
    #[must_use]
    pub fn changes(&self) -> Option<&ChangeScan> {
        self.changes.as_deref()
    }

    pub(super) fn with_scan_buckets(self, buckets: ScanBuckets) -> Self {
        Self { buckets: Some(Arc::new(buckets)), ..self }
    }

    pub(super) fn scan_buckets(&self) -> Option<&ScanBuckets> {
        self.buckets.as_deref()
    }

    /// What travels of a variant; `None` if this is not one.
    #[must_use]
    pub fn encode_parts(&self) -> Option<VariantParts> {
        let variant = self.variant.as_ref()?;
        Some(VariantParts {
            slot: variant.slot.clone(),
            partitions: variant.partitions.clone(),
            stream_of: variant.stream_of.clone(),
            projection: self.projection.clone(),
            predicates: self.predicates.clone(),
            limit: self.limit,
            streams: self.streams,
            bucketed: self.bucketed.clone(),
        })
    }

    /// What is read.
    #[must_use]
    pub fn source(&self) -> &Arc<ScanSource> {
        &self.source
    }

    /// Columns of the table, in output order.
    #[must_use]
    pub fn projection(&self) -> &[usize] {
        &self.projection
    }

    /// Rows needed of each stream.
    pub(super) fn limit(&self) -> Option<usize> {
        self.limit
    }

    /// The query's slot list, once stamped.
    #[must_use]
    pub fn slots(&self) -> Option<&Arc<[Slot]>> {
        self.slots.as_ref()
    }

    /// The slot that a variant is for.
    #[must_use]
    pub fn variant_slot(&self) -> Option<&Slot> {
        self.variant.as_ref().map(|v| &v.slot)
    }

    /// Output columns whose hash this scan claims.
    #[must_use]
    pub fn bucketed_columns(&self) -> Option<&[usize]> {
        self.bucketed.as_deref()
    }

    /// Output streams of each slot.
    #[must_use]
    pub fn streams(&self) -> usize {
        self.streams
    }

    /// The same scan with the query's slot list.
    #[must_use]
    pub fn stamped(&self, slots: Arc<[Slot]>) -> Self {
        Self { slots: Some(slots), ..self.clone() }
    }

    /// The same scan, its streams made of whole buckets, claiming a hash on `columns` (output indices that include the
    /// bucket column).
    #[must_use]
    pub fn with_buckets(&self, columns: Vec<usize>) -> Self {
        Self {
            properties: properties(self.schema(), self.streams, Some(&columns)),
            bucketed: Some(columns),
            ..self.clone()
        }
    }

    /// The same bucketed scan, reading bucket `b` on `streams[b % streams.len()]`.
    #[must_use]
    pub fn with_bucket_streams(&self, streams: Arc<[usize]>) -> Self {
        Self { bucket_streams: Some(streams), ..self.clone() }
    }

    fn stream_of(&self, partition: &PlacedPartition) -> usize {
        let bucket = partition.bucket.unwrap_or(0) as usize;
        self.bucket_streams.as_ref().map_or(bucket % self.streams, |streams| streams[bucket % streams.len()])
    }

    /// The same scan with fewer columns; `columns` are output indices. Predicates may be over columns that do not come out.
    fn narrowed(&self, columns: &[usize]) -> Result<Self> {
        let projection =
            columns.iter().map(|c| self.projection.get(*c).copied()).collect::<Option<Vec<usize>>>().ok_or_else(
                || DataFusionError::Internal(format!("a column past those of table {}", self.source.table)),
            )?;
        let schema = unmarked(Arc::new(self.source.schema.project(&projection)?));
        Ok(Self { properties: properties(schema, self.streams, None), projection, ..self.clone() })
    }

    /// A condition over the output as one over the table.
    fn over_table(&self, predicate: &Arc<dyn PhysicalExpr>) -> Result<Arc<dyn PhysicalExpr>> {
        Arc::clone(predicate)
            .transform_up(|expr| {
                let Some(column) = expr.downcast_ref::<Column>() else { return Ok(Transformed::no(expr)) };
                let index = *self.projection.get(column.index()).ok_or_else(|| {
                    DataFusionError::Internal(format!(
                        "table {}: predicate column {column} is not read",
                        self.source.table
                    ))
                })?;
                Ok(Transformed::yes(Arc::new(Column::new(column.name(), index)) as Arc<dyn PhysicalExpr>))
            })
            .data()
    }

    /// Pushed conjuncts over the table's schema.
    #[must_use]
    pub fn predicates(&self) -> &[Arc<dyn PhysicalExpr>] {
        &self.predicates
    }

    /// The same scan with other values in its conjuncts.
    pub(super) fn with_predicates(&self, predicates: Vec<Arc<dyn PhysicalExpr>>) -> Self {
        Self { predicates, ..self.clone() }
    }

    /// The same scan of other versions of its partitions. A variant reads only its own list, so its source is left as it is.
    pub(super) fn at_versions(mut self, version: &dyn Fn(ScanPartition) -> ScanPartition) -> Self {
        if let Some(variant) = &mut self.variant {
            for read in &mut variant.partitions {
                *read = version(*read);
            }
        } else {
            for placed in &mut Arc::make_mut(&mut self.source).partitions {
                placed.scan = version(placed.scan);
            }
        }
        self
    }

    /// The part of slot `index`. Padding slots (a repeated executor, or an index past the list) read nothing.
    ///
    /// # Errors
    /// The scan is not stamped.
    pub fn variant_for(&self, index: usize) -> Result<Self> {
        let slots = self.slots.as_ref().ok_or_else(|| {
            DataFusionError::Internal(format!("scan of table {} has no slot list", self.source.table))
        })?;
        // An index past the list keeps the URL of some slot: it reads nothing there.
        let slot = slots[index % slots.len()].clone();
        let first = slots.iter().position(|s| s.executor == slot.executor) == Some(index);
        let mine: Vec<&PlacedPartition> = if first {
            self.source.partitions.iter().filter(|p| p.owner.executor == slot.executor).collect()
        } else {
            Vec::new()
        };
        let stream_of = self.bucketed.as_ref().map(|_| mine.iter().map(|p| self.stream_of(p)).collect());
        let partitions = mine.iter().map(|p| p.scan).collect();
        let buckets = self.source.layout.as_ref().map(|layout| ScanBuckets {
            column: layout.column,
            buckets: layout.buckets,
            hash_version: layout.hash_version,
            of_partitions: mine.iter().filter_map(|p| Some((p.scan.partition, p.bucket?))).collect(),
        });
        Ok(Self {
            variant: Some(Variant { slot, partitions, stream_of }),
            buckets: buckets.map(Arc::new),
            metrics: ExecutionPlanMetricsSet::new(),
            local: Arc::default(),
            ended: Arc::default(),
            join_filters: Arc::default(),
            index_lookups: Arc::default(),
            top: Arc::default(),
            ..self.clone()
        })
    }

    /// The same variant without some of its partitions; `None` if it has none of them.
    #[must_use]
    pub fn without_partitions(&self, is_left_out: &dyn Fn(&ScanPartition) -> bool) -> Option<Self> {
        let old = self.variant.as_ref()?;
        let kept: Vec<usize> = (0..old.partitions.len()).filter(|i| !is_left_out(&old.partitions[*i])).collect();
        (kept.len() < old.partitions.len()).then(|| {
            let partitions = kept.iter().map(|i| old.partitions[*i]).collect();
            let stream_of = old.stream_of.as_ref().map(|streams| kept.iter().map(|i| streams[*i]).collect());
            Self { variant: Some(Variant { slot: old.slot.clone(), partitions, stream_of }), ..self.clone() }
        })
    }

    /// The table's column behind an output column, if a join may filter on it.
    pub(super) fn filterable_column(&self, output: usize) -> Option<usize> {
        let column = *self.projection.get(output).filter(|_| self.aggregate.is_none() && self.changes.is_none())?;
        (self.limit.is_none() && column < row_ids::own_columns(&self.source.schema)).then_some(column)
    }

    /// The storage engine's plan once it is opened, and how many streams have ended.
    pub(super) fn progress(&self) -> (Option<Arc<dyn ExecutionPlan>>, usize) {
        (self.local.get(), self.ended.load(Ordering::Relaxed))
    }

    /// Has no effect once the scan is executed.
    pub(super) fn add_join_filter(&self, filter: ScanFilter) {
        self.join_filters.lock().push(filter);
    }

    /// Has no effect once the scan is executed.
    pub(super) fn add_index_lookup(&self, lookup: IndexLookup) {
        self.index_lookups.lock().push(lookup);
    }

    /// Only so many first rows are needed, in an order over the output. Has no effect once the scan is executed.
    pub(super) fn want_only_first(&self, order: &[PhysicalSortExpr], rows: usize) {
        let over_table =
            |key: &PhysicalSortExpr| Some(PhysicalSortExpr::new(self.over_table(&key.expr).ok()?, key.options));
        if let Some(order) = order.iter().map(over_table).collect::<Option<Vec<_>>>() {
            self.top.get_or_init(|| TopRows { order, rows });
        }
    }

    /// Whether a condition is about the names of rows.
    fn names_rows(&self, predicate: &Arc<dyn PhysicalExpr>) -> bool {
        let own = row_ids::own_columns(&self.source.schema);
        let hidden = |c: &Column| self.projection.get(c.index()).is_none_or(|column| *column >= own);
        own < self.source.schema.fields().len() && collect_columns(predicate).iter().any(hidden)
    }

    /// Whether a condition is about the weight of a change.
    fn reads_weight(&self, predicate: &Arc<dyn PhysicalExpr>) -> bool {
        let is_weight = |c: &Column| self.schema().fields().get(c.index()).is_none_or(|field| field.name() == WEIGHT);
        self.changes.is_some() && collect_columns(predicate).iter().any(is_weight)
    }

    /// One stream of a scan of changes. The streams take the partitions in turn.
    fn read_changes(
        &self,
        changes: &Arc<ChangeScan>,
        host: Arc<dyn ScanHost>,
        mut request: LocalScan,
        stream: usize,
    ) -> Result<SendableRecordBatchStream> {
        request.partitions = request.partitions.into_iter().skip(stream).step_by(self.streams).collect();
        (request.schema, request.projection) = (without_weight(&request.schema), Some(changes.columns.clone()));
        let since = request.partitions.iter().map(|read| changes.since.get(&read.partition).copied());
        let since = since.collect::<Option<Vec<u64>>>().ok_or_else(|| {
            Error::internal(format!("the changes of table {} lack the older version of a partition", request.table))
        })?;
        let (opener, table) = (Arc::clone(&host), self.source.table.clone());
        let opened =
            async move { opener.scan_changes(for_storage(request), since).await.map_err(DataFusionError::from) };
        let (changes, projection, schema) = (Arc::clone(changes), self.projection.clone(), self.schema());
        let rows = futures::stream::once(opened)
            .try_flatten()
            .map(move |rows| changes.project(rows.map_err(|error| host.failure(&table, error))?, &projection, &schema));
        // Each file of each partition gives a batch of a few rows, which would be a message of its own.
        Ok(concatenated(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows))))
    }

    fn host(&self, context: &TaskContext) -> Result<Arc<dyn ScanHost>> {
        let extension = context.session_config().get_extension::<HostExtension>();
        self.host.clone().or_else(|| extension.map(|h| Arc::clone(&h.0))).ok_or_else(|| {
            Error::internal(format!(
                "the scan of table {} was to run in a process that holds no partitions",
                self.source.table
            ))
            .into()
        })
    }

    fn request(&self, variant: &Variant, context: &TaskContext) -> LocalScan {
        let (schema, predicates) = match &self.aggregate {
            Some(aggregate) => (&aggregate.schema, &aggregate.predicates),
            None => (&self.source.schema, &self.predicates),
        };
        LocalScan {
            count_zones: context.session_config().options().explain.show_statistics,
            table: self.source.table.clone(),
            schema: Arc::clone(schema),
            partitions: variant.partitions.clone(),
            projection: Some(self.projection.clone()),
            predicates: predicates.clone(),
            limit: self.limit,
            streams: self.streams,
            stream_of: variant.stream_of.clone(),
        }
    }
}

/// The request with its predicates in the form that the storage engine evaluates.
fn for_storage(mut request: LocalScan) -> LocalScan {
    for predicate in &mut request.predicates {
        *predicate = with_interval_kernels(floats::for_storage(predicate, &request.schema), &request.schema);
    }
    request
}

/// Metrics of the storage engine that say how much of what is stored was read.
const READING: [&str; 22] = [
    "reads_ahead",
    "blocks_cached",
    "blocks_decoded",
    "zones_total",
    "zones_pruned",
    "zone_rows_pruned",
    "candidate_files",
    "candidate_rows",
    "uncovered_files",
    "files_total",
    "files_pruned",
    "file_pieces_skipped",
    "rows_total",
    "rows_pruned",
    "rows_deleted",
    "bytes_total",
    "bytes_read",
    "reads",
    "rows_by_key",
    "rows_read_late",
    "json_rows_indexed",
    "json_rows_parsed",
];
/// Begin those that say which secondary index served, what the index of the primary key did, and where the states of a
/// maintained aggregate came from.
const LOOKUPS: [&str; 4] = ["lookup_index", "key_lookup", "aggregate_files_", "aggregate_rows_"];

/// Takes over what the nodes of the engine's plan say about reading. Each reports only its own reads.
fn add_reading(plan: &dyn ExecutionPlan, metrics: &mut MetricsSet) {
    for child in plan.children() {
        add_reading(child.as_ref(), metrics);
    }
    let own = plan.metrics().unwrap_or_default();
    let is_shown = |name: &str| READING.contains(&name) || LOOKUPS.iter().any(|begin| name.starts_with(begin));
    own.iter().filter(|metric| is_shown(metric.value().name())).for_each(|m| metrics.push(Arc::clone(m)));
}

impl DisplayAs for CayenneScanExec {
    fn fmt_as(&self, _: DisplayFormatType, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "CayenneScanExec: table={}", self.source.table)?;
        if let Some(variant) = &self.variant {
            write!(f, ", owner={}, partitions={}", variant.slot.url, variant.partitions.len())?;
        } else {
            write!(f, ", partitions={}/{}", self.source.partitions.len(), self.source.total_partitions)?;
            let mut owners: Vec<&str> = self.source.partitions.iter().map(|p| p.owner.url.as_str()).collect();
            owners.sort_unstable();
            owners.dedup();
            write!(f, ", owners=[{}]", owners.join(", "))?;
        }
        let names: Vec<&str> = self.projection.iter().map(|i| self.source.schema.field(*i).name().as_str()).collect();
        match &self.aggregate {
            Some(aggregate) => write!(f, ", maintained_aggregate=[{}]", aggregate.label)?,
            None => write!(f, ", projection=[{}]", names.join(", "))?,
        }
        if !self.predicates.is_empty() {
            let texts: Vec<String> = self.predicates.iter().map(ToString::to_string).collect();
            write!(f, ", predicate={}", texts.join(" AND "))?;
        }
        if let Some(limit) = self.limit {
            write!(f, ", limit={limit}")?;
        }
        if self.changes.is_some() {
            write!(f, ", changes")?;
        }
        if self.bucketed.is_some() {
            write!(f, ", by_bucket")?;
        }
        Ok(())
    }
}

impl EmbeddedProjection for CayenneScanExec {
    fn with_projection(&self, columns: Option<Vec<usize>>) -> Result<Self> {
        columns.map_or_else(|| Ok(self.clone()), |columns| self.narrowed(&columns))
    }
}

impl ExecutionPlan for CayenneScanExec {
    fn name(&self) -> &'static str {
        crate::operators::SCAN_NODE
    }

    fn properties(&self) -> &Arc<PlanProperties> {
        &self.properties
    }

    fn children(&self) -> Vec<&Arc<dyn ExecutionPlan>> {
        Vec::new()
    }

    fn apply_expressions(
        &self,
        f: &mut dyn FnMut(&Arc<dyn PhysicalExpr>) -> Result<TreeNodeRecursion>,
    ) -> Result<TreeNodeRecursion> {
        // Joins feed a dynamic filter only if they find it in the probe side this way.
        apply_expression_roots(&self.predicates, f)
    }

    fn with_new_children(self: Arc<Self>, _: Vec<Arc<dyn ExecutionPlan>>) -> Result<Arc<dyn ExecutionPlan>> {
        Ok(self)
    }

    fn execute(&self, stream: usize, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        let Some(variant) = &self.variant else {
            return Err(Error::internal(format!(
                "the scan of table {} was not routed to an owner; this plan is unsafe to run",
                self.source.table
            ))
            .into());
        };
        let host = self.host(&context)?;
        if host.executor_id() != variant.slot.executor {
            return Err(Error::stale_route(format!(
                "a scan of table {} meant for executor {} reached executor {}",
                self.source.table,
                variant.slot.executor,
                host.executor_id()
            ))
            .into());
        }
        let figures = Figures::of_source(&self.metrics, stream);
        let request = self.request(variant, &context);
        if let Some(changes) = &self.changes {
            return Ok(counted(self.read_changes(changes, host, request, stream)?, figures));
        }
        let (local, buckets) = (self.local.cell(&context), self.buckets.clone());
        let filters = self.join_filters.lock().clone();
        let lookups = self.index_lookups.lock().clone();
        let is_on = |name| context.session_config().get_extension::<Switches>().is_none_or(|on| on.is_on(name));
        let cached = is_on(BLOCK_SCAN);
        let top = self.top.get().filter(|_| cached && is_on(LATE_COLUMNS)).cloned();
        let (opener, table) = (Arc::clone(&host), self.source.table.clone());
        let aggregate = self.aggregate.clone();
        let states = aggregate.clone().map(|aggregate| (aggregate, self.projection.clone(), self.schema()));
        let opened = async move {
            let open = || async {
                // Here, since only one of the streams opens the scan.
                let request = for_storage(request);
                let Some(aggregate) = &aggregate else {
                    // No join filters a scan through a limit.
                    let plan = match top {
                        Some(top) => opener.scan_top(request, top).await,
                        None => opener.scan_routed(request, filters, lookups, buckets, cached).await,
                    };
                    // Slow predicates are in a filter of this plan.
                    let plan = pace(plan?)?;
                    return crate::operators::replace(plan, context.session_config(), |_| {});
                };
                let (group_by, measures) = (aggregate.group_by.clone(), aggregate.measures.clone());
                let wanted = LocalAggregate { group_by, measures, filter_id: aggregate.filter_id(&context)? };
                pace(opener.scan_aggregate(request, wanted).await?)
            };
            let plan = local.get_or_try_init(open).await?;
            plan.execute(stream, context)
        };
        let rows = futures::stream::once(opened).try_flatten().map(move |batch| {
            let batch = batch.map_err(|error| host.failure(&table, error))?;
            if let Some((aggregate, projection, schema)) = &states {
                return aggregate.states(&batch, projection, schema);
            }
            ::metrics::counter!("ancho_scan_rows_total").increment(batch.num_rows() as u64);
            Ok(batch)
        });
        let ended = Arc::clone(&self.ended);
        let rows = rows.chain(futures::stream::poll_fn(move |_| {
            ended.fetch_add(1, Ordering::Relaxed);
            Poll::Ready(None)
        }));
        Ok(counted(Box::pin(RecordBatchStreamAdapter::new(self.schema(), rows)), figures))
    }

    fn metrics(&self) -> Option<MetricsSet> {
        let mut metrics = self.metrics.clone_inner();
        if let Some(reading) = self.local.get() {
            add_reading(reading.as_ref(), &mut metrics);
        }
        Some(metrics)
    }

    fn statistics_from_inputs(&self, _: &[Arc<Statistics>], args: &StatisticsArgs) -> Result<Arc<Statistics>> {
        if args.partition().is_some() {
            return Ok(Arc::new(Statistics::new_unknown(&self.schema())));
        }
        let all = &self.source.statistics;
        let column_statistics = self.projection.iter().map(|column| all.column_statistics[*column].clone()).collect();
        let mut statistics = Statistics { column_statistics, ..*all };
        // What is read of a row decides which side of a join is the smaller one.
        let schema = self.schema();
        let width = schema.fields().iter().map(|f| estimated_width(f.data_type())).sum();
        statistics.total_byte_size = statistics.num_rows.multiply(&Precision::Inexact(width));
        if !self.predicates.is_empty() {
            statistics = statistics.to_inexact();
        }
        Ok(Arc::new(statistics))
    }

    fn try_swapping_with_projection(&self, projection: &ProjectionExec) -> Result<Option<Arc<dyn ExecutionPlan>>> {
        // The claim of a hash names output columns.
        if self.bucketed.is_some() {
            return Ok(None);
        }
        let column = |shown: &ProjectionExpr| {
            shown.expr.downcast_ref::<Column>().filter(|c| c.name() == shown.alias).map(Column::index)
        };
        match projection.expr().iter().map(column).collect::<Option<Vec<usize>>>() {
            Some(columns) => Ok(Some(Arc::new(self.narrowed(&columns)?))),
            // Columns that only its conditions read need not be decoded.
            None if !self.predicates.is_empty() && self.aggregate.is_none() && self.changes.is_none() => {
                try_embed_projection(projection, self)
            }
            None => Ok(None),
        }
    }

    fn handle_child_pushdown_result(
        &self,
        _: FilterPushdownPhase,
        pushed: ChildPushdownResult,
        _: &ConfigOptions,
    ) -> Result<FilterPushdownPropagation<Arc<dyn ExecutionPlan>>> {
        let mut answers = Vec::with_capacity(pushed.parent_filters.len());
        let mut predicates = self.predicates.clone();
        for filter in &pushed.parent_filters {
            // A volatile filter must be computed once per row, where the plan put it; and the names of rows are known only
            // when a row has been read.
            if datafusion::physical_expr_common::physical_expr::is_volatile(&filter.filter)
                || self.names_rows(&filter.filter)
                || self.reads_weight(&filter.filter)
                || self.aggregate.is_some()
            {
                answers.push(PushedDown::No);
            } else {
                predicates.push(self.over_table(&filter.filter)?);
                answers.push(PushedDown::Yes);
            }
        }
        // With a filter in place, a limit on scanned rows would cut rows that pass it.
        let limit = if predicates.is_empty() { self.limit } else { None };
        let node = Self { predicates, limit, ..self.clone() };
        Ok(FilterPushdownPropagation::with_parent_pushdown_result(answers)
            .with_updated_node(Arc::new(node) as Arc<dyn ExecutionPlan>))
    }
}
