//! The results cache. Nothing invalidates an entry: a query that is authorized on its own linearizable state uses one
//! only if that state has the very tables, views, functions and types that the result was computed from.
use std::{
    fmt,
    sync::{Arc, Weak},
    time::Instant,
};

use ancho_control::state::{AccessVersion, ClusterState, EnumsVersion, Table, View, functions::FunctionsVersion};
use ancho_core::{
    spec::results_cache::ResultsCacheOptions,
    tree::{PlanTree, Tree},
};
use ancho_frontend::{request::RequestContext, service::QueryStream, split::encoded_bytes};
use ancho_planner::reuse::ReusablePlan;
use arrow::{
    array::RecordBatch,
    datatypes::SchemaRef,
    error::ArrowError,
    ipc::{
        CompressionType,
        reader::StreamReader,
        writer::{IpcWriteOptions, StreamWriter},
    },
};
use datafusion::{
    common::tree_node::TreeNodeRecursion,
    error::DataFusionError,
    logical_expr::{Expr, LogicalPlan, Volatility},
    physical_plan::stream::RecordBatchStreamAdapter,
};
use futures::{StreamExt, stream};
use metrics::{counter, describe_counter, describe_gauge, gauge};
use moka::{policy::EvictionPolicy, sync::Cache};
use parking_lot::RwLock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::plan_cache::Key;

const REQUESTS: &str = "ancho_results_cache_requests_total";
const BYTES: &str = "ancho_results_cache_bytes";
const ENTRIES: &str = "ancho_results_cache_entries";
/// One result takes at most this fraction of the cache.
const LARGEST_SHARE: u64 = 4;
/// What an entry counts for itself, and for each table, view and column.
const OVERHEAD_BYTES: usize = 512;

pub(crate) fn describe_metrics() {
    describe_counter!(REQUESTS, "Queries by what the results cache did for them");
    describe_gauge!(BYTES, "The size of the results cache");
    describe_gauge!(ENTRIES, "Results in the results cache");
}

/// The cache of one scheduler, while it is turned on.
#[derive(Default)]
pub(crate) struct ResultsCache(RwLock<Option<Arc<Store>>>);

impl fmt::Debug for ResultsCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ResultsCache").finish_non_exhaustive()
    }
}

impl ResultsCache {
    /// The store with these options. Other options than the last ones empty the cache.
    pub(crate) fn with(&self, options: Option<ResultsCacheOptions>) -> Option<Arc<Store>> {
        let current = self.0.read().clone();
        if current.as_ref().map(|store| store.options) == options {
            return current;
        }
        let store = options.map(|options| Arc::new(Store::new(options)));
        self.0.write().clone_from(&store);
        set_gauges(0, 0);
        store
    }
}

fn set_gauges(bytes: u64, entries: u64) {
    gauge!(BYTES).set(bytes as f64);
    gauge!(ENTRIES).set(entries as f64);
}

/// The ID of the user, and the statement with its scope, dialect and parameters.
type UserKey = (String, Key);

pub(crate) struct Store {
    options: ResultsCacheOptions,
    entries: Cache<UserKey, Arc<Entry>>,
    /// The bytes that results in progress may hold.
    recording: Arc<Semaphore>,
}

struct Entry {
    inputs: Inputs,
    computed: Instant,
    schema: SchemaRef,
    /// As IPC streams, since a batch may keep far larger buffers alive than it shows.
    batches: Vec<Box<[u8]>>,
    bytes: u32,
}

/// Any change of a table or view gives it a new address, and a weak reference keeps the old one from being reused.
struct Inputs {
    tables: Vec<Weak<Table>>,
    views: Vec<Weak<View>>,
    functions: FunctionsVersion,
    enums: EnumsVersion,
    /// Policies and grants, if the query reads a protected table.
    access: Option<AccessVersion>,
}

impl Inputs {
    fn of(plan: &ReusablePlan, state: &ClusterState) -> Self {
        let views = plan.basis().views().iter().map(Arc::downgrade).collect();
        let tables = plan.basis().tables(state).into_iter().map(Arc::downgrade).collect();
        let (functions, enums) = (state.functions_version(), state.enums_version());
        Self { tables, views, functions, enums, access: plan.basis().access().cloned() }
    }

    fn are(&self, other: &Self) -> bool {
        self.tables.iter().map(Weak::as_ptr).eq(other.tables.iter().map(Weak::as_ptr))
            && self.views.iter().map(Weak::as_ptr).eq(other.views.iter().map(Weak::as_ptr))
            && self.functions == other.functions
            && self.enums == other.enums
            && self.access == other.access
    }
}

pub(crate) enum Lookup {
    Hit(QueryStream),
    /// The query runs, and this keeps its result.
    Run(Option<Box<Recording>>),
}

impl Store {
    fn new(options: ResultsCacheOptions) -> Self {
        let entries = Cache::builder()
            .max_capacity(options.max_bytes)
            .weigher(|_: &UserKey, entry: &Arc<Entry>| entry.bytes)
            .eviction_policy(if options.tiny_lfu { EvictionPolicy::tiny_lfu() } else { EvictionPolicy::lru() })
            .time_to_live(options.item_ttl)
            .build();
        let permits = usize::try_from(options.max_bytes).unwrap_or(usize::MAX).min(Semaphore::MAX_PERMITS);
        Self { options, entries, recording: Arc::new(Semaphore::new(permits)) }
    }

