//! What goes to an executor, and into the log, when something changes.
use ancho_core::{
    ids::{RequestId, WriteId},
    release::ExecutorRelease,
};

use super::*;
use crate::{
    sessions::claims::{Claims, Correction},
    state::{
        Command, DepartureChange, MoveAction, MoveStep, NewMove, Relieves, Request, TableName,
        testing::{Cluster, id, new_table, write},
    },
};

fn current() -> v1::Hello {
    let version = ExecutorRelease::current().to_string();
    v1::Hello { executor_id: "a".into(), incarnation: "1".into(), version, ..Default::default() }
}

fn sent(feed: &mut Feed, cluster: &Cluster) -> Vec<v1::AssignmentChanges> {
    feed.observe(&Arc::new(cluster.0.clone()));
    let messages = if feed.due() == Due::Nothing { Vec::new() } else { feed.messages() };
    messages.into_iter().filter_map(|m| if let Down::AssignmentChanges(c) = m { Some(c) } else { None }).collect()
}

/// Tables, partitions, removed partitions and removed tables.
fn counts(messages: &[v1::AssignmentChanges]) -> Vec<[usize; 4]> {
    let count = |m: &v1::AssignmentChanges| {
        [m.tables.len(), m.partitions.len(), m.removed_partitions.len(), m.removed_tables.len()]
    };
    messages.iter().map(count).collect()
}

#[test]
fn after_the_first_message_only_changes_are_sent() {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    let table = cluster.create(new_table("t", 100, &["a", "b"]));
    let mut feed = Feed::new(&current());
    let first = sent(&mut feed, &cluster);
    assert_eq!((first[0].whole, counts(&first)), (true, vec![[1, 50, 0, 0]]));

    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 1, 5)]));
    assert!(sent(&mut feed, &cluster).is_empty(), "it is another executor's");
    for known in 0..3 {
        cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
        let next = sent(&mut feed, &cluster);
        assert_eq!(counts(&next), [[0, 1, 0, 0]]);
        let change = &next[0].partitions[0];
        assert_eq!((change.known_commits, change.assignment.as_ref().unwrap().commits.len()), (known, 1));
    }
    assert_eq!(feed.examined(), 3);

    cluster.create(new_table("u", 4, &["a", "b"]));
    assert_eq!(counts(&sent(&mut feed, &cluster)), [[1, 2, 0, 0]]);
    cluster.ok(Command::RenameTable { name: TableName::public("u"), to: TableName::public("v"), if_exists: false });
    assert_eq!(counts(&sent(&mut feed, &cluster)), [[1, 2, 0, 0]]);
    cluster.ok(Command::DropTable { name: TableName::public("v"), if_exists: false });
    assert_eq!(counts(&sent(&mut feed, &cluster)), [[0, 0, 2, 1]]);
}

#[test]
fn definitions_are_sent_when_they_change() {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    cluster.ok(Command::RaiseClusterVersion { to: ancho_core::release::ClusterVersion::V4 });
    let mut feed = Feed::new(&current());
    // Whether they were sent, and how many the executor has.
    let mut told = |cluster: &Cluster| {
        feed.observe(&Arc::new(cluster.0.clone()));
        let is_sent = feed.messages().iter().any(|message| matches!(message, Down::Lineage(_)));
        assert_eq!(*feed.lineage(), cluster.0.lineage(&id("a")));
        (is_sent, feed.lineage().definitions.len())
    };
    let table = cluster.create(new_table("t", 1, &["a"]));
    assert_eq!(told(&cluster), (true, 1));
    cluster.create(new_table("u", 1, &["a"]));
    assert_eq!(told(&cluster), (true, 2));
    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
    cluster.create(new_table("elsewhere", 1, &["b"]));
    assert_eq!(told(&cluster), (false, 2));
    cluster.ok(Command::RenameTable { name: TableName::public("u"), to: TableName::public("v"), if_exists: false });
    assert_eq!(told(&cluster), (true, 2));
    cluster.ok(Command::DropTable { name: TableName::public("v"), if_exists: false });
    assert_eq!(told(&cluster), (true, 1));
}

