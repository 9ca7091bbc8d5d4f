//! The states of one aggregate over the files of one partition, and how they follow the deletion vectors.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use arrow::array::RecordBatch;
use datafusion::error::{DataFusionError, Result};
use datafusion::execution::memory_pool::{MemoryConsumer, MemoryReservation};
use datafusion::execution::{SendableRecordBatchStream, TaskContext};
use datafusion::physical_plan::metrics::Count;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use roaring::RoaringTreemap;
use uuid::Uuid;

use super::AggregateRequest;
use super::groups::{Builder, Groups, Layout};
use crate::format::deletion_vector::DeletionVector;
use crate::partition::pin::PinnedVersion;
use crate::scan::reader::PinnedFile;
use crate::scan::selected::scan_positions;
use crate::scan::{ScanRequest, scan_files};
use crate::schema::TableSchema;
use crate::state::VisibleFile;

/// A scan without a state returns its groups whenever they take this much memory.
const FLUSH_BYTES: usize = 2 << 20;
/// What a state counts besides its groups.
const STATE_BYTES: usize = 1024;

static CONTEXT: LazyLock<Arc<TaskContext>> = LazyLock::new(Arc::default);

/// The memory that all views share.
pub(super) trait Budget: Send + Sync {
    /// Most bytes of one file's groups.
    fn file_limit(&self) -> usize;

    /// Resizes a state's reservation, evicting idle views if necessary.
    fn admit(&self, reservation: &MemoryReservation, bytes: usize) -> bool;

    /// Reports that a state of about this size is not kept.
    fn refused(&self, pin: &PinnedVersion, bytes: usize);
}

/// Where the states of a scan came from.
#[derive(Debug, Clone, Default)]
pub(super) struct Counts {
    pub(super) cached: Count,
    pub(super) updated: Count,
    pub(super) scanned: Count,
    pub(super) rows_read: Count,
}

/// See the module.
#[derive(Debug)]
pub(super) struct View {
    pub(super) layout: Arc<Layout>,
    schema: Arc<TableSchema>,
    request: AggregateRequest,
    /// Empty. The slots' reservations are made from it.
    reservation: MemoryReservation,
    files: Mutex<Files>,
    used: Mutex<Instant>,
}

#[derive(Debug, Default)]
struct Files {
    /// The newest that was read.
    generation: u64,
    slots: HashMap<Uuid, Arc<Slot>>,
}

#[derive(Debug)]
struct Slot {
    entry: Mutex<Entry>,
    /// Held while the state is computed, so that concurrent readers do it once.
    turn: tokio::sync::Mutex<()>,
    reservation: MemoryReservation,
}

#[derive(Debug)]
enum Entry {
    Missing,
    Kept(Arc<State>),
    /// The next query tries again.
    NoRoom,
    /// The file has too many groups, and is always scanned.
    TooLarge,
}

/// The groups of the rows of a file that are not in `deleted`.
#[derive(Debug)]
struct State {
    groups: Groups,
    deleted: Option<Arc<DeletionVector>>,
    /// `None` for what a transaction sees.
    generation: Option<u64>,
}

impl View {
    pub(super) fn try_new(
        pin: &PinnedVersion,
        request: &AggregateRequest,
        reservation: MemoryReservation,
    ) -> Result<Self> {
        let schema = Arc::clone(&pin.view().schema);
        let layout = Arc::new(Layout::try_new(&schema.logical, &request.group_by, &request.measures)?);
        let (files, used) = (Mutex::default(), Mutex::new(Instant::now()));
        Ok(Self { layout, schema, request: request.clone(), reservation, files, used })
    }

    pub(super) fn has_schema_of(&self, pin: &PinnedVersion) -> bool {
        Arc::ptr_eq(&self.schema, &pin.view().schema) || self.schema == pin.view().schema
    }

    pub(super) fn answers(&self, pin: &PinnedVersion, request: &AggregateRequest) -> bool {
        let own = &self.request;
        own.group_by == request.group_by
            && own.measures == request.measures
            && own.filter_id == request.filter_id
            && self.has_schema_of(pin)
    }

    /// Notes that a query reads it.
    pub(super) fn touch(&self) {
        *self.used.lock() = Instant::now();
    }

    pub(super) fn idle(&self) -> Duration {
        self.used.lock().elapsed()
    }

