//! Restores of states that went back in time or were lost.
use ancho_core::{
    error::ErrorKind,
    ids::{RequestId, WriteId},
    recovery::{Replica, Seen, Verdict},
    release::ClusterVersion,
    schema::{to_hex, to_ipc},
    snapshot::{SnapshotLocation, StoredObject},
};
use arrow::datatypes::{DataType, Field, Schema as ArrowSchema};

use super::*;
use crate::state::{
    Command, NewPartition, NewTable, Request, TableName, Waiting,
    testing::{Cluster, bucket, id, new_table, write},
    violations,
};

/// Later than the time at which `Cluster` applies commands.
const LATER_MS: u64 = 1000;

fn cluster(name: &str, executors: &[&str]) -> Cluster {
    let mut cluster = Cluster::with_executors(executors);
    cluster.ok(Command::InitCluster { cluster_id: name.into() });
    cluster.0.cluster_version = ClusterVersion::V2;
    cluster.ok(Command::BeginTimeline { id: Uuid::new_v4() });
    cluster
}

/// A copy of a state, on which schedulers have started.
fn backup(of: &Cluster) -> Cluster {
    let mut state = of.0.clone();
    let command = Command::BeginTimeline { id: Uuid::new_v4() };
    state.apply(Request { id: RequestId::new(), now_ms: LATER_MS, command }).outcome.unwrap();
    Cluster(state)
}

/// Writes five rows to each partition.
fn insert(cluster: &mut Cluster, table: TableId) -> WriteId {
    let (write_id, count) = (WriteId::new(), cluster.0.tables[&table].partitions.len());
    cluster.ok(write(table, write_id, (0..count).map(|number| cluster.part(table, number, 5)).collect()));
    write_id
}

/// The disk of an executor that has published everything.
fn disk(cluster: &Cluster, executor: &str) -> Inventory {
    let mut replicas = Vec::new();
    for table in cluster.0.tables.values() {
        replicas.extend(table.partitions.values().filter(|p| p.owners.contains(&id(executor))).map(|p| Replica {
            partition: p.id,
            table: Some(table.id),
            table_name: table.name.to_string(),
            key: p.key.display(),
            epoch: p.epoch,
            version: p.version,
            write: p.commits.last().map(|commit| commit.write_id),
            rows: p.rows,
            bytes: p.bytes,
            schema: to_hex(&to_ipc(&table.schema.0)),
            staged: Vec::new(),
        }));
    }
    let seen = Some(Seen { timelines: cluster.0.history().ids(), revision: cluster.0.revision });
    let (cluster_id, url) = (cluster.0.cluster_id.clone(), format!("http://{executor}"));
    let definitions = cluster.0.lineage(&id(executor)).definitions;
    Inventory { executor: id(executor), cluster_id, url, seen, replicas, definitions }
}

fn restore(into: &mut Cluster, catalog: Option<Catalog>, inventories: Vec<Inventory>) -> RestoreReport {
    let restore = Restore { timeline: Uuid::new_v4(), trusts_journals: catalog.is_some(), catalog, inventories };
    let report = into.0.restore(restore, 2 * LATER_MS).unwrap();
    assert_eq!(violations(&into.0), Vec::<String>::new());
    report
}

fn rows(cluster: &Cluster, table: &str) -> u64 {
    cluster.0.table(&TableName::public(table)).unwrap().rows()
}

#[test]
fn disks_that_are_ahead_are_adopted_with_their_new_partitions() {
    let mut live = cluster("one", &["a", "b"]);
    let table = live.create(new_table("t", 2, &["a", "b"]));
    insert(&mut live, table);
    let mut old = backup(&live);
    live.ok(Command::EnsurePartitions {
        table,
        partitions: vec![NewPartition { key: bucket(7), owners: vec![id("b")] }],
    });
    insert(&mut live, table);
    let disks = vec![disk(&live, "a"), disk(&live, "b")];
    let verdict = |state: &ClusterState| state.lineage(&id("a")).verdict(state.revision, disks[0].seen.as_ref());
    assert_eq!(verdict(&old.0), Verdict::Stale);

    let report = restore(&mut old, None, disks.clone());
    assert_eq!((report.adopted.len(), report.losses, report.missing.len()), (3, vec![], 0));
    assert_eq!((rows(&old, "t"), verdict(&old.0)), (25, Verdict::Rejoin));
    assert_eq!(old.0.tables[&table].partition(&bucket(7)).unwrap().owners, [id("b")]);
    assert!(restore(&mut old, None, disks.clone()).adopted.is_empty() && rows(&old, "t") == 25);
}

