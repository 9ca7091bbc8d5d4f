//! Backups are recorded, stored and restored.
use std::collections::{BTreeMap, BTreeSet};

use ancho_core::{
    error::{Error, ErrorKind},
    ids::{TableId, WriteId},
    release::ClusterVersion,
    snapshot::{SnapshotLocation, StoredObject},
};
use uuid::Uuid;

use super::{BackupChange, Restores};
use crate::state::{
    Catalog, ClusterState, Command, NewTable, Restore, RestoreReport, TransactionPart,
    testing::{Cluster, new_table, write},
    violations,
};

fn location(name: &str) -> SnapshotLocation {
    SnapshotLocation::parse(&format!("s3://lake/{name}"), &BTreeMap::new()).unwrap()
}

fn cluster(version: ClusterVersion) -> Cluster {
    let mut cluster = Cluster::with_executors(&["a", "b"]);
    cluster.ok(Command::InitCluster { cluster_id: "one".into() });
    cluster.ok(Command::RaiseClusterVersion { to: version });
    cluster.ok(Command::BeginTimeline { id: Uuid::new_v4() });
    cluster.ok(Command::SetSnapshotLocation { location: location("state") });
    cluster
}

fn option(name: &str, value: &str) -> BTreeMap<String, String> {
    BTreeMap::from([(name.to_owned(), value.to_owned())])
}

fn insert(cluster: &mut Cluster, table: TableId, partition: usize) {
    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, partition, 5)]));
}

fn part(cluster: &Cluster, table: TableId) -> TransactionPart {
    TransactionPart { table, write_id: WriteId::new(), staged: cluster.part(table, 0, 5), schema_version: 0 }
}

fn manifest() -> StoredObject {
    StoredObject::of(Uuid::new_v4().to_string(), b"{}")
}

/// What the leader proposes once it has uploaded all that is due.
fn uploaded(state: &ClusterState) -> Command {
    let (location, mut backups) = (state.backup_location().unwrap(), Vec::new());
    for id in state.due_backups().into_iter().flatten() {
        let table = &state.tables[&id];
        let changed = table.partitions.values().filter(|p| p.version > 0 && !state.is_backed_up(id, p, location));
        backups.push(state.new_backup(table, location, changed.map(|p| (p.id, manifest())).collect(), 100));
    }
    Command::Backups(Box::new(BackupChange::Record(backups)))
}

fn save(cluster: &mut Cluster) {
    cluster.ok(Command::Backups(Box::new(cluster.0.unsaved_backups().unwrap())));
}

fn restored(from: &Cluster) -> (ClusterState, RestoreReport) {
    let change = serde_json::to_string(&Catalog::of(&from.0).since(&Catalog::default())).unwrap();
    let mut catalog = Catalog::default();
    catalog.advance(serde_json::from_str(&change).unwrap());
    let mut state = cluster(ClusterVersion::V3).0;
    let restore =
        Restore { timeline: Uuid::new_v4(), catalog: Some(catalog), trusts_journals: true, inventories: vec![] };
    let report = state.restore(restore, 2000).unwrap();
    assert_eq!(violations(&state), Vec::<String>::new());
    (state, report)
}

