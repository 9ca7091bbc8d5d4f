//! A partition: one directory, opened by one writer.

pub(crate) mod checksums;
pub(crate) mod cold;
pub(crate) mod disk_cache;
pub(crate) mod garbage;
pub(crate) mod index_usage;
pub(crate) mod keyed;
pub(crate) mod pin;
pub(crate) mod read;
pub(crate) mod remote;
pub(crate) mod removal;
pub(crate) mod tail;
pub(crate) mod tuning;
pub(crate) mod verify;

use std::collections::{BTreeSet, HashMap};
use std::fmt;
use std::ops::Deref;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::SystemTime;

use arrow::datatypes::{Schema, SchemaRef};
use parking_lot::Mutex;
use uuid::Uuid;

use self::keyed::Keyed;
use self::pin::PinnedVersion;
use crate::descriptors::directory_lock::PartitionLock;
use crate::error::{Error, Place, Result};
use crate::failpoint::{Outcome, Step};
use crate::file::context::FileContext;
use crate::file::data_file::DataFile;
use crate::file::file_set::FileSet;
use crate::file::record::{FileRecord, Storage};
use crate::file::remote::StoreFolder;
use crate::file::resident::Resident;
use crate::format::{layout, local_file};
use crate::keys::encoder::{KeyEncoder, KeyEncoding};
use crate::keys::spec::{ConflictDetection, TableSettings};
use crate::lookup_index::catalog::Catalog;
use crate::lookup_index::definition;
use crate::lookup_index::record::{RunRecord, StoredRun};
use crate::metastore::{Committed, Metastore, SyncGroup};
use crate::options::{PartitionIdentity, PartitionOptions, WriteOptions, from_ms, to_ms};
use crate::row_order::automatic::AutomaticOrder;
use crate::schema::TableSchema;
use crate::schema::check::check_schema;
use crate::state::{NoSuchVersion, State};
use crate::stats::DataSummary;

/// An open partition. Cheap to clone; all clones are the same partition, which is released when the
/// last clone, writer and pin is gone.
///
/// Methods that are not `async` do not touch the disk, except [`create`](Self::create) and
/// [`open`](Self::open), which do and block.
#[derive(Clone)]
pub struct Partition {
    pub(crate) inner: Arc<Inner>,
}

pub(crate) struct Inner {
    pub(crate) identity: PartitionIdentity,
    /// As at creation; columns by their stored names.
    pub(crate) settings: TableSettings,
    /// For tables that keep one row per key.
    pub(crate) keyed: Option<Arc<Keyed>>,
    /// Rows were staged without a look at their keys, so the index of keys, which knows one row of each, must not answer.
    pub(crate) keys_repeat: AtomicBool,
    /// Locked by blocking work only, and before `state` where both are needed.
    pub(crate) metastore: Arc<Mutex<Metastore>>,
    pub(crate) log: Arc<SyncGroup>,
    pub(crate) state: Mutex<State>,
    /// No other lock is taken while it is held.
    pub(crate) order: Mutex<AutomaticOrder>,
    /// Runs of indexes.
    pub(crate) lookup: Catalog,
    /// The local files that a reader or a verification has found corrupt. Not locked together with `state`.
    pub(crate) damage: Mutex<BTreeSet<Uuid>>,
    /// The cold files whose objects have failed a reader's checksum.
    pub(crate) corrupt_cold: Mutex<BTreeSet<Uuid>>,
    pub(crate) cold_tier: Mutex<Option<Arc<cold::ColdTier>>>,
    pub(crate) disk_cache: std::sync::OnceLock<Arc<disk_cache::DiskCache>>,
    /// The files that are being evicted, and where to.
    pub(crate) evicting: Mutex<Vec<Weak<(Uuid, StoreFolder)>>>,
    /// Objects that a failed commit may have recorded.
    pub(crate) maybe_cold: Mutex<Vec<crate::file::cold::Cold>>,
    /// Called when files were replaced, with the metastore locked.
    pub(crate) on_replaced: std::sync::OnceLock<Box<dyn Fn(&Arc<Inner>) + Send + Sync>>,
    read_only: bool,
    /// Its directory is given up.
    retired: AtomicBool,
    /// Nothing more is done with it.
    closed: AtomicBool,
    pub(crate) context: Arc<FileContext>,
}

