//! The partitions that this executor is to copy: one task each, which fetches the newest version, again whenever there is a
//! newer one, until the partition is taken over or not wanted any more.
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::{Arc, OnceLock},
    time::Duration,
};

use ancho_core::{
    compute::{Compute, refresh},
    error::{Error, Result},
    ids::{PartitionId, WriteId},
};
use ancho_exec::plan::channels::Channels;
use backon::{BackoffBuilder, ExponentialBuilder};
use cayenne::{
    DiskCache, InstallLimit, InstallOptions, InstallProgress, Partition, PartitionOptions, StoreFolder,
    transfer::RemoteSource,
};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

use super::{
    Hot,
    peer::{MAX_RANGE, Peer, Throttle},
    shelf::{Shelf, WholeCopy, is_whole},
};
use crate::storage::from_storage;

/// First copies that are fetched at the same time; those that only catch up do not wait for them.
const AT_ONCE: usize = 4;
/// Copies that catch up at the same time. Each has files open, and hundreds of small partitions may be moving.
const CATCHING_UP: usize = 32;
/// Bytes of one range, ranges under way per copy, and bytes of all copies in memory.
const RANGE: u64 = 4 << 20;
const IN_FLIGHT: usize = 4;
const IN_MEMORY: u64 = 64 << 20;
/// The pause after a round that failed; it doubles up to the longest.
const FIRST_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_secs(10);
const PAUSES: ExponentialBuilder =
    ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(LONGEST_PAUSE).without_max_times();
/// Longest text of a fault, in bytes.
const MAX_FAULT: usize = 300;

const _: () = assert!(RANGE <= MAX_RANGE);

/// A partition to copy, as it is now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyWanted {
    /// Epoch of the assignment.
    pub epoch: u64,
    /// The executor that has it.
    pub url: String,
    /// The epoch under which that one has it.
    pub source_epoch: u64,
    /// The version to be had at least.
    pub version: u64,
    /// The write that made it, if it is known.
    pub write: Option<WriteId>,
    /// Its bound in bytes, if it lives in memory.
    pub in_memory: Option<u64>,
}

/// A [`CopyWanted`], and how it is made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CopyOrder {
    pub(crate) copy: CopyWanted,
    /// The journal in which large files may stay.
    pub(crate) journal: Option<StoreFolder>,
    /// It is ready before it has the files that its source reads.
    pub(crate) is_urgent: bool,
}

/// How far a copy is.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CopyReport {
    /// Which.
    pub partition: PartitionId,
    /// Epoch of the assignment.
    pub epoch: u64,
    /// The version that is here, whole.
    pub version: Option<u64>,
    /// How often the newest version was fetched.
    pub rounds: u32,
    /// Bytes of the version that is being fetched: here, and in all.
    pub bytes: (u64, u64),
    /// Bytes that were fetched by all rounds of this copy.
    pub fetched: u64,
    /// Why the last round failed; empty if it did not.
    pub fault: String,
}

/// All copies of an executor. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Copies {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    shelf: Shelf,
    /// Whole copies that have no directory.
    in_memory: Mutex<BTreeMap<PartitionId, Partition>>,
    /// Directory of the partitions that are held: one that was held before has files of use.
    partitions: PathBuf,
    options: PartitionOptions,
    channels: Channels,
    throttle: Arc<Throttle>,
    disk_cache: Arc<DiskCache>,
    compute: OnceLock<Compute>,
    bulk: Semaphore,
    catching_up: Semaphore,
    memory: InstallLimit,
    running: Mutex<BTreeMap<PartitionId, Running>>,
    /// Grows with everything worth a report.
    changes: watch::Sender<u64>,
}

#[derive(Debug)]
struct Running {
    wanted: watch::Sender<CopyOrder>,
    state: Arc<Mutex<Progress>>,
    task: AbortOnDropHandle<()>,
}

#[derive(Debug, Default)]
struct Progress {
    whole: Option<WholeCopy>,
    rounds: u32,
    round: Arc<InstallProgress>,
    fetched: u64,
    fault: String,
    /// The store has failed it, so all files come from the source.
    avoids_store: bool,
}

