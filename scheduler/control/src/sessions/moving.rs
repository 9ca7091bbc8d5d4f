//! How moves of partitions go on: what the leader proposes next, from the state and from what executors say of their
//! copies. Pure: the time is given.
//!
//! A copy that has caught up changes hands at once. One that writes outrun again and again is closed to commits, for
//! [`MovingOptions::close_limit`] at most: then the writes have their way, and it is tried again.
//!
//! Co-located partitions are copied in a row and change hands together, or their joins would shuffle rows in between.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ancho_core::ids::{ExecutorId, PartitionId};
use ancho_proto::v1;
use tokio::time::Instant;

use crate::{
    placement::moving_units,
    state::{ClusterState, Liveness, Move, MoveAction, MovePhase, MoveStep},
};

/// After so many rounds a copy that is still behind is closed to commits: each round is shorter than the one before.
const ROUNDS_BEFORE_CLOSING: u32 = 3;

/// Limits of moves that go on at the same time, and how long their steps may take.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovingOptions {
    /// Copies that one executor receives at a time.
    pub copies_per_target: usize,
    /// Copies that one executor gives at a time.
    pub copies_per_source: usize,
    /// Longest time for which commits of a partition wait for it to change hands, and how long they go on before it is tried
    /// again.
    pub close_limit: Duration,
    /// The longest time for which a former owner answers queries that were planned before the switch.
    pub leave_grace: Duration,
}

impl Default for MovingOptions {
    fn default() -> Self {
        Self {
            copies_per_target: 4,
            copies_per_source: 8,
            close_limit: Duration::from_secs(5),
            leave_grace: Duration::from_secs(30),
        }
    }
}

/// How far a copy is, as its executor said last.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Copied {
    /// Epoch of the assignment.
    pub epoch: u64,
    /// The version that is there, whole.
    pub version: Option<u64>,
    /// How often the newest version was fetched.
    pub rounds: u32,
    /// Bytes of the version that is being fetched: there, and in all.
    pub bytes: (u64, u64),
    /// Bytes fetched in all rounds.
    pub fetched: u64,
    /// Why the last round failed; empty if it did not.
    pub fault: String,
}

/// What executors say of their copies, by executor: in which start of the process, and of which partitions.
#[derive(Debug, Clone, Default)]
pub struct Copies(BTreeMap<ExecutorId, (String, BTreeMap<PartitionId, Copied>)>);

impl Copies {
    /// Takes in what a beat says. Answers whether it says anything new.
    pub fn take(&mut self, executor: &ExecutorId, incarnation: &str, said: &[v1::Copied]) -> bool {
        let said: BTreeMap<PartitionId, Copied> = said
            .iter()
            .map(|copied| {
                let known = Copied {
                    epoch: copied.epoch,
                    version: copied.version,
                    rounds: copied.rounds,
                    bytes: (copied.done_bytes, copied.total_bytes),
                    fetched: copied.fetched_bytes,
                    fault: copied.fault.clone(),
                };
                (PartitionId(copied.partition_id), known)
            })
            .collect();
        let entry = (incarnation.to_owned(), said);
        if self.0.get(executor) == Some(&entry) || (entry.1.is_empty() && !self.0.contains_key(executor)) {
            return false;
        }
        self.0.insert(executor.clone(), entry);
        true
    }

    /// What the target of a move said of it, and in which start of its process.
    #[must_use]
    pub fn of(&self, partition: PartitionId, known: &Move) -> Option<(&str, &Copied)> {
        let (incarnation, copies) = self.0.get(&known.to)?;
        let copied = copies.get(&partition).filter(|copied| copied.epoch == known.epoch)?;
        Some((incarnation.as_str(), copied))
    }

    /// Forgets everything: it was said to another leader.
    pub fn clear(&mut self) {
        self.0.clear();
    }
}

/// What a leader has seen of moves in its term.
#[derive(Debug)]
pub struct MoveWatch {
    options: MovingOptions,
    /// In which phase each is, since when, and when it was closed to commits last.
    seen: BTreeMap<PartitionId, Seen>,
}