#[test]
fn coverage_promises_only_what_the_stored_catalog_has() {
    let mut cluster = cluster(ClusterVersion::V2);
    let table = cluster.create(new_table("t", 2, &["a"]));
    let coverage = |cluster: &Cluster, now_ms: u64| {
        let coverage = cluster.0.coverage(&cluster.0.tables[&table], now_ms);
        (coverage.restores, coverage.restorable_rows, coverage.lag_ms, coverage.at_risk)
    };
    insert(&mut cluster, table, 0);
    assert!(cluster.0.due_backups().is_empty() && cluster.0.backups.is_empty());
    assert_eq!(coverage(&cluster, 1077), (Restores::Nothing, 0, None, true));

    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V3 });
    let slow = uploaded(&cluster.0);
    insert(&mut cluster, table, 0);
    cluster.ok(slow.clone());
    assert_eq!(coverage(&cluster, 1077), (Restores::Nothing, 0, Some(1000), true));
    save(&mut cluster);
    assert_eq!(coverage(&cluster, 1100), (Restores::Earlier, 5, Some(1000), false));
    assert_eq!(coverage(&cluster, 60_100), (Restores::Earlier, 5, Some(60_000), true));

    let mut stored = Catalog::of(&cluster.0);
    cluster.ok(uploaded(&cluster.0));
    save(&mut cluster);
    assert_eq!(coverage(&cluster, 60_100), (Restores::All, 10, Some(0), false));
    assert_eq!(Error::from(cluster.refused(slow)).kind, ErrorKind::Conflict);
    stored.advance(Catalog::of(&cluster.0).since(&stored));
    assert_eq!(stored, Catalog::of(&cluster.0));
    assert!(cluster.0.due_backups().is_empty() && cluster.0.unsaved_backups().is_none());

    cluster.ok(Command::SetSnapshotLocation { location: location("other") });
    assert_eq!((coverage(&cluster, 0).0, cluster.0.due_backups().len()), (Restores::Nothing, 1));

    let mut params = cluster.0.tables[&table].params.clone();
    params.extend(option("durability", "local"));
    cluster.ok(Command::SetParams { table, schema_version: 0, params, definition: None });
    assert!(cluster.0.due_backups().is_empty() && cluster.0.has_needless_backups());
    cluster.ok(Command::Backups(Box::new(BackupChange::Prune)));
    assert!(cluster.0.backup(table).is_none() && !cluster.0.has_needless_backups());
}

#[test]
fn the_tables_of_a_transaction_are_backed_up_and_restored_together() {
    let mut cluster = cluster(ClusterVersion::V3);
    let [a, b, other] = ["a", "b", "other"].map(|name| cluster.create(new_table(name, 2, &["a"])));
    let parts = vec![part(&cluster, a), part(&cluster, b)];
    cluster.ok(Command::CommitTransaction { parts, request: None });
    insert(&mut cluster, other, 0);
    assert_eq!(cluster.0.due_backups(), BTreeSet::from([BTreeSet::from([a, b]), BTreeSet::from([other])]));

    let slow = uploaded(&cluster.0);
    let parts = vec![part(&cluster, a), part(&cluster, b)];
    cluster.ok(Command::CommitTransaction { parts, request: None });
    insert(&mut cluster, a, 1);
    cluster.ok(slow);
    assert_eq!(cluster.0.backup_group(a), BTreeSet::from([a, b]));
    let (state, report) = restored(&cluster);
    assert_eq!([a, b, other].map(|id| state.tables[&id].rows()), [5, 5, 5]);
    assert_eq!((report.notes.len(), report.losses.len(), report.missing.len()), (2, 0, 0), "{report:?}");

    cluster.ok(uploaded(&cluster.0));
    assert_eq!(cluster.0.backup_group(a), BTreeSet::from([a]));
    let (state, report) = restored(&cluster);
    assert_eq!([a, b, other].map(|id| state.tables[&id].rows()), [15, 10, 5]);
    assert_eq!((report.notes.len(), report.from_store.len()), (0, 4), "{report:?}");
}

#[test]
fn half_a_transaction_is_a_loss_and_a_change_of_durability_leaves_no_gap() {
    let mut cluster = cluster(ClusterVersion::V3);
    let sync = cluster.create(NewTable { params: option("durability", "object_store"), ..new_table("s", 1, &["a"]) });
    let lagging = cluster.create(new_table("t", 1, &["a"]));
    cluster.ok(uploaded(&cluster.0));
    let Command::CommitWrite { mut parts, .. } = cluster.journaled(sync, &location("state"), 0, &manifest()) else {
        panic!("not a write");
    };
    let parts = vec![TransactionPart { staged: parts.remove(0), ..part(&cluster, sync) }, part(&cluster, lagging)];
    cluster.ok(Command::CommitTransaction { parts, request: None });
    assert_eq!(restored(&cluster).1.losses.len(), 1);
    cluster.ok(uploaded(&cluster.0));
    assert_eq!(restored(&cluster).1.losses.len(), 0);

    cluster.ok(Command::SetParams { table: sync, schema_version: 0, params: BTreeMap::new(), definition: None });
    insert(&mut cluster, sync, 0);
    let (state, report) = restored(&cluster);
    assert_eq!((state.tables[&sync].rows(), report.missing.len()), (5, 0));
}