impl Copies {
    /// Copies in `dir`, of partitions whose place is in `partitions`.
    #[must_use]
    pub(crate) fn new(
        dir: PathBuf,
        partitions: PathBuf,
        options: PartitionOptions,
        throttle: Arc<Throttle>,
        disk_cache: Arc<DiskCache>,
    ) -> Self {
        let inner = Inner {
            shelf: Shelf::new(dir),
            in_memory: Mutex::default(),
            partitions,
            options,
            channels: Channels::default(),
            throttle,
            disk_cache,
            compute: OnceLock::new(),
            bulk: Semaphore::new(AT_ONCE),
            catching_up: Semaphore::new(CATCHING_UP),
            memory: InstallLimit::bytes(IN_MEMORY),
            running: Mutex::default(),
            changes: watch::Sender::new(0),
        };
        Self { inner: Arc::new(inner) }
    }

    /// Has copies warmed on the pools of this runtime.
    pub(crate) fn warm_on(&self, compute: Compute) {
        self.inner.compute.get_or_init(|| compute);
    }

    /// Copies these partitions from now on, and no others. What there is of others goes, but for those in `keep`.
    pub(crate) async fn follow(&self, wanted: BTreeMap<PartitionId, CopyOrder>, keep: BTreeSet<PartitionId>) {
        let dropped: Vec<Running> = {
            let mut running = self.inner.running.lock();
            let gone: Vec<PartitionId> = running.keys().filter(|id| !wanted.contains_key(*id)).copied().collect();
            let dropped = gone.iter().filter_map(|id| running.remove(id)).collect();
            for (id, wanted) in &wanted {
                match running.get(id) {
                    Some(known) => {
                        known.wanted.send_if_modified(|former| {
                            let news = *former != *wanted;
                            former.clone_from(wanted);
                            news
                        });
                    }
                    None => {
                        running.insert(*id, self.start(*id, wanted.clone()));
                    }
                }
            }
            dropped
        };
        let news = !dropped.is_empty();
        drop(dropped);
        self.inner.in_memory.lock().retain(|id, _| wanted.contains_key(id) || keep.contains(id));
        let inner = Arc::clone(&self.inner);
        let cleared = tokio::task::spawn_blocking(move || {
            for id in inner.shelf.partitions()? {
                if !wanted.contains_key(&id) && !keep.contains(&id) {
                    inner.shelf.clear(id)?;
                }
            }
            std::io::Result::Ok(())
        });
        match cleared.await {
            Ok(Ok(())) => {}
            // A round that was broken off may still have been writing; the next assignments try again.
            Ok(Err(error)) => warn!(%error, "cannot remove copies that are not wanted any more"),
            Err(error) => warn!(%error, "cannot remove copies that are not wanted any more"),
        }
        if news {
            self.inner.announce();
        }
    }

    /// The newest whole copy of a partition, which nobody goes on with from now on.
    pub(crate) async fn take(&self, id: PartitionId, at_least: u64) -> Option<WholeCopy> {
        if !self.inner.shelf.has(id) {
            return None;
        }
        let ready = || self.inner.shelf.newest(id).0.filter(|copy| copy.version >= at_least);
        ready()?;
        let former = self.inner.running.lock().remove(&id);
        if let Some(former) = former {
            // It must not put a newer copy there, and remove this one, at the same time.
            former.task.abort();
            let _ = former.task.await;
            self.inner.announce();
        }
        ready()
    }

    /// As [`take`](Self::take), of a partition that lives in memory.
    pub(crate) fn take_from_memory(&self, id: PartitionId, at_least: u64) -> Option<Partition> {
        let copy = self.inner.in_memory.lock().get(&id).filter(|copy| copy.version() >= at_least).cloned()?;
        self.inner.running.lock().remove(&id);
        self.taken(id);
        self.inner.announce();
        Some(copy)
    }

    /// The partitions of which it has a copy, whole or not. Blocks.
    pub(crate) fn on_disk(&self) -> std::io::Result<Vec<PartitionId>> {
        self.inner.shelf.partitions()
    }