#[derive(Debug, Clone, Copy)]
struct Seen {
    epoch: u64,
    phase: MovePhase,
    since: Instant,
    reopened: Option<Instant>,
}

impl MoveWatch {
    /// With these limits.
    #[must_use]
    pub fn new(options: MovingOptions) -> Self {
        Self { options, seen: BTreeMap::new() }
    }

    /// Forgets everything: a new leader begins to wait when it takes over.
    pub fn clear(&mut self) {
        self.seen.clear();
    }

    /// The next steps. Proposed again they change nothing.
    pub fn steps(&mut self, state: &ClusterState, copies: &Copies, now: Instant) -> Vec<MoveStep> {
        self.observe(state, now);
        let units = moving_units(state);
        let ahead = ahead_of_their_units(state, copies, &units);
        let mut lanes = Lanes::of(state, &self.options, &ahead);
        let mut steps = Vec::new();
        for (id, known) in in_turn(state, &self.options, &units) {
            let action = self.action(state, (*id, known), copies, &mut lanes, now);
            let waits = |action: &MoveAction| ahead.contains(id) && *action != MoveAction::Abandon;
            if let Some(action) = action.filter(|action| !waits(action)) {
                steps.push(MoveStep { partition: *id, epoch: known.epoch, action });
            }
        }
        steps
    }

    /// Looks where moves are, and since when.
    fn observe(&mut self, state: &ClusterState, now: Instant) {
        self.seen.retain(|id, _| state.moves.contains_key(id));
        for (id, known) in &state.moves {
            let fresh = Seen { epoch: known.epoch, phase: known.phase, since: now, reopened: None };
            let seen = self.seen.entry(*id).or_insert(fresh);
            if (seen.epoch, seen.phase) != (known.epoch, known.phase) {
                let back = (seen.phase, known.phase) == (MovePhase::Closing, MovePhase::Copying);
                *seen = Seen { reopened: if back { Some(now) } else { seen.reopened }, ..fresh };
            }
        }
    }

    fn action(
        &self,
        state: &ClusterState,
        (id, known): (PartitionId, &Move),
        copies: &Copies,
        lanes: &mut Lanes,
        now: Instant,
    ) -> Option<MoveAction> {
        let up = |executor: &ExecutorId| state.executors.get(executor).filter(|e| e.liveness == Liveness::Up);
        let seen = self.seen.get(&id)?;
        if known.phase == MovePhase::Leaving {
            let served = up(&known.to).is_some_and(|e| e.loaded.get(&id) == Some(&known.epoch));
            let (_, partition) = state.find_partition(id)?;
            if up(&known.to).is_none() && up(&known.from).is_some() && partition.version == known.version {
                return Some(MoveAction::Return);
            }
            let waited = now.duration_since(seen.since) >= self.options.leave_grace;
            // A copy that lacks a commit is no help, and a move that stays keeps all others from beginning.
            let outdated = partition.version > known.version;
            return ((served || outdated) && (waited || up(&known.from).is_none())).then_some(MoveAction::Finish);
        }
        let target = up(&known.to);
        // An owner that is away, or cannot serve it, has nothing to give.
        let source = up(&known.from).filter(|source| !source.hindered.contains_key(&id));
        let is_in_vain = !known.adds && state.is_stopping(&known.to);
        if source.is_none() || target.is_none_or(|target| target.draining) || is_in_vain {
            return Some(MoveAction::Abandon);
        }
        let (table, partition) = state.find_partition(id)?;
        let said = copies.of(id, known);
        // It would never end, and keep all other moves from beginning. A copy that makes progress has taken its room.
        let is_stalled = known.phase == MovePhase::Waiting || said.is_some_and(|(_, copied)| !copied.fault.is_empty());
        let is_needed = known.adds || source.is_some_and(|source| source.draining || state.is_stopping(&source.id));
        // The space that the plan counted on may hold cached files by now, which eviction gives back. A copy that fails
        // may have to do without the store.
        let is_cached = known.phase == MovePhase::Waiting && state.may_evict(table);
        let missing = table.disk_bytes(partition).saturating_sub(known.copied_bytes);
        let bytes = if is_needed || is_cached { 0 } else { missing };
        if is_stalled && !state.has_room(&known.to, bytes) {
            return Some(MoveAction::Abandon);
        }
        if known.phase == MovePhase::Waiting {
            return lanes.enter(state, id, known).then_some(MoveAction::Copy);
        }
        if let Some((incarnation, copied)) = said
            && copied.version == Some(partition.version)
            && target.is_some_and(|target| target.incarnation == incarnation)
        {
            let incarnation = incarnation.to_owned();
            return Some(MoveAction::Switch { version: partition.version, incarnation });
        }
        match known.phase {
            MovePhase::Closing if now.duration_since(seen.since) >= self.options.close_limit => {
                Some(MoveAction::Reopen)
            }
            MovePhase::Copying => {
                let rested = seen.reopened.is_none_or(|at| now.duration_since(at) >= self.options.close_limit);
                let outrun = said.is_some_and(|(_, copied)| copied.rounds >= ROUNDS_BEFORE_CLOSING);
                // It changes with the target's beats, and so no more often than these come.
                let progress = said.map(|(_, copied)| copied.bytes.0).filter(|bytes| *bytes > known.copied_bytes);
                (rested && outrun).then_some(MoveAction::Close).or(progress.map(MoveAction::Progress))
            }
            _ => None,
        }
    }
}

