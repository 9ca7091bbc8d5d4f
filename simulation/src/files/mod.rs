//! The data files of tables with journals: on the executors' disks, and in the store.
//!
//! Each write brings one file, which has the write's ID. This model follows what the processes do and never changes it, and it
//! has its own random numbers. So a seed means the same to the processes with and without it.
//!
//! * `replica` – the files of one partition on one disk
//! * `work` – what executors do in the background: compact, upload, align, scan, evict and fill
//! * `usage` – what they answer a sweep
//! * `sweep` – the leader's sweeps, without a grace period
//! * `check` – the invariant
mod check;
mod replica;
mod sweep;
mod usage;
mod work;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_control::state::{Checkpoint, ClusterState, Journal, JournalEntry};
use ancho_core::{
    durability::Durability,
    ids::{PartitionId, WriteId},
    snapshot::{SnapshotStore, names, store::Listed},
};
use futures::FutureExt;
use object_store::{memory::InMemory, path::Path};
use rand::{RngExt, SeedableRng, rngs::StdRng};
use uuid::Uuid;

use self::{
    replica::{Manifest, Replica},
    sweep::RunningSweep,
};
use crate::{
    clock::Time,
    disk::ExecutorDisk,
    executor::{Executor, Role},
    fence::Fence,
    message::Node,
    oracle::Oracle,
    store::FileEvent,
};

const TICK: Duration = Duration::from_millis(50);
/// By then the last write is long over, and ticks are ten times rarer.
const QUIET_FROM: Time = Duration::from_secs(90);

/// A data file, and so its object in the partition's journal.
type File = (PartitionId, Uuid);

/// An executor's disk and process.
#[derive(Clone, Copy)]
pub(crate) struct Host<'a> {
    pub(crate) disk: &'a ExecutorDisk,
    pub(crate) process: Option<&'a Executor>,
    pub(crate) has_lease: bool,
    pub(crate) is_paused: bool,
}

impl Host<'_> {
    fn role(&self, id: PartitionId) -> Role {
        self.process.map_or(Role::Unassigned, |process| process.role(id))
    }
}

/// One start of the scheduler that leads.
#[derive(Clone, Copy, PartialEq)]
pub(crate) struct Leader {
    pub(crate) index: usize,
    pub(crate) start: u64,
}

/// The rest of the world at one moment.
pub(crate) struct Env<'a> {
    pub(crate) now: Time,
    /// The newest that any scheduler has applied.
    pub(crate) state: Arc<ClusterState>,
    pub(crate) hosts: Vec<Host<'a>>,
    pub(crate) cut: &'a BTreeSet<(Node, Node)>,
    /// The share of requests that fail.
    pub(crate) store_failures: f64,
    pub(crate) oracle: &'a mut Oracle,
}

impl Env<'_> {
    fn now_ms(&self) -> u64 {
        u64::try_from(self.now.as_millis()).unwrap_or(u64::MAX)
    }

    fn keeps(&self, hold: Fence) -> bool {
        !self.oracle.removed.contains(&hold)
    }

    fn can_call(&self, from: Node, executor: usize) -> bool {
        let (to, host) = (Node::Executor(executor), self.hosts[executor]);
        host.has_lease && !host.is_paused && !self.cut.contains(&(from, to)) && !self.cut.contains(&(to, from))
    }

    fn trace(&mut self, line: impl FnOnce() -> String) {
        if let Some(lines) = &mut self.oracle.untraced {
            lines.push(line());
        }
    }
}

/// The files of one executor.
#[derive(Default)]
struct Cache {
    replicas: BTreeMap<PartitionId, Replica>,
    copies: BTreeMap<PartitionId, Replica>,
    /// Queries that read a journal and no replica, as time travel does. Each with its end.
    journal_readers: Vec<(Time, Vec<File>)>,
    /// `--disk-cache`.
    limit: u64,
}

impl Cache {
    fn is_idle(&self) -> bool {
        self.journal_readers.is_empty() && self.replicas.values().all(|replica| replica.scans.is_empty())
    }
}

