//! What 10 TB on 100 executors cost the control plane. `docs/performance/large-clusters.md` has the printed figures.
use std::collections::BTreeMap;

use ancho_core::ids::ExecutorId;
use ancho_proto::v1;
use tokio::time::Instant;

use crate::{
    placement::{PlacementPolicy, growth::GrowthPolicy, moves::due},
    raft::compression::compress,
    sessions::{
        claims::Claims,
        feed::MESSAGE_BYTES,
        moving::{Copies, MoveWatch, MovingOptions},
        scale::{
            leader::{Leader, hello, request},
            warehouse::{self, EXECUTORS},
        },
    },
    state::{ClusterState, Command, KEEP_COMMITS, Move, MoveAction, MovePhase, Partition, violations},
};

/// The partitions of the smallest tables that are spread. Those of one group lie and move together.
const GROUPS: usize = 256;
/// One each of `supplier`, `customer` and `part`, 4 each of `partsupp` and `orders`, and 16 of `lineitem`.
const OF_A_GROUP: usize = 27;
const NEWCOMERS: usize = 10;

#[test]
fn the_state_and_its_messages_stay_within_bounds() {
    let mut leader = warehouse::load(KEEP_COMMITS).unwrap();
    let assignment = leader.open_sessions().unwrap();
    let state = ClusterState::clone(leader.state());
    let counts: Vec<usize> = state.tables.values().map(|table| table.partitions.len()).collect();
    assert_eq!(counts, [1, 1, 256, 256, 256, 1024, 1024, 4096]);
    assert_eq!(state.tables.values().map(|table| table.bytes()).sum::<u64>() / 10_u64.pow(12), 10);
    assert!(state.tables.values().all(|table| GrowthPolicy::default().due(&state, table).is_none()));
    assert!(due(&state, &PlacementPolicy::default()).is_empty());
    assert_groups_are_together(&state);

    let held = |id: &ExecutorId| state.owned_by(id).map(|(_, partition)| partition.rows).sum::<u64>();
    let keys = state.executors.keys().map(held).max().unwrap();
    println!("keys of the fullest executor: {keys}");
    assert_eq!(keys / 100_000_000, 81, "6 groups; the test of Cayenne's key index starts from this");

    let ((snapshot, json), partitions) = (compress(&state).unwrap(), counts.iter().sum::<usize>());
    println!("state: {json} B of JSON; snapshot: {} B", snapshot.len());
    assert!(json < 12_500 * partitions as u64 && (snapshot.len() as u64) < json / 5);

    let heartbeat = leader.idle_heartbeat().unwrap();
    println!("idle heartbeat: {heartbeat} B; largest whole assignment: {assignment} B");
    assert!(heartbeat < 32 && assignment < MESSAGE_BYTES);

    let lineitem = warehouse::table(&leader, "lineitem").unwrap();
    let commit = leader
        .measure(|leader| {
            leader.apply(warehouse::append(&lineitem, 1_000_000, 27))?;
            leader.settle()
        })
        .unwrap();
    println!("a commit to all of lineitem: {commit:?}");
    assert_eq!((commit.entries, commit.messages, commit.examined), (1, EXECUTORS, 2 * 4096));
    assert!(commit.largest_entry_bytes < 4096 * 1500 && commit.largest_message_bytes < 6 * 16 * 200);

    let failover = leader.measure(Leader::lose_an_executor).unwrap();
    println!("failover: {failover:?}");
    assert!(failover.entries <= EXECUTORS + 4 && failover.largest_entry_bytes < 6 * OF_A_GROUP * 400);
    assert_eq!(leader.unserved(), 0);
}

#[test]
fn joins_and_drains_move_whole_groups_and_no_more_than_they_must() {
    let state = warehouse::state().unwrap();
    let (options, leaver) = (MovingOptions::default(), ExecutorId(hello(60).executor_id));
    let owned = state.owned_by(&leaver).filter(|(table, _)| table.partitions.len() > 1).count();
    let join = || (EXECUTORS..EXECUTORS + NEWCOMERS).map(|number| Claims::new(hello(number)).registration());
    let drain = || Command::SetDraining { executor: leaver.clone(), draining: true };

    let mut joined = Moves::after(&state, join());
    joined.run("ten join");
    let share = 2 * GROUPS / (EXECUTORS + NEWCOMERS) * OF_A_GROUP;
    assert_eq!(joined.copied.len(), NEWCOMERS * share);
    for newcomer in (EXECUTORS..EXECUTORS + NEWCOMERS).map(|number| ExecutorId(hello(number).executor_id)) {
        let received: Vec<&Transfer> = joined.copied.iter().filter(|copy| copy.known.to == newcomer).collect();
        assert_eq!(received.len(), share);
        assert!(received.chunk_by(|a, b| a.group == b.group).all(|run| run.len() == OF_A_GROUP), "group by group");
        assert!(received.chunk_by(|a, b| a.round == b.round).all(|round| round.len() <= options.copies_per_target));
    }
    assert!(joined.last_round(|_| true) <= share / options.copies_per_target + 1);

    let mut drained = Moves::after(&state, [drain()]);
    drained.run("one drains");
    assert!(drained.copied.len() == owned && drained.copied.iter().all(|copy| copy.known.from == leaver));
    assert!(drained.last_round(|_| true) <= owned / options.copies_per_source + 3);

    let mut both = Moves::after(&state, join());
    both.plan();
    both.apply(drain());
    both.run("one drains while ten join");
    let emptied = both.last_round(|known| known.from == leaver);
    println!("  the drain's last copy is in round {emptied}");
    assert!(both.copied.iter().any(|copy| copy.round == 1 && copy.known.from == leaver));
    assert!(emptied + 8 < joined.last_round(|_| true) + drained.last_round(|_| true), "it waits for the others");
    assert_eq!(both.state.owned_by(&leaver).count(), 0);
}