/// The whole copies that wait for the first copy of another partition of their unit. One that fails is not waited for.
fn ahead_of_their_units(
    state: &ClusterState,
    copies: &Copies,
    units: &BTreeMap<PartitionId, PartitionId>,
) -> BTreeSet<PartitionId> {
    let (mut whole, mut incomplete) = (Vec::new(), BTreeSet::new());
    for (id, unit) in units {
        let known = &state.moves[id];
        match copies.of(*id, known) {
            Some((_, copied)) if copied.version.is_some() && known.phase == MovePhase::Copying => {
                whole.push((id, unit));
            }
            Some((_, copied)) if copied.version.is_some() || !copied.fault.is_empty() => {}
            _ => drop(incomplete.insert(unit)),
        }
    }
    whole.into_iter().filter(|(_, unit)| incomplete.contains(unit)).map(|(id, _)| *id).collect()
}

/// All moves in the order of their turns: the urgent ones, then the others, each unit by unit. A target that needs as long
/// as its source goes ahead, or it would be left for last with the source's other lanes idle.
fn in_turn<'a>(
    state: &'a ClusterState,
    options: &MovingOptions,
    units: &BTreeMap<PartitionId, PartitionId>,
) -> Vec<(&'a PartitionId, &'a Move)> {
    let ranked = |(id, known): (&'a PartitionId, &'a Move)| (id, known, usize::from(!is_urgent(state, *id, known)));
    let mut moves: Vec<_> = state.moves.iter().map(ranked).collect();
    let mut waiting = [Lanes::new(options), Lanes::new(options)];
    for &(id, known, rank) in moves.iter().filter(|(_, known, _)| known.phase == MovePhase::Waiting) {
        waiting[rank].count(known, weight(state, *id));
    }
    moves.sort_by_cached_key(|&(id, known, rank)| {
        (rank, !waiting[rank].is_bound_by_target(known), *units.get(id).unwrap_or(id))
    });
    moves.into_iter().map(|(id, known, _)| (id, known)).collect()
}

/// Whether a missing replica, a drain or a stop waits for a move. It gets its turn before those that only even out.
fn is_urgent(state: &ClusterState, id: PartitionId, known: &Move) -> bool {
    let drains = |owner: &ExecutorId| state.executors.get(owner).is_some_and(|e| e.draining);
    let holds_up_drain = || state.find_partition(id).is_some_and(|(_, partition)| partition.owners.iter().any(drains));
    known.phase == MovePhase::Waiting && (known.adds || state.is_stopping(&known.from) || holds_up_drain())
}

/// A small partition takes less time to copy than to be told of. Where many moves wait, so many of them count as one copy.
const SMALL_PER_COPY: usize = 64;
const SMALL_BYTES: u64 = 4 << 20;
const MANY_WAITING: usize = 256;

