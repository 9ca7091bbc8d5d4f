//! Drops, retention and the queue of superseded versions.
use std::{collections::BTreeMap, time::Duration};

use ancho_core::{
    alter::ColumnChange,
    error::{Error, ErrorKind},
    ids::{RequestId, TableId, WriteId},
    release::ClusterVersion,
    snapshot::{SnapshotLocation, StoredObject},
};

use super::{
    UndoChange,
    dropped::MAX_PARTITIONS,
    history::MAX_RUNS,
    lineage::{MAX_GONE, MAX_NAMES},
};
use crate::state::{
    Catalog, Command, GrantChange, NewTable, ObjectChange, Privilege, Request, Securable, TableName, UserChange,
    backups::BackupChange,
    definitions::{Step, pending_schema},
    testing::{Cluster, new_table, write},
};

fn location() -> SnapshotLocation {
    SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).unwrap()
}

fn manifest() -> StoredObject {
    StoredObject::of("manifest".into(), b"{}")
}

fn cluster(version: ClusterVersion) -> Cluster {
    let mut cluster = Cluster::with_executors(&["a"]);
    cluster.ok(Command::RaiseClusterVersion { to: version });
    cluster.ok(Command::SetSnapshotLocation { location: location() });
    cluster
}

fn with_durability(name: &str, durability: &str) -> NewTable {
    NewTable { params: BTreeMap::from([("durability".into(), durability.into())]), ..new_table(name, 1, &["a"]) }
}

fn drop_table(name: &str) -> Command {
    Command::DropTable { name: TableName::public(name), if_exists: false }
}

fn undrop(table: TableId, name: &str) -> Command {
    Command::Undo(UndoChange::Undrop { table, name: TableName::public(name) })
}

#[test]
fn executors_hold_a_dropped_table_until_its_journal_has_caught_up() {
    let mut cluster = cluster(ClusterVersion::V3);
    let table = cluster.create(new_table("t", 1, &["a"]));
    let late = write(table, WriteId::new(), vec![cluster.part(table, 0, 7)]);
    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
    let mut stored = Catalog::of(&cluster.0);
    cluster.ok(drop_table("t"));
    assert_eq!((cluster.0.tables.len(), cluster.0.listed().count()), (1, 0));
    assert_eq!(Error::from(cluster.refused(late.clone())).kind, ErrorKind::NotFound);

    let uploaded = [(cluster.partition(table, 0).id, manifest())].into();
    let backup = cluster.0.new_backup(&cluster.0.tables[&table], &location(), uploaded, 100);
    cluster.ok(Command::Backups(Box::new(BackupChange::Record(vec![backup]))));
    assert!(cluster.0.tables.is_empty());
    let change = serde_json::to_string(&Catalog::of(&cluster.0).since(&stored)).unwrap();
    stored.advance(serde_json::from_str(&change).unwrap());
    assert_eq!(stored.undo.dropped, cluster.0.undo.dropped);

    cluster.create(new_table("t", 1, &["a"]));
    assert_eq!(Error::from(cluster.refused(undrop(table, "t"))).kind, ErrorKind::AlreadyExists);
    cluster.ok(undrop(table, "u"));
    assert_eq!(cluster.0.table(&TableName::public("u")).unwrap().rows(), 5);
    assert_eq!(Error::from(cluster.refused(late)).kind, ErrorKind::StaleRoute);
}

#[test]
fn the_checkpoints_of_a_purge_are_recorded_although_the_journal_has_advanced() {
    let mut cluster = cluster(ClusterVersion::V3);
    let table = cluster.create(new_table("t", 2, &["a"]));
    let ids = [0, 1].map(|position| cluster.partition(table, position).id);
    let upload = |cluster: &Cluster, count: usize, key: &str| {
        let uploaded = ids[..count].iter().map(|id| (*id, StoredObject::of(key.into(), b"{}"))).collect();
        cluster.0.new_backup(&cluster.0.tables[&table], &location(), uploaded, 100)
    };
    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5), cluster.part(table, 1, 5)]));
    cluster.ok(Command::Backups(Box::new(BackupChange::Record(vec![upload(&cluster, 2, "first")]))));
    let [overtaken, renewed] = ["overtaken", "renewed"].map(|key| upload(&cluster, 2, key));
    cluster.ok(write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]));
    for new in [upload(&cluster, 1, "later"), renewed, overtaken] {
        cluster.ok(Command::Backups(Box::new(BackupChange::Record(vec![cluster.0.rebase_backup(new)]))));
    }
    let backup = cluster.0.backup(table).unwrap();
    let journals = backup.partitions.values().filter_map(|partition| partition.journal.as_ref());
    let keys: Vec<&str> = journals.map(|journal| journal.checkpoint.manifest.key.as_str()).collect();
    assert_eq!((backup.version, backup.rows(), keys), (2, 15, vec!["later", "renewed"]));
}