impl Drop for Inner {
    fn drop(&mut self) {
        // Before the directory is unlocked, although the pool may have a hold on the metastore for a moment.
        self.metastore.lock().close();
    }
}

impl Deref for Inner {
    type Target = FileContext;

    fn deref(&self) -> &FileContext {
        &self.context
    }
}

/// What a partition in memory is opened from; nothing for one on disk.
#[derive(Default)]
pub(crate) struct InMemory {
    pub(crate) database: Option<rusqlite::Connection>,
    /// By name.
    pub(crate) files: HashMap<String, Arc<Resident>>,
    /// What they are charged to.
    pub(crate) bytes: Arc<AtomicU64>,
}

impl Partition {
    /// Creates a partition of a table without a primary key in `dir`, which is created if needed and must not hold one
    /// already. Blocks.
    ///
    /// # Errors
    /// [`Error::UnsupportedType`] and [`Error::BadSchema`] as from [`check_schema`], [`Error::AlreadyExists`].
    pub fn create(
        dir: &Path,
        identity: PartitionIdentity,
        schema: SchemaRef,
        options: PartitionOptions,
    ) -> Result<Self> {
        Self::create_table(dir, identity, schema, TableSettings::default(), options)
    }

    /// As [`create`](Self::create), of a table with these settings.
    ///
    /// # Errors
    /// As [`create`](Self::create), and [`Error::BadKey`] as from [`TableSettings::check`].
    pub fn create_table(
        dir: &Path,
        identity: PartitionIdentity,
        schema: SchemaRef,
        settings: TableSettings,
        options: PartitionOptions,
    ) -> Result<Self> {
        check_schema(&schema)?;
        options.row_order.check(&schema)?;
        definition::check(&options.indexes, &schema)?;
        let encoding = match settings.bind(&schema)? {
            Some(spec) => Some(KeyEncoder::new(&spec, &schema)?.encoding()),
            None => None,
        };
        // Arrow's schema metadata is not part of a table's definition.
        let schema = Schema::new(schema.fields().clone());
        let now_ms = options.clock.now_ms();
        let create = |in_memory| Metastore::create(dir, in_memory, &identity, &schema, &settings, encoding, now_ms);
        if options.in_memory.is_some() {
            return Self::open_with(dir, options, None, InMemory { database: create(true)?, ..InMemory::default() });
        }
        layout::create_directory(dir)?;
        let lock = PartitionLock::take(dir)?;
        if dir.join(layout::METASTORE).exists() {
            return Err(Error::AlreadyExists { path: dir.to_path_buf() });
        }
        // Its entry is synced together with the metastore's.
        let files = dir.join(layout::FILES);
        std::fs::create_dir_all(&files).map_err(|source| Error::io("create directory", &files, source))?;
        create(false)?;
        Metastore::put_in_place(dir)?;
        Self::open_locked(dir, options, Some(lock))
    }

    /// Opens the partition in `dir` for reading and writing, after cleaning up what a crash may have left. Blocks.
    ///
    /// # Errors
    /// [`Error::NotAPartition`], [`Error::InUse`], [`Error::Format`]; [`Error::FileMissing`] and
    /// [`Error::FileLength`] when a file that the metastore names is not there in full; [`Error::VectorDamaged`].
    pub fn open(dir: &Path, options: PartitionOptions) -> Result<Self> {
        if !dir.join(layout::METASTORE).exists() {
            return Err(Error::NotAPartition { path: dir.to_path_buf() });
        }
        let lock = PartitionLock::take(dir)?;
        Self::open_locked(dir, options, Some(lock))
    }