#[test]
fn a_layout_that_is_newer_than_the_backup_replaces_the_old_one() {
    use crate::state::relayout::tests::{close, swap};

    let mut live = cluster("one", &["a"]);
    let table = live.create(new_table("t", 2, &["a"]));
    insert(&mut live, table);
    let before = backup(&live);
    let copy = close(&mut live, table);
    let during = backup(&live);
    live.ok(swap(copy, 1));
    for mut old in [before, during] {
        let report = restore(&mut old, None, vec![disk(&live, "a")]);
        assert_eq!((rows(&old, "t"), old.0.tables.len(), report.losses), (10, 1, vec![]));
        assert_eq!(old.0.tables[&table].partition_spec, live.0.tables[&table].partition_spec);
        assert_eq!(old.0.tables[&table].partition(&bucket(3)).unwrap().rows, 10);
    }
}

#[test]
fn a_partition_is_adopted_in_place_of_the_empty_one_that_had_its_key() {
    let mut live = cluster("one", &["a"]);
    let table = live.create(new_table("t", 1, &["a"]));
    let mut old = backup(&live);
    live.ok(Command::DropEmptyPartitions { table, partitions: vec![live.partition(table, 0).id] });
    let partitions = vec![NewPartition { key: bucket(0), owners: vec![id("a")] }];
    live.ok(Command::EnsurePartitions { table, partitions });
    insert(&mut live, table);
    let report = restore(&mut old, None, vec![disk(&live, "a")]);
    assert_eq!((rows(&old, "t"), old.0.tables[&table].partitions.len(), report.losses), (5, 1, vec![]));
}

#[test]
fn a_table_created_after_the_backup_is_adopted_and_a_dropped_one_is_not() {
    let mut live = cluster("one", &["a", "b"]);
    live.create(new_table("dropped", 1, &["a"]));
    let mut old = backup(&live);
    old.ok(Command::DropTable { name: TableName::public("dropped"), if_exists: false });
    let table = live.create(new_table("t", 2, &["a", "b"]));
    insert(&mut live, table);

    let partial = restore(&mut Cluster(old.0.clone()), None, vec![disk(&live, "a")]);
    assert!(partial.losses[0].contains("may have more partitions"), "{partial:?}");
    let report = restore(&mut old, None, vec![disk(&live, "a"), disk(&live, "b")]);
    assert_eq!((rows(&old, "t"), old.0.tables.len(), report.losses), (10, 1, vec![]));
    assert_eq!(old.0.tables[&table].partition_spec, live.0.tables[&table].partition_spec);
}

#[test]
fn a_table_that_reuses_ids_does_not_get_the_rows_on_the_disk() {
    let mut live = cluster("one", &["a"]);
    let mut old = backup(&live);
    let table = live.create(new_table("t", 2, &["a"]));
    insert(&mut live, table);
    assert_eq!(old.create(new_table("t", 1, &["a"])), table);

    let report = restore(&mut old, None, vec![disk(&live, "a")]);
    assert_eq!((rows(&old, "t"), report.adopted.len(), report.losses.len()), (0, 0, 2));
    let next = old.create(new_table("u", 1, &["a"]));
    assert_eq!(old.partition(next, 0).id, PartitionId(3), "IDs on the disk are not given out again");
}