/// How many copies each executor receives and gives, in small partitions.
struct Lanes {
    limits: (usize, usize),
    into: BTreeMap<ExecutorId, usize>,
    out_of: BTreeMap<ExecutorId, usize>,
}

impl Lanes {
    fn new(options: &MovingOptions) -> Self {
        let limit = |copies: usize| copies.max(1).saturating_mul(SMALL_PER_COPY);
        let limits = (limit(options.copies_per_target), limit(options.copies_per_source));
        Self { limits, into: BTreeMap::new(), out_of: BTreeMap::new() }
    }

    fn of(state: &ClusterState, options: &MovingOptions, ahead: &BTreeSet<PartitionId>) -> Self {
        let mut lanes = Self::new(options);
        for (id, known) in &state.moves {
            if matches!(known.phase, MovePhase::Copying | MovePhase::Closing) && !ahead.contains(id) {
                lanes.count(known, weight(state, *id));
            }
        }
        lanes
    }

    fn count(&mut self, known: &Move, weight: usize) {
        *self.into.entry(known.to.clone()).or_default() += weight;
        *self.out_of.entry(known.from.clone()).or_default() += weight;
    }

    /// What is counted for the target of a move, and for its source.
    fn counted(&self, known: &Move) -> (usize, usize) {
        let into = self.into.get(&known.to).copied().unwrap_or_default();
        let out_of = self.out_of.get(&known.from).copied().unwrap_or_default();
        (into, out_of)
    }

    /// Whether the target of a move needs at least as many turns for its copies as the source does.
    fn is_bound_by_target(&self, known: &Move) -> bool {
        let (into, out_of) = self.counted(known);
        into.div_ceil(self.limits.0) >= out_of.div_ceil(self.limits.1)
    }

    fn enter(&mut self, state: &ClusterState, id: PartitionId, known: &Move) -> bool {
        let (into, out_of) = self.counted(known);
        let free = into < self.limits.0 && out_of < self.limits.1;
        if free {
            self.count(known, weight(state, id));
        }
        free
    }
}

fn weight(state: &ClusterState, id: PartitionId) -> usize {
    let is_small = || state.find_partition(id).is_some_and(|(_, partition)| partition.bytes <= SMALL_BYTES);
    // A hand-over copies little but a manifest, and has only seconds.
    let is_handed_over = state.moves.get(&id).is_some_and(|known| !known.adds && state.is_stopping(&known.from));
    if is_handed_over || (state.moves.len() > MANY_WAITING && is_small()) { 1 } else { SMALL_PER_COPY }
}

#[cfg(test)]
mod tests {
    use ancho_core::ids::{RequestId, WriteId};

    use super::*;
    use crate::state::{
        Command, NewMove, Relieves, Request, StagedPart,
        testing::{id, new_table, register},
        violations,
    };

    struct Cluster {
        state: ClusterState,
        copies: Copies,
        watch: MoveWatch,
        start: Instant,
    }

    impl Cluster {
        fn new() -> Self {
            let mut cluster = Self {
                state: ClusterState::default(),
                copies: Copies::default(),
                watch: MoveWatch::new(MovingOptions { copies_per_target: 1, ..MovingOptions::default() }),
                start: Instant::now(),
            };
            cluster.apply(register("a", "1"));
            cluster.apply(register("b", "1"));
            cluster.apply(Command::CreateTable(Box::new(new_table("t", 2, &["a"]))));
            cluster.commit();
            let moves = cluster
                .ids()
                .map(|partition| NewMove { relieves: Default::default(), partition, epoch: 1, to: id("b") })
                .to_vec();
            cluster.apply(Command::StartMoves { moves });
            cluster
        }

        /// A row in each partition: what never held one moves at once.
        fn commit(&mut self) {
            let parts = self.ids().map(|partition| StagedPart {
                protection: Default::default(),
                partition,
                epoch: 1,
                executor: id("a"),
                incarnation: "1".into(),
                rows: 1,
                bytes: 10,
                columns: Vec::new(),
                deleted: 0,
                base: None,
            });
            self.apply(Command::CommitWrite {
                table: *self.state.tables.keys().next().unwrap(),
                write_id: WriteId::new(),
                overwrite: false,
                parts: parts.to_vec(),
                refreshed: None,
                based_on: None,
                request: None,
                schema_version: 0,
            });
        }

