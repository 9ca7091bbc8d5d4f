//! The maintained aggregates of all partitions of a process: their memory limit, and their upkeep after writes.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arrow::array::RecordBatch;
use arrow::compute::concat_batches;
use arrow::datatypes::SchemaRef;
use datafusion::error::DataFusionError;
use datafusion::execution::memory_pool::{GreedyMemoryPool, MemoryConsumer, MemoryPool, MemoryReservation};
use datafusion::physical_plan::ExecutionPlan;
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::AggregateRequest;
use super::exec::AggregateScanExec;
use super::view::{Budget, Counts, View, ViewFile};
use crate::error::{Error, Result};
use crate::partition::pin::PinnedVersion;
use crate::partition::{Inner, Partition};

/// One file's groups may take this share of the limit.
const FILE_SHARE: usize = 4;
/// Most views of a partition. Each time zone can give a filter another one.
const MAX_VIEWS: usize = 64;
/// Only views that no query has read for this long are evicted, so that two cannot keep evicting each other.
const EVICTABLE_AFTER: Duration = Duration::from_secs(60);
/// After this long without a query, a view catches up only when it is read.
const UPKEEP_FOR: Duration = Duration::from_secs(3600);
/// Writes within this time share one round of upkeep.
const UPKEEP_PAUSE: Duration = Duration::from_millis(10);
/// Most rows without a state that [`AggregateCache::get`] scans: those of recent writes.
const MAX_SCANNED_ROWS: u64 = 65_536;
const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// A bounded cache of partial aggregates. Cloning gives another handle to the same cache.
#[derive(Debug, Clone)]
pub struct AggregateCache(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    limit: usize,
    pool: Arc<dyn MemoryPool>,
    /// By the address of the open partition, which the entry keeps from being reused.
    partitions: Mutex<HashMap<usize, Views>>,
    warned: Mutex<Option<Instant>>,
}

#[derive(Debug)]
struct Views {
    partition: Weak<Inner>,
    /// Where its queries run, and so its upkeep.
    runtime: Option<Handle>,
    views: Vec<Arc<View>>,
    is_written: bool,
    has_upkeep: bool,
}

fn address(inner: &Arc<Inner>) -> usize {
    Arc::as_ptr(inner) as usize
}

impl AggregateCache {
    /// A cache that keeps at most `limit` bytes.
    pub fn new(limit: usize) -> Self {
        let pool = Arc::new(GreedyMemoryPool::new(limit));
        Self(Arc::new(Shared { limit, pool, partitions: Mutex::default(), warned: Mutex::default() }))
    }

    /// The bytes that it keeps, after dropping the states of partitions that are gone.
    pub fn bytes(&self) -> usize {
        self.0.partitions.lock().retain(|_, views| views.partition.strong_count() > 0);
        self.0.pool.reserved()
    }

    /// A plan for the aggregate over these versions, which must share one schema. Files without a state are scanned.
    ///
    /// # Errors
    /// [`Error::NoPartition`], [`Error::MixedSchemas`], and DataFusion's if the request does not fit the schema.
    pub fn scan(
        &self,
        pins: &[PinnedVersion],
        request: &AggregateRequest,
        streams: usize,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let (files, schema) = self.files(pins, request)?;
        let budget = Arc::clone(&self.0);
        Ok(Arc::new(AggregateScanExec::new(schema, files, streams, budget)))
    }

    /// The groups that [`scan`](Self::scan) returns, at once. `None` if they take more than `max_bytes`, or if many
    /// rows must be scanned first.
    ///
    /// # Errors
    /// As [`scan`](Self::scan), and those of reading files.
    pub async fn get(
        &self,
        pins: &[PinnedVersion],
        request: &AggregateRequest,
        max_bytes: usize,
    ) -> Result<Option<RecordBatch>> {
        let (files, schema) = self.files(pins, request)?;
        if files.iter().map(ViewFile::rows_to_scan).sum::<u64>() > MAX_SCANNED_ROWS {
            return Ok(None);
        }
        let (mut batches, mut bytes, counts) = (Vec::with_capacity(files.len()), 0, Counts::default());
        for file in files {
            let Some(batch) = file.compute(self.0.as_ref(), &counts).await? else { return Ok(None) };
            bytes += batch.get_array_memory_size();
            if bytes > max_bytes {
                return Ok(None);
            }
            batches.push(batch);
        }
        Ok(Some(concat_batches(&schema, &batches).map_err(DataFusionError::from)?))
    }

    /// The files of these versions, and the columns of their groups.
    fn files(&self, pins: &[PinnedVersion], request: &AggregateRequest) -> Result<(Vec<ViewFile>, SchemaRef)> {
        let (mut files, mut schema) = (Vec::new(), None);
        for pin in pins {
            if pin.schema() != pins[0].schema() {
                return Err(Error::MixedSchemas { place: Arc::clone(&pin.inner().place) });
            }
            let view = self.view(pin, request)?;
            files.extend(view.files(pin));
            schema = Some(Arc::clone(&view.layout.output));
        }
        Ok((files, schema.ok_or(Error::NoPartition)?))
    }

