//! Grants, and what becomes of them when names change.
use ancho_core::{
    identity::{Credential, Identity},
    release::ClusterVersion,
};

use crate::state::{
    Access, ClusterState, Command, GrantChange, NewTable, Privilege, Securable, TableName, UserChange,
    testing::{Cluster, new_table},
};

fn with_ann() -> Cluster {
    let mut cluster = Cluster::with_executors(&[]);
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V2 });
    create_ann(&mut cluster);
    cluster.create(new_table("t", 1, &[]));
    cluster.ok(select_on("t"));
    cluster
}

fn create_ann(cluster: &mut Cluster) {
    let (name, id) = ("ann".to_owned(), "1".to_owned());
    cluster.ok(Command::Users(UserChange::Create { name, id, role: None, password_hash: None, if_not_exists: false }));
}

fn select_on(table: &str) -> Command {
    grant(Privilege::Select, table)
}

fn grant(privilege: Privilege, table: &str) -> Command {
    let objects = [Securable::Table(TableName::public(table))].into();
    let (privileges, users) = ([privilege].into(), ["ann".to_owned()].into());
    Command::Grants(GrantChange { revoke: false, privileges, objects, users })
}

fn access(state: &ClusterState, id: &str) -> Access {
    state.access(&Identity { name: "ann".into(), role: None, id: id.into(), credential: Credential::External }).unwrap()
}

fn reads(state: &ClusterState, table: &str) -> bool {
    access(state, "1").holds(Privilege::Select, &TableName::public(table))
}

fn rename(name: &str, to: &str) -> Command {
    Command::RenameTable { name: TableName::public(name), to: TableName::public(to), if_exists: false }
}

#[test]
fn grants_outlast_a_replacement_follow_a_rename_and_go_with_a_drop() {
    let mut cluster = with_ann();
    assert!(!access(&cluster.0, "jwt:ann").sees(&TableName::public("t")));
    assert!(cluster.refused(select_on("missing")).message.contains("does not exist"));
    cluster.create(NewTable { or_replace: true, ..new_table("t", 1, &[]) });
    assert!(reads(&cluster.0, "t"));
    cluster.ok(rename("t", "u"));
    assert_eq!((reads(&cluster.0, "t"), reads(&cluster.0, "u")), (false, true));
    let stored: ClusterState = serde_json::from_str(&serde_json::to_string(&cluster.0).unwrap()).unwrap();
    assert!(reads(&stored, "u"));
    cluster.ok(Command::DropTable { name: TableName::public("u"), if_exists: false });
    assert_eq!(cluster.0.grants().count(), 0);
}

#[test]
fn stored_grants_of_delete_keep_allowing_truncate() {
    let mut cluster = with_ann();
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V4 });
    cluster.create(new_table("later", 1, &[]));
    let truncates =
        |cluster: &Cluster, table: &str| access(&cluster.0, "1").holds(Privilege::Truncate, &TableName::public(table));
    cluster.ok(grant(Privilege::Delete, "t"));
    assert!(truncates(&cluster, "t"));
    assert!(cluster.0.grants().all(|(_, _, privilege)| privilege != Privilege::Truncate));
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V5 });
    cluster.ok(grant(Privilege::Delete, "later"));
    assert_eq!((truncates(&cluster, "t"), truncates(&cluster, "later")), (true, false));
}

#[test]
fn a_new_user_of_the_same_name_has_no_grants() {
    let mut cluster = with_ann();
    cluster.ok(Command::Users(UserChange::Drop { name: "ann".into(), if_exists: false }));
    create_ann(&mut cluster);
    assert!(!reads(&cluster.0, "t"));
}

#[test]
fn only_who_created_a_table_owns_it() {
    let mut cluster = with_ann();
    cluster.create(new_table("theirs", 1, &[]));
    for name in ["theirs", "mine"] {
        let command =
            Box::new(Command::CreateTable(Box::new(NewTable { if_not_exists: true, ..new_table(name, 1, &[]) })));
        cluster.ok(Command::Owned { user: "ann".into(), name: TableName::public(name), command });
    }
    assert_eq!((reads(&cluster.0, "theirs"), reads(&cluster.0, "mine")), (false, true));
    let visible = cluster.0.visible_to(&access(&cluster.0, "1"));
    assert_eq!(visible.listed().map(|table| table.name.table.as_str()).collect::<Vec<_>>(), ["t", "mine"]);
}

#[test]
fn a_new_grant_does_not_open_the_former_table_of_its_name() {
    let mut cluster = with_ann();
    cluster.create(new_table("secret", 1, &[]));
    let snapshot = cluster.0.clone();
    cluster.ok(rename("secret", "hidden"));
    cluster.create(new_table("secret", 1, &[]));
    cluster.ok(select_on("secret"));
    let seen = cluster.0.as_of(&snapshot);
    assert_eq!((reads(&cluster.0, "secret"), reads(&seen, "secret"), reads(&seen, "t")), (true, false, true));
}