#[test]
fn no_id_is_given_out_while_a_restore_is_awaited() {
    let mut old = cluster("one", &["a", "b"]);
    let table = old.create(new_table("t", 1, &["b"]));
    let check = |cluster: &Cluster, command: Command| {
        cluster.0.check_new_ids(&Request { id: RequestId::new(), now_ms: LATER_MS, command })
    };
    let create = || Command::CreateTable(Box::new(new_table("u", 1, &["b"])));
    let ensure =
        |key| Command::EnsurePartitions { table, partitions: vec![NewPartition { key, owners: vec![id("b")] }] };
    let waits = |cluster_id: &str| Command::AwaitRestore {
        executor: id("a"),
        waiting: Waiting { url: "http://a".into(), cluster_id: cluster_id.into() },
        adopted_from: None,
    };
    old.ok(waits("other"));
    check(&old, create()).unwrap();

    old.ok(waits("one"));
    for refused in [create(), ensure(bucket(7))] {
        assert!(check(&old, refused).unwrap_err().message.contains("ancho cluster restore"));
    }
    check(&old, ensure(bucket(0))).unwrap();
    check(&old, write(table, WriteId::new(), vec![old.part(table, 0, 5)])).unwrap();
    restore(&mut old, None, vec![]);
    check(&old, create()).unwrap();
}

#[test]
fn a_replica_that_the_older_state_has_overtaken_is_a_loss_and_one_that_lags_is_not() {
    let mut live = cluster("one", &["a"]);
    let table = live.create(new_table("t", 1, &["a"]));
    insert(&mut live, table);
    let (mut old, mut lagging) = (backup(&live), disk(&live, "a"));
    insert(&mut live, table);
    lagging.seen = disk(&live, "a").seen;
    let losses = |old: &Cluster, disk| restore(&mut Cluster(old.0.clone()), None, vec![disk]).losses;

    insert(&mut old, table);
    insert(&mut old, table);
    assert_eq!((losses(&old, disk(&live, "a")).len(), losses(&old, lagging).len()), (1, 0));
    // Also when the state no longer lists the commit of that version.
    for _ in 0..crate::state::writes::KEEP_COMMITS {
        insert(&mut old, table);
    }
    assert_eq!(losses(&old, disk(&live, "a")).len(), 1);
}

#[test]
fn rows_are_adopted_if_the_table_gave_up_its_journal_after_the_catalog() {
    let mut live = cluster("one", &["a"]);
    let location = SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap();
    live.ok(Command::SetSnapshotLocation { location: location.clone() });
    let params = |durability: &str| BTreeMap::from([("durability".to_owned(), durability.to_owned())]);
    let table = live.create(NewTable { params: params("object_store"), ..new_table("t", 1, &["a"]) });
    live.ok(live.journaled(table, &location, 0, &StoredObject::of("manifest".into(), b"{}")));
    let catalog = Catalog::of(&live.0);
    live.ok(Command::SetParams { table, schema_version: 0, params: params("local"), definition: None });
    insert(&mut live, table);

    let mut new = cluster("two", &[]);
    let report = restore(&mut new, Some(catalog), vec![disk(&live, "a")]);
    assert_eq!((rows(&new, "t"), report.adopted.len(), report.losses), (10, 1, vec![]));
}

#[test]
fn a_write_that_one_partition_published_is_completed_or_reported() {
    let mut live = cluster("one", &["a", "b"]);
    let table = live.create(new_table("t", 2, &["a", "b"]));
    insert(&mut live, table);
    let (before, mut late) = (backup(&live), disk(&live, "b"));
    let write_id = insert(&mut live, table);

    late.replicas[0].staged = vec![(write_id, 10)];
    let mut old = Cluster(before.0.clone());
    let report = restore(&mut old, None, vec![disk(&live, "a"), late.clone()]);
    assert_eq!((rows(&old, "t"), report.losses), (20, vec![]));
    assert_eq!(old.partition(table, 1).commits.last().unwrap().write_id, write_id);

    let report = restore(&mut Cluster(before.0.clone()), None, vec![late.clone()]);
    assert!(report.notes[0].contains("not known to be committed"), "{report:?}");

    late.replicas[0].staged.push((WriteId::new(), 6));
    for disks in [vec![disk(&live, "a"), late], vec![disk(&live, "a")]] {
        let report = restore(&mut Cluster(before.0.clone()), None, disks);
        assert!(report.losses[0].contains("may hold part of a write"), "{report:?}");
    }
}

