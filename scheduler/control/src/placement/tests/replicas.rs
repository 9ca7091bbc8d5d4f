//! Sets of replicas and journals, together with the placement that keeps them whole.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::ids::{ExecutorId, RequestId, TableId, WriteId};
use proptest::prelude::*;

use crate::{
    placement::{
        self, PlacementPolicy,
        readers::{ReadPreference, readers},
    },
    state::{testing::*, *},
};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

impl Cluster {
    pub(super) fn table_with(&mut self, name: &str, buckets: u32, (option, value): (&str, &str)) -> TableId {
        let mut table = new_table(name, buckets, &["a"]);
        table.partitions.iter_mut().for_each(|partition| partition.owners.clear());
        table.params = BTreeMap::from([(option.to_owned(), value.to_owned())]);
        let mut request = Request { id: RequestId::new(), now_ms: 0, command: Command::CreateTable(Box::new(table)) };
        placement::stamp(&self.0, &mut request, 1);
        self.ok(request.command);
        self.load_all();
        self.0.table(&TableName::public(name)).unwrap().id
    }

    /// Lets all moves arrive; answers where.
    pub(super) fn finish_moves(&mut self) -> Vec<ExecutorId> {
        let moves = self.0.moves.clone();
        for (partition, known) in &moves {
            let version = self.0.find_partition(*partition).unwrap().1.version;
            let actions = [MoveAction::Copy, MoveAction::Switch { version, incarnation: self.incarnation(&known.to) }];
            let steps = actions.map(|action| MoveStep { partition: *partition, epoch: known.epoch, action }).to_vec();
            self.ok(Command::AdvanceMoves { steps });
        }
        moves.into_values().map(|known| known.to).collect()
    }

    pub(super) fn held(&self, table: TableId, name: &str) -> usize {
        self.0.tables[&table].partitions.values().filter(|p| p.owners.contains(&id(name))).count()
    }
}

/// The size of a partition includes its deleted rows, so a copy may need far less.
#[test]
fn a_partition_that_seems_too_large_is_still_drained_and_replicated() {
    let mut cluster = Cluster::with_executors(&["a"]);
    let table = cluster.table_with("t", 1, ("replicas", "1"));
    let part = StagedPart { bytes: 1 << 40, ..cluster.part(table, 0, 5) };
    cluster.ok(write(table, WriteId::new(), vec![part]));
    cluster.ok(register("b", "1"));
    cluster.0.rooms.insert(id("b"), 1 << 20);
    cluster.ok(Command::SetDraining { executor: id("a"), draining: true });
    assert_eq!(placement::moves::due(&cluster.0, &PlacementPolicy::default()).moves.len(), 1);

    let stored = std::sync::Arc::make_mut(cluster.0.tables.get_mut(&table).unwrap());
    stored.params.insert("replicas".into(), "2".into());
    let repair = placement::replicas::repair(&cluster.0, &PlacementPolicy::default(), &BTreeSet::new());
    assert!(matches!(repair, Some(Command::StartMoves { .. })), "{repair:?}");
}

