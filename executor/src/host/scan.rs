//! Scans of partitions held here, as plans over pinned versions.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{
    alter::uncommitted,
    error::{Error, Result},
    ids::PartitionId,
    partition::hash,
};
use ancho_exec::plan::{
    budget::SharedPool,
    change_scan::WeightedRows,
    host::{LocalAggregate, LocalScan, ScanBuckets, ScanHost, StoredScan, TopRows},
    join_filters::{IndexLookup, ScanFilter},
    stable_scan::cache::SmallTableCache,
};
use ancho_macros::async_trait;
use arrow::{
    array::ArrayRef,
    compute::cast,
    datatypes::{Schema, SchemaRef},
};
use cayenne::{PinnedVersion, ScanRequest, index_keys_hint, join_key_hint, routed_keys_hint};
use datafusion::{
    error::DataFusionError,
    execution::{SendableRecordBatchStream, TaskContext},
    physical_expr::{PhysicalExpr, expressions::Column},
    physical_plan::{ExecutionPlan, empty::EmptyExec, union::UnionExec},
};

use super::{
    PartitionHost,
    deferred_scan::DeferredScanExec,
    row_names::{WantedColumns, json_paths, own_schema},
};
use crate::{
    metric,
    storage::{edits, failure_as, from_storage},
};

#[async_trait]
impl ScanHost for PartitionHost {
    fn executor_id(&self) -> &str {
        &self.executor_id.0
    }

    async fn scan(&self, request: LocalScan) -> Result<Arc<dyn ExecutionPlan>> {
        self.scan_filtered(request, Vec::new(), Vec::new(), true).await
    }

    async fn scan_filtered(
        &self,
        request: LocalScan,
        filters: Vec<ScanFilter>,
        lookups: Vec<IndexLookup>,
        cached: bool,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        self.scan_routed(request, filters, lookups, None, cached).await
    }

    async fn scan_changes(&self, request: LocalScan, since: Vec<u64>) -> Result<WeightedRows> {
        self.read_changes(request, since).await
    }

    async fn scan_routed(
        &self,
        request: LocalScan,
        filters: Vec<ScanFilter>,
        lookups: Vec<IndexLookup>,
        buckets: Option<Arc<ScanBuckets>>,
        cached: bool,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let pins = self.pins_of_scan(&request).await?;
        let buckets = buckets.filter(|_| !lookups.is_empty());
        let routes = buckets.map(|buckets| Arc::new(KeyRoutes { buckets, pins: pins.clone() }));
        let wanted = WantedColumns::of(&request);
        let scan = self.storage_request(&request, &wanted);
        let versions: Vec<PinnedVersion> = pins.iter().map(|(_, pin)| pin.clone()).collect();
        let scanned = wanted.scanned(&request.schema)?;
        let max_used = self.max_used_streams(&request);
        let plan = |pins: &[PinnedVersion], scan: &ScanRequest, stream: Option<usize>| {
            let scan = with_filters(&request, scan, &filters, stream);
            let lookups = lookups.iter().filter(|lookup| lookup.stream.is_none() || lookup.stream == stream);
            let lookups = (lookups.cloned().collect(), routes.clone());
            with_lookups(&request.table, pins, scan, lookups, &scanned, cached, max_used)
        };
        let rows = match &request.stream_of {
            None => plan(&versions, &scan, None),
            Some(stream_of) => fixed_streams(&request, &versions, &scan, stream_of, plan),
        }?;
        let schema = projected(&request.schema, request.projection.as_deref())?;
        Ok(wanted.complete(rows, schema, &pins))
    }

    async fn scan_top(&self, request: LocalScan, top: TopRows) -> Result<Arc<dyn ExecutionPlan>> {
        let wanted = WantedColumns::of(&request);
        if wanted.names_rows() || request.stream_of.is_some() || request.partitions.is_empty() {
            return self.scan(request).await;
        }
        let pins: Vec<PinnedVersion> = self.pins_of_scan(&request).await?.into_iter().map(|(_, pin)| pin).collect();
        let scan = self.storage_request(&request, &wanted);
        cayenne::scan_top(&pins, &scan, self.max_used_streams(&request), &top.order, top.rows)
            .map_err(|e| from_storage(&format!("reading table {}", request.table), e))
    }

    async fn scan_aggregate(&self, request: LocalScan, aggregate: LocalAggregate) -> Result<Arc<dyn ExecutionPlan>> {
        self.plan_aggregate(request, aggregate).await
    }

    async fn read_snapshot(&self, request: StoredScan, context: Arc<TaskContext>) -> Result<SendableRecordBatchStream> {
        self.read_stored(request, None, Vec::new(), context).await
    }

