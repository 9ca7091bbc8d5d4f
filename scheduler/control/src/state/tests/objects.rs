//! Schemas, views and comments.
use ancho_core::{alter::ColumnChange, ids::WriteId, release::ClusterVersion};

use crate::state::{
    Catalog, ClusterState, Command, CommentTarget, DropBehavior, NewTable, ObjectChange, TableName, View,
    testing::{Cluster, new_table, schema},
};

fn cluster() -> Cluster {
    let mut cluster = Cluster::with_executors(&["a"]);
    cluster.ok(Command::RaiseClusterVersion { to: ClusterVersion::V2 });
    cluster
}

fn name(text: &str) -> TableName {
    let (schema, table) = text.split_once('.').unwrap_or(("public", text));
    TableName { schema: schema.into(), table: table.into() }
}

fn change(change: ObjectChange) -> Command {
    Command::ChangeObjects(Box::new(change))
}

fn table(text: &str) -> NewTable {
    NewTable { name: name(text), ..new_table("t", 1, &["a"]) }
}

fn view(own: &str, reads: &str) -> Command {
    let view = View {
        name: name(own),
        sql: format!("SELECT * FROM {reads}"),
        columns: schema(),
        outputs: Vec::new(),
        bindings: Default::default(),
        reads: [name(reads)].into(),
        comments: Default::default(),
    };
    change(ObjectChange::CreateView { view, or_replace: true, if_not_exists: false })
}

fn views(state: &ClusterState) -> Vec<String> {
    state.views().map(|view| view.name.to_string()).collect()
}

#[test]
fn cycles_and_deep_nesting_are_refused() {
    let mut cluster = cluster();
    cluster.ok(view("v1", "gone"));
    for level in 2..=32 {
        cluster.ok(view(&format!("v{level}"), &format!("v{}", level - 1)));
    }
    let below = cluster.0.views_below([&name("v32")]).unwrap();
    assert_eq!((below.len(), below[0].name.to_string()), (32, "v1".to_owned()));
    assert!(cluster.refused(view("v33", "v32")).message.contains("32 levels"));
    assert!(cluster.refused(view("v1", "v5")).message.contains("read itself"));
    let rename = ObjectChange::RenameView { name: name("v2"), to: name("gone"), if_exists: false };
    assert!(cluster.refused(change(rename)).message.contains("read itself"));
    let drop = |behavior| change(ObjectChange::DropViews { names: vec![name("v2")], if_exists: false, behavior });
    assert!(cluster.refused(drop(DropBehavior::Restrict)).message.contains("depends"));
    cluster.ok(drop(DropBehavior::Cascade));
    assert_eq!(views(&cluster.0), ["v1"]);
}

#[test]
fn a_schema_goes_with_its_tables_and_the_views_on_them() {
    let mut cluster = cluster();
    let create = Command::CreateTable(Box::new(table("s.t")));
    assert_eq!(cluster.refused(create).message, "schema s does not exist");
    cluster.ok(change(ObjectChange::CreateSchema { name: "s".into(), if_not_exists: false }));
    cluster.create(table("s.t"));
    cluster.ok(view("v", "s.t"));
    cluster.ok(view("w", "t"));
    assert!(cluster.refused(Command::CreateTable(Box::new(table("v")))).message.contains("view v exists"));
    let drop = |cascade| change(ObjectChange::DropSchemas { names: vec!["s".into()], if_exists: false, cascade });
    assert!(cluster.refused(drop(false)).message.contains("not empty"));
    cluster.ok(drop(true));
    assert!(cluster.0.tables.is_empty() && !cluster.0.has_schema("s"));
    assert_eq!(views(&cluster.0), ["w"]);
}

#[test]
fn comments_follow_columns_and_only_permanent_objects_are_in_the_catalog() {
    let mut cluster = cluster();
    let id = cluster.create(table("t"));
    let target = CommentTarget::Column(name("t"), "s".into());
    cluster.ok(change(ObjectChange::Comment { target, text: Some("note".into()), if_exists: false }));
    let rename = ColumnChange::Rename { name: "s".into(), to: "z".into() };
    cluster.ok(Command::AlterColumns { table: id, schema_version: 0, change: rename, write_id: WriteId::new() });
    assert_eq!(cluster.0.comments(&cluster.0.tables[&id]).unwrap().columns["z"], "note");
    cluster.ok(view("v", "t"));
    let permanent = cluster.0.objects.clone();

    cluster.ok(change(ObjectChange::CreateTemporarySchema { name: "pg_temp_1".into(), scheduler: 1 }));
    cluster.create(table("pg_temp_1.t"));
    cluster.ok(view("pg_temp_1.v", "pg_temp_1.t"));
    assert!(cluster.refused(view("w", "pg_temp_1.t")).message.contains("CREATE TEMP VIEW"));
    let catalog = Catalog::of(&cluster.0);
    assert_eq!((catalog.tables.len(), &catalog.cluster.objects), (1, &permanent));
    let copy: ClusterState = serde_json::from_str(&serde_json::to_string(&cluster.0).unwrap()).unwrap();
    assert_eq!(copy.objects, cluster.0.objects);
}