#[test]
fn a_commit_needs_every_follower_in_its_running_process() {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    let table = cluster.table_with("t", 1, ("replicas", "2"));
    cluster.refused(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
    let part = cluster.replicated(table, 0);
    cluster.ok(register("b", "anew"));
    cluster.refused(write(table, WriteId::new(), vec![part]));
    cluster.ok(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
}

#[test]
fn replicas_are_spread_evenly_over_zones_and_stay_so_when_executors_join() {
    let mut cluster = Cluster::default();
    let join = |cluster: &mut Cluster, name: &str, zone: &str| {
        cluster.ok(register(name, "1"));
        cluster.0.executors.get_mut(&id(name)).unwrap().zone = zone.to_owned();
    };
    join(&mut cluster, "a", "east");
    join(&mut cluster, "c", "west");
    let before = cluster.table_with("t", 8, ("replicas", "2"));
    cluster.ok(write(before, WriteId::new(), (0..8).map(|number| cluster.replicated(before, number)).collect()));
    join(&mut cluster, "b", "east");
    join(&mut cluster, "d", "west");
    let plan = placement::moves::due(&cluster.0, &PlacementPolicy::default());
    assert_eq!(plan.moves.len(), 8);
    cluster.ok(plan.into_command());
    cluster.finish_moves();
    for table in [before, cluster.table_with("u", 12, ("replicas", "2"))] {
        let partitions = &cluster.0.tables[&table].partitions;
        assert_eq!(NAMES.map(|name| cluster.held(table, name)), [partitions.len() / 2; 4]);
        for partition in partitions.values() {
            assert_ne!(cluster.0.executors[&partition.owners[0]].zone, cluster.0.executors[&partition.owners[1]].zone);
        }
    }
}

#[test]
fn reads_go_round_and_keep_tables_that_are_bucketed_alike_together() {
    let mut cluster = Cluster::with_executors(&["a", "b", "c"]);
    let read = |cluster: &Cluster, table: TableId, turn: usize| -> Vec<ExecutorId> {
        let preference = ReadPreference { turn, ..ReadPreference::default() };
        let all = Vec::from_iter(cluster.0.tables.values().cloned());
        readers(&cluster.0, &cluster.0.tables[&table], &all, &preference, None).values().map(|e| e.id.clone()).collect()
    };
    let (t, u) = (cluster.table_with("t", 6, ("replicas", "2")), cluster.table_with("u", 6, ("replicas", "3")));
    assert_ne!(read(&cluster, t, 0), read(&cluster, t, 1));
    assert!((0..6).all(|turn| read(&cluster, t, turn) == read(&cluster, u, turn)));
    let single = cluster.table_with("v", 6, ("replicas", "1"));
    assert!((0..6).all(|turn| read(&cluster, t, turn) == read(&cluster, single, turn)));
}

#[test]
fn only_the_tables_of_a_query_limit_its_replicas() {
    let mut cluster = Cluster::with_executors(&["a", "b", "c"]);
    let tables = [("t", 8), ("u", 32)].map(|(name, buckets)| cluster.table_with(name, buckets, ("replicas", "2")));
    let read = |cluster: &Cluster, turn: usize| {
        let query = tables.map(|table| std::sync::Arc::clone(&cluster.0.tables[&table]));
        let preference = ReadPreference { turn, ..ReadPreference::default() };
        query.each_ref().map(|table| {
            let chosen = readers(&cluster.0, table, &query, &preference, None);
            chosen.values().map(|e| e.id.0.clone()).collect::<String>()
        })
    };
    let before = [read(&cluster, 0), read(&cluster, 1)];
    assert_ne!(before[0], before[1]);
    assert!(before.iter().all(|[coarse, fine]| coarse.repeat(4) == *fine), "{before:?}");
    cluster.table_with("unrelated", 8, ("replicas", "1"));
    assert_eq!([read(&cluster, 0), read(&cluster, 1)], before);
}

#[test]
fn primaries_become_even_after_a_failover() {
    let (mut cluster, policy) = (Cluster::with_executors(&["a", "b", "c"]), PlacementPolicy::default());
    let tables = ["t", "u"].map(|name| cluster.table_with(name, 12, ("replicas", "3")));
    for table in tables {
        cluster.ok(write(table, WriteId::new(), (0..12).map(|number| cluster.replicated(table, number)).collect()));
    }
    let primaries = |cluster: &Cluster| {
        tables.map(|t| cluster.0.tables[&t].partitions.values().map(|p| p.owners[0].0.clone()).collect::<String>())
    };
    for event in [Command::ExecutorDown { executor: id("a"), incarnation: "1".into() }, register("a", "again")] {
        assert_eq!(placement::primaries::even_out(&cluster.0, &policy), None);
        cluster.ok(event);
        cluster.ok(placement::next(&cluster.0, &policy, &Default::default()).unwrap());
        assert_eq!(placement::primaries::even_out(&cluster.0, &policy), None, "not all replicas serve");
        cluster.load_all();
    }
    assert!(!primaries(&cluster)[0].contains('a'));
    cluster.ok(placement::primaries::even_out(&cluster.0, &policy).unwrap());
    cluster.load_all();
    let [t, u] = primaries(&cluster);
    assert!(t == u && ['a', 'b', 'c'].map(|name| t.matches(name).count()) == [4; 3], "{t} {u}");
    assert_eq!(placement::primaries::even_out(&cluster.0, &policy), None);
}

proptest! {
    /// Executors fail and come back, and decisions reach the log late.
    #[test]
    fn no_owner_ever_lacks_a_write_and_the_set_becomes_whole_again(
        wanted in 2_usize..4,
        steps in proptest::collection::vec((0_u8..8, 0_usize..4), 0..80),
    ) {
        let mut cluster = Cluster::with_executors(&NAMES);
        let table = cluster.table_with("t", 1, ("replicas", &wanted.to_string()));
        let mut complete: BTreeSet<ExecutorId> = NAMES.map(id).into();
        let mut decided = None;
        let calm = (0..4).map(|who| (1, who)).chain([2, 3, 4, 5].repeat(6).into_iter().map(|step| (step, 0)));
        for (step, who) in steps.into_iter().chain(calm) {
            let executor = id(NAMES[who]);
            match step {
                0 => drop(cluster.ok(Command::ExecutorDown { incarnation: cluster.incarnation(&executor), executor })),
                1 => drop(cluster.ok(register(NAMES[who], "again"))),
                2 => cluster.load_all(),
                3 => decided = placement::replicas::repair(&cluster.0, &PlacementPolicy::default(), &BTreeSet::new()),
                4 => drop(decided.take().map(|command| cluster.ok(command))),
                5 => complete.extend(cluster.finish_moves()),
                _ => {
                    if cluster.apply(write(table, WriteId::new(), vec![cluster.replicated(table, 0)])).outcome.is_ok() {
                        complete = cluster.partition(table, 0).owners.iter().cloned().collect();
                        prop_assert!(complete.len() >= 2);
                    }
                }
            }
            let partition = cluster.partition(table, 0);
            let known: Vec<_> = partition.owners.iter().chain(&partition.eligible).collect();
            prop_assert!(known.iter().all(|id| complete.contains(*id)));
            prop_assert!(partition.version == 0 || known.len() >= 2, "a copy was given up that may be the last");
        }
        prop_assert_eq!(cluster.partition(table, 0).owners.len(), wanted);
    }
}
