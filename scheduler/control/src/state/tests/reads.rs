//! Commits that depend on what they read, and reservations.
use uuid::Uuid;

use super::*;

/// A read of the first partition of a table, as it is now.
fn read(cluster: &Cluster, table: TableId) -> ReadVersions {
    let (first, now) = (cluster.partition(table, 0), &cluster.0.tables[&table]);
    ReadVersions {
        table,
        version: now.version,
        schema_version: now.schema_version,
        partitions: Some(vec![CommittedPart { partition: first.id, version: first.version }]),
        newest_partition: *now.partitions.keys().next_back().unwrap(),
    }
}

fn insert(cluster: &Cluster, table: TableId, partition: usize) -> Command {
    write(table, WriteId::new(), vec![cluster.part(table, partition, 5)])
}

fn with(command: Command, read: &ReadVersions) -> Command {
    Command::WithReads { command: Box::new(command), reads: vec![read.clone()], views: Vec::new() }
}

#[test]
fn a_commit_is_applied_only_while_its_reads_are_current() {
    let mut cluster = Cluster::with_executors(&["a"]);
    let (t, u) = (cluster.create(new_table("t", 2, &["a"])), cluster.create(new_table("u", 1, &["a"])));
    let is_applied = |cluster: &mut Cluster, read: &ReadVersions| {
        let (before, command) = (cluster.0.tables[&u].version, with(insert(cluster, u, 0), read));
        let outcome = cluster.ok(command);
        let is_applied = outcome != Outcome::Outdated { parts: Vec::new() };
        assert_eq!(cluster.0.tables[&u].version, before + u64::from(is_applied));
        is_applied
    };
    let first = read(&cluster, t);
    let whole = ReadVersions { partitions: None, ..first.clone() };
    assert!(is_applied(&mut cluster, &whole));
    cluster.ok(insert(&cluster, t, 1));
    assert!(is_applied(&mut cluster, &first) && !is_applied(&mut cluster, &whole));
    assert!(!is_applied(&mut cluster, &ReadVersions { schema_version: 7, ..first.clone() }));
    assert!(!is_applied(&mut cluster, &ReadVersions { table: TableId(9), ..first.clone() }));

    let partitions = vec![NewPartition { key: PartitionKey(vec![None]), owners: vec![id("a")] }];
    cluster.ok(Command::EnsurePartitions { table: t, partitions });
    assert!(is_applied(&mut cluster, &first), "an empty partition has no phantom");
    cluster.ok(insert(&cluster, t, 2));
    assert!(!is_applied(&mut cluster, &first));

    // Sent again, a commit has outdated its own read and still gets its first answer.
    let second = read(&cluster, t);
    let command = with(insert(&cluster, t, 0), &second);
    let outcome = cluster.ok(command.clone());
    assert!(matches!(outcome, Outcome::Committed { .. }));
    assert_eq!(cluster.ok(command), outcome);
    assert!(!is_applied(&mut cluster, &second));
}

#[test]
fn a_commit_is_refused_once_a_view_that_it_read_is_gone() {
    let mut cluster = Cluster::with_executors(&["a"]);
    let t = cluster.create(new_table("t", 1, &["a"]));
    let views = vec![ViewRead { name: TableName { schema: "public".into(), table: "v".into() }, digest: 1 }];
    let command = Command::WithReads { command: Box::new(insert(&cluster, t, 0)), reads: Vec::new(), views };
    assert_eq!(cluster.ok(command), Outcome::Outdated { parts: Vec::new() });
}

#[test]
fn a_table_has_one_reservation_until_it_is_released_or_expires() {
    let (mut state, t) = (ClusterState::default(), TableId(1));
    let mut reserve = |holder: u128, tables: &[TableId], now_ms: u64| {
        let command =
            Command::Reserve { holder: Uuid::from_u128(holder), tables: tables.to_vec(), length_ms: u64::MAX };
        let is_granted = state.apply(Request { id: RequestId::new(), now_ms, command }).outcome.is_ok();
        (is_granted, state.reservation(t, now_ms).map(|held| held.holder.as_u128()))
    };
    assert_eq!(reserve(1, &[t], 1), (true, Some(1)));
    assert_eq!(reserve(2, &[TableId(2), t], 2), (false, Some(1)));
    assert_eq!(reserve(2, &[], 3), (true, Some(1)));
    assert_eq!(reserve(2, &[t], 1 + MAX_RESERVATION_MS), (true, Some(2)));
    assert_eq!(reserve(2, &[], 2 + MAX_RESERVATION_MS), (true, None));
}

#[test]
fn a_group_of_inserts_can_depend_on_a_whole_table() {
    let mut cluster = Cluster::with_executors(&["a"]);
    let t = cluster.create(new_table("t", 2, &["a"]));
    let whole = ReadVersions { partitions: None, ..read(&cluster, t) };
    let [first, second] = [0, 1].map(|partition| {
        let requests = vec![WriteRequest { id: format!("r{partition}"), rows: 5, statement: None }];
        with(Command::CommitGroup { requests, command: Box::new(insert(&cluster, t, partition)) }, &whole)
    });
    let outcome = cluster.ok(first.clone());
    assert!(matches!(outcome, Outcome::Committed { .. }));
    assert_eq!(cluster.ok(first), outcome);
    assert_eq!(cluster.ok(second), Outcome::Outdated { parts: Vec::new() });
}