    async fn read_stored(
        &self,
        mut request: StoredScan,
        journal: Option<ancho_proto::v1::PartitionSnapshot>,
        predicates: Vec<Arc<dyn PhysicalExpr>>,
        context: Arc<TaskContext>,
    ) -> Result<SendableRecordBatchStream> {
        let mut entries = Vec::new();
        if let Some(journal) = journal {
            (request.location, request.folder, entries) = (journal.location, journal.folder, journal.journal);
        }
        self.snapshots.read_stored(request, entries, predicates, self.partition_options(), context).await
    }

    fn small_tables(&self) -> Option<&SmallTableCache> {
        Some(&self.small_tables)
    }

    fn failure(&self, table: &str, error: DataFusionError) -> DataFusionError {
        failure_as(table, error, |error| self.excuse(error))
    }
}

impl PartitionHost {
    /// The versions that a valid request reads.
    async fn pins_of_scan(&self, request: &LocalScan) -> Result<Vec<(PartitionId, PinnedVersion)>> {
        self.lease.check_read(&self.executor_id.0)?;
        if request.streams == 0 {
            return Err(Error::internal(format!("a scan of table {} asks for no stream", request.table)));
        }
        metrics::counter!(metric::SCANS).increment(1);
        self.load_for_scan(&request.partitions).await?;
        let mut pins = Vec::with_capacity(request.partitions.len());
        let change = uncommitted::change(&request.schema)?;
        for wanted in &request.partitions {
            let mut pin = self.pin(wanted).await.map_err(|e| self.excuse(e))?;
            if let Some(change) = &change {
                let failed = |e| from_storage(&format!("reading table {}", request.table), e);
                let edits = edits(pin.schema(), change).map_err(failed)?;
                pin = Box::pin(pin.with_uncommitted_columns(edits)).await.map_err(failed)?;
            }
            check_columns(request, &pin)?;
            pins.push((wanted.partition, pin.with_json_paths(json_paths(&request.schema))));
        }
        Ok(pins)
    }

    fn storage_request(&self, request: &LocalScan, wanted: &WantedColumns) -> ScanRequest {
        ScanRequest {
            projection: Some(wanted.own.clone()),
            predicates: request.predicates.clone(),
            limit: request.limit,
            streams: request.streams,
            row_ids: wanted.names_rows(),
            count_zones: request.count_zones,
            memory_pool: self.memory_pool().map(SharedPool::of_scan),
            ..ScanRequest::default()
        }
    }

    fn max_used_streams(&self, request: &LocalScan) -> usize {
        // A plan has two streams even if fewer were offered, and more than were offered only by the scheduler's `--streams`.
        // Each stream with rows fills a partial aggregate of its own.
        if request.streams <= 2 { self.streams } else { request.streams }
    }
}

/// The scan with the join filters that hold for all streams, or for this one. They go before the dynamic filters, whose
/// lists cost more for each row.
fn with_filters(request: &LocalScan, scan: &ScanRequest, filters: &[ScanFilter], stream: Option<usize>) -> ScanRequest {
    let hints = filters.iter().filter(|filter| filter.stream.is_none() || filter.stream == stream).map(|filter| {
        let column = Column::new(request.schema.field(filter.column).name(), filter.column);
        join_key_hint(column, Arc::clone(&filter.keys), filter.bounds)
    });
    ScanRequest { predicates: hints.chain(scan.predicates.iter().cloned()).collect(), ..scan.clone() }
}

/// The partitions of a scan, and their buckets.
struct KeyRoutes {
    buckets: Arc<ScanBuckets>,
    pins: Vec<(PartitionId, PinnedVersion)>,
}

impl KeyRoutes {
    /// A hint by which each partition gets only the keys of its bucket; `None` if the keys lack the bucket column.
    fn hint(&self, columns: &[usize], keys: &[ArrayRef]) -> Option<Arc<dyn PhysicalExpr>> {
        let layout = self.buckets.as_ref();
        let values = keys.get(columns.iter().position(|column| *column == layout.column)?)?;
        // An integer has another hash than the equal decimal.
        let values = cast(values, self.pins.first()?.1.schema().fields().get(layout.column)?.data_type()).ok()?;
        let of_keys = hash::buckets(layout.hash_version, &values, layout.buckets).ok()?;
        let mut by_bucket: HashMap<u32, Vec<u32>> = HashMap::new();
        for (bucket, number) in of_keys.values().iter().zip(0_u32..) {
            by_bucket.entry(bucket.unsigned_abs()).or_default().push(number);
        }
        let mut routes: Vec<(&PinnedVersion, Arc<[u32]>)> = Vec::new();
        for (partition, pin) in &self.pins {
            if let Some(bucket) = layout.of_partitions.get(partition) {
                routes.push((pin, Arc::from(by_bucket.get(bucket).map(Vec::as_slice).unwrap_or_default())));
            }
        }
        Some(routed_keys_hint(columns.to_vec(), keys.to_vec(), routes))
    }
}