    /// `query` is authorized on `state`, and is `None` if its result depends on more than tables and views.
    pub(crate) fn look_up(
        self: Arc<Self>,
        request: &RequestContext,
        state: &ClusterState,
        query: Option<(Key, &ReusablePlan)>,
        schema: &SchemaRef,
    ) -> Lookup {
        let report = |status: &'static str| {
            request.notices.set_cache_status(status);
            counter!(REQUESTS, "status" => status.to_ascii_lowercase()).increment(1);
        };
        let query = query.filter(|(_, plan)| is_immutable(plan.plan()));
        let Some((key, inputs)) = query.map(|(key, plan)| (key, Inputs::of(plan, state))) else {
            report("BYPASS");
            return Lookup::Run(None);
        };
        let (key, control) = ((request.principal.owner().to_owned(), key), request.cache_control);
        if !control.no_cache
            && let Some(entry) = self.entries.get(&key)
            && entry.inputs.are(&inputs)
            && entry.schema == *schema
            && control.max_age.is_none_or(|age| entry.computed.elapsed() < age)
        {
            report("HIT");
            return Lookup::Hit(replay(entry));
        }
        report(if control.no_cache { "BYPASS" } else { "MISS" });
        let parts = 1 + inputs.tables.len() + inputs.views.len() + schema.fields().len();
        let bytes = u32::try_from(key.1.bytes() + parts * OVERHEAD_BYTES).unwrap_or(u32::MAX);
        let entry = Entry { inputs, computed: Instant::now(), schema: Arc::clone(schema), batches: Vec::new(), bytes };
        Lookup::Run((!control.no_store).then(|| Box::new(Recording { store: self, key, entry, held: Vec::new() })))
    }
}

/// A result on its way to the client.
pub(crate) struct Recording {
    store: Arc<Store>,
    key: UserKey,
    entry: Entry,
    held: Vec<OwnedSemaphorePermit>,
}

impl Recording {
    /// The same rows, which enter the cache if they reach their end and fit.
    pub(crate) fn record(self, rows: QueryStream) -> QueryStream {
        let (own, mut input, mut recording) = (rows.stream.schema(), rows.stream, Some(self));
        let recorded = stream::poll_fn(move |context| {
            input.poll_next_unpin(context).map(|next| {
                match (recording.take(), &next) {
                    (Some(so_far), Some(Ok(batch))) => recording = so_far.with(batch),
                    (Some(whole), None) => whole.finish(),
                    _ => {}
                }
                next
            })
        });
        QueryStream { schema: rows.schema, stream: Box::pin(RecordBatchStreamAdapter::new(own, recorded)) }
    }

    fn with(mut self, batch: &RecordBatch) -> Option<Self> {
        let options = self.store.options;
        if encoded_bytes(batch) as u64 > options.max_bytes {
            return None;
        }
        let encoded = encode(batch, options.compressed).ok()?;
        let bytes = u32::try_from(encoded.len()).ok()?;
        self.entry.bytes = self.entry.bytes.checked_add(bytes)?;
        self.held.push(Arc::clone(&self.store.recording).try_acquire_many_owned(bytes).ok()?);
        self.entry.batches.push(encoded);
        (u64::from(self.entry.bytes) <= options.max_bytes / LARGEST_SHARE).then_some(self)
    }

    fn finish(self) {
        let entries = &self.store.entries;
        entries.insert(self.key, Arc::new(self.entry));
        entries.run_pending_tasks();
        set_gauges(entries.weighted_size(), entries.entry_count());
    }
}

fn encode(batch: &RecordBatch, compressed: bool) -> Result<Box<[u8]>, ArrowError> {
    let options = IpcWriteOptions::default().try_with_compression(compressed.then_some(CompressionType::ZSTD))?;
    let mut writer = StreamWriter::try_new_with_options(Vec::<u8>::new(), batch.schema_ref(), options)?;
    writer.write(batch)?;
    Ok(writer.into_inner()?.into_boxed_slice())
}

fn decode(bytes: &[u8]) -> Result<RecordBatch, DataFusionError> {
    let batch = StreamReader::try_new(bytes, None)?.next().transpose()?;
    batch.ok_or_else(|| DataFusionError::Internal("a cached batch is missing".to_owned()))
}

fn replay(entry: Arc<Entry>) -> QueryStream {
    let schema = Arc::clone(&entry.schema);
    let batches = stream::iter(0..entry.batches.len()).map(move |at| decode(&entry.batches[at]));
    QueryStream { schema: Arc::clone(&schema), stream: Box::pin(RecordBatchStreamAdapter::new(schema, batches)) }
}

/// Whether no function of a plan reads the clock or draws a value.
fn is_immutable(plan: &LogicalPlan) -> bool {
    let varies = |expr: &Expr| {
        Ok(matches!(expr, Expr::ScalarFunction(call) if call.func.signature().volatility != Volatility::Immutable))
    };
    let walk = plan.apply_plans(|node| {
        node.apply_expressions(|expr| {
            Ok(if expr.exists(varies)? { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
        })
    });
    matches!(walk, Ok(TreeNodeRecursion::Continue))
}