#[test]
fn added_columns_are_adopted_and_renamed_ones_are_not() {
    let mut live = cluster("one", &["a"]);
    let table = live.create(new_table("t", 1, &["a"]));
    let before = backup(&live);
    insert(&mut live, table);
    for (second, adopted) in [("s", true), ("renamed", false)] {
        let columns = [("k", DataType::Int64, false), (second, DataType::Utf8, true), ("new", DataType::Int32, true)];
        let schema = ArrowSchema::new(columns.map(|(name, kind, nullable)| Field::new(name, kind, nullable)).to_vec());
        let (mut old, mut disk) = (Cluster(before.0.clone()), disk(&live, "a"));
        disk.replicas[0].schema = to_hex(&to_ipc(&schema));
        let report = restore(&mut old, None, vec![disk]);
        let found = (rows(&old, "t"), old.0.tables[&table].schema.0.fields().len(), report.losses.len());
        assert_eq!(found, if adopted { (5, 3, 0) } else { (0, 2, 1) });
    }
    let (mut old, mut between_versions) = (before, disk(&live, "a"));
    between_versions.replicas[0].schema.clear();
    let report = restore(&mut old, None, vec![between_versions]);
    assert_eq!((rows(&old, "t"), old.0.tables[&table].schema.0.fields().len(), report.losses.len()), (0, 2, 1));
}

#[test]
fn a_new_cluster_becomes_the_lost_one_and_takes_journals_over_disks() {
    let mut live = cluster("one", &["a", "b"]);
    let location = SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap();
    live.ok(Command::SetSnapshotLocation { location: location.clone() });
    let params = BTreeMap::from([("durability".to_owned(), "object_store".to_owned())]);
    let journaled = live.create(NewTable { params, ..new_table("journaled", 1, &["a"]) });
    let local = live.create(new_table("local", 2, &["a", "b"]));
    let manifest = StoredObject::of("manifest".into(), b"{}");
    live.ok(live.journaled(journaled, &location, 0, &manifest));
    insert(&mut live, local);
    let catalog = Catalog::of(&live.0);
    // Committed and published, but never acknowledged.
    live.ok(live.journaled(journaled, &location, 0, &manifest));

    let mut new = cluster("two", &["c"]);
    let stranger = Inventory { cluster_id: "three".into(), ..disk(&live, "b") };
    let report = restore(&mut new, Some(catalog.clone()), vec![disk(&live, "a"), stranger]);
    assert_eq!((rows(&new, "journaled"), report.losses.len(), report.notes.len()), (5, 0, 2));
    assert_eq!(report.from_store, BTreeSet::from([new.partition(journaled, 0).id]));
    assert_eq!(report.missing.keys().collect::<Vec<_>>(), [&new.partition(local, 1).id]);
    assert_eq!((new.0.cluster_id.as_str(), new.0.group_id().as_str()), ("one", "two"));
    assert!(new.0.is_own_cluster("two") && new.0.revision > catalog.revision());

    let late = disk(&live, "b");
    assert_eq!(new.0.lineage(&id("b")).verdict(new.0.revision, late.seen.as_ref()), Verdict::Stale);
    assert!(!restore(&mut new, None, vec![late]).missing.contains_key(&PartitionId(3)));

    let mut used = cluster("four", &[]);
    used.create(new_table("t", 1, &[]));
    let restore =
        Restore { timeline: Uuid::new_v4(), catalog: Some(catalog), trusts_journals: true, inventories: vec![] };
    assert_eq!(used.refused(Command::Restore(Box::new(restore))).kind, ErrorKind::Conflict);
}

#[test]
fn what_was_done_on_the_older_state_is_reported_before_the_catalog_replaces_it() {
    let mut live = cluster("one", &["a"]);
    live.create(new_table("kept", 1, &["a"]));
    let mut old = backup(&live);
    live.create(new_table("newer", 1, &["a"]));
    old.create(new_table("forked", 1, &["a"]));
    let report = restore(&mut old, Some(Catalog::of(&live.0)), vec![]);
    assert!(matches!(report.losses.as_slice(), [loss] if loss.contains("table forked")), "{report:?}");
    assert_eq!(old.0.listed().map(|table| table.name.to_string()).collect::<Vec<_>>(), ["kept", "newer"]);
}