fn group_of(partition: &Partition) -> Option<usize> {
    Some(partition.key.0.first()?.as_ref()?.parse::<usize>().unwrap() % GROUPS)
}

fn assert_groups_are_together(state: &ClusterState) {
    let mut owners = BTreeMap::new();
    for partition in state.tables.values().flat_map(|table| table.partitions.values()) {
        let Some(group) = group_of(partition) else { continue };
        assert_eq!(*owners.entry(group).or_insert(&partition.owners), &partition.owners, "group {group}");
    }
    assert_eq!(owners.len(), GROUPS);
}

/// The copy of a partition of a large table.
struct Transfer {
    round: usize,
    group: Option<usize>,
    bytes: u64,
    known: Move,
}

/// Plans and carries out moves as the leader does. A copy takes one round, as does the wait of its former owner.
struct Moves {
    state: ClusterState,
    watch: MoveWatch,
    copies: Copies,
    now: Instant,
    /// In the order in which they began.
    copied: Vec<Transfer>,
}

impl Moves {
    fn after(state: &ClusterState, commands: impl IntoIterator<Item = Command>) -> Self {
        let (watch, copies) = (MoveWatch::new(MovingOptions::default()), Copies::default());
        let mut moves = Self { state: state.clone(), watch, copies, now: Instant::now(), copied: Vec::new() };
        for command in commands {
            moves.apply(command);
        }
        moves
    }

    fn apply(&mut self, command: Command) {
        self.state.apply(request(command)).outcome.unwrap();
    }

    fn plan(&mut self) {
        self.apply(due(&self.state, &PlacementPolicy::default()).into_command());
    }

    /// Goes on until no move is left or due.
    fn run(&mut self, label: &str) {
        for round in 1..100 {
            self.plan();
            if self.state.moves.is_empty() {
                break;
            }
            self.step(Some(round));
            self.now += MovingOptions::default().leave_grace;
            self.report();
            self.step(None);
            self.report();
        }
        let bytes: u64 = self.copied.iter().map(|copy| copy.bytes).sum();
        println!("{label}: {} copies of {bytes} B in {} rounds", self.copied.len(), self.last_round(|_| true));
        assert!(self.state.moves.is_empty());
        assert_eq!(violations(&self.state), Vec::<String>::new());
        assert_groups_are_together(&self.state);
    }

    /// Copies begin only with a round.
    fn step(&mut self, round: Option<usize>) {
        let mut steps = self.watch.steps(&self.state, &self.copies, self.now);
        steps.retain(|step| round.is_some() || step.action != MoveAction::Copy);
        for step in steps.iter().filter(|step| step.action == MoveAction::Copy) {
            let (table, partition) = self.state.find_partition(step.partition).unwrap();
            if let Some(round) = round.filter(|_| table.partitions.len() > 1) {
                let known = self.state.moves[&partition.id].clone();
                self.copied.push(Transfer { round, group: group_of(partition), bytes: partition.bytes, known });
            }
        }
        self.apply(Command::AdvanceMoves { steps });
    }

    /// Each executor says that its copies are complete, and that it serves what it owns.
    fn report(&mut self) {
        let executors: Vec<_> = self.state.executors.values().map(|e| (e.id.clone(), e.incarnation.clone())).collect();
        for (executor, incarnation) in executors {
            let mut said = Vec::new();
            for (id, known) in self.state.moves_of(&executor) {
                if known.to == executor && known.phase == MovePhase::Copying {
                    let version = self.state.find_partition(id).map(|(_, partition)| partition.version);
                    said.push(v1::Copied { partition_id: id.0, epoch: known.epoch, version, ..Default::default() });
                }
            }
            self.copies.take(&executor, &incarnation, &said);
            let loaded = self.state.owned_by(&executor).map(|(_, partition)| (partition.id, partition.epoch)).collect();
            self.apply(Command::ReportLoaded { executor, incarnation, loaded, hindered: BTreeMap::new() });
        }
    }

    fn last_round(&self, is_meant: impl Fn(&Move) -> bool) -> usize {
        self.copied.iter().filter(|copy| is_meant(&copy.known)).map(|copy| copy.round).max().unwrap_or(0)
    }
}
