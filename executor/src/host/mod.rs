//! The partitions of this executor: opened at start, brought in line with the assignments of the schedulers, and
//! handed to readers and writers that come with the right epoch and version.
//!
//! * [`assignment`] – what the schedulers say, checked on receipt
//! * `adopt` – a copy takes its place
//! * `aggregates` – scans of maintained aggregates
//! * `cold` – old files go to the cold tier
//! * `disk_cache` – files that the object store has are filled and evicted
//! * `columns` – columns here and those of the table
//! * `follow` – a follower stages the primary's writes and takes over its files
//! * `group` – a member of a compute group caches what others own
//! * `holds` – versions that long statements pin, and writes that their scheduler abandoned
//! * `damage` – what is found damaged is replaced
//! * `slot` – one partition: on disk, assigned, committed
//! * [`tenure`] – what the schedulers said of a partition, and what follows: the rules, without disk and clock
//! * `open` – what is on disk at start
//! * `reconcile` – disk brought in line with a set of assignments
//! * `seen` – the newest cluster state that it has acted on; `rejoin`: what it does after a restore
//! * `report` – what the schedulers are told of the partitions
//! * `restore` – partitions whose rows are not on this disk
//! * `publish` – staged writes become versions, strictly one after the other
//! * `scan` – plans over pinned versions; `deferred_scan`: those that wait for the keys of a join
//! * `row_names` – names of rows in a scan
//! * `serve` – the checks before anything is read or written
//! * `table_params` – what the parameters of a table mean here
//! * `table_settings` – the options of each table, and the log of what they come to
//! * `upkeep` – they are put in force; compaction
//! * `reorders` – how partitions are scanned, and the orders that they take on for that
//! * `upload` – snapshots go to the object store; `journal`: and so do writes and checkpoints
//! * `verify` – what is stored is read again
//! * `scrub` – the same in the background, with repairs
//! * `change_scan` – the change between two versions
//! * `index_metrics` – look-ups and coverage of secondary indexes
//! * `usage` – bytes on disk by kind
//! * `sweep` – what is left behind goes: unassigned partitions, superseded versions
mod adopt;
mod aggregates;
pub mod assigned;
pub(crate) mod assignment;
mod change_scan;
mod cold;
mod columns;
mod damage;
mod deferred_scan;
pub mod disk_cache;
mod follow;
mod group;
mod holds;
mod index_metrics;
mod journal;
mod mailbox;
mod open;
mod publish;
mod reclaim;
mod reconcile;
mod rejoin;
mod reorders;
mod report;
mod restore;
mod row_changes;
mod row_names;
mod scan;
mod scrub;
mod seen;
mod serve;
mod shares;
mod slot;
mod sweep;
mod table_params;
mod table_settings;
pub mod tenure;
mod upkeep;
mod upload;
mod usage;
mod verify;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, atomic::AtomicUsize},
    time::{Duration, Instant},
};

use ancho_core::ids::{ExecutorId, PartitionId};
use ancho_exec::plan::host::VERSION_RETENTION;
use cayenne::{CompactionRunner, CompactionRunnerOptions, PartitionOptions, Retention};
use datafusion::execution::memory_pool::MemoryPool;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

pub use self::scrub::ScrubOptions;
pub(crate) use self::scrub::Scrubber;
use self::slot::Slot;
pub use self::{
    assignment::{Assignment, Assignments, Duty, Wanted},
    table_params::TableTuning,
    verify::verify_directory,
};
pub(crate) use self::{mailbox::Mailbox, reclaim::Ballast, seen::SeenFile};
use crate::{fetch::Copies, lease::Lease, options::RestoreLimits, snapshots::Snapshots};

/// A partition that can be served now.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoadedPartition {
    /// Which.
    pub partition: PartitionId,
    /// Epoch it is held under.
    pub epoch: u64,
    /// Version it is at; equal to the committed one.
    pub version: u64,
}

/// A partition that is assigned and cannot be served.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct HinderedPartition {
    /// Which.
    pub partition: PartitionId,
    /// Epoch of the assignment that could not be carried out.
    pub epoch: u64,
    /// Why, for people; at most 400 bytes.
    pub reason: String,
}

/// A partition as it stands here, for tests and system tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionInfo {
    /// Which.
    pub partition: PartitionId,
    /// Table, empty while nobody assigns the partition and it cannot be opened.
    pub table: String,
    /// Key, for people.
    pub key: String,
    /// Epoch it is assigned under; `None` while nobody assigns it.
    pub epoch: Option<u64>,
    /// Version on disk; `None` when it cannot be opened or is not there.
    pub version: Option<u64>,
    /// Committed version as known here.
    pub committed: u64,
    /// Rows at the version on disk.
    pub rows: u64,
    /// Bytes at the version on disk.
    pub bytes: u64,
    /// Durable writes that are not visible.
    pub staged: usize,
    /// Why it is assigned and not served, with Ancho's error code in front.
    pub hindrance: Option<String>,
}

