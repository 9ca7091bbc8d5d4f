//! Sweeps without a grace period, in a seeded cluster that goes on between any two of their steps. No file is local, and
//! whatever a reader can reach must exist.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use ancho_control::state::{
    ClusterState, Executor, Liveness, Move, MovePhase, SnapshotLease,
    testing::{id, new_table},
};
use ancho_core::{
    cold_tier::ColdUsage,
    error::{Error, Result},
    ids::{PartitionId, TableId},
    snapshot::{SnapshotStore, names, store::Listed},
};
use ancho_macros::async_trait;
use futures::{FutureExt, StreamExt, stream};
use object_store::{memory::InMemory, path::Path};
use parking_lot::Mutex;

use super::{ClusterView, Roots, Sweep, testing::cluster_of};

const NAMES: [&str; 3] = ["a", "b", "c"];
const SNAPSHOTS: &str = "v1/dataset=t";
const SWEEPS: usize = 40;

/// What protects a file. A run can hide one of them from the sweeps.
#[derive(Debug, Clone, Copy, PartialEq)]
enum Hold {
    CurrentFiles,
    StagedFiles,
    PinnedVersions,
    UnknownPartition,
    OwnerThatIsDown,
    SilentExecutor,
    MoveOrEpoch,
    History,
    PinnedSnapshot,
    Lease,
    FirstQuestion,
    SecondQuestion,
}

type Files = BTreeSet<u64>;

#[derive(Default)]
struct Node {
    is_down: bool,
    /// It has not opened the partition, and so does not know its files.
    is_closed: bool,
    current: Files,
    staged: Option<u64>,
    /// The keys that a running query reads.
    pinned: BTreeSet<String>,
}

struct World {
    random: u64,
    now: u64,
    hidden: Option<Hold>,
    /// The executor that owns nothing is up, and never answers.
    has_mute: bool,
    store: SnapshotStore,
    /// When each object was written.
    written: BTreeMap<String, u64>,
    base: ClusterState,
    table: TableId,
    partition: PartitionId,
    nodes: [Node; 3],
    /// The primary comes first.
    owners: Vec<usize>,
    epoch: u64,
    /// The target, and the files that it reads before it has anything to report.
    moving: Option<(usize, Files)>,
    /// The versions that are kept, oldest first, each with the time of its commit.
    versions: Vec<(u64, Files)>,
    snapshot: Files,
    pinned_snapshot: Files,
    publishing: Option<Files>,
    lease_epoch: u64,
    /// How often the present sweep has read the state.
    reads: usize,
    lost: Option<String>,
}

fn keys(folder: &str, files: &Files) -> BTreeSet<String> {
    files.iter().map(|file| format!("{folder}/files/{file}.vortex")).collect()
}

impl World {
    fn new(seed: u64, hidden: Option<Hold>, store: SnapshotStore) -> Self {
        let mut cluster = cluster_of(&NAMES);
        let table = cluster.create(new_table("t", 1, &["a"]));
        Self {
            random: seed,
            now: 0,
            hidden,
            has_mute: seed % 7 == 4,
            store,
            written: BTreeMap::new(),
            table,
            partition: cluster.partition(table, 0).id,
            base: cluster.0,
            nodes: Default::default(),
            owners: vec![0, 1],
            epoch: 1,
            moving: None,
            versions: vec![(0, Files::new())],
            snapshot: Files::new(),
            pinned_snapshot: Files::new(),
            publishing: None,
            lease_epoch: 0,
            reads: 0,
            lost: None,
        }
    }

    /// A generator of its own, so that no release of a library changes what a seed means.
    fn below(&mut self, bound: usize) -> usize {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(self.random >> 33).unwrap() % bound
    }

    fn sees(&self, hold: Hold) -> bool {
        self.hidden != Some(hold)
    }

    fn journal(&self) -> String {
        names::journal("c", self.partition)
    }

    fn committed(&self) -> Files {
        self.versions[self.versions.len() - 1].1.clone()
    }

