//! Source positions commit with the rows, and go when they no longer describe them.
use super::*;

fn update(table: TableId, expected: Option<&str>, token: &str) -> Vec<PositionUpdate> {
    vec![PositionUpdate { table, expected: expected.map(str::to_owned), token: token.to_owned() }]
}

fn with(command: Command, positions: Vec<PositionUpdate>) -> Command {
    Command::WithPositions { command: Box::new(command), positions }
}

#[test]
fn rows_and_position_commit_together_and_once() {
    let mut cluster = Cluster::with_executors(&["a"]);
    let t = cluster.create(new_table("t", 1, &["a"]));
    let first = with(write(t, WriteId::new(), vec![cluster.part(t, 0, 5)]), update(t, None, "1"));
    let outcome = cluster.ok(first.clone());
    cluster.ok(Command::SetPositions { positions: update(t, Some("1"), "2") });
    assert_eq!(cluster.ok(first), outcome, "a repeated commit gets its first answer");

    let stale = with(write(t, WriteId::new(), vec![cluster.part(t, 0, 7)]), update(t, Some("1"), "3"));
    assert_eq!(cluster.refused(stale).kind, ErrorKind::Conflict);
    let outdated = StagedPart { base: Some(0), ..cluster.part(t, 0, 7) };
    let outcome = cluster.ok(with(write(t, WriteId::new(), vec![outdated]), update(t, Some("2"), "3")));
    assert!(matches!(outcome, Outcome::Outdated { .. }), "{outcome:?}");
    assert_eq!((cluster.0.tables[&t].rows(), cluster.0.position(t)), (5, Some("2")));
}

#[test]
fn a_position_goes_with_the_rows_and_a_subscription_stays() {
    let mut cluster = Cluster::with_executors(&["a"]);
    let t = cluster.create(new_table("t", 1, &["a"]));
    cluster.ok(Command::Subscribe { subscriber: "slot".into(), dataset: "t".into(), source: "{}".into() });
    let set = |cluster: &mut Cluster| cluster.ok(Command::SetPositions { positions: update(t, None, "1") });

    set(&mut cluster);
    cluster.ok(overwrite(t, vec![cluster.part(t, 0, 1)], None));
    assert_eq!(cluster.0.position(t), None);

    set(&mut cluster);
    cluster.ok(Command::ExecutorDown { executor: id("a"), incarnation: "1".into() });
    let partition = cluster.partition(t, 0).id;
    cluster.ok(Command::AcceptLoss { partition, epoch: 1, owners: vec![], substitute: None });
    assert_eq!(cluster.0.position(t), None);

    set(&mut cluster);
    cluster.ok(Command::DropTable { name: TableName::public("t"), if_exists: false });
    assert_eq!((cluster.0.position(t), cluster.0.subscriptions().len()), (None, 1));
    cluster.ok(Command::Unsubscribe { subscriber: "slot".into() });
    assert!(cluster.0.subscriptions().is_empty());
}

#[test]
fn a_restored_catalog_brings_the_position_of_its_own_rows() {
    let mut cluster = Cluster::with_executors(&["a"]);
    let t = cluster.create(new_table("t", 1, &["a"]));
    let mut stored = Catalog::of(&cluster.0);
    cluster.ok(with(write(t, WriteId::new(), vec![cluster.part(t, 0, 5)]), update(t, None, "1")));
    stored.advance(Catalog::of(&cluster.0).since(&stored));
    cluster.ok(with(write(t, WriteId::new(), vec![cluster.part(t, 0, 2)]), update(t, Some("1"), "2")));

    let restore =
        Restore { timeline: uuid::Uuid::nil(), catalog: Some(stored), trusts_journals: true, inventories: vec![] };
    cluster.0.restore(restore, 0).unwrap();
    assert_eq!((cluster.0.tables[&t].rows(), cluster.0.position(t)), (5, Some("1")));
}