    /// Brings the aggregates that queries read up to the partition's newest version, in the background. After
    /// compaction this happens automatically.
    pub fn written(&self, partition: &Partition) {
        let mut partitions = self.0.partitions.lock();
        let Some(views) = partitions.get_mut(&address(&partition.inner)) else { return };
        views.is_written = true;
        let Some(runtime) = views.runtime.clone().filter(|_| !views.has_upkeep) else { return };
        views.has_upkeep = true;
        drop(partitions);
        runtime.spawn(upkeep(Arc::clone(&self.0), Arc::downgrade(&partition.inner)));
    }

    fn view(&self, pin: &PinnedVersion, request: &AggregateRequest) -> Result<Arc<View>> {
        pin.inner().on_replaced.get_or_init(|| {
            let cache = Arc::downgrade(&self.0);
            Box::new(move |inner: &Arc<Inner>| {
                if let Some(cache) = cache.upgrade() {
                    Self(cache).written(&Partition { inner: Arc::clone(inner) });
                }
            })
        });
        let mut partitions = self.0.partitions.lock();
        let entry = partitions.entry(address(pin.inner())).or_insert_with(|| Views {
            partition: Arc::downgrade(pin.inner()),
            runtime: Handle::try_current().ok(),
            views: Vec::new(),
            is_written: false,
            has_upkeep: false,
        });
        if let Some(view) = entry.views.iter().find(|view| view.answers(pin, request)) {
            view.touch();
            return Ok(Arc::clone(view));
        }
        if entry.views.len() >= MAX_VIEWS
            && let Some(oldest) = (0..entry.views.len()).max_by_key(|at| entry.views[*at].idle())
        {
            entry.views.swap_remove(oldest);
        }
        let reservation = MemoryConsumer::new("maintained aggregate").register(&self.0.pool);
        let view = Arc::new(View::try_new(pin, request, reservation)?);
        entry.views.push(Arc::clone(&view));
        Ok(view)
    }
}

impl Shared {
    /// Whether the partition was written since the last round. If not, its upkeep has ended.
    fn next_round(&self, inner: &Arc<Inner>) -> bool {
        let mut partitions = self.partitions.lock();
        let Some(views) = partitions.get_mut(&address(inner)) else { return false };
        views.has_upkeep = std::mem::take(&mut views.is_written);
        views.has_upkeep
    }

    /// The views to keep up to date with the newest version. Those of other columns are dropped.
    fn active(&self, newest: &PinnedVersion) -> Vec<Arc<View>> {
        let mut partitions = self.partitions.lock();
        let Some(entry) = partitions.get_mut(&address(newest.inner())) else { return Vec::new() };
        entry.views.retain(|view| view.has_schema_of(newest));
        entry.views.iter().filter(|view| view.idle() < UPKEEP_FOR).cloned().collect()
    }
}

impl Budget for Shared {
    fn file_limit(&self) -> usize {
        self.limit / FILE_SHARE
    }

    fn admit(&self, reservation: &MemoryReservation, bytes: usize) -> bool {
        if reservation.try_resize(bytes).is_ok() {
            return true;
        }
        self.partitions.lock().retain(|_, entry| {
            entry.views.retain(|view| view.idle() < EVICTABLE_AFTER);
            entry.partition.strong_count() > 0
        });
        reservation.try_resize(bytes).is_ok()
    }

    fn refused(&self, pin: &PinnedVersion, bytes: usize) {
        let mut warned = self.warned.lock();
        if warned.is_some_and(|at| at.elapsed() < WARNING_INTERVAL) {
            return;
        }
        *warned = Some(Instant::now());
        tracing::warn!(
            place = %pin.inner().place,
            version = pin.version(),
            bytes,
            used_bytes = self.pool.reserved(),
            limit_bytes = self.limit,
            "a maintained aggregate does not fit in memory, so queries scan some of its files; declare fewer groups or \
             add memory"
        );
    }
}

async fn upkeep(cache: Arc<Shared>, partition: Weak<Inner>) {
    while let Some(inner) = partition.upgrade().filter(|inner| cache.next_round(inner)) {
        // A query meets the same error, and reports it.
        if let Err(error) = update_all(&cache, Partition { inner }).await {
            tracing::debug!(%error, "a maintained aggregate was not updated");
        }
        tokio::time::sleep(UPKEEP_PAUSE).await;
    }
}

async fn update_all(cache: &Shared, partition: Partition) -> Result<()> {
    let (newest, counts) = (partition.pin(None)?, Counts::default());
    for view in cache.active(&newest) {
        for file in view.files(&newest) {
            if file.needs_upkeep() {
                file.compute(cache, &counts).await?;
            }
        }
    }
    Ok(())
}
