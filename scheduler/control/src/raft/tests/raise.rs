//! Raising a group of three from cluster version 3.
use std::{collections::BTreeMap, fs, thread::sleep, time::Duration};

use ancho_core::{
    ids::RequestId,
    release::{ClusterVersion, Release},
    snapshot::SnapshotLocation,
};
use ancho_proto::v1::Hello;
use rusqlite::Connection;

use super::{Error, Group, RaftOptions};
use crate::{
    raft::wire::Introduction,
    state::{
        Command, Liveness, Request,
        testing::{id, register},
    },
};

const ALL: [u64; 3] = [1, 2, 3];

impl Group {
    /// A stopped group with a table, and an executor of release 0.2.0 that was killed.
    fn at_version_3(has_store: bool) -> Self {
        let group = Self::started(3);
        let location = SnapshotLocation::parse("s3://lake/state", &BTreeMap::new()).expect("location");
        let store = has_store.then_some(Command::SetSnapshotLocation { location });
        for command in store.into_iter().chain([register("a", "1")]) {
            let request = Request { id: RequestId::new(), now_ms: 0, command };
            let response = group.on(1, |n| async move { n.propose(request).await });
            response.expect("alive").expect("answered").outcome.expect("applied");
        }
        group.write(1, "t");
        ALL.into_iter().for_each(|id| group.assert_has(id, "t"));
        ALL.into_iter().for_each(|id| group.stop(id));
        let newest = Release::BUILT.cluster_versions.max;
        for id in ALL {
            let lower = format!(
                r#"UPDATE log SET entry = replace(replace(entry, '"to":{newest}', '"to":3'), '.1-{newest}"', '.1-3"');
                   UPDATE meta SET value = '3' WHERE key = 'cluster_version'"#
            );
            group.file(id).execute_batch(&lower).expect("lowered");
        }
        group
    }

    fn file(&self, id: u64) -> Connection {
        Connection::open(self.dir(id).join("raft.db")).expect("open")
    }

    /// The version that a release must support to open the directory, and the length of its log.
    fn stored(&self, id: u64) -> (String, i64) {
        let sql = "SELECT value, (SELECT count(*) FROM log) FROM meta WHERE key = 'cluster_version'";
        self.file(id).query_row(sql, [], |row| Ok((row.get(0)?, row.get(1)?))).expect("stored")
    }

    fn raising(&self, id: u64, may_raise_with_store: bool) -> RaftOptions {
        RaftOptions { may_raise_with_store, executor_lease: Duration::from_millis(300), ..self.options(id) }
    }

    fn start_raising(&self, id: u64, may_raise_with_store: bool) -> Result<(), Error> {
        self.launch(id, self.raising(id, may_raise_with_store), None)
    }

    fn assert_raised(&self, node: u64) {
        let state = self.on(node, |n| async move { n.wait_raised().await.map(|()| n.state()) });
        let state = state.expect("alive").expect("raised");
        let executor = &state.executors[&id("a")];
        assert_eq!(state.cluster_version(), ClusterVersion::V4);
        assert!(executor.liveness == Liveness::Down && executor.stopped);
        self.assert_has(node, "t");
    }
}

#[test]
fn the_raise_waits_for_every_member_and_survives_kills() {
    let group = Group::at_version_3(false);
    let before = ALL.map(|id| group.stored(id));
    for id in [1, 2] {
        group.start_raising(id, false).expect("start");
    }
    sleep(Duration::from_secs(2));
    group.kill_all();
    assert_eq!(ALL.map(|id| group.stored(id)), before);

    // The leader waits for the executor's lease, so the kills come before, during and after its entries.
    for delay in [0, 305, 400] {
        ALL.into_iter().for_each(|id| group.start_raising(id, false).expect("start"));
        group.leader();
        sleep(Duration::from_millis(delay));
        group.kill_all();
    }
    ALL.into_iter().for_each(|id| group.start_raising(id, false).expect("start"));
    ALL.into_iter().for_each(|id| group.assert_raised(id));
    group.write(2, "later");
}

#[test]
fn a_store_needs_the_flag_and_a_lost_member_a_successor() {
    let group = Group::at_version_3(true);
    let before = group.stored(1);
    let refusal = group.start_raising(1, false).expect_err("no flag").to_string();
    assert!(["s3://lake/state", "lifecycle", "--raise-cluster-version"].iter().all(|part| refusal.contains(part)));
    assert_eq!(group.stored(1), before);

    fs::remove_dir_all(group.dir(3)).expect("wipe");
    for id in [1, 2] {
        group.start_raising(id, true).expect("start");
    }
    group.launch(3, group.raising(3, false), Some(format!("http://{}", group.addresses[&1]))).expect("start");
    [1, 2].into_iter().for_each(|id| group.assert_raised(id));
    group.stop(1);
    group.start_raising(1, false).expect("a raised directory needs no flag");
}

#[test]
fn a_running_node_of_an_older_release_prevents_the_raise() {
    let group = Group::at_version_3(false);
    for id in ALL {
        let options = RaftOptions { executor_lease: Duration::from_secs(2), ..group.options(id) };
        group.launch(id, options, None).expect("start");
    }
    let leader = group.leader();
    let (_, node) = group.handle(leader).expect("alive");
    let cluster_id = node.state().cluster_id.clone();
    let version = "0.2.0+cluster.1-3".to_owned();
    let hello = Hello { executor_id: "a".into(), cluster_id: cluster_id.clone(), version, ..Default::default() };
    node.hold_until_raised(&hello).expect_err("it waits");

    // As release 0.1.0 introduces itself.
    let reached = BTreeMap::from([(7, Introduction { cluster_id, ..Default::default() })]);
    let verdict = group.on(leader, |n| async move { n.check_full_stop(&reached).await }).expect("alive");
    let refusal = verdict.expect_err("an older scheduler").to_string();
    assert!(refusal.contains("scheduler 7 still runs an older one. Stop all nodes"), "{refusal}");

    let refusal = group.why_stopped(leader);
    assert!(refusal.contains("executor a at") && refusal.contains("Stop all nodes"), "{refusal}");
    drop(node);
    group.kill_all();
    assert_eq!(ALL.map(|id| group.stored(id).0), ["3"; 3]);
}
