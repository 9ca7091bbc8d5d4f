//! Relayouts in the state machine.
use ancho_core::{
    error::ErrorKind,
    ids::{RequestId, WriteId},
    release::ClusterVersion,
};

use super::*;
use crate::state::{
    Command, Request,
    testing::{Cluster, new_table, write},
    undo::Point,
};

fn command(change: RelayoutChange) -> Command {
    Command::Relayout(Box::new(change))
}

fn step(copy: TableId, step: RelayoutStep) -> Command {
    command(RelayoutChange::Advance { copy, step })
}

pub(in crate::state) fn swap(copy: TableId, version: u64) -> Command {
    step(copy, RelayoutStep::Swap { version, uploaded: BTreeMap::new() })
}

/// Copies a table into four buckets, and holds its commits.
pub(in crate::state) fn close(cluster: &mut Cluster, table: TableId) -> TableId {
    let new = new_table("", 4, &["a"]);
    cluster.ok(command(RelayoutChange::Request {
        table,
        schema_version: 0,
        spec: new.partition_spec,
        automatic: false,
    }));
    let job = cluster.0.relayout(table).unwrap().id;
    cluster.ok(command(RelayoutChange::Begin { table, job, schema_version: 0, partitions: new.partitions }));
    let copy = cluster.0.relayout(table).unwrap().copy.unwrap();
    cluster.ok(write(copy, WriteId::new(), vec![cluster.part(copy, 3, cluster.0.tables[&table].rows())]));
    cluster.load_all();
    cluster.ok(step(copy, RelayoutStep::Close));
    copy
}

fn closed() -> (Cluster, TableId, TableId) {
    let mut cluster = Cluster::with_executors(&["a"]);
    cluster.0.cluster_version = ClusterVersion::V3;
    let table = cluster.create(new_table("t", 2, &["a"]));
    cluster.ok(insert(&cluster, table));
    let copy = close(&mut cluster, table);
    (cluster, table, copy)
}

fn insert(cluster: &Cluster, table: TableId) -> Command {
    write(table, WriteId::new(), vec![cluster.part(table, 0, 5)])
}

#[test]
fn a_hold_ends_by_itself_and_the_swap_is_then_too_late() {
    let (mut cluster, table, copy) = closed();
    let commit = insert(&cluster, table);
    assert!(matches!(cluster.ok(commit.clone()), Outcome::Closing { .. }));
    let now_ms = cluster.0.relayout(table).unwrap().changed_ms + HOLD_MS;
    let mut later = |command| cluster.0.apply(Request { id: RequestId::new(), now_ms, command }).outcome.unwrap();
    assert!(matches!(later(swap(copy, 1)), Outcome::Outdated { .. }));
    assert!(matches!(later(commit), Outcome::Committed { .. }));

    cluster.ok(step(copy, RelayoutStep::Close));
    assert!(matches!(cluster.ok(swap(copy, 1)), Outcome::Outdated { .. }));
    assert!(cluster.refused(swap(copy, 2)).message.contains("has 10 rows, and its copy 5"));
}

#[test]
fn a_swap_fences_the_writes_and_keys_of_the_old_layout() {
    let (mut cluster, table, copy) = closed();
    let commit = insert(&cluster, table);
    assert_eq!(cluster.ok(swap(copy, 1)), Outcome::Done);
    assert_eq!((cluster.0.tables[&table].partitions.len(), cluster.0.listed().count()), (4, 1));
    assert_eq!(cluster.refused(commit).kind, ErrorKind::StaleRoute);
    let add =
        RelayoutChange::AddPartitions { table, schema_version: 0, partitions: new_table("", 8, &["a"]).partitions };
    assert_eq!(cluster.refused(command(add)).kind, ErrorKind::StaleRoute);
}

#[test]
fn a_new_attempt_fences_the_old_one_and_a_drop_leaves_nothing() {
    let (mut cluster, table, first) = closed();
    let second = close(&mut cluster, table);
    assert_eq!(cluster.refused(swap(first, 1)).kind, ErrorKind::NotFound);
    let running = Cluster(cluster.0.clone());
    assert_eq!(cluster.ok(swap(second, 1)), Outcome::Done);
    for mut cluster in [running, cluster] {
        cluster.ok(Command::DropTable { name: TableName::public("t"), if_exists: false });
        assert_eq!((cluster.0.tables.len(), cluster.0.relayouts().count()), (0, 0));
    }
}

#[test]
fn a_released_layout_is_an_error_and_not_an_empty_table() {
    let (mut cluster, table, copy) = closed();
    let snapshot = cluster.0.clone();
    cluster.ok(swap(copy, 1));
    let rows_at = |state: &ClusterState, version| {
        let found = state.layout_at(&state.tables[&table], Point::Version(version));
        found.map(|found| found.map(|(former, _)| former.rows())).map_err(|error| error.kind)
    };
    assert_eq!((rows_at(&cluster.0, 1), rows_at(&cluster.0, 2)), (Ok(Some(5)), Ok(None)));
    assert_eq!(cluster.0.as_of(&snapshot).tables[&table], snapshot.tables[&table]);

    let (former, until_ms) = cluster.0.held_layouts().next().unwrap();
    assert_eq!(until_ms, cluster.0.relayout(table).unwrap().changed_ms + 600_000);
    cluster.ok(command(RelayoutChange::Release { tables: vec![former, table] }));
    assert_eq!((rows_at(&cluster.0, 1), cluster.0.tables.len()), (Err(ErrorKind::NotFound), 1));
}