/// See the module.
pub(crate) struct Files {
    pub(crate) next_tick: Time,
    /// How many entries were applied at the last check of everything.
    pub(crate) checked_entries: u64,
    rng: StdRng,
    /// By executor.
    caches: Vec<Cache>,
    /// What sweeps delete from.
    store: SnapshotStore,
    /// Its listing, with simulated times.
    objects: BTreeMap<File, Listed>,
    /// By key.
    checkpoints: BTreeMap<String, Manifest>,
    /// The keys of checkpoints that wait for a commit, each with its executor and its write.
    uncommitted: Vec<(usize, PartitionId, WriteId, String)>,
    /// By call.
    exports: BTreeMap<u64, Manifest>,
    /// A deposed leader's sweep may overlap with its successor's.
    sweeps: Vec<RunningSweep>,
    /// Files that no write has brought.
    rewritten: u128,
}

impl Files {
    pub(crate) fn new(seed: u64, executors: usize) -> Self {
        Self {
            next_tick: TICK,
            checked_entries: 0,
            rng: StdRng::seed_from_u64(!seed),
            caches: (0..executors).map(|_| Cache::default()).collect(),
            store: SnapshotStore::bucket(Arc::new(InMemory::new()), Path::default(), "simulated".into()),
            objects: BTreeMap::new(),
            checkpoints: BTreeMap::new(),
            uncommitted: Vec::new(),
            exports: BTreeMap::new(),
            sweeps: Vec::new(),
            rewritten: 0,
        }
    }

    /// `schedulers` has the start of each, and whether it is paused.
    pub(crate) fn tick(&mut self, leader: Option<Leader>, schedulers: &[(u64, bool)], env: &mut Env<'_>) {
        self.next_tick += if env.now < QUIET_FROM { TICK } else { 10 * TICK };
        for executor in 0..self.caches.len() {
            if self.rng.random_ratio(1, 4) && !env.hosts[executor].is_paused {
                self.refresh(executor, env);
                self.work(executor, env);
                self.check(executor, env);
            }
        }
        self.sweep(leader, schedulers, env);
    }

    /// Follows a step of an executor.
    pub(crate) fn follow(&mut self, executor: usize, events: Vec<FileEvent>, env: &mut Env<'_>) {
        for event in events {
            self.apply(executor, event, env);
        }
        self.refresh(executor, env);
        self.check(executor, env);
    }

    fn apply(&mut self, executor: usize, event: FileEvent, env: &mut Env<'_>) {
        match event {
            FileEvent::Started => {
                for replica in self.caches[executor].replicas.values_mut() {
                    replica.evicting.clear();
                    if self.rng.random_ratio(1, 3) {
                        replica.opens_at = env.now + Duration::from_millis(self.rng.random_range(0..8_000));
                    }
                }
            }
            FileEvent::Created(id) if has_journal(&env.state, id) => {
                self.caches[executor].replicas.insert(id, Replica::default());
            }
            FileEvent::Journaled { partition, write, checkpoint } => {
                self.refresh(executor, env);
                self.upload((partition, write.0), env);
                let Some(replica) = self.caches[executor].replicas.get(&partition) else { return };
                self.checkpoints.insert(checkpoint.clone(), replica.current.clone());
                self.uncommitted.push((executor, partition, write, checkpoint));
                self.upload_current(executor, partition, env);
            }
            FileEvent::Exported { partition, call } => {
                self.refresh(executor, env);
                if let Some(replica) = self.caches[executor].replicas.get(&partition) {
                    self.exports.insert(call, replica.current.clone());
                }
            }
            FileEvent::Copied { partition, call } => {
                let Some(manifest) = self.exports.remove(&call) else { return };
                let copy = self.install(partition, manifest, env);
                self.caches[executor].copies.insert(partition, copy);
            }
            FileEvent::Adopted(id) => {
                let cache = &mut self.caches[executor];
                cache.replicas.remove(&id);
                let Some(copy) = cache.copies.remove(&id) else { return };
                if copy.has_remote_files() {
                    env.oracle.reach("copy with remote files");
                }
                env.trace(|| format!("Executor({executor}) adopts partition {id}: {copy:?}"));
                cache.replicas.insert(id, copy);
            }
            FileEvent::Restored { partition, manifest } if has_journal(&env.state, partition) => {
                let Some(disk) = env.hosts[executor].disk.partitions.get(&partition) else { return };
                // The files of a snapshot are downloaded.
                let mut manifest = self.checkpoints.get(&manifest).cloned().unwrap_or_else(|| Manifest {
                    version: disk.versions.len(),
                    files: [self.new_file()].into(),
                    ..Manifest::default()
                });
                manifest.catch_up(disk);
                let replica = self.install(partition, manifest, env);
                if replica.has_remote_files() {
                    env.oracle.reach("restore with remote files");
                }
                env.trace(|| format!("Executor({executor}) restores partition {partition}: {replica:?}"));
                self.caches[executor].replicas.insert(partition, replica);
            }
            FileEvent::Read(id) => {
                self.refresh(executor, env);
                self.scan(executor, id, env);
            }
            FileEvent::Created(_) | FileEvent::Restored { .. } => {}
        }
    }