/// How a host behaves; the defaults are right outside tests.
#[derive(Debug, Clone)]
pub struct HostOptions {
    /// How long a partition that nobody assigns any more stays on disk.
    pub unassigned_grace: Duration,
    /// How long a request waits for an assignment that is on its way.
    pub assignment_wait: Duration,
    /// How long a request waits for versions that are on their way.
    pub version_wait: Duration,
    /// Options of the storage engine.
    pub partitions: PartitionOptions,
    /// Bytes that the indexes of keys may take together, in tables that set none of their own.
    pub key_memory_bytes: usize,
    /// What compaction may use.
    pub compaction: CompactionRunnerOptions,
    /// Bytes that copies from other executors may fetch in a second, all together; no limit if `None`.
    pub copy_rate: Option<u64>,
    /// What downloads from the object store may take.
    pub restore: RestoreLimits,
}

impl Default for HostOptions {
    fn default() -> Self {
        Self {
            unassigned_grace: Duration::from_secs(60),
            assignment_wait: Duration::from_secs(10),
            version_wait: Duration::from_secs(2),
            partitions: PartitionOptions {
                retention: Retention { versions: 0, grace: VERSION_RETENTION },
                ..PartitionOptions::default()
            },
            key_memory_bytes: 256 << 20,
            compaction: CompactionRunnerOptions::default(),
            copy_rate: None,
            restore: RestoreLimits::default(),
        }
    }
}

/// Holds the partitions of this executor. Shared behind an [`Arc`].
#[derive(Debug)]
pub struct PartitionHost {
    executor_id: ExecutorId,
    /// Directory of the partitions' directories.
    dir: PathBuf,
    /// Where directories go before they are removed or kept aside; on the same file system.
    aside: PathBuf,
    options: HostOptions,
    settings: table_settings::KnownSettings,
    cold_tiers: cold::ColdTiers,
    disk_cache: disk_cache::CacheState,
    /// Set in a compute group.
    member: std::sync::OnceLock<Arc<group::Member>>,
    storage: crate::storage_class::StorageClass,
    lease: Arc<Lease>,
    cluster: Arc<crate::cluster::KnownCluster>,
    copies: Copies,
    snapshots: Arc<Snapshots>,
    /// `None` once it has ended.
    compaction: RwLock<Option<Arc<CompactionRunner>>>,
    slots: RwLock<BTreeMap<PartitionId, Arc<Slot>>>,
    /// Index of the last set of assignments that was applied; `None` before the first.
    applied: Mutex<Option<u64>>,
    seen: Arc<SeenFile>,
    reconciling: tokio::sync::Mutex<reconcile::Reconciled>,
    /// When a partition that can be replaced was last seen damaged.
    damaged_at: Mutex<Option<Instant>>,
    damage_reported: tokio::sync::Notify,
    /// A read has failed, perhaps at a corrupt cold object.
    read_failed: tokio::sync::Notify,
    /// Counts the sweeps' checks for damage.
    damage_turn: AtomicUsize,
    /// Followers that were written to or assigned since they last compared their files with the primary's.
    changed_followers: Mutex<BTreeSet<PartitionId>>,
    /// Held while a report is renewed: one that tries a slot's work lock must not take another one's try for work.
    reporting: Mutex<report::Reporting>,
    /// Grows when a partition begins or ceases to be served under an epoch; new versions do not count.
    served: watch::Sender<u64>,
    loaded: watch::Sender<Arc<Vec<LoadedPartition>>>,
    hindered: watch::Sender<Arc<Vec<HinderedPartition>>>,
    /// Grows with every change that a waiting request may be waiting for.
    changes: watch::Sender<u64>,
    aggregates: cayenne::AggregateCache,
    small_tables: ancho_exec::plan::stable_scan::cache::SmallTableCache,
    /// What this executor offers to each task.
    streams: usize,
}

impl PartitionHost {
    /// Who this is.
    #[must_use]
    pub fn id(&self) -> &ExecutorId {
        &self.executor_id
    }

    /// What the session has learned of the cluster.
    pub(crate) fn cluster(&self) -> &Arc<crate::cluster::KnownCluster> {
        &self.cluster
    }

    /// The right to serve.
    #[must_use]
    pub fn lease(&self) -> &Arc<Lease> {
        &self.lease
    }

