//! An entry costs what it touches: what it leaves alone stays shared with the former state.
use std::time::Duration;

use ancho_core::release::ClusterVersion;

use super::*;

const RETENTION: Duration = Duration::from_secs(600);

/// A cluster at version 2 with one table on two executors, which serve it.
fn served(buckets: u32) -> (Cluster, TableId) {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V2 });
    let table = cluster.create(new_table("t", buckets, &["a", "b"]));
    cluster.load_all();
    (cluster, table)
}

/// The partitions of which `after` has a copy of its own.
fn copied(before: &ClusterState, after: &ClusterState, table: TableId) -> Vec<PartitionId> {
    let (old, new) = (&before.tables[&table].partitions, &after.tables[&table].partitions);
    new.keys().filter(|&id| !new.shares(old, id)).copied().collect()
}

/// Commits a row to each of these partitions, without checking the invariants.
fn commit_at(cluster: &mut Cluster, table: TableId, numbers: &[usize], now_ms: u64) {
    let parts = numbers.iter().map(|number| cluster.part(table, *number, 1)).collect();
    let command = write(table, WriteId::new(), parts);
    cluster.0.apply(Request { id: RequestId::new(), now_ms, command }).outcome.unwrap();
}

fn request(id: &str, rows: u64) -> WriteRequest {
    WriteRequest { id: id.into(), rows, statement: None }
}

#[test]
fn an_entry_copies_only_what_it_changes() {
    let (mut cluster, table) = served(700);
    let (before, touched) = (cluster.0.clone(), cluster.partition(table, 401).id);
    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 401, 5)]));
    assert_eq!(copied(&before, &cluster.0, table), [touched]);
    assert!(before.executors.keys().all(|id| cluster.0.executors.shares(&before.executors, id)));
    let changes = cluster.0.tables_changed_since(&before);
    assert_eq!((changes.len(), changes[0].partitions().len()), (1, 1));
    assert!(copied(&before, &cluster.0.as_of(&before), table).is_empty(), "a transaction's view");

    let before = cluster.0.clone();
    cluster.ok(Command::ExecutorDown { executor: id("a"), incarnation: "1".into() });
    assert!(cluster.0.tables_changed_since(&before).is_empty());
    assert!(cluster.0.executors.shares(&before.executors, &id("b")));

    let moved = cluster.partition(table, 0).id;
    cluster.ok(Command::Place { placements: vec![Placement { partition: moved, epoch: 1, owners: vec![id("b")] }] });
    assert_eq!(copied(&before, &cluster.0, table), [moved]);
    assert_eq!(copied(&before, &cluster.0.as_of(&before), table), [moved]);
    assert_eq!((cluster.0.owned_by(&id("a")).count(), cluster.0.owned_by(&id("b")).count()), (349, 351));
    assert_eq!(cluster.0.tables[&table].partition(&bucket(401)).map(|p| p.id), Some(touched));
}

#[test]
fn a_report_changes_by_parts_and_only_for_what_is_owned() {
    let (mut cluster, table) = served(4);
    let [first, foreign, second] = [0, 1, 2].map(|number| cluster.partition(table, number).id);
    let change = |removed, loaded, hindered| Command::ChangeLoaded {
        executor: id("a"),
        incarnation: "1".into(),
        removed,
        loaded,
        hindered,
    };
    let hindered = BTreeMap::from([(first, "full".to_owned()), (foreign, "full".to_owned())]);
    cluster.ok(change(vec![first], BTreeMap::from([(foreign, 1), (first, 7)]), hindered));
    let executor = &cluster.0.executors[&id("a")];
    assert_eq!((&executor.loaded, executor.hindered.len()), (&BTreeMap::from([(second, 1)]), 1));
    cluster.ok(change(vec![first], BTreeMap::from([(first, 1)]), BTreeMap::new()));
    let executor = &cluster.0.executors[&id("a")];
    assert_eq!((executor.loaded.len(), executor.hindered.len()), (2, 0));
}

#[test]
fn only_partitions_that_never_held_rows_are_dropped() {
    let (mut cluster, table) = served(3);
    commit_at(&mut cluster, table, &[0], 1);
    let [filled, empty, unlisted] = [0, 1, 2].map(|number| cluster.partition(table, number).id);
    let command = write(table, WriteId::new(), vec![cluster.part(table, 1, 5)]);
    cluster.ok(Command::DropEmptyPartitions { table, partitions: vec![filled, empty] });
    let late = cluster.0.apply(Request { id: RequestId::new(), now_ms: 2, command });
    assert!(late.outcome.is_err(), "rows that were staged in it are not acknowledged");
    assert_eq!(cluster.0.tables[&table].partitions.keys().copied().collect::<Vec<_>>(), [filled, unlisted]);
    assert!(cluster.0.tables[&table].partition(&bucket(1)).is_none());
    assert!(cluster.0.executors[&id("b")].loaded.is_empty());
}

#[test]
fn each_request_of_a_group_is_applied_once_and_keeps_its_count() {
    let (mut cluster, table) = served(1);
    let part = cluster.part(table, 0, 5);
    let group = |write_id, requests| Command::CommitGroup {
        requests,
        command: Box::new(write(table, write_id, vec![part.clone()])),
    };
    let first = group(WriteId::new(), vec![request("x", 2), request("y", 3)]);
    let committed = cluster.ok(first.clone());
    assert!(matches!(committed, Outcome::Committed { .. }));
    assert_eq!(cluster.ok(first.clone()), committed);
    assert_eq!(["x", "y"].map(|id| cluster.0.written.find(id).unwrap().rows), [2, 3]);

    for (other, overlap) in [("y", "y"), ("z", "z")] {
        let outcome = cluster.ok(group(WriteId::new(), vec![request("z", 2), request(other, 3)]));
        assert_eq!(outcome, Outcome::Overlaps { requests: vec![overlap.to_owned()] });
    }
    assert_eq!((cluster.0.tables[&table].rows(), cluster.0.written.find("z")), (5, None));

    (0..KEEP_COMMITS).for_each(|_| commit_at(&mut cluster, table, &[0], 77));
    assert_eq!(cluster.ok(first), Outcome::Repeated { rows: 5 });
}

#[test]
fn time_travel_and_transactions_outlast_hundreds_of_commits() {
    let (mut cluster, table) = served(2);
    commit_at(&mut cluster, table, &[0, 1], 1000);
    let snapshot = cluster.0.clone();
    for version in 2..=500 {
        let numbers: &[usize] = if version % 2 == 0 { &[0] } else { &[0, 1] };
        commit_at(&mut cluster, table, numbers, 1000 * version);
    }
    let versions = |table: &Table| table.partitions.values().map(|p| p.version).collect::<Vec<_>>();
    let (state, now) = (&cluster.0, &cluster.0.tables[&table]);
    for version in [0, 1, 2, 77, 400, 499, 500] {
        let former = state.table_as_of(now, version, 500_000, RETENTION).unwrap();
        assert_eq!(versions(&former), [version, version.div_ceil(2)]);
    }
    assert_eq!([999, 1000, 77_500].map(|ms| state.table_version_at(now, ms).ok()), [None, Some(1), Some(77)]);
    assert_eq!(versions(&state.as_of(&snapshot).tables[&table]), [1, 1]);

    let too_old = state.table_as_of(now, 1, 602_000, RETENTION).unwrap_err();
    assert!(too_old.message.ends_with("600 seconds"), "{too_old}");
    let without_log = now.as_of(1, 500_000, RETENTION).unwrap_err();
    assert!(without_log.message.ends_with("64 commits of a partition"), "{without_log}");
}