    /// Takes in what has happened to an executor's disk, and ends its queries when they are over or it has no lease.
    fn refresh(&mut self, executor: usize, env: &Env<'_>) {
        let (cache, host) = (&mut self.caches[executor], env.hosts[executor]);
        let runs = |end: Time| host.has_lease && env.now < end;
        cache.journal_readers.retain(|(end, _)| runs(*end));
        cache.copies.retain(|id, _| host.disk.copies.contains_key(id));
        cache.replicas.retain(|id, replica| {
            let Some(disk) = host.disk.partitions.get(id) else { return false };
            replica.current.catch_up(disk);
            replica.scans.retain(|(end, _)| runs(*end));
            true
        });
    }

    /// A copy or a restore leaves those files in the store that it finds there.
    fn install(&mut self, id: PartitionId, current: Manifest, env: &Env<'_>) -> Replica {
        let opens_early = self.store_answers(env);
        let stored = current.files.iter().filter(|file| opens_early && self.objects.contains_key(&(id, **file)));
        let remote = stored.copied().collect();
        Replica { current, remote, ..Replica::default() }
    }

    fn upload_current(&mut self, executor: usize, id: PartitionId, env: &Env<'_>) {
        let Some(replica) = self.caches[executor].replicas.get(&id) else { return };
        let local: Vec<Uuid> = replica.current.files.difference(&replica.remote).copied().collect();
        for file in local {
            self.upload((id, file), env);
        }
    }

    fn upload(&mut self, file: File, env: &Env<'_>) {
        self.objects.entry(file).or_insert_with(|| {
            let key = key_of(file);
            self.store.write(&key, "x".into()).now_or_never().and_then(Result::ok).expect("the store is in memory");
            Listed { key, bytes: 1, modified_ms: env.now_ms() }
        });
    }

    fn new_file(&mut self) -> Uuid {
        // The IDs of writes are above 2⁶⁴.
        self.rewritten += 1;
        Uuid::from_u128(self.rewritten)
    }

    fn store_answers(&mut self, env: &Env<'_>) -> bool {
        !self.rng.random_bool(env.store_failures)
    }

    /// The files of a checkpoint, and of the writes after it.
    fn named(&self, id: PartitionId, checkpoint: &Checkpoint, entries: &[JournalEntry]) -> Vec<File> {
        let base = self.checkpoints.get(&checkpoint.manifest.key).into_iter().flat_map(|found| &found.files);
        let written = entries.iter().filter_map(|entry| match entry {
            JournalEntry::Write(write, _) => Some(&write.0),
            JournalEntry::Alter(..) => None,
        });
        base.chain(written).map(|file| (id, *file)).collect()
    }

    /// The files that a restore of any partition may need.
    fn named_in(&self, state: &ClusterState) -> Vec<File> {
        let mut files = Vec::new();
        for (id, journal) in journals(state) {
            files.extend(self.named(id, &journal.checkpoint, &journal.entries));
            files.extend(journal.former.iter().flat_map(|former| self.named(id, &former.0, &former.1)));
        }
        files
    }
}

/// Those of live and of dropped tables.
fn journals(state: &ClusterState) -> Vec<(PartitionId, &Journal)> {
    let tables = state.tables.values().chain(state.dropped_tables().map(|dropped| &dropped.table));
    let partitions = tables.flat_map(|table| table.partitions.values());
    partitions.filter_map(|partition| Some((partition.id, partition.journal.as_deref()?))).collect()
}

fn has_journal(state: &ClusterState, id: PartitionId) -> bool {
    state.find_partition(id).is_some_and(|(table, _)| table.durability() == Durability::ObjectStore)
}

fn folder_of(id: PartitionId) -> String {
    names::journal("c", id)
}

fn key_of((id, file): File) -> String {
    names::file(&folder_of(id), file)
}