    /// What can be served now; changes are sent when they happen.
    #[must_use]
    pub fn loaded(&self) -> watch::Receiver<Arc<Vec<LoadedPartition>>> {
        self.loaded.subscribe()
    }

    /// Changes when [`loaded`](Self::loaded) has other partitions or epochs.
    pub(crate) fn served(&self) -> watch::Receiver<u64> {
        self.served.subscribe()
    }

    /// What is assigned and cannot be served now, the first 200 by id; changes are sent when they happen.
    #[must_use]
    pub fn hindered(&self) -> watch::Receiver<Arc<Vec<HinderedPartition>>> {
        self.hindered.subscribe()
    }

    /// Partitions that are being copied from other executors.
    #[must_use]
    pub fn copies(&self) -> &Copies {
        &self.copies
    }

    /// Why this executor is not ready; nothing once it has a session and serves all that it is assigned.
    #[must_use]
    pub fn unreadiness(&self) -> Vec<String> {
        let untold = self.applied.lock().is_none().then(|| "no assignments have come yet".to_owned());
        let hindered = Arc::clone(&self.hindered.borrow());
        let lapsed = self.check_lease().err().map(|error| error.message);
        lapsed.into_iter().chain(untold).chain(hindered.iter().map(|h| h.reason.clone())).collect()
    }

    /// Every partition here, in the order of ids.
    #[must_use]
    pub fn partitions(&self) -> Vec<PartitionInfo> {
        self.all_slots().iter().map(|slot| info(slot)).collect()
    }

    pub(crate) fn partition_count(&self) -> usize {
        self.slots.read().len()
    }

    /// Where the memory of writes is accounted.
    pub(crate) fn memory_pool(&self) -> Option<Arc<dyn MemoryPool>> {
        self.options.partitions.memory_pool.clone()
    }

    /// Footers of data files that are kept, and the most bytes that they may take.
    pub(crate) fn footers(&self) -> (usize, usize) {
        let cache = &self.options.partitions.cache;
        (cache.len(), cache.limit_bytes())
    }

    fn slot(&self, id: PartitionId) -> Option<Arc<Slot>> {
        self.slots.read().get(&id).cloned()
    }

    /// What is known of a partition's journal.
    fn journal_of(&self, id: PartitionId) -> ancho_core::error::Result<Arc<crate::snapshots::Journal>> {
        Ok(self.slot(id).ok_or_else(|| self.unknown(id))?.journal())
    }

    /// The tables that it has partitions of, by their present names and those that the partitions were created under.
    pub(crate) fn table_names(&self) -> Vec<String> {
        let mut names = Vec::new();
        for slot in self.all_slots() {
            names.extend(slot.assignment().map(|assignment| assignment.table));
            names.extend(slot.partition().ok().map(|partition| partition.identity().table.clone()));
        }
        names
    }

    fn all_slots(&self) -> Vec<Arc<Slot>> {
        self.slots.read().values().cloned().collect()
    }

    /// Looks until `look` finds something or `wait` is over.
    async fn wait_for<T>(&self, wait: Duration, mut look: impl FnMut() -> Option<T>) -> Option<T> {
        let deadline = Instant::now() + wait;
        let mut changes = self.changes.subscribe();
        loop {
            changes.borrow_and_update();
            if let Some(found) = look() {
                return Some(found);
            }
            let left = deadline.saturating_duration_since(Instant::now());
            if !matches!(tokio::time::timeout(left, changes.changed()).await, Ok(Ok(()))) {
                return look();
            }
        }
    }
}

fn info(slot: &Slot) -> PartitionInfo {
    let assignment = slot.assignment();
    let partition = slot.partition().ok();
    let summary = partition.as_ref().map(cayenne::Partition::summary);
    let named = |assigned: Option<&String>, stored: fn(&cayenne::PartitionIdentity) -> &String| {
        assigned.or_else(|| partition.as_ref().map(|p| stored(p.identity()))).cloned().unwrap_or_default()
    };
    PartitionInfo {
        partition: slot.id,
        table: named(assignment.as_ref().map(|a| &a.table), |i| &i.table),
        key: named(assignment.as_ref().map(|a| &a.key), |i| &i.partition),
        epoch: assignment.map(|a| a.epoch),
        version: partition.as_ref().map(cayenne::Partition::version),
        committed: slot.committed(),
        rows: summary.as_ref().map_or(0, |s| s.rows),
        bytes: summary.as_ref().map_or(0, |s| s.bytes),
        staged: partition.as_ref().map_or(0, |p| p.staged().len()),
        hindrance: slot.hindrance().map(|h| h.to_string()),
    }
}