    /// Opens the partition in `dir` as it is now, for reading only; a writer may have it open elsewhere. Blocks.
    /// Later versions are not noticed, and the writer does not know of pins taken here: it may remove files of
    /// versions that its retention lets go.
    ///
    /// # Errors
    /// As [`open`](Self::open), without [`Error::InUse`]. A metastore of an older format is [`Error::Format`]: only a
    /// writer converts it.
    pub fn open_read_only(dir: &Path, options: PartitionOptions) -> Result<Self> {
        if !dir.join(layout::METASTORE).exists() {
            return Err(Error::NotAPartition { path: dir.to_path_buf() });
        }
        Self::open_locked(dir, options, None)
    }

    /// Whether a writer, in this process or another, has the partition in `dir` open. Blocks.
    pub fn is_in_use(dir: &Path) -> bool {
        matches!(PartitionLock::take(dir), Err(Error::InUse { .. }))
    }

    pub(crate) fn open_locked(dir: &Path, options: PartitionOptions, lock: Option<PartitionLock>) -> Result<Self> {
        Self::open_with(dir, PartitionOptions { in_memory: None, ..options }, lock, InMemory::default())
    }

    pub(crate) fn open_with(
        dir: &Path,
        options: PartitionOptions,
        lock: Option<PartitionLock>,
        memory: InMemory,
    ) -> Result<Self> {
        let dir = std::path::absolute(dir).map_err(|source| Error::io("resolve", dir, source))?;
        let read_only = lock.is_none() && memory.database.is_none();
        let convert = || match options.failpoints.as_ref().map(|hook| hook.at(Step::Convert)) {
            None | Some(Outcome::Continue) => Ok(()),
            Some(Outcome::Fail | Outcome::Crash) => Err(Error::Failpoint(Step::Convert)),
        };
        let (shared, identity) = Metastore::open(&dir, read_only, memory.database, convert)?;
        let metastore = shared.lock();
        let place = Arc::new(Place { table: identity.table.clone(), partition: identity.partition.clone() });
        let (settings, encoding) = metastore.table_settings()?;
        // Before the keys of staged writes are read, which would look corrupt.
        if let Some(found) = encoding.filter(|id| KeyEncoding::from_id(*id).is_none()) {
            let expected = KeyEncoding::ALL.into_iter().map(KeyEncoding::id).max().unwrap_or_default();
            return Err(Error::KeyEncoding { place, found, expected });
        }
        let mut loaded = metastore.load()?;
        for file in &mut loaded.files {
            if let Some(resident) = memory.files.get(&file.path) {
                file.storage = Storage::Memory(Arc::clone(resident));
            }
        }
        let runs = std::mem::take(&mut loaded.runs);
        let state = State::new(&dir, &place, loaded)?;
        let (schema, pool) = (&state.current().schema, options.key_pool.clone());
        let keyed = match Keyed::new(&settings, schema, options.key_memory_bytes, pool)? {
            Some(keyed) => {
                let expected = keyed.encoder.encoding().id();
                if encoding != Some(expected) {
                    return Err(Error::KeyEncoding { place, found: encoding.unwrap_or_default(), expected });
                }
                Some(Arc::new(keyed))
            }
            None => None,
        };
        let (keys_repeat, log) = (metastore.keys_repeat()?, Arc::clone(metastore.log()));
        let order = AutomaticOrder::new(metastore.learned_order()?, options.clock.now_ms());
        drop(metastore);
        let partition = Self {
            inner: Arc::new(Inner {
                identity,
                settings,
                keyed,
                keys_repeat: AtomicBool::new(keys_repeat),
                lookup: Catalog::new(options.memory_pool.clone()),
                log,
                metastore: shared,
                state: Mutex::new(state),
                order: Mutex::new(order),
                read_only,
                damage: Mutex::default(),
                corrupt_cold: Mutex::default(),
                cold_tier: Mutex::default(),
                evicting: Mutex::default(),
                disk_cache: std::sync::OnceLock::new(),
                maybe_cold: Mutex::default(),
                on_replaced: std::sync::OnceLock::new(),
                retired: AtomicBool::new(false),
                closed: AtomicBool::new(false),
                context: Arc::new(FileContext::new(dir, place, options, memory.bytes, lock)),
            }),
        };
        partition.inner.check_lengths()?;
        partition.inner.load_runs(runs);
        if partition.inner.lock.is_some() {
            partition.inner.remove_orphans()?;
            partition.inner.remove_cold_orphans()?;
            partition.inner.remove_cache_orphans()?;
        }
        Ok(partition)
    }