#[test]
fn a_drop_is_final_when_its_retention_is_over() {
    const HOUR_MS: u64 = 3_600_000;
    for (version, durability, setting, hours) in [
        (ClusterVersion::V2, "object_store", None, 0),
        (ClusterVersion::V3, "object_store", None, 24),
        (ClusterVersion::V3, "object_store", Some(0), 0),
        (ClusterVersion::V3, "local", None, 0),
        (ClusterVersion::V3, "local", Some(2), 2),
    ] {
        let mut cluster = cluster(version);
        cluster.0.undo.retention = setting.map(|hours| Duration::from_millis(hours * HOUR_MS));
        let table = cluster.create(with_durability("t", durability));
        cluster.ok(cluster.journaled(table, &location(), 0, &manifest()));
        cluster.ok(drop_table("t"));
        assert_eq!(cluster.0.undo.queues.is_empty(), hours != 24);
        for (now_ms, is_kept) in [(hours * HOUR_MS, hours > 0), (hours * HOUR_MS + 100, false)] {
            cluster.0.apply(Request { id: RequestId::new(), now_ms, command: Command::Undo(UndoChange::Expire) });
            assert_eq!(cluster.0.live_or_dropped(table).is_some(), is_kept, "{durability} {setting:?}");
        }
    }
}

#[test]
fn a_table_that_is_replaced_again_and_again_pushes_out_no_other() {
    let mut cluster = cluster(ClusterVersion::V3);
    let precious = cluster.create(new_table("precious", 1, &["a"]));
    cluster.ok(drop_table("precious"));
    let half = NewTable { or_replace: true, ..new_table("t", MAX_PARTITIONS as u32 / 2, &["a"]) };
    let ids = [(); 3].map(|()| cluster.create(half.clone()));
    assert_eq!(cluster.0.dropped_tables().map(|dropped| dropped.table.id).collect::<Vec<_>>(), [precious, ids[1]]);
}

fn grant(revoke: bool, privilege: Privilege, object: &Securable) -> Command {
    let (privileges, objects, users) = ([privilege].into(), [object.clone()].into(), ["ann".to_owned()].into());
    Command::Grants(GrantChange { revoke, privileges, objects, users })
}

/// With the table `t`, on which `ann` has `SELECT` and `DROP`.
fn with_ann(version: ClusterVersion) -> (Cluster, TableId) {
    let mut cluster = cluster(version);
    let (name, id) = ("ann".to_owned(), "1".to_owned());
    cluster.ok(Command::Users(UserChange::Create { name, id, role: None, password_hash: None, if_not_exists: false }));
    let table = cluster.create(new_table("t", 1, &["a"]));
    for privilege in [Privilege::Select, Privilege::Drop] {
        cluster.ok(grant(false, privilege, &Securable::Table(TableName::public("t"))));
    }
    (cluster, table)
}

#[test]
fn a_revocation_reaches_a_replaced_table_from_version_4_on() {
    let own = Securable::Table(TableName::public("t"));
    for (version, is_revived) in [(ClusterVersion::V3, true), (ClusterVersion::V4, false)] {
        let (mut cluster, table) = with_ann(version);
        cluster.create(NewTable { or_replace: true, ..new_table("t", 1, &["a"]) });
        cluster.ok(grant(true, Privilege::Select, &own));
        cluster.ok(drop_table("t"));
        cluster.refused(grant(false, Privilege::Select, &own));
        assert_eq!(cluster.apply(grant(true, Privilege::Insert, &own)).outcome.is_err(), is_revived);
        cluster.ok(undrop(table, "u"));
        let holds = |privilege| cluster.0.access_of("ann").holds(privilege, &TableName::public("u"));
        assert_eq!((holds(Privilege::Select), holds(Privilege::Drop)), (is_revived, true));
    }
}

