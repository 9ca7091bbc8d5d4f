//! The key of an open partition.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use arrow::array::{Array, ArrayRef};
use arrow::record_batch::RecordBatch;
use datafusion::execution::memory_pool::{MemoryLimit, MemoryPool};
use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;
use uuid::Uuid;

use super::pin::PinnedVersion;
use crate::error::{Error, Place, Result};
use crate::file::data_file::DataFile;
use crate::keys::cold::{ColdFilters, stored_hash};
use crate::keys::demand::Demand;
use crate::keys::division::{Claim, LastUse, Share};
use crate::keys::encoder::{Key, KeyEncoder};
use crate::keys::index::KeyIndex;
use crate::keys::memory::{KeyMemory, SMALL};
use crate::keys::position::Position;
use crate::keys::spec::{KeySpec, TableSettings};
use crate::keys::write_keys::{KeyRule, WriteKeys};
use crate::schema::TableSchema;

/// What an open partition of a keyed table has besides others.
pub(crate) struct Keyed {
    /// As at creation: under the names by which columns are stored, which never change.
    settings: TableSettings,
    /// Whether there is a time column besides the key.
    pub(crate) timed: bool,
    pub(crate) encoder: KeyEncoder,
    pub(crate) demand: Demand,
    /// Bytes for the keys of each write, and for an index that has no share.
    budget: AtomicUsize,
    /// Where they are accounted.
    pool: Option<Arc<dyn MemoryPool>>,
    /// Held from the moment at which stored rows are looked up until what follows from it is committed.
    commits: Arc<tokio::sync::Mutex<()>>,
    index: Mutex<Indexed>,
}

/// An index and the files whose visible rows are in it. Files that are not are taken in before the index is asked, so
/// a new index knows nothing and every way in which files come needs no care of its own.
pub(crate) struct Indexed {
    pub(crate) index: KeyIndex,
    /// Bytes that it was made for.
    budget: usize,
    /// Whether that is its share of a common memory.
    pub(crate) is_shared: bool,
    /// Its share has room for a better index. It serves until that is built.
    is_outgrown: bool,
    pub(crate) covered: HashSet<Uuid>,
    /// Of the cold files that are covered without being in the index.
    pub(crate) cold: ColdFilters,
    /// The generation whose visible rows are all in it, with no others in their place.
    pub(crate) generation: Option<u64>,
}

/// Nobody else changes which rows are visible.
pub(crate) type CommitGuard = OwnedMutexGuard<()>;

impl Keyed {
    /// `None` for a table that does not keep one row per key. Types of key columns never change, so any schema of the table will do.
    pub(crate) fn new(
        settings: &TableSettings,
        schema: &TableSchema,
        budget: usize,
        pool: Option<Arc<dyn MemoryPool>>,
    ) -> Result<Option<Self>> {
        let Some(spec) = settings.bind(&schema.stored)?.filter(|spec| spec.unique) else { return Ok(None) };
        let encoder = KeyEncoder::new(&spec, &schema.stored)?;
        let timed = spec.time.is_some();
        let index = Mutex::new(Indexed::new(timed, &encoder, budget, pool.as_ref()));
        let budget = AtomicUsize::new(budget);
        let (settings, demand) = (settings.clone(), Demand::default());
        Ok(Some(Self { settings, timed, encoder, demand, budget, pool, commits: Arc::default(), index }))
    }

    pub(crate) fn budget(&self) -> usize {
        self.budget.load(Ordering::Relaxed)
    }

    /// An account for the keys of a write.
    pub(crate) fn memory(&self) -> KeyMemory {
        KeyMemory::new(self.budget(), self.pool.as_ref())
    }

    /// Bytes for keys that are looked at a share at a time: the budget, or what the pool has left.
    pub(crate) fn room(&self) -> usize {
        self.budget().min(self.left_in_pool().max(SMALL))
    }

    fn left_in_pool(&self) -> usize {
        self.pool.as_ref().map_or(usize::MAX, |pool| match pool.memory_limit() {
            MemoryLimit::Finite(limit) => limit.saturating_sub(pool.reserved()),
            _ => usize::MAX,
        })
    }