/// As [`one_plan`]. With look-ups it is made when it is first polled, with the keys that are published by then.
fn with_lookups(
    table: &str,
    pins: &[PinnedVersion],
    mut scan: ScanRequest,
    (lookups, routes): (Vec<IndexLookup>, Option<Arc<KeyRoutes>>),
    schema: &SchemaRef,
    cached: bool,
    max_used: usize,
) -> Result<Arc<dyn ExecutionPlan>> {
    if lookups.is_empty() || pins.is_empty() {
        return one_plan(table, pins, &scan, schema, cached, max_used);
    }
    let (table, pins, scanned, streams) = (table.to_owned(), pins.to_vec(), Arc::clone(schema), scan.streams);
    Ok(Arc::new(DeferredScanExec::new(Arc::clone(schema), streams, move || {
        let hint = |lookup: IndexLookup| {
            let keys = lookup.keys.get()?;
            let routed =
                routes.as_ref().zip(keys.as_ref()).and_then(|(routes, keys)| routes.hint(&lookup.columns, keys));
            Some(routed.unwrap_or_else(|| index_keys_hint(lookup.columns.clone(), keys.clone())))
        };
        scan.predicates.extend(lookups.into_iter().filter_map(hint));
        one_plan(&table, &pins, &scan, &scanned, cached, max_used)
    })))
}

/// Files spread freely over at most `max_used` streams.
fn one_plan(
    table: &str,
    pins: &[PinnedVersion],
    scan: &ScanRequest,
    schema: &SchemaRef,
    cached: bool,
    max_used: usize,
) -> Result<Arc<dyn ExecutionPlan>> {
    if pins.is_empty() {
        return Ok(Arc::new(EmptyExec::new(Arc::clone(schema)).with_partitions(scan.streams)));
    }
    let plan = if cached { cayenne::scan_balanced(pins, scan, max_used) } else { cayenne::scan_plain(pins, scan) };
    plan.map_err(|e| from_storage(&format!("reading table {table}"), e))
}

/// Every stream reads exactly the partitions that are meant for it.
fn fixed_streams(
    request: &LocalScan,
    pins: &[PinnedVersion],
    scan: &ScanRequest,
    stream_of: &[usize],
    plan: impl Fn(&[PinnedVersion], &ScanRequest, Option<usize>) -> Result<Arc<dyn ExecutionPlan>>,
) -> Result<Arc<dyn ExecutionPlan>> {
    if stream_of.len() != pins.len() || stream_of.iter().any(|stream| *stream >= scan.streams) {
        return Err(Error::internal(format!(
            "a scan of table {} gives {} partitions the streams {stream_of:?} of {}",
            request.table,
            pins.len(),
            scan.streams
        )));
    }
    let single = ScanRequest { streams: 1, ..scan.clone() };
    let streams: Vec<Arc<dyn ExecutionPlan>> = (0..scan.streams)
        .map(|stream| {
            let mine: Vec<PinnedVersion> =
                pins.iter().zip(stream_of).filter(|(_, of)| **of == stream).map(|(pin, _)| pin.clone()).collect();
            plan(&mine, &single, Some(stream))
        })
        .collect::<Result<_>>()?;
    Ok(UnionExec::try_new(streams)?)
}

fn projected(schema: &SchemaRef, projection: Option<&[usize]>) -> Result<SchemaRef> {
    let whole = Schema::new(schema.fields().clone());
    match projection {
        None => Ok(Arc::new(whole)),
        Some(indices) => {
            whole.project(indices).map(Arc::new).map_err(|e| Error::internal(format!("projection of a scan: {e}")))
        }
    }
}

/// A plan made for other columns than the stored ones would read the wrong ones by index.
pub(super) fn check_columns(request: &LocalScan, pin: &PinnedVersion) -> Result<()> {
    let (stored, wanted) = (pin.schema(), own_schema(&request.schema));
    let same = stored.fields().len() == wanted.fields().len()
        && stored
            .fields()
            .iter()
            .zip(wanted.fields())
            .all(|(a, b)| a.name() == b.name() && a.data_type().equals_datatype(b.data_type()));
    if same {
        return Ok(());
    }
    let identity = pin.partition().identity().clone();
    Err(Error::stale_route(format!(
        "table {}, partition {}: the plan was made for other columns than the stored ones; read the routes again",
        request.table, identity.partition
    )))
}