#[test]
fn who_loses_drop_on_both_table_and_schema_cannot_undrop() {
    let (own, schema) = (Securable::Table(TableName::public("t")), Securable::Schema("public".into()));
    for order in [[&own, &schema], [&schema, &own]] {
        let (mut cluster, table) = with_ann(ClusterVersion::V4);
        cluster.ok(grant(false, Privilege::Drop, &schema));
        cluster.ok(drop_table("t"));
        let may_undrop = order.map(|object| {
            cluster.ok(grant(true, Privilege::Drop, object));
            cluster.0.undo.dropped[&table].is_managed_by(&cluster.0.access_of("ann"))
        });
        assert_eq!(may_undrop, [true, false]);
        let left: Vec<_> =
            cluster.0.dropped_grants().into_iter().map(|(user, _, privilege)| (user, privilege)).collect();
        assert_eq!(left, [("ann", Privilege::Select)]);
    }
}

fn apply_at(cluster: &mut Cluster, now_ms: u64, command: Command) {
    cluster.0.apply(Request { id: RequestId::new(), now_ms, command }).outcome.unwrap();
}

fn rename(name: &str, to: &str) -> Command {
    Command::RenameTable { name: TableName::public(name), to: TableName::public(to), if_exists: false }
}

#[test]
fn a_revocation_follows_renames_and_spares_unrelated_tables() {
    let replace = || Command::CreateTable(Box::new(NewTable { or_replace: true, ..new_table("t", 1, &["a"]) }));
    for (commands, name, is_reached) in [
        (vec![replace(), rename("t", "u")], "u", true),
        (vec![replace(), rename("t", "u"), rename("u", "v"), drop_table("v")], "v", true),
        (vec![rename("t", "old"), rename("other", "t"), drop_table("old")], "t", true),
        (vec![rename("t", "old"), rename("other", "t"), drop_table("old"), rename("t", "u")], "u", true),
        (vec![replace(), rename("other", "u")], "u", false),
    ] {
        let (mut cluster, table) = with_ann(ClusterVersion::V4);
        cluster.create(new_table("other", 1, &["a"]));
        for command in commands {
            cluster.ok(command);
        }
        cluster.ok(grant(true, Privilege::Drop, &Securable::Table(TableName::public(name))));
        assert_eq!(cluster.0.undo.dropped[&table].is_managed_by(&cluster.0.access_of("ann")), !is_reached, "{name}");
    }
}

#[test]
fn a_revocation_follows_a_replacement_that_its_transaction_renames() {
    let (mut cluster, former) = with_ann(ClusterVersion::V4);
    let pending = TableName { schema: pending_schema("1", false), table: "t".to_owned() };
    let schema = ObjectChange::CreateTemporarySchema { name: pending.schema.clone(), scheduler: 1 };
    cluster.ok(Command::ChangeObjects(Box::new(schema)));
    let table = cluster.create(NewTable { name: pending, ..new_table("t", 1, &["a"]) });
    let create = Step::Create { table, name: TableName::public("t"), or_replace: true, owner: None };
    let steps = [create, Step::Apply(Box::new(rename("t", "u")))];
    cluster.0 = cluster.0.clone().after_steps(&steps, 77).unwrap();
    cluster.0.record_names(77);
    cluster.ok(grant(true, Privilege::Drop, &Securable::Table(TableName::public("u"))));
    assert!(!cluster.0.undo.dropped[&former].is_managed_by(&cluster.0.access_of("ann")));
}

#[test]
fn names_are_recorded_from_version_4_on_and_reach_the_stored_catalog() {
    let mut cluster = cluster(ClusterVersion::V3);
    let [old, new] = ["w", "w_new"].map(|name| cluster.create(new_table(name, 1, &["a"])));
    assert!(cluster.0.undo.is_empty());
    let mut stored = Catalog::of(&cluster.0);
    for (now_ms, command) in [
        (100, Command::RaiseClusterVersion { to: ClusterVersion::V4 }),
        (200, rename("w", "w_old")),
        (300, rename("w_new", "w")),
        (400, drop_table("w")),
        (500, undrop(new, "w")),
    ] {
        apply_at(&mut cluster, now_ms, command);
        let change = serde_json::to_string(&Catalog::of(&cluster.0).since(&stored)).unwrap();
        stored.advance(serde_json::from_str(&change).unwrap());
        assert_eq!(stored.undo, cluster.0.undo);
    }
    let found = [99, 100, 199, 200, 300, 400, 500].map(|at_ms| cluster.0.named_at(&TableName::public("w"), at_ms));
    assert_eq!(found, [None, Some(old), Some(old), None, Some(new), None, Some(new)]);
}