    /// The files of a version. The newest one also drops the states of all other files.
    pub(super) fn files(self: &Arc<Self>, pin: &PinnedVersion) -> Vec<ViewFile> {
        let mut files = self.files.lock();
        if !pin.view().private && pin.generation() > files.generation {
            files.generation = pin.generation();
            let visible: HashSet<Uuid> = pin.files().iter().map(|entry| entry.file.id).collect();
            files.slots.retain(|id, _| visible.contains(id));
        }
        let new_slot = || {
            let (entry, reservation) = (Mutex::new(Entry::Missing), self.reservation.new_empty());
            Arc::new(Slot { entry, turn: tokio::sync::Mutex::new(()), reservation })
        };
        let mut found = Vec::with_capacity(pin.files().len());
        for (index, entry) in pin.files().iter().enumerate() {
            let slot = Arc::clone(files.slots.entry(entry.file.id).or_insert_with(new_slot));
            found.push(ViewFile { view: Arc::clone(self), pin: pin.clone(), index, slot });
        }
        found
    }
}

/// One file of a view at one version.
#[derive(Debug, Clone)]
pub(super) struct ViewFile {
    view: Arc<View>,
    pin: PinnedVersion,
    index: usize,
    slot: Arc<Slot>,
}

impl ViewFile {
    /// Its groups, if they are known without reading.
    pub(super) fn cached(&self) -> Option<RecordBatch> {
        let state = self.kept()?;
        let is_same = match (&state.deleted, &self.entry().deleted) {
            (Some(kept), Some(wanted)) => Arc::ptr_eq(kept, wanted) || kept == wanted,
            (kept, wanted) => kept.is_none() && wanted.is_none(),
        };
        is_same.then(|| state.groups.batch.clone())
    }

    /// Its rows, if it has no state to start from.
    pub(super) fn rows_to_scan(&self) -> u64 {
        if self.kept().is_some() { 0 } else { self.entry().rows() }
    }

    /// Whether to compute its state before a query asks. Only queries download cold files.
    pub(super) fn needs_upkeep(&self) -> bool {
        let is_wanted = matches!(*self.slot.entry.lock(), Entry::Missing | Entry::Kept(_));
        is_wanted && self.entry().file.is_local() && self.cached().is_none()
    }

    /// Its groups, which are kept if there is room. `None` if they do not fit in memory.
    pub(super) async fn compute(&self, budget: &dyn Budget, counts: &Counts) -> Result<Option<RecordBatch>> {
        let _turn = self.slot.turn.lock().await;
        if let Some(batch) = self.cached() {
            counts.cached.add(1);
            return Ok(Some(batch));
        }
        if matches!(*self.slot.entry.lock(), Entry::TooLarge) {
            return Ok(None);
        }
        let kept = self.kept();
        let mut groups = None;
        if let Some(kept) = &kept {
            groups = self.update(kept, counts).await?;
        }
        if groups.is_none() {
            groups = self.build(budget, counts).await?;
        }
        let Some(groups) = groups else { return Ok(None) };
        let batch = groups.batch.clone();
        let generation = (!self.pin.view().private).then_some(self.pin.generation());
        // An older version or a transaction leaves the state at the version that most queries read.
        if kept.is_none_or(|kept| kept.generation <= generation) {
            self.keep(State { groups, deleted: self.entry().deleted.clone(), generation }, budget);
        }
        Ok(Some(batch))
    }