    fn upload(&mut self, folder: &str, files: &Files) {
        for key in keys(folder, files) {
            for key in [key.clone(), key.replace(".vortex", ".meta")] {
                self.store.write(&key, "x".into()).now_or_never().unwrap().unwrap();
                self.written.insert(key, self.now);
            }
        }
    }

    /// Checks the invariant, and takes a few steps.
    fn advance(&mut self) {
        let listed = self.store.list("v1").now_or_never().unwrap().unwrap();
        let there: BTreeSet<String> = listed.into_iter().map(|object| object.key).collect();
        self.written.retain(|key, _| there.contains(key));
        let is_lost = |key: &String| !there.contains(key) || !there.contains(&key.replace(".vortex", ".meta"));
        self.lost = self.lost.take().or(self.reachable().into_iter().find(is_lost));
        let most = if self.below(6) == 0 { 12 } else { 2 };
        for _ in 0..self.below(most) {
            self.now += 1;
            match self.below(4) {
                0 | 1 => self.write(),
                2 => self.read(),
                _ => self.change_nodes(),
            }
        }
    }

    fn reachable(&self) -> BTreeSet<String> {
        let mut files: Files = self.versions.iter().flat_map(|(_, files)| files.clone()).collect();
        files.extend(self.moving.iter().flat_map(|(_, files)| files.clone()));
        let mut all = keys(SNAPSHOTS, &(&self.snapshot | &self.pinned_snapshot));
        for node in &self.nodes {
            files.extend(node.current.iter().copied().chain(node.staged));
            all.extend(node.pinned.iter().cloned());
        }
        all.extend(keys(&self.journal(), &files));
        all
    }

    fn serves(&self, node: usize) -> bool {
        !self.nodes[node].is_down && !self.nodes[node].is_closed
    }

    fn write(&mut self) {
        let (primary, journal, new) = (self.owners[0], self.journal(), self.now);
        if !self.serves(primary) {
            return;
        }
        let all_serve = self.owners.iter().all(|owner| self.serves(*owner));
        match (self.below(6), self.nodes[primary].staged) {
            (0..=2, None) => {
                self.nodes[primary].staged = Some(new);
                self.upload(&journal, &Files::from([new]));
            }
            (0..=2, Some(file)) if all_serve => {
                // A promoted follower may have files that the journal has lost.
                let unnamed = &self.nodes[primary].current - &self.committed();
                self.upload(&journal, &unnamed);
                self.nodes[primary].staged = None;
                for owner in &self.owners {
                    self.nodes[*owner].current.insert(file);
                }
                self.versions.push((new, self.nodes[primary].current.clone()));
            }
            // A compaction, which followers learn of later.
            (3, _) => {
                self.nodes[primary].current = Files::from([new]);
                self.upload(&journal, &Files::from([new]));
            }
            (4, _) if all_serve => self.nodes[self.owners[1]].current = self.nodes[primary].current.clone(),
            (5, _) => match self.publishing.take() {
                None => {
                    let files = self.nodes[primary].current.clone();
                    let added = &files - &self.snapshot;
                    self.upload(SNAPSHOTS, &added);
                    self.lease_epoch += 1;
                    self.publishing = Some(files);
                }
                Some(files) => self.snapshot = files,
            },
            _ => {}
        }
    }

    fn read(&mut self) {
        let node = self.below(NAMES.len());
        match self.below(7) {
            0 if self.serves(node) => self.nodes[node].pinned = keys(&self.journal(), &self.nodes[node].current),
            1 if self.serves(node) => self.nodes[node].pinned = keys(SNAPSHOTS, &self.snapshot),
            // Time travel, on any executor.
            2 if self.serves(node) => self.nodes[node].pinned = keys(&self.journal(), &self.versions[0].1),
            3 => self.nodes[node].pinned.clear(),
            4 if node == 0 => self.pinned_snapshot = self.snapshot.clone(),
            5 | 6 => {
                let expired = self.below(self.versions.len());
                self.versions.drain(..expired);
            }
            _ => {}
        }
    }