#[test]
fn frequent_commands_leave_no_name_to_record() {
    let mut cluster = cluster(ClusterVersion::V4);
    let table = cluster.create(new_table("t", 1, &["a"]));
    for command in [
        Command::RenewLoad { table },
        Command::EnsurePartitions { table, partitions: Vec::new() },
        Command::TakeSnapshotLease { table, holder: "a".to_owned(), length_ms: 1000 },
    ] {
        assert!(cluster.0.keeps_names(&command));
        cluster.ok(command);
        let before = cluster.0.undo.clone();
        cluster.0.record_names(77);
        assert_eq!(cluster.0.undo, before);
    }
}

#[test]
fn only_the_commit_of_a_load_changes_names() {
    let mut cluster = cluster(ClusterVersion::V4);
    let old = cluster.create(new_table("t", 1, &["a"]));
    let new = cluster.create(NewTable { or_replace: true, loading: true, ..new_table("t", 1, &["a"]) });
    for (now_ms, table, keeps_names) in [(100, old, true), (200, new, false), (300, new, true)] {
        let commit = write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]);
        let command = Command::WithReads { command: Box::new(commit), reads: Vec::new(), views: Vec::new() };
        assert_eq!(cluster.0.keeps_names(&command), keeps_names);
        apply_at(&mut cluster, now_ms, command);
    }
    let found = [199, 200, 300].map(|at_ms| cluster.0.named_at(&TableName::public("t"), at_ms));
    assert_eq!(found, [Some(old), Some(new), Some(new)]);
}

#[test]
fn the_history_of_names_is_bounded() {
    let mut cluster = cluster(ClusterVersion::V4);
    cluster.0.undo.retention = Some(Duration::ZERO);
    let renamed = cluster.create(new_table("n0", 1, &["a"]));
    for number in 0..MAX_NAMES as u64 {
        apply_at(&mut cluster, 100 + number, rename(&format!("n{number}"), &format!("n{}", number + 1)));
    }
    let replace = Command::CreateTable(Box::new(NewTable { or_replace: true, ..new_table("t", 1, &["a"]) }));
    for number in 0..MAX_GONE as u64 + 2 {
        apply_at(&mut cluster, 1000 + number, replace.clone());
    }
    let named_at = |name: &str, at_ms| cluster.0.named_at(&TableName::public(name), at_ms);
    assert_eq!([named_at("n0", 99), named_at("n1", 100)], [None, Some(renamed)]);
    assert_eq!([named_at("t", 1000).is_some(), named_at("t", 1001).is_some()], [false, true]);
    assert_eq!(cluster.0.undo.lineages.len(), MAX_GONE + 2);
}

#[test]
fn versions_before_the_first_write_have_their_times() {
    let mut cluster = cluster(ClusterVersion::V4);
    let table = cluster.create(new_table("t", 1, &["a"]));
    let change = ColumnChange::Rename { name: "s".into(), to: "z".into() };
    apply_at(&mut cluster, 100, Command::AlterColumns { table, schema_version: 0, change, write_id: WriteId::new() });
    let versions = |cluster: &Cluster| {
        [76, 77, 100, 199, 200].map(|at_ms| cluster.0.unwritten_version_at(&cluster.0.tables[&table], at_ms))
    };
    assert_eq!(versions(&cluster), [None, Some(0), Some(1), Some(1), Some(1)]);
    let mut first = write(table, WriteId::new(), vec![cluster.part(table, 0, 5)]);
    if let Command::CommitWrite { schema_version, .. } = &mut first {
        *schema_version = 1;
    }
    apply_at(&mut cluster, 200, first);
    assert_eq!(versions(&cluster), [None, Some(0), Some(1), Some(1), None]);
}

#[test]
fn a_queue_is_bounded_and_empties_as_it_is_archived() {
    let mut cluster = cluster(ClusterVersion::V3);
    let table = cluster.create(with_durability("t", "object_store"));
    let (partition, commits) = (cluster.partition(table, 0).id, MAX_RUNS as u64 + 10);
    for version in 0..commits {
        cluster.ok(cluster.journaled(table, &location(), version, &manifest()));
    }
    for (through, runs) in [(0, MAX_RUNS), (commits - 2, 2), (commits, 0)] {
        cluster.ok(Command::Undo(UndoChange::Archived { through: vec![(partition, through)] }));
        assert_eq!(cluster.0.queued_history(partition).len(), runs);
    }
    assert!(cluster.0.undo.is_empty());
}