    /// The directory.
    pub fn dir(&self) -> &Path {
        &self.inner.dir
    }

    /// Which partition this is.
    pub fn identity(&self) -> &PartitionIdentity {
        &self.inner.identity
    }

    /// Ends all work with the partition and releases its lock, whoever still has a clone, a writer or a pin: all that they do
    /// from now on is [`Error::Closed`], but for scans that were planned before, which go on as long as their files are there.
    /// What was being committed is committed first. The log of a metastore that is not idle is written into it. Blocks.
    pub fn close(&self) {
        self.inner.closed.store(true, Ordering::SeqCst);
        // Whoever commits has this lock, and after it finds the metastore closed.
        self.inner.metastore.lock().close();
        if let Some(lock) = &self.inner.lock {
            lock.release();
        }
    }

    /// Says that the directory is about to be given up: from now on nothing more is written, [`Error::SchemaChanged`]. Writes
    /// under way may fail in any way; [`is_retired`](Self::is_retired) tells why.
    pub fn retire(&self) {
        self.inner.retired.store(true, Ordering::SeqCst);
    }

    /// Whether the directory was given up.
    pub fn is_retired(&self) -> bool {
        self.inner.retired.load(Ordering::SeqCst)
    }

    /// The schema of the current version; scans return exactly these types.
    pub fn schema(&self) -> SchemaRef {
        Arc::clone(&self.inner.schema().logical)
    }

    /// What was declared about the table besides its columns, which have the names of the current version.
    pub fn settings(&self) -> TableSettings {
        let mut settings = self.inner.settings.renamed(&self.inner.schema());
        if self.inner.keys_repeat.load(Ordering::SeqCst) {
            settings.conflict_detection = ConflictDetection::None;
        }
        settings
    }

    /// The newest published version; 0 before the first one.
    pub fn version(&self) -> u64 {
        self.inner.state.lock().current().version
    }

    /// What the current version holds.
    pub fn summary(&self) -> DataSummary {
        self.inner.state.lock().current().summary.as_ref().clone()
    }

    /// Keeps a version readable until the returned guard and all its clones are gone. `None` means the current one.
    ///
    /// # Errors
    /// [`Error::VersionExpired`], [`Error::VersionNotYetHere`] and [`Error::Closed`].
    pub fn pin(&self, version: Option<u64>) -> Result<PinnedVersion> {
        self.inner.check_open()?;
        let pinned = self.inner.state.lock().pin(version);
        pinned.map(|view| PinnedVersion::new(Arc::clone(&self.inner), view)).map_err(|refused| {
            // Only a version that was asked for by number can be missing.
            self.refused(version.unwrap_or_default(), &refused)
        })
    }

    /// As [`pin`](Self::pin), of the version that was current at `time`.
    ///
    /// # Errors
    /// [`Error::NoVersionAt`] when that version has expired or `time` is before the first one.
    pub fn pin_at(&self, time: SystemTime) -> Result<PinnedVersion> {
        self.inner.check_open()?;
        let time_ms = to_ms(time);
        let mut state = self.inner.state.lock();
        let version = state.version_at(time_ms).map_err(|oldest_ms| Error::NoVersionAt {
            place: Arc::clone(&self.inner.place),
            asked: from_ms(time_ms),
            oldest: from_ms(oldest_ms),
        })?;
        // Versions that are listed can be pinned, and nothing has come between.
        let view = state.pin(Some(version));
        drop(state);
        view.map(|view| PinnedVersion::new(Arc::clone(&self.inner), view))
            .map_err(|refused| self.refused(version, &refused))
    }

