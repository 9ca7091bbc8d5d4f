//! The rules of growth, with a limit of 1,000 rows in one partition.
use ancho_core::ids::{TableId, WriteId};

use super::*;
use crate::{
    placement::stamp,
    state::{
        Command, NewTable, Request,
        testing::{Cluster, id, new_table, write},
    },
};

const POLICY: GrowthPolicy = GrowthPolicy { rows: 1000, bytes: 1 << 20 };

/// A keyless table on two executors whose partitions have so many rows.
fn table_of(rows: &[u64]) -> (Cluster, TableId) {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    cluster.0.cluster_version = ancho_core::release::ClusterVersion::V4;
    let mut new = new_table("t", rows.len() as u32, &["a", "b"]);
    new.partition_spec = AutoLayout { count: rows.len() as u32, by: SpreadBy::Runs(8) }.spec();
    if rows.len() == 1 {
        let partitions = vec![NewPartition { key: PartitionKey::default(), owners: vec![id("a")] }];
        new = NewTable { partition_spec: PartitionSpec::default(), partitions, ..new };
    }
    let table = cluster.create(new);
    let parts = rows.iter().enumerate().map(|(number, rows)| cluster.part(table, number, *rows)).collect();
    cluster.ok(write(table, WriteId::new(), parts));
    (cluster, table)
}

fn apply(cluster: &mut Cluster, change: RelayoutChange) {
    let command = Command::Relayout(Box::new(change));
    let mut request = Request { id: ancho_core::ids::RequestId::new(), now_ms: 0, command };
    stamp(&cluster.0, &mut request, 1);
    cluster.ok(request.command);
}

fn rotation(cluster: &Cluster, table: TableId, overwrites: bool) -> Option<Rotation> {
    Rotation::of(&routing(&cluster.0.tables[&table], overwrites, None))
}

#[test]
fn only_a_few_oversized_partitions_are_copied() {
    // More than 64 MiB in each, at 10 bytes a row.
    let full = [7_000_000; 16];
    for (rows, added, copied_into) in [
        ([1000].as_slice(), None, None),
        (&[1001], Some(15), None),
        (&[1999], Some(15), None),
        (&[2000], None, Some(16)),
        (&[600, 600], Some(14), None),
        (&[5000, 5000], None, None),
        (&[5000; 16], None, None),
        (&full, Some(48), None),
        (&[1, 1], None, Some(1)),
    ] {
        let (cluster, table) = table_of(rows);
        let table = &cluster.0.tables[&table];
        let found = POLICY.growth(&cluster.0, table).map(|change| match change {
            RelayoutChange::Grow { partitions, .. } => partitions.len(),
            other => panic!("{other:?}"),
        });
        assert_eq!((found, POLICY.due(&cluster.0, table)), (added, copied_into), "{rows:?}");
    }
}

#[test]
fn a_first_load_gets_all_partitions_and_fills_one_for_each_executor_at_a_time() {
    let size = Size { rows: 5000, bytes: 1 << 20 };
    let (cluster, table) = table_of(&[0]);
    assert_eq!(POLICY.for_load(&cluster.0, &cluster.0.tables[&table], size), Some(16));
    let (cluster, table) = table_of(&[0; 16]);
    let window = |bytes| POLICY.window(&cluster.0, &cluster.0.tables[&table], Size { rows: 0, bytes }, false);
    let width = |bytes| window(bytes).map(|window| window.partitions);
    assert_eq!([0, 1 << 20, 32 << 20].map(width), [None, Some(2), None]);
    let keys = rotation(&cluster, table, false).unwrap().keys;
    let owner = |key: &PartitionKey| cluster.0.tables[&table].partition(key).unwrap().owners.clone();
    assert!(keys.windows(2).all(|pair| owner(&pair[0]) != owner(&pair[1])));
}

#[test]
fn a_window_knows_the_rows_that_the_table_will_have() {
    let (cluster, table) = table_of(&[100; 16]);
    let window =
        |overwrites| POLICY.window(&cluster.0, &cluster.0.tables[&table], Size { rows: 7, bytes: 1 }, overwrites);
    assert_eq!([false, true].map(|overwrites| window(overwrites).unwrap().table_rows), [1607, 7]);
}

#[test]
fn growth_keeps_the_first_partition_and_the_writes_under_way() {
    let (mut cluster, table) = table_of(&[1001]);
    let (before, staged) = (cluster.0.tables[&table].clone(), cluster.part(table, 0, 5));
    let growth = POLICY.growth(&cluster.0, &before).unwrap();
    apply(&mut cluster, growth.clone());
    apply(&mut cluster, growth);
    let after = cluster.0.tables[&table].clone();
    assert_eq!((after.version, after.schema_version), (before.version, before.schema_version));
    assert_eq!(after.partition(&PartitionKey::default()), before.partitions.values().next());
    assert_eq!([after.partitions.count_owned_by(&id("a")), after.partitions.count_owned_by(&id("b"))], [8, 8]);
    assert_eq!((POLICY.growth(&cluster.0, &after), POLICY.due(&cluster.0, &after)), (None, None));
    cluster.ok(write(table, WriteId::new(), vec![staged]));

    let appended = rotation(&cluster, table, false).unwrap();
    assert_eq!((appended.keys.len(), appended.later, appended.join_after), (15, vec![PartitionKey::default()], 1006));
    assert_eq!(rotation(&cluster, table, true).unwrap().keys.len(), 16);
}

#[test]
fn a_small_table_grows_for_a_large_write_and_does_not_shrink_before_its_commit() {
    let (mut cluster, table) = table_of(&[10]);
    let growth = |rows, overwrites| {
        POLICY.growth_for(&cluster.0, &cluster.0.tables[&table], Size { rows, bytes: 0 }, overwrites)
    };
    assert_eq!((growth(990, false), growth(991, true)), (None, None));
    let growth = growth(991, false).unwrap();
    apply(&mut cluster, growth);
    assert_eq!(POLICY.due(&cluster.0, &cluster.0.tables[&table]), None);
}

#[test]
fn growth_is_skipped_once_the_table_is_to_be_copied() {
    let (mut cluster, table) = table_of(&[1001]);
    let growth = POLICY.growth(&cluster.0, &cluster.0.tables[&table]).unwrap();
    let spec = PartitionSpec::new(vec!["bucket(4, k)".into()]);
    cluster.ok(Command::Relayout(Box::new(RelayoutChange::Request {
        table,
        schema_version: 0,
        spec,
        automatic: false,
    })));
    apply(&mut cluster, growth);
    assert_eq!(cluster.0.tables[&table].partitions.len(), 1);
}
