//! Measures the disk cache, and evicts, fills and tends its files. Each of the three has a task of its own, so a store that hangs
//! in one does not hold up the others.
use std::{
    collections::{BTreeMap, HashMap, HashSet},
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use ancho_core::{error::Result, ids::PartitionId};
use cayenne::{CachedFile, Eviction, Partition, StoreFolder};
use futures::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tracing::warn;
use uuid::Uuid;

use super::{
    journal_folder,
    plan::{self, Candidate},
    report, stored_folder,
};
use crate::{
    disk::measure_disk,
    host::{Duty, PartitionHost, slot::Slot},
    metric,
    snapshots::{upload_files, upload_missing_metadata},
    storage::from_storage,
};

const TICK: Duration = Duration::from_secs(1);
/// While all files are local and fit, they are measured only this often.
const IDLE_TICK: Duration = Duration::from_secs(10);
/// A file that could not be evicted or filled is passed over for this long.
const RETRY_AFTER: Duration = Duration::from_secs(5);
/// Files that are evicted or filled at a time, and for how long one plan is followed.
const AT_ONCE: usize = 3;
const PLAN_LIFETIME: Duration = Duration::from_secs(5);

/// A partition with large files, as it was measured.
struct Held {
    /// `None` in a compute group, whose members only fill and evict.
    slot: Option<Arc<Slot>>,
    partition: Partition,
    epoch: u64,
    /// Its journal, if files may be evicted to it.
    journal: Option<StoreFolder>,
    /// Its journal, or else its table's snapshots.
    stored: Option<StoreFolder>,
}

impl Held {
    fn id(&self) -> PartitionId {
        PartitionId(self.partition.identity().partition_id)
    }

    fn place(&self) -> String {
        self.slot.as_ref().map_or_else(|| format!("cached partition id {}", self.id()), |slot| slot.place())
    }
}

/// Files with their partitions.
type Jobs = Vec<(Arc<Held>, Uuid)>;

/// What the tasks share.
struct Work {
    host: Arc<PartitionHost>,
    failed_at: Mutex<HashMap<Uuid, Instant>>,
    /// The partitions and epochs whose journals were checked for files without metadata.
    described: Mutex<HashSet<(PartitionId, u64)>>,
}

impl PartitionHost {
    /// Works for as long as it is polled. `dir` is on the disk of the partitions, of which writes leave `reserve` bytes free.
    pub(crate) async fn run_disk_cache(self: Arc<Self>, dir: PathBuf, reserve: u64) {
        let work = Arc::new(Work { host: Arc::clone(&self), failed_at: Mutex::default(), described: Mutex::default() });
        let (mut evicting, mut filling, mut tending) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        let mut asking = JoinSet::new();
        let (mut reported, mut tended_at) = (BTreeMap::new(), Instant::now());
        loop {
            let Ok(disk) = measure_disk(dir.clone(), reserve).await else {
                tokio::time::sleep(TICK).await;
                continue;
            };
            let (held, owners, files) = work.measure();
            let (used, configured) = (plan::used_bytes(&files), *self.disk_cache.limit.lock());
            let limit = plan::limit(configured, used, disk.free_bytes, reserve);
            self.snapshots.disk_cache.set_usage(used, limit);
            let plan = plan::plan(&files, limit);
            let jobs =
                |chosen: &[usize]| chosen.iter().map(|at| (Arc::clone(&owners[*at]), files[*at].file.id)).collect();
            if evicting.is_empty() && !plan.evict.is_empty() {
                evicting.spawn(Arc::clone(&work).each(jobs(&plan.evict), Job::Evict));
            }
            if evicting.is_empty() && filling.is_empty() && !plan.fill.is_empty() {
                filling.spawn(Arc::clone(&work).each(jobs(&plan.fill), Job::Fill));
            }
            if tending.is_empty() && tended_at.elapsed() >= IDLE_TICK / 2 {
                tended_at = Instant::now();
                tending.spawn(Arc::clone(&work).tend_all(held, filling.is_empty()));
            }
            asking.try_join_next();
            if asking.is_empty() && !self.disk_cache.borrowed.lock().is_empty() {
                asking.spawn(Arc::clone(&self).renew_borrowed());
            }
            let tables = self.store_only_bytes();
            report::record(&tables, &reported);
            let is_idle = tables.is_empty() && configured.is_none() && used < limit / 2;
            reported = tables;
            // Or a partition that is removed would stay open meanwhile.
            drop(owners);
            tokio::select! {
                () = tokio::time::sleep(if is_idle { IDLE_TICK } else { TICK }) => {}
                () = self.disk_cache.changed.notified() => {}
                Some(_) = evicting.join_next() => {}
                Some(_) = filling.join_next() => {}
            }
            tending.try_join_next();
        }
    }
}

#[derive(Debug, Clone, Copy)]
enum Job {
    Evict,
    Fill,
}

impl Work {
    /// The partitions held here that have large files and a store, and these files and a group's with their partitions.
    fn measure(&self) -> (Vec<Arc<Held>>, Vec<Arc<Held>>, Vec<Candidate>) {
        let mut failed_at = self.failed_at.lock();
        failed_at.retain(|_, at| at.elapsed() < RETRY_AFTER);
        let (mut all, mut owners, mut candidates) = (Vec::new(), Vec::new(), Vec::new());
        let mut add = |held: &Arc<Held>, files: Vec<CachedFile>, is_served: bool| {
            let is_borrowed = self.host.disk_cache.borrowed.lock().contains_key(&held.id());
            for file in files.into_iter().filter(|file| file.is_remote || held.journal.is_some()) {
                let is_due = !failed_at.contains_key(&file.id);
                let may_evict = is_due && is_served && held.journal.is_some();
                candidates.push(Candidate { file, may_evict, may_fill: is_due && !is_borrowed });
                owners.push(Arc::clone(held));
            }
        };
        for (partition, journal) in self.host.cached_partitions() {
            let files = partition.cached_files();
            add(&Arc::new(Held { slot: None, partition, epoch: 0, journal, stored: None }), files, true);
        }
        for slot in self.host.all_slots() {
            let Ok(partition) = slot.partition() else { continue };
            let files = partition.cached_files();
            let assignment = (!files.is_empty()).then(|| slot.assignment()).flatten();
            let Some(assignment) = assignment.filter(|assignment| assignment.duty == Duty::Hold) else { continue };
            let journal = journal_folder(&assignment).filter(|_| self.host.may_evict(&assignment));
            let is_served = slot.hindrance().is_none();
            let held = Arc::new(Held {
                slot: Some(slot),
                partition,
                epoch: assignment.epoch,
                journal,
                stored: stored_folder(&assignment),
            });
            add(&held, files, is_served);
            all.push(held);
        }
        (all, owners, candidates)
    }

    async fn each(self: Arc<Self>, jobs: Jobs, job: Job) {
        let (work, begun) = (&self, Instant::now());
        let jobs = stream::iter(jobs.into_iter().take_while(|_| begun.elapsed() < PLAN_LIFETIME));
        let run = |(held, file): (Arc<Held>, Uuid)| async move {
            let done = match job {
                _ if !work.is_held(&held) => Ok(false),
                Job::Evict => work.evict(&held, file).await,
                Job::Fill => work.fill(&held, file).await,
            };
            if !work.succeeded(&held, done) {
                work.failed_at.lock().insert(file, Instant::now());
            }
        };
        let all: futures::future::BoxFuture<'_, ()> = Box::pin(jobs.for_each_concurrent(AT_ONCE, run));
        all.await;
    }

    /// Only then does the clean-up wait for this executor's answer before it deletes an object.
    fn is_held(&self, held: &Held) -> bool {
        self.host.lease.is_held() && held.slot.as_ref().is_none_or(|slot| slot.epoch() == Some(held.epoch))
    }

    fn succeeded(&self, held: &Held, outcome: Result<bool>) -> bool {
        outcome.unwrap_or_else(|error| {
            if self.is_held(held) {
                warn!(place = %held.place(), %error, "work on the disk cache failed and is tried again");
                metrics::counter!(metric::DISK_CACHE_FAILURES).increment(1);
            }
            false
        })
    }

    async fn evict(&self, held: &Held, file: Uuid) -> Result<bool> {
        let Some(journal) = &held.journal else { return Ok(false) };
        let failed = |error| from_storage("evicting a file", error);
        match held.partition.evict(file, journal).await.map_err(failed)? {
            Eviction::Done => return Ok(true),
            // Compaction has just written it.
            Eviction::NotStored => return Ok(false),
            Eviction::Corrupt if held.slot.is_none() => return Ok(false),
            Eviction::Corrupt => {
                warn!(place = %held.place(), %file, "a corrupt object of a journal is uploaded again")
            }
        }
        let pin = held.partition.pin(None).map_err(failed)?;
        let manifest = pin.export().await.map_err(failed)?;
        let files: Vec<_> = manifest.files.iter().filter(|found| found.id == file).collect();
        let store = self.host.snapshots.store(&journal.location)?;
        upload_files((&store, &journal.folder), (&pin, &held.partition), &files).await.map(|()| false)
    }

    async fn fill(&self, held: &Held, file: Uuid) -> Result<bool> {
        let filled = held.partition.fill(file).await;
        match (&filled, &held.slot) {
            // Compaction and aggregates have passed over it.
            (Ok(()), Some(slot)) if slot.hindrance().is_none() => self.host.note_written(&held.partition),
            (Ok(()), Some(slot)) => self.host.try_again(slot).await,
            (Err(error), _) if error.is_damage() => self.host.report_damage(),
            _ => {}
        }
        filled.map(|()| true).map_err(|error| from_storage("filling a file", error))
    }

    /// `is_filled` says that the files which are still remote will stay so.
    async fn tend_all(self: Arc<Self>, all: Vec<Arc<Held>>, is_filled: bool) {
        let current: HashSet<(PartitionId, u64)> = all.iter().map(|held| (held.id(), held.epoch)).collect();
        self.described.lock().retain(|key| current.contains(key));
        for held in all {
            if self.is_held(&held) {
                let tended = self.tend(&held, is_filled).await;
                self.succeeded(&held, tended.map(|()| true));
            }
        }
    }

    async fn tend(&self, held: &Held, is_filled: bool) -> Result<()> {
        let (partition, key) = (&held.partition, (held.id(), held.epoch));
        let failed = |error| from_storage("tending remote files", error);
        if let Some(stored) = &held.stored {
            partition.redirect_remote_files(stored).await.map_err(failed)?;
        }
        // Building filters reads the key columns, which pays for a borrowed partition only if it is written.
        let borrowed_at = self.host.disk_cache.borrowed.lock().get(&held.id()).copied();
        if is_filled && borrowed_at.is_none_or(|version| partition.version() > version) {
            partition.filter_remote_keys().await.map_err(failed)?;
        }
        if let Some(journal) = held.journal.as_ref().filter(|_| !partition.tuning().follows)
            && !self.described.lock().contains(&key)
        {
            upload_missing_metadata(&self.host.snapshots.store(&journal.location)?, &journal.folder, partition).await?;
            self.described.lock().insert(key);
        }
        Ok(())
    }
}