        fn ids(&self) -> [PartitionId; 2] {
            let table = self.state.tables.values().next().unwrap();
            let ids: Vec<PartitionId> = table.partitions.keys().copied().collect();
            [ids[0], ids[1]]
        }

        fn apply(&mut self, command: Command) {
            self.state.apply(Request { id: RequestId::new(), now_ms: 0, command }).outcome.unwrap();
            assert_eq!(violations(&self.state), Vec::<String>::new());
        }

        fn said(&mut self, partition: PartitionId, version: u64, rounds: u32) {
            let copied = v1::Copied {
                partition_id: partition.0,
                epoch: 1,
                version: Some(version),
                rounds,
                ..Default::default()
            };
            self.copies.take(&id("b"), "1", &[copied]);
        }

        fn steps(&mut self, seconds: u64) -> Vec<(PartitionId, MoveAction)> {
            let now = self.start + Duration::from_secs(seconds);
            let steps = self.watch.steps(&self.state, &self.copies, now);
            self.apply(Command::AdvanceMoves { steps: steps.clone() });
            steps.into_iter().map(|step| (step.partition, step.action)).collect()
        }

        fn phase(&self, partition: PartitionId) -> Option<MovePhase> {
            self.state.moves.get(&partition).map(|m| m.phase)
        }
    }

    #[test]
    fn a_move_to_a_full_disk_is_abandoned_unless_it_makes_progress() {
        let mut cluster = Cluster::new();
        let [one, two] = cluster.ids();
        assert_eq!(cluster.steps(0), [(one, MoveAction::Copy)]);
        cluster.state.rooms.insert(id("b"), 5);
        assert_eq!(cluster.steps(1), [(two, MoveAction::Abandon)]);
        let failed = v1::Copied { partition_id: one.0, epoch: 1, fault: "no room".into(), ..Default::default() };
        cluster.copies.take(&id("b"), "1", &[failed]);
        assert_eq!(cluster.steps(2), [(one, MoveAction::Abandon)]);
    }

    #[test]
    fn a_move_of_files_that_can_be_evicted_waits_until_the_disk_is_full() {
        let mut cluster = Cluster::new();
        let [one, two] = cluster.ids();
        let location = ancho_core::snapshot::SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap();
        cluster.apply(Command::RaiseClusterVersion { to: ancho_core::release::ClusterVersion::V4 });
        cluster.apply(Command::SetSnapshotLocation { location });
        cluster.state.rooms.insert(id("b"), 5);
        assert_eq!(cluster.steps(0), [(one, MoveAction::Copy)]);
        cluster.state.rooms.insert(id("b"), 0);
        assert_eq!(cluster.steps(1), [(two, MoveAction::Abandon)]);
    }

    fn switch(version: u64) -> MoveAction {
        MoveAction::Switch { version, incarnation: "1".into() }
    }

    #[test]
    fn a_move_takes_its_turn_changes_hands_when_it_has_caught_up_and_ends_when_it_is_served() {
        let mut cluster = Cluster::new();
        let [one, two] = cluster.ids();
        assert_eq!(cluster.steps(0), [(one, MoveAction::Copy)], "one at a time");
        assert_eq!(cluster.steps(1), []);
        cluster.said(one, 1, 1);
        assert_eq!(cluster.steps(2), [(one, switch(1))]);
        let moved = cluster.state.find_partition(one).unwrap().1.clone();
        assert_eq!((moved.owners, moved.epoch), (vec![id("b")], 2));
        assert_eq!(cluster.steps(3), [(two, MoveAction::Copy)]);
        assert_eq!(cluster.steps(50), [], "nobody serves it yet");
        let loaded = BTreeMap::from([(one, 2)]);
        cluster.apply(Command::ReportLoaded {
            executor: id("b"),
            incarnation: "1".into(),
            loaded,
            hindered: BTreeMap::new(),
        });
        assert_eq!(cluster.steps(51), [(one, MoveAction::Finish)]);
        assert_eq!(cluster.phase(one), None);
        cluster.apply(Command::ExecutorDown { executor: id("b"), incarnation: "1".into() });
        assert_eq!(cluster.steps(52), [(two, MoveAction::Abandon)]);
        assert_eq!(cluster.state.find_partition(two).unwrap().1.owners, [id("a")]);
    }