    /// Fits the index into its share. True if it should be built again, to use that share.
    pub(crate) fn take_share(&self, claim: &Claim, share: Share, now: Instant) -> bool {
        let mut indexed = self.index.lock();
        let budget = share.budget as usize;
        (indexed.budget, indexed.is_shared) = (budget, true);
        indexed.index.resize(budget, share.is_exact);
        indexed.cold.set_budget(budget);
        let held = indexed.index.memory();
        let is_cramped = indexed.index.is_folded() && claim.last_use != LastUse::Idle && 2 * held as u64 <= share.bytes;
        // An index that was exact at the claim has not been weighed as a filtered one yet.
        let is_outgrown = !claim.is_exact
            && !indexed.index.is_exact()
            && (share.is_exact || is_cramped)
            && share.bytes <= self.left_in_pool().saturating_add(held) as u64
            && self.demand.take_rebuild(now);
        indexed.is_outgrown |= is_outgrown;
        is_outgrown
    }

    /// Bytes from now on. An index without a share is made anew with the next commit, before it is asked.
    pub(crate) fn set_budget(&self, bytes: usize) {
        self.budget.store(bytes, Ordering::Relaxed);
    }

    /// Where the columns of the key are in rows of a schema of the table.
    pub(crate) fn spec(&self, schema: &TableSchema) -> Result<KeySpec> {
        let spec = self.settings.bind(&schema.stored)?;
        spec.ok_or_else(|| Error::BadSchema { detail: "the table has no primary key".to_owned() })
    }

    /// The rule of a write that asks for `wanted`.
    pub(crate) fn rule(&self, wanted: Option<KeyRule>) -> KeyRule {
        match wanted {
            None | Some(KeyRule::NewestTime) if self.timed => KeyRule::NewestTime,
            None | Some(KeyRule::NewestTime) => KeyRule::LastArrival,
            Some(rule) => rule,
        }
    }

    /// The columns of the key in a batch that has them under their names, in the order of the key.
    pub(crate) fn key_columns(
        &self,
        place: &Arc<Place>,
        schema: &TableSchema,
        batch: &RecordBatch,
    ) -> Result<Vec<ArrayRef>> {
        let key = self.spec(schema)?.columns;
        let mut columns = Vec::with_capacity(key.len());
        for index in key {
            let field = schema.logical.field(index);
            let mismatch = |detail: String| Error::SchemaMismatch {
                place: Arc::clone(place),
                column: field.name().clone(),
                detail,
            };
            let column = batch.column_by_name(field.name());
            let column = column.ok_or_else(|| mismatch("it is missing from the batch of keys".to_owned()))?;
            if column.data_type() != field.data_type() {
                let (declared, given) = (field.data_type(), column.data_type());
                return Err(mismatch(format!("its type is {declared} and the batch of keys has {given}")));
            }
            let nulls = column.logical_null_count();
            if nulls > 0 {
                return Err(Error::NullInKey { place: Arc::clone(place), column: field.name().clone(), nulls });
            }
            columns.push(Arc::clone(column));
        }
        Ok(columns)
    }

    pub(crate) async fn begin_commit(&self) -> CommitGuard {
        Arc::clone(&self.commits).lock_owned().await
    }

    pub(crate) fn with_index<T>(&self, work: impl FnOnce(&mut Indexed) -> T) -> T {
        work(&mut self.index.lock())
    }

    /// As [`with_index`](Self::with_index); `None` rather than wait for a large write that has the index.
    pub(crate) fn try_with_index<T>(&self, work: impl FnOnce(&Indexed) -> T) -> Option<T> {
        self.demand.note_lookup();
        self.index.try_lock_for(std::time::Duration::from_micros(100)).map(|indexed| work(&indexed))
    }

    /// Empties an index that was made for another budget or no longer suits the pinned version.
    pub(crate) fn reset_if_stale(&self, indexed: &mut Indexed, pin: &PinnedVersion) {
        let is_shared = indexed.is_shared;
        let budget = if is_shared { indexed.budget } else { self.budget() };
        if indexed.is_outgrown
            || indexed.budget != budget
            || indexed.index.is_stale(pin.files().len(), pin.summary().rows)
        {
            *indexed = Indexed { is_shared, ..Indexed::new(self.timed, &self.encoder, budget, self.pool.as_ref()) };
        }
    }