#[test]
fn an_executor_learns_at_once_that_it_has_the_only_copy() {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    let table = cluster.create(new_table("t", 1, &["a"]));
    let partition = cluster.partition(table, 0).id;
    let mut feed = Feed::new(&current());
    for owners in [vec![id("a"), id("b")], vec![id("a")]] {
        let replicated = owners.len() > 1;
        let partitions = &mut Arc::make_mut(cluster.0.tables.get_mut(&table).unwrap()).partitions;
        partitions.get_mut(&partition).unwrap().owners = owners;
        feed.observe(&Arc::new(cluster.0.clone()));
        assert_eq!(feed.due(), Due::Now);
        assert_eq!(sent(&mut feed, &cluster)[0].partitions[0].assignment.as_ref().unwrap().replicated, replicated);
    }
}

#[test]
fn a_copy_becomes_urgent_when_its_source_stops() {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    cluster.ok(Command::RaiseClusterVersion { to: ancho_core::release::ClusterVersion::V4 });
    let table = cluster.create(new_table("t", 1, &["b"]));
    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
    let partition = cluster.partition(table, 0).id;
    let moves = vec![NewMove { partition, epoch: 1, to: id("a"), relieves: Relieves::Primary }];
    cluster.ok(Command::StartMoves { moves });
    cluster.ok(Command::AdvanceMoves { steps: vec![MoveStep { partition, epoch: 1, action: MoveAction::Copy }] });
    let mut feed = Feed::new(&current());
    let mut urgency = |cluster: &Cluster| {
        let told = sent(&mut feed, cluster).remove(0).partitions.remove(0);
        told.assignment.unwrap().source.unwrap().version
    };
    assert_eq!(urgency(&cluster), 0);
    let stop = Command::Departures(DepartureChange::Stop { executor: id("b"), incarnation: "1".into() });
    cluster.0.apply(Request { id: RequestId::new(), now_ms: 0, command: stop }).outcome.unwrap();
    assert_eq!(urgency(&cluster), 1);
}

#[test]
fn many_assignments_go_in_messages_of_bounded_size() {
    let assignment = v1::Assignment { partition: "k".repeat(3_000), ..Default::default() };
    let partitions = vec![v1::PartitionChange { assignment: Some(assignment), known_commits: 0 }; 1_000];
    let pieces = Feed::new(&current()).pieces(v1::AssignmentChanges { whole: true, partitions, ..Default::default() });
    let flags: Vec<_> = pieces.iter().map(|piece| (piece.sequence, piece.whole, piece.more)).collect();
    assert_eq!(flags, [(1, true, true), (2, false, true), (3, false, false)]);
    assert_eq!(pieces.iter().map(|piece| piece.partitions.len()).sum::<usize>(), 1_000);
    assert!(pieces.iter().all(|piece| piece.encoded_len() < MESSAGE_BYTES + 8_000));
}

#[test]
fn the_log_gets_only_what_changed_in_a_report() {
    let mut cluster = Cluster::with_executors(&["a"]);
    cluster.create(new_table("t", 100, &["a"]));
    cluster.load_all();
    let mut claims = Claims::new(current());
    let loaded = (1..=100).map(|partition_id| v1::Loaded { partition_id, epoch: 1, version: 0 }).collect();
    claims.take(v1::Beat { sequence: 1, loaded, ..Default::default() });
    assert_eq!(claims.check(&cluster.0), Correction::None);
    let changes = |sequence, unloaded| v1::BeatChanges {
        beat: Some(v1::Beat { sequence, ..Default::default() }),
        unloaded,
        same_hindrances: true,
    };
    assert!(claims.take_changes(&changes(2, vec![])) && claims.is_confirmed());
    assert!(!claims.take_changes(&changes(4, vec![8])), "one is missing");
    assert!(claims.take_changes(&changes(3, vec![7])));

    let Correction::Write(command) = claims.check(&cluster.0) else { panic!() };
    let Command::ChangeLoaded { removed, loaded, .. } = &*command else { panic!("{command:?}") };
    assert_eq!((removed.clone(), loaded.len()), (vec![PartitionId(7)], 0));
    cluster.ok(*command);
    assert_eq!(claims.check(&cluster.0), Correction::None);
}