    #[test]
    fn a_new_replica_and_a_drain_get_their_turn_first() {
        for (relieves, drains, first) in
            [(Relieves::Primary, false, 0), (Relieves::Nobody, false, 1), (Relieves::Primary, true, 1)]
        {
            let mut cluster = crate::state::testing::Cluster::with_executors(&["a", "b", "c"]);
            let table = cluster.create(new_table("t", 2, &["a", "b"]));
            let parts = [0, 1].map(|number| cluster.part(table, number, 1));
            let ids = parts.each_ref().map(|part| part.partition);
            cluster.ok(crate::state::testing::write(table, WriteId::new(), parts.into()));
            let to_c = |partition, relieves| NewMove { relieves, partition, epoch: 1, to: id("c") };
            cluster.ok(Command::StartMoves { moves: vec![to_c(ids[0], Relieves::Primary), to_c(ids[1], relieves)] });
            cluster.ok(Command::SetDraining { executor: id("b"), draining: drains });
            let mut watch = MoveWatch::new(MovingOptions { copies_per_target: 1, ..MovingOptions::default() });
            let steps = watch.steps(&cluster.0, &Copies::default(), Instant::now());
            assert_eq!(steps, [MoveStep { partition: ids[first], epoch: 1, action: MoveAction::Copy }]);
        }
    }

    #[test]
    fn co_located_partitions_are_copied_in_a_row_and_switch_together() {
        let mut cluster = crate::state::testing::Cluster::with_executors(&["a", "b"]);
        let [t, u] = ["t", "u"].map(|name| {
            let table = cluster.create(new_table(name, 2, &["a"]));
            let parts = [0, 1].map(|number| cluster.part(table, number, 1));
            let ids = parts.each_ref().map(|part| part.partition);
            cluster.ok(crate::state::testing::write(table, WriteId::new(), parts.into()));
            ids
        });
        let to_b = |partition| NewMove { relieves: Relieves::Primary, partition, epoch: 1, to: id("b") };
        cluster.ok(Command::StartMoves { moves: t.into_iter().chain(u).map(to_b).collect() });
        let mut watch = MoveWatch::new(MovingOptions { copies_per_target: 1, ..MovingOptions::default() });
        let incarnation = cluster.0.executors[&id("b")].incarnation.clone();
        let mut steps = |said: &[(PartitionId, Option<u64>)]| {
            let copied = |(partition, version): &(PartitionId, Option<u64>)| v1::Copied {
                partition_id: partition.0,
                epoch: 1,
                version: *version,
                fault: if version.is_some() { String::new() } else { "it fails".into() },
                ..Default::default()
            };
            let mut copies = Copies::default();
            copies.take(&id("b"), &incarnation, &said.iter().map(copied).collect::<Vec<_>>());
            let steps = watch.steps(&cluster.0, &copies, Instant::now());
            cluster.ok(Command::AdvanceMoves { steps: steps.clone() });
            steps.into_iter().map(|step| (step.partition, step.action)).collect::<Vec<_>>()
        };
        let switch = || MoveAction::Switch { version: 1, incarnation: incarnation.clone() };
        assert_eq!(steps(&[]), [(t[0], MoveAction::Copy)]);
        assert_eq!(steps(&[(t[0], Some(1))]), [(u[0], MoveAction::Copy)]);
        assert_eq!(steps(&[(t[0], Some(1))]), []);
        assert_eq!(steps(&[(t[0], Some(1)), (u[0], Some(1))]), [(t[0], switch()), (u[0], switch())]);
        assert_eq!(steps(&[]), [(t[1], MoveAction::Copy)]);
        assert_eq!(steps(&[(t[1], Some(1))]), [(u[1], MoveAction::Copy)]);
        assert_eq!(steps(&[(t[1], Some(1)), (u[1], None)]), [(t[1], switch())], "a failing copy holds up no other");
    }