    /// Follows a commit that made the rows of a write visible: `files` are its files, in the order of the positions in
    /// `keys`, and `shown` says which of its rows can be seen. Without keys the files are taken in when they are needed.
    pub(crate) fn follow(
        &self,
        generation: u64,
        files: &[Arc<DataFile>],
        keys: Option<&WriteKeys>,
        shown: impl Fn(Position) -> bool,
    ) {
        self.with_index(|indexed| {
            let followed = indexed.generation.is_some_and(|before| before + 1 == generation);
            indexed.generation = None;
            let Some(keys) = keys else { return };
            let unread: Vec<Uuid> =
                files.iter().filter(|file| file.keeps_keys() && !indexed.inherit(file)).map(|file| file.id).collect();
            let numbers: Vec<u32> =
                files.iter().map(|file| indexed.index.add_file(file.id, file.summary.rows)).collect();
            indexed.index.insert_all(keys, |number| {
                let at = keys.row(number).filter(|at| shown(*at))?;
                Some(Position { file: numbers[at.file as usize], row: at.row })
            });
            indexed.covered.extend(files.iter().map(|file| file.id).filter(|id| !unread.contains(id)));
            if followed && unread.is_empty() {
                indexed.generation = Some(generation);
                indexed.index.mark_complete(generation);
            }
        });
    }
}

impl Indexed {
    fn new(timed: bool, encoder: &KeyEncoder, budget: usize, pool: Option<&Arc<dyn MemoryPool>>) -> Self {
        let index = KeyIndex::new(encoder.encoding(), timed, KeyMemory::new(budget, pool));
        let cold = ColdFilters::new(KeyMemory::new(budget, pool));
        Self { index, budget, is_shared: false, is_outgrown: false, covered: HashSet::new(), cold, generation: None }
    }

    /// Gives a derived file the keys of the file whose place it takes. False if they have to be read.
    fn inherit(&mut self, file: &DataFile) -> bool {
        file.inherits_keys_of().is_some_and(|former| self.covered.remove(&former) && self.index.rename(former, file.id))
    }

    /// The positions in the pinned version of the cold and remote files whose keys the index does not have. A key that the index does
    /// not find may be in these.
    pub(crate) fn unread_cold(&self, pin: &PinnedVersion) -> Vec<usize> {
        let is_unread = |file: &DataFile| file.was_ever_absent() && self.index.number_of(file.id).is_none();
        (0..pin.files().len()).filter(|at| is_unread(&pin.files()[*at].file)).collect()
    }

    /// Has the next cover read a file whose keys the index does not have. False if there is no need.
    pub(crate) fn uncover_unread(&mut self, file: Uuid) -> bool {
        let is_unread = self.index.number_of(file).is_none() && self.covered.remove(&file);
        if is_unread {
            self.generation = None;
            self.cold.remove(file);
        }
        is_unread
    }

    /// Those of them that may hold one of these keys.
    pub(crate) fn cold_candidates<'k>(&self, pin: &PinnedVersion, keys: impl Iterator<Item = Key<'k>>) -> Vec<usize> {
        let mut files = self.unread_cold(pin);
        if !files.is_empty() {
            let hashes: Vec<u64> = keys.map(stored_hash).collect();
            files.retain(|at| hashes.iter().copied().any(self.cold.of(pin.files()[*at].file.id)));
        }
        files
    }

    /// Whether there is nothing to read for it.
    pub(crate) fn is_settled(&self, pin: &PinnedVersion) -> bool {
        self.is_of(pin) && !self.is_outgrown
    }

    /// Whether what is found is true of the pinned version.
    pub(crate) fn is_of(&self, pin: &PinnedVersion) -> bool {
        !pin.view().private && self.generation == Some(pin.generation())
    }
}

impl std::fmt::Debug for Keyed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Keyed").field("settings", &self.settings).finish_non_exhaustive()
    }
}