    fn refused(&self, version: u64, refused: &NoSuchVersion) -> Error {
        let place = Arc::clone(&self.inner.place);
        match *refused {
            NoSuchVersion::Expired { oldest, current } => Error::VersionExpired { place, version, oldest, current },
            NoSuchVersion::NotYetHere { current } => Error::VersionNotYetHere { place, version, current },
        }
    }

    /// Runs blocking work on Tokio's blocking threads. It runs to its end even if the caller stops waiting.
    pub(crate) async fn blocking<T: Send + 'static>(
        &self,
        task: &'static str,
        work: impl FnOnce(&Arc<Inner>) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let inner = Arc::clone(&self.inner);
        inner.check_open()?;
        let joined = tokio::task::spawn_blocking(move || work(&inner)).await;
        joined.map_err(|error| self.inner.died(task, error))?
    }
}

impl Inner {
    /// New data files. In memory they make room for themselves by collecting garbage.
    pub(crate) fn file_set(
        self: &Arc<Self>,
        schema: Arc<TableSchema>,
        write_id: Uuid,
        options: WriteOptions,
    ) -> FileSet {
        let inner = Arc::clone(self);
        let reclaim = Arc::new(move || garbage::collect(&inner, u64::MAX).map(drop));
        FileSet::new(&self.context, reclaim, schema, write_id, options)
    }

    /// Waits until a commit of the metastore is durable, together with others that wait. To be called without its lock. Blocks.
    pub(crate) fn make_durable(&self, commit: Committed) -> Result<()> {
        self.log.wait(commit).map_err(|source| Error::io("sync", self.dir.join(layout::METASTORE_LOG), source))
    }

    /// The schema of the current version.
    pub(crate) fn schema(&self) -> Arc<TableSchema> {
        Arc::clone(&self.state.lock().current().schema)
    }

    /// The key, of a table that keeps one row per key.
    pub(crate) fn key(&self) -> Result<&Arc<Keyed>> {
        self.unique_key().ok_or_else(|| Error::NoKey { place: Arc::clone(&self.place) })
    }

    /// The key, while no two rows can have the same.
    pub(crate) fn unique_key(&self) -> Option<&Arc<Keyed>> {
        self.keyed.as_ref().filter(|_| !self.keys_repeat.load(Ordering::SeqCst))
    }

    fn check_open(&self) -> Result<()> {
        match self.closed.load(Ordering::SeqCst) {
            true => Err(Error::Closed { place: Arc::clone(&self.place) }),
            false => Ok(()),
        }
    }

    pub(crate) fn check_writable(&self) -> Result<()> {
        self.check_open()?;
        if self.read_only {
            return Err(Error::ReadOnly { place: Arc::clone(&self.place) });
        }
        if self.retired.load(Ordering::SeqCst) {
            return Err(Error::SchemaChanged { place: Arc::clone(&self.place) });
        }
        Ok(())
    }

    /// The error of a write that a later one got in the way of.
    pub(crate) fn conflict(&self, write_id: Uuid, base: u64, detail: String) -> Error {
        Error::WriteConflict { place: Arc::clone(&self.place), write_id, base, detail, is_key_taken: false }
    }

    pub(crate) fn key_taken(&self, write_id: Uuid, base: u64, key: &str) -> Error {
        let detail = format!("the key {key} has been added");
        Error::WriteConflict { place: Arc::clone(&self.place), write_id, base, detail, is_key_taken: true }
    }

    pub(crate) fn missing(&self, file: &str) -> Error {
        Error::FileMissing { place: Arc::clone(&self.place), file: file.to_owned() }
    }