    fn change_nodes(&mut self) {
        let (node, primary) = (self.below(NAMES.len()), self.owners[0]);
        match self.below(16) {
            step @ (0 | 1) => {
                let node = &mut self.nodes[node];
                (node.is_down, node.is_closed) = (step == 0, true);
                node.pinned.clear();
            }
            2 if self.serves(self.owners[1]) && self.moving.is_none() => {
                self.nodes[primary].staged = None;
                self.owners.swap(0, 1);
                self.epoch += 1;
            }
            3 if self.moving.is_none() && self.serves(primary) => {
                self.moving = Some((3 - self.owners[0] - self.owners[1], self.nodes[primary].current.clone()));
            }
            4..=7 => {
                if let Some((target, _)) = self.moving.take()
                    && self.serves(target)
                    && self.serves(primary)
                {
                    self.nodes[target].current = std::mem::take(&mut self.nodes[primary].current);
                    self.nodes[primary].staged = None;
                    self.owners[0] = target;
                    self.epoch += 1;
                }
            }
            _ => (self.nodes[node].is_down, self.nodes[node].is_closed) = (false, false),
        }
    }

    fn state(&self) -> ClusterState {
        let mut state = self.base.clone();
        for (name, _) in NAMES.iter().zip(&self.nodes).filter(|(_, node)| node.is_down) {
            state.executors.get_mut(&id(name)).unwrap().liveness = Liveness::Down;
        }
        let table = Arc::make_mut(state.tables.get_mut(&self.table).unwrap());
        let mut partition = table.partitions.remove(&self.partition).unwrap();
        let owners =
            self.owners.iter().filter(|owner| self.sees(Hold::OwnerThatIsDown) || !self.nodes[**owner].is_down);
        partition.owners = owners.map(|owner| id(NAMES[*owner])).collect();
        if self.sees(Hold::MoveOrEpoch) {
            partition.epoch = self.epoch;
            if let Some((target, _)) = &self.moving {
                let (from, to, phase) = (id(NAMES[self.owners[0]]), id(NAMES[*target]), MovePhase::Copying);
                let epoch = self.epoch;
                let moving = Move { from, to, adds: false, epoch, phase, version: 0, since_ms: 0, copied_bytes: 0 };
                state.moves.insert(self.partition, moving);
            }
        }
        table.partitions.insert(self.partition, partition);
        if self.sees(Hold::Lease) {
            let holder = self.publishing.as_ref().map(|_| "scheduler".to_owned());
            let lease = SnapshotLease { holder, epoch: self.lease_epoch, ends_ms: 0, renewed_ms: 0 };
            state.snapshots.leases.insert(self.table, lease);
        }
        state
    }

    fn usage(&mut self, name: &str) -> Result<ColdUsage> {
        let (is_silent, mut usage) = (self.below(16) == 0, ColdUsage::default());
        let number = NAMES.iter().position(|known| *known == name).unwrap();
        let (node, is_owner) = (&self.nodes[number], self.owners.contains(&number));
        let is_silent = is_silent || (self.has_mute && !is_owner);
        if node.is_down || (is_silent && (self.sees(Hold::SilentExecutor) || is_owner)) {
            return Err(Error::unavailable("no answer"));
        }
        if is_silent || !self.sees(if self.reads == 1 { Hold::FirstQuestion } else { Hold::SecondQuestion }) {
            return Ok(usage);
        }
        if node.is_closed {
            usage.unknown.extend(self.sees(Hold::UnknownPartition).then_some(self.partition));
            return Ok(usage);
        }
        let mut files = if self.sees(Hold::CurrentFiles) { node.current.clone() } else { Files::new() };
        files.extend(node.staged.filter(|_| self.sees(Hold::StagedFiles)));
        let mut held = &keys(&self.journal(), &files) | &keys(SNAPSHOTS, &files);
        held.extend(node.pinned.iter().filter(|_| self.sees(Hold::PinnedVersions)).cloned());
        usage.keys = held.iter().map(|key| key.replace(".vortex", "")).collect();
        Ok(usage)
    }