    /// Whether the last round of a copy has failed.
    pub(crate) fn fails(&self, id: PartitionId) -> bool {
        self.inner.running.lock().get(&id).is_some_and(|running| !running.state.lock().fault.is_empty())
    }

    /// Removes what is left of a partition that has been taken over.
    pub(crate) fn taken(&self, id: PartitionId) {
        self.inner.in_memory.lock().remove(&id);
        if self.inner.shelf.has(id)
            && let Err(error) = self.inner.shelf.clear(id)
        {
            warn!(partition = %id, %error, "cannot remove the rest of a copy");
        }
    }

    /// The bound on bytes a second, which restores share.
    pub(crate) fn throttle(&self) -> Arc<Throttle> {
        Arc::clone(&self.inner.throttle)
    }

    /// Connections to other executors.
    pub(crate) fn channels(&self) -> &Channels {
        &self.inner.channels
    }

    /// How files are fetched from them.
    pub(crate) fn install_options(&self) -> InstallOptions {
        self.inner.install_options()
    }

    /// How far each is.
    #[must_use]
    pub fn reports(&self) -> Vec<CopyReport> {
        let running = self.inner.running.lock();
        running
            .iter()
            .map(|(id, running)| {
                let state = running.state.lock();
                CopyReport {
                    partition: *id,
                    epoch: running.wanted.borrow().copy.epoch,
                    version: state.whole.as_ref().map(|copy| copy.version),
                    rounds: state.rounds,
                    bytes: (state.round.done_bytes(), state.round.total_bytes()),
                    fetched: state.fetched,
                    fault: state.fault.clone(),
                }
            })
            .collect()
    }

    /// Changes with everything in the reports that is worth telling at once.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.inner.changes.subscribe()
    }

    /// Bytes fetched from other executors since the start.
    #[must_use]
    pub fn fetched_bytes(&self) -> u64 {
        self.inner.throttle.bytes()
    }

    /// Ends all work; what is there stays.
    pub(crate) fn close(&self) {
        self.inner.running.lock().clear();
    }

    fn start(&self, id: PartitionId, wanted: CopyOrder) -> Running {
        let (wanted, receiver) = watch::channel(wanted);
        let state = Arc::new(Mutex::new(Progress::default()));
        // The task must not keep the copies, and with them itself, alive.
        let task = tokio::spawn(run(Arc::downgrade(&self.inner), id, receiver, Arc::clone(&state)));
        Running { wanted, state, task: AbortOnDropHandle::new(task) }
    }
}

async fn run(
    inner: std::sync::Weak<Inner>,
    id: PartitionId,
    mut wanted: watch::Receiver<CopyOrder>,
    state: Arc<Mutex<Progress>>,
) {
    let mut pauses = PAUSES.build();
    loop {
        let now = wanted.borrow_and_update().copy.clone();
        let has = state.lock().whole.as_ref().map(|copy| copy.version);
        if has.is_some_and(|version| version >= now.version) {
            if wanted.changed().await.is_err() {
                return;
            }
            continue;
        }
        let Some(inner) = inner.upgrade() else { return };
        let outcome = inner.round(id, &wanted, &state).await;
        let failed = outcome.is_err();
        {
            let mut state = state.lock();
            match outcome {
                Ok(whole) => {
                    pauses = PAUSES.build();
                    state.fault.clear();
                    state.whole = Some(whole);
                }
                Err(error) => {
                    warn!(partition = %id, from = %now.url, %error, "a partition could not be copied yet");
                    let mut fault = error.to_string();
                    fault.truncate(fault.floor_char_boundary(MAX_FAULT));
                    state.fault = fault;
                }
            }
        }
        inner.announce();
        drop(inner);
        if failed {
            tokio::select! {
                () = tokio::time::sleep(pauses.next().unwrap_or(LONGEST_PAUSE)) => {}
                changed = wanted.changed() => if changed.is_err() { return },
            }
        }
    }
}

impl Inner {
    fn install_options(&self) -> InstallOptions {
        InstallOptions {
            range_bytes: RANGE,
            in_flight: IN_FLIGHT,
            limit: Some(self.memory.clone()),
            ..InstallOptions::default()
        }
    }
    fn announce(&self) {
        self.changes.send_modify(|n| *n += 1);
    }