    /// Its groups without a state, in bounded memory. A group may come more than once.
    pub(super) fn scan(&self, counts: Counts) -> Result<BoxStream<'static, Result<RecordBatch>>> {
        counts.scanned.add(1);
        let start = (Some(self.visible_rows()?), Arc::clone(&self.view.layout), counts);
        let groups = stream::try_unfold(start, |(rows, layout, counts)| async move {
            let Some(mut rows) = rows else { return Ok(None) };
            let mut builder = Builder::try_new(&layout)?;
            let mut has_more = true;
            while has_more {
                match next(&mut rows, &counts).await? {
                    Some(batch) => builder.add(&batch)?,
                    None => has_more = false,
                }
                if builder.bytes() >= FLUSH_BYTES {
                    break;
                }
            }
            let batch = builder.finish()?.batch;
            Ok::<_, DataFusionError>(Some((batch, (has_more.then_some(rows), layout, counts))))
        });
        Ok(groups.boxed())
    }

    fn entry(&self) -> &VisibleFile {
        &self.pin.files()[self.index]
    }

    fn kept(&self) -> Option<Arc<State>> {
        match &*self.slot.entry.lock() {
            Entry::Kept(state) => Some(Arc::clone(state)),
            Entry::Missing | Entry::NoRoom | Entry::TooLarge => None,
        }
    }

    fn keep(&self, state: State, budget: &dyn Budget) {
        let vector = state.deleted.as_ref().map_or(0, |deleted| deleted.positions().serialized_size());
        let bytes = STATE_BYTES + state.groups.bytes() + vector;
        if budget.admit(&self.slot.reservation, bytes) {
            *self.slot.entry.lock() = Entry::Kept(Arc::new(state));
        } else {
            self.give_up(Entry::NoRoom, budget, bytes);
        }
    }

    fn give_up(&self, entry: Entry, budget: &dyn Budget, bytes: usize) {
        *self.slot.entry.lock() = entry;
        self.slot.reservation.free();
        budget.refused(&self.pin, bytes);
    }

    /// From another version's state. `None` if reading all rows is cheaper, or necessary for an exact result.
    async fn update(&self, from: &State, counts: &Counts) -> Result<Option<Groups>> {
        let none = RoaringTreemap::new();
        let before = from.deleted.as_ref().map_or(&none, |deleted| deleted.positions());
        let now = self.entry().deleted.as_ref().map_or(&none, |deleted| deleted.positions());
        let (restored, removed) = (before - now, now - before);
        if restored.len() + removed.len() > self.entry().rows() {
            return Ok(None);
        }
        let mut builder = Builder::resume(&self.view.layout, &from.groups)?;
        for (positions, adds) in [(restored, true), (removed, false)] {
            if positions.is_empty() {
                continue;
            }
            let plan = scan_positions(&self.pin, self.entry(), positions, &self.request())?;
            let mut rows = plan.execute(0, Arc::clone(&CONTEXT))?;
            while let Some(batch) = next(&mut rows, counts).await? {
                if adds {
                    builder.add(&batch)?;
                } else if !builder.remove(&batch)? {
                    return Ok(None);
                }
            }
        }
        counts.updated.add(1);
        builder.finish().map(Some)
    }

    /// From all visible rows. `None` if the groups do not fit in memory.
    async fn build(&self, budget: &dyn Budget, counts: &Counts) -> Result<Option<Groups>> {
        let pool = self.pin.inner().options.memory_pool.as_ref();
        let working = pool.map(|pool| MemoryConsumer::new("maintained aggregate").register(pool));
        let (mut builder, mut rows) = (Builder::try_new(&self.view.layout)?, self.visible_rows()?);
        while let Some(batch) = next(&mut rows, counts).await? {
            builder.add(&batch)?;
            let bytes = builder.bytes();
            let is_too_large = bytes > budget.file_limit();
            if is_too_large || working.as_ref().is_some_and(|working| working.try_resize(bytes).is_err()) {
                self.give_up(if is_too_large { Entry::TooLarge } else { Entry::NoRoom }, budget, bytes);
                return Ok(None);
            }
        }
        counts.scanned.add(1);
        builder.finish().map(Some)
    }

    fn visible_rows(&self) -> Result<SendableRecordBatchStream> {
        let files = vec![PinnedFile::new(&self.pin, self.entry())];
        scan_files(&self.pin, &self.view.schema, files, 1, &self.request())?.execute(0, Arc::clone(&CONTEXT))
    }

    fn request(&self) -> ScanRequest {
        ScanRequest {
            projection: Some(self.view.layout.projection.clone()),
            predicates: self.view.request.predicates.clone(),
            memory_pool: self.pin.inner().options.memory_pool.clone(),
            ..ScanRequest::default()
        }
    }
}

async fn next(rows: &mut SendableRecordBatchStream, counts: &Counts) -> Result<Option<RecordBatch>> {
    let Some(batch) = rows.try_next().await? else { return Ok(None) };
    counts.rows_read.add(batch.num_rows());
    // Cached files never make the scan wait.
    tokio::task::yield_now().await;
    Ok(Some(batch))
}
