//! Dropping replicas on suspicion, and giving them back.
use std::{collections::BTreeSet, time::Duration};

use ancho_core::ids::{TableId, WriteId};
use tokio::time::Instant;

use crate::{
    placement::{
        self, PlacementPolicy,
        failover::{Cause, Quarantine, Suspicion, drop_replicas},
    },
    state::{Command, testing::*},
};

fn with_rows(executors: &[&str], replicas: &str) -> (Cluster, TableId) {
    let mut cluster = Cluster::with_executors(executors);
    let table = cluster.table_with("t", 1, ("replicas", replicas));
    cluster.ok(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
    (cluster, table)
}

fn silent(name: &str) -> Suspicion {
    Suspicion { executor: id(name), incarnation: "1".into(), cause: Cause::Silent }
}

fn decide(cluster: &Cluster, names: &[&str]) -> Option<Command> {
    drop_replicas(&cluster.0, &Vec::from_iter(names.iter().copied().map(silent)), &PlacementPolicy::default())
}

#[test]
fn nothing_is_dropped_that_writes_need_or_if_most_are_suspects() {
    for replicas in ["1", "2"] {
        assert!(decide(&with_rows(&["a", "b", "c"], replicas).0, &["a"]).is_none(), "{replicas}");
    }
    let (mut cluster, _) = with_rows(&["a", "b", "c", "d", "e"], "3");
    assert!(decide(&cluster, &["a", "d"]).is_some());
    assert!(decide(&cluster, &["a", "b"]).is_none());
    assert!(decide(&cluster, &["a", "d", "e"]).is_none());
    cluster.ok(register("a", "2"));
    assert!(decide(&cluster, &["a"]).is_none());
}

#[test]
fn a_dropped_primary_commits_nothing_and_returns_only_when_released_or_needed() {
    let (mut cluster, table) = with_rows(&["a", "b", "c"], "3");
    let staged = cluster.replicated(table, 0);
    cluster.ok(decide(&cluster, &["a"]).unwrap());
    cluster.refused(write(table, WriteId::new(), vec![staged]));
    let (policy, barred) = (PlacementPolicy::default(), BTreeSet::from([id("a")]));
    assert!(placement::next(&cluster.0, &policy, &barred).is_none());
    cluster.load_all();
    assert!(placement::next(&cluster.0, &policy, &barred).is_none());
    assert!(placement::next(&cluster.0, &policy, &Default::default()).is_some());
    cluster.ok(Command::ExecutorDown { executor: id("b"), incarnation: "1".into() });
    cluster.ok(placement::next(&cluster.0, &policy, &barred).unwrap());
    assert_eq!(cluster.partition(table, 0).owners, [id("c"), id("a")]);
}

#[test]
fn a_second_suspect_stays_but_is_not_the_source_of_the_missing_replica() {
    let (mut cluster, table) = with_rows(&["a", "b", "c"], "3");
    cluster.ok(decide(&cluster, &["a"]).unwrap());
    cluster.load_all();
    cluster.ok(decide(&cluster, &["b"]).unwrap());
    assert_eq!(cluster.partition(table, 0).owners, [id("c"), id("b")]);
    cluster.load_all();
    assert!(decide(&cluster, &["b"]).is_none());
}

#[test]
fn a_spare_gets_a_copy_once_the_suspect_is_overdue() {
    let (mut cluster, table) = with_rows(&["a", "b", "c", "d"], "3");
    cluster.ok(decide(&cluster, &["a"]).unwrap());
    cluster.load_all();
    cluster.ok(write(table, WriteId::new(), vec![cluster.replicated(table, 0)]));
    let barred = BTreeSet::from([id("a")]);
    assert!(placement::next(&cluster.0, &PlacementPolicy::default(), &barred).is_none());
    let policy = PlacementPolicy { given_up: barred.clone(), ..PlacementPolicy::default() };
    cluster.ok(placement::next(&cluster.0, &policy, &barred).unwrap());
    assert_eq!(cluster.finish_moves(), [id("d")]);
}

#[test]
fn the_back_off_doubles_and_is_forgotten() {
    let (cluster, mut quarantine, mut now) = (Cluster::with_executors(&["a"]), Quarantine::default(), Instant::now());
    for (pause, expected) in [(0, 2), (0, 4), (0, 8), (0, 16), (0, 30), (0, 30), (600, 2)] {
        now += Duration::from_secs(pause);
        quarantine.report(&[silent("a")], now);
        assert!(quarantine.dropped(&id("a"), now) && !quarantine.dropped(&id("a"), now));
        let start = now;
        while let (_, Some(next)) = quarantine.barred(&cluster.0, now) {
            now = next;
        }
        assert_eq!((now - start).as_secs(), expected);
        assert!(quarantine.suspicions(now).is_empty());
    }
}

#[test]
fn a_full_disk_is_barred_until_it_has_space_and_a_spare_takes_its_place() {
    let (mut cluster, _) = with_rows(&["a", "b", "c", "d"], "3");
    let (full, policy) = ([Suspicion { cause: Cause::DiskFull, ..silent("a") }], PlacementPolicy::default());
    let (mut quarantine, now) = (Quarantine::default(), Instant::now());
    quarantine.report(&full, now);
    cluster.0.rooms.insert(id("a"), 0);
    cluster.ok(drop_replicas(&cluster.0, &full, &policy).unwrap());
    cluster.load_all();

    let later = now + Duration::from_secs(60);
    let (barred, release) = quarantine.barred(&cluster.0, later);
    assert_eq!((&barred, release), (&BTreeSet::from([id("a")]), None));
    cluster.ok(placement::next(&cluster.0, &policy, &barred).unwrap());
    assert_eq!(cluster.finish_moves(), [id("d")]);
    cluster.0.rooms.clear();
    assert!(quarantine.barred(&cluster.0, later).0.is_empty());
}