    /// Warms a copy at a lower priority than queries have, unless it is or becomes urgent.
    async fn warm(
        &self,
        copy: &Partition,
        mut order: watch::Receiver<CopyOrder>,
        progress: &Arc<InstallProgress>,
    ) -> Result<()> {
        if copy.remote_bytes() == 0 {
            return Ok(());
        }
        let (url, id) = (order.borrow().copy.url.clone(), PartitionId(copy.identity().partition_id));
        let warm = async {
            let hot = Peer::hot_files(&self.channels, &url, id).await.unwrap_or_else(|_| Hot::unknown(copy));
            let warming = refresh::run(Box::pin(hot.warm(copy.clone(), Arc::clone(progress))));
            match self.compute.get() {
                Some(compute) => compute.run(warming).await,
                None => warming.await,
            }
        };
        let urgent = async { drop(order.wait_for(|order| order.is_urgent).await) };
        let warmed = tokio::select! {
            biased;
            () = urgent => Ok(()),
            warmed = warm => warmed,
        };
        // A fill that was cancelled may still have it open.
        let copy = copy.clone();
        let _ = tokio::task::spawn_blocking(move || copy.close()).await;
        warmed
    }

    /// Fetches the source's newest version, of which files that are here are not fetched again.
    async fn round(
        &self,
        id: PartitionId,
        order: &watch::Receiver<CopyOrder>,
        state: &Mutex<Progress>,
    ) -> Result<WholeCopy> {
        let CopyOrder { copy: wanted, journal, .. } = &order.borrow().clone();
        let (whole, older) = self.shelf.newest(id);
        if let Some(whole) = whole.clone().filter(|copy| copy.version >= wanted.version) {
            // Of an earlier start of the process.
            return Ok(whole);
        }
        let turns = if whole.is_some() { &self.catching_up } else { &self.bulk };
        let _turn = turns.acquire().await.map_err(|e| Error::internal(e.to_string()))?;
        let (manifest, mut peer) = Peer::export(&self.channels, &self.throttle, id, wanted).await?;
        let version = manifest.version;
        let dir = self.shelf.of_version(id, version);
        if !is_whole(&dir) {
            let held = self.partitions.join(id.to_string());
            let progress = Arc::new(InstallProgress::default());
            state.lock().round = Arc::clone(&progress);
            let journal = journal.clone().filter(|_| !state.lock().avoids_store);
            peer.remote = journal.map(|folder| RemoteSource { cache: Arc::clone(&self.disk_cache), folder });
            let peer = Arc::new(peer);
            let install = InstallOptions {
                older_copy: older.filter(|older| *older != dir).or_else(|| is_whole(&held).then_some(held)),
                progress,
                ..self.install_options()
            };
            let source = Arc::clone(&peer) as Arc<dyn cayenne::FileSource>;
            let options = PartitionOptions { in_memory: wanted.in_memory, ..self.options.clone() };
            let installed = Partition::install(&dir, &manifest, source, options, &install).await;
            state.lock().fetched += peer.fetched();
            let copy = installed.map_err(|e| from_storage(&format!("copying partition id {id}"), e))?;
            if wanted.in_memory.is_some() {
                self.in_memory.lock().insert(id, copy);
            } else if let Err(error) = self.warm(&copy, order.clone(), &install.progress).await {
                state.lock().avoids_store = true;
                let discarded = tokio::task::spawn_blocking(move || std::fs::remove_dir_all(dir));
                discarded
                    .await
                    .unwrap_or_else(|e| Err(e.into()))
                    .map_err(|e| Error::internal(format!("removing a copy: {e}")))?;
                return Err(error);
            }
        }
        state.lock().rounds += 1;
        info!(partition = %id, version, from = %wanted.url, "copied a partition");
        self.shelf
            .keep_only(id, version)
            .map_err(|e| Error::internal(format!("removing former copies of partition id {id}: {e}")))?;
        Ok(WholeCopy { dir, version })
    }
}