    /// Those of the journal, and of the snapshots.
    fn roots(&self, old_ms: u64) -> [Roots; 2] {
        let (mut journal, mut snapshots) = (Roots::none(old_ms), Roots::none(old_ms));
        journal.named.extend(keys(&self.journal(), &self.committed()));
        if self.versions.len() > 1 && self.sees(Hold::History) {
            journal.named.extend(keys(&self.journal(), &self.versions[0].1));
            journal.needed_from_ms = self.versions[0].0;
        }
        snapshots.named.extend(keys(SNAPSHOTS, &self.snapshot));
        if self.sees(Hold::PinnedSnapshot) {
            snapshots.named.extend(keys(SNAPSHOTS, &self.pinned_snapshot));
        }
        [journal, snapshots]
    }

    fn list(&mut self, folder: &str) -> Vec<Result<Listed>> {
        self.advance();
        let own = self.written.iter().filter(|(key, _)| super::is_below(folder, key));
        own.map(|(key, at)| Ok(Listed { key: key.clone(), bytes: 1, modified_ms: *at })).collect()
    }
}

struct Running(Mutex<World>);

#[async_trait]
impl ClusterView for Running {
    async fn state(&self) -> Result<Arc<ClusterState>> {
        let mut world = self.0.lock();
        world.advance();
        world.reads += 1;
        Ok(Arc::new(world.state()))
    }

    async fn usage(&self, executor: &Executor, _folders: &[String]) -> Result<ColdUsage> {
        let mut world = self.0.lock();
        world.advance();
        world.usage(&executor.id.0)
    }

    async fn check_before_cleanup(&self) -> Result<()> {
        self.0.lock().advance();
        Ok(())
    }
}

/// Returns how many objects were deleted, or a key that a reader has lost.
async fn run(seed: u64, hidden: Option<Hold>) -> Result<usize, String> {
    let store = SnapshotStore::bucket(Arc::new(InMemory::new()), Path::default(), "memory".into());
    let running = Running(Mutex::new(World::new(seed, hidden, store.clone())));
    let (folders, mut deleted) = ([running.0.lock().journal(), SNAPSHOTS.to_owned()], 0);
    for _ in 0..SWEEPS {
        running.0.lock().reads = 0;
        let old_ms = running.0.lock().now;
        let sweep = Sweep::begin(&running, &store, &folders).await.unwrap();
        let roots = running.0.lock().roots(old_ms);
        for (folder, roots) in folders.iter().zip(&roots) {
            let listed = running.0.lock().list(folder);
            sweep.collect(stream::iter(listed).boxed(), roots).await.unwrap();
        }
        deleted += sweep.finish().await.unwrap().objects;
        let mut world = running.0.lock();
        world.advance();
        if let Some(key) = world.lost.take() {
            return Err(key);
        }
    }
    Ok(deleted)
}

#[tokio::test]
async fn whatever_a_reader_can_reach_exists() {
    let mut deleted = 0;
    for seed in 0..40 {
        deleted += run(seed, None).await.unwrap_or_else(|key| panic!("seed {seed} loses {key}"));
    }
    assert!(deleted > 1000, "only {deleted} objects were deleted");
}

#[tokio::test]
async fn a_reader_loses_a_file_without_any_one_hold() {
    for (hold, seed) in [
        (Hold::CurrentFiles, 9),
        (Hold::StagedFiles, 1),
        (Hold::PinnedVersions, 1),
        (Hold::UnknownPartition, 2),
        (Hold::OwnerThatIsDown, 0),
        (Hold::SilentExecutor, 4),
        (Hold::MoveOrEpoch, 1),
        (Hold::History, 1),
        (Hold::PinnedSnapshot, 1),
        (Hold::Lease, 0),
        (Hold::FirstQuestion, 48),
        (Hold::SecondQuestion, 129),
    ] {
        run(seed, None).await.unwrap();
        if run(seed, Some(hold)).await.is_ok() {
            // A change of the model gives the seeds other meanings.
            for other in 0..500 {
                assert!(run(other, Some(hold)).await.is_ok(), "{hold:?} is needed by seed {other}, but not by {seed}");
            }
            panic!("no seed needs {hold:?}");
        }
    }
}