    /// Whether a file on disk is there in full; answers when it was changed last. A cold or remote file passes.
    pub(crate) fn check_length(&self, file: &DataFile) -> Result<Option<SystemTime>> {
        // Before and after, since it may be filled or evicted in between.
        let was_local = file.is_local();
        match local_file::metadata(&file.path) {
            _ if !was_local || !file.is_local() => Ok(None),
            Ok((found, modified)) if found == file.summary.bytes => Ok(modified),
            Ok((found, _)) => Err(Error::FileLength {
                place: Arc::clone(&self.place),
                file: file.name.clone(),
                expected: file.summary.bytes,
                found,
            }),
            Err(source) if source.kind() == std::io::ErrorKind::NotFound => Err(self.missing(&file.name)),
            Err(source) => Err(Error::io("look at", &file.path, source)),
        }
    }

    /// Runs of files that have been named now.
    pub(crate) fn take_over_runs(&self, files: &[FileRecord]) {
        for file in files {
            if let Some(id) = layout::file_id(&file.path) {
                self.lookup.add(&self.dir, id, file.summary.rows, &file.runs);
            }
        }
    }

    /// Removes the runs of data files that are gone.
    pub(crate) fn remove_runs<'a>(&self, files: impl IntoIterator<Item = &'a Uuid>) -> Result<()> {
        self.lookup.remove(files).iter().try_for_each(|path| {
            self.step(Step::RemoveRun)?;
            layout::remove_file(path)
        })
    }

    /// Runs that the metastore names. What is missing is made again, and noticed when it is looked for.
    fn load_runs(&self, runs: Vec<(String, RunRecord)>) {
        let rows: HashMap<String, u64> =
            self.state.lock().all_files().iter().map(|file| (file.name.clone(), file.summary.rows)).collect();
        for (file, run) in runs {
            let there = match &run.stored {
                StoredRun::File { name, bytes } => {
                    std::fs::metadata(self.dir.join(name)).is_ok_and(|found| found.len() == *bytes)
                }
                StoredRun::Inline(_) => true,
            };
            match (layout::file_id(&file), rows.get(&file)) {
                (Some(id), Some(rows)) if there => self.lookup.add(&self.dir, id, *rows, &[run]),
                _ => tracing::warn!(partition = %self.place, %file, "an index of a data file is missing"),
            }
        }
    }

    fn check_lengths(&self) -> Result<()> {
        let files = self.state.lock().all_files();
        files.iter().filter(|file| !file.in_tail).try_for_each(|file| self.check_length(file).map(drop))
    }

    /// Removes data files that the metastore does not name: what an unfinished write or a removal left behind.
    fn remove_orphans(&self) -> Result<()> {
        let known: std::collections::HashSet<String> =
            self.state.lock().all_files().iter().map(|file| file.name.clone()).collect();
        let mut removed = 0;
        for name in layout::existing_data_files(&self.dir)? {
            if !known.contains(&name) {
                self.step(Step::RemoveOrphan)?;
                layout::remove_file(&self.dir.join(&name))?;
                removed += 1;
            }
        }
        let known = self.lookup.names();
        for name in layout::existing_runs(&self.dir)?.iter().filter(|name| !known.contains(*name)) {
            self.step(Step::RemoveOrphan)?;
            layout::remove_file(&self.dir.join(name))?;
        }
        if removed > 0 {
            layout::sync_directory(&self.dir.join(layout::FILES))?;
            tracing::info!(
                table = %self.place.table,
                partition = %self.place.partition,
                files = removed,
                "removed files that an unfinished write left behind"
            );
        }
        layout::remove_partial(&self.dir.join(layout::FILES))?;
        layout::remove_file(&self.dir.join(layout::NEW_METASTORE))
    }
}

impl fmt::Debug for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Partition")
            .field("identity", &self.inner.identity)
            .field("dir", &self.inner.dir)
            .field("version", &self.version())
            .finish()
    }
}