    #[test]
    fn a_target_that_needs_as_long_as_its_source_goes_ahead() {
        let mut cluster = crate::state::testing::Cluster::with_executors(&["a", "b", "c", "d"]);
        let table = cluster.create(new_table("t", 4, &["a"]));
        let parts = [0, 1, 2, 3].map(|number| cluster.part(table, number, 1));
        let ids = parts.each_ref().map(|part| part.partition);
        cluster.ok(crate::state::testing::write(table, WriteId::new(), parts.into()));
        let new_move = |(partition, to): (PartitionId, &str)| NewMove {
            relieves: Relieves::Primary,
            partition,
            epoch: 1,
            to: id(to),
        };
        cluster.ok(Command::StartMoves { moves: ids.into_iter().zip(["b", "c", "d", "d"]).map(new_move).collect() });
        let options = MovingOptions { copies_per_target: 1, copies_per_source: 2, ..MovingOptions::default() };
        let steps = MoveWatch::new(options).steps(&cluster.0, &Copies::default(), Instant::now());
        assert_eq!(steps, [ids[2], ids[0]].map(|partition| MoveStep { partition, epoch: 1, action: MoveAction::Copy }));
    }

    #[test]
    fn small_partitions_share_a_turn_when_many_wait() {
        let mut many = crate::state::testing::Cluster::with_executors(&["a", "b"]);
        let table = many.create(new_table("t", 300, &["a"]));
        let parts: Vec<StagedPart> = (0..300).map(|number| many.part(table, number, 1)).collect();
        let to_b = |part: &StagedPart| NewMove {
            relieves: Default::default(),
            partition: part.partition,
            epoch: 1,
            to: id("b"),
        };
        let moves = parts.iter().map(to_b).collect();
        many.ok(crate::state::testing::write(table, WriteId::new(), parts));
        many.ok(Command::StartMoves { moves });
        let mut watch = MoveWatch::new(MovingOptions { copies_per_target: 1, ..MovingOptions::default() });
        assert_eq!(watch.steps(&many.0, &Copies::default(), Instant::now()).len(), SMALL_PER_COPY);
    }

    #[test]
    fn a_copy_that_is_outrun_is_closed_for_a_moment_and_opened_again() {
        let mut cluster = Cluster::new();
        let [one, _] = cluster.ids();
        cluster.steps(0);
        // Behind: what it says of another version than the committed one.
        cluster.said(one, 7, 2);
        assert_eq!(cluster.steps(1), []);
        cluster.said(one, 7, 3);
        assert_eq!(cluster.steps(2), [(one, MoveAction::Close)]);
        assert!(cluster.state.is_closing(one));
        assert_eq!(cluster.steps(2), []);
        assert_eq!(cluster.steps(6), []);
        assert_eq!(cluster.steps(8), [(one, MoveAction::Reopen)]);
        assert_eq!(cluster.steps(9), [], "writes have their time, too");
        assert_eq!(cluster.steps(14), [(one, MoveAction::Close)]);
        cluster.said(one, 1, 4);
        assert_eq!(cluster.steps(15), [(one, switch(1))]);
    }

    #[test]
    fn a_new_owner_that_dies_at_once_gives_the_partition_back() {
        let mut cluster = Cluster::new();
        let [one, _] = cluster.ids();
        cluster.steps(0);
        cluster.said(one, 1, 1);
        assert_eq!(cluster.steps(1), [(one, switch(1))]);
        cluster.apply(Command::ExecutorDown { executor: id("b"), incarnation: "1".into() });
        assert!(cluster.steps(2).contains(&(one, MoveAction::Return)));
        let back = cluster.state.find_partition(one).unwrap().1.clone();
        assert_eq!((back.owners, back.epoch, cluster.phase(one)), (vec![id("a")], 3, None));
    }

    #[test]
    fn what_another_start_of_the_target_said_does_not_count() {
        let mut cluster = Cluster::new();
        let [one, _] = cluster.ids();
        cluster.steps(0);
        cluster.said(one, 1, 1);
        cluster.apply(register("b", "2"));
        cluster.steps(1);
        assert_eq!(cluster.phase(one), Some(MovePhase::Copying));
    }
}
