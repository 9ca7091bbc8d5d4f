//! Members that are added, removed, replaced, moved, or run on an older copy of their directory.
use std::{collections::BTreeMap, fs, time::Duration};

use ancho_core::error::{ErrorKind, Result};

use super::{Group, create_table};
use crate::{
    raft::{Error, Member, RaftOptions},
    state::TableName,
};

const PATIENCE: Duration = Duration::from_secs(30);

impl Group {
    fn url(&self, id: u64) -> String {
        format!("http://{}", self.addresses[&id])
    }

    /// Starts a node without `--peers`, and with `--join` if `via` is given.
    fn start_without_peers(&self, id: u64, via: Option<u64>) -> Result<(), Error> {
        let options = RaftOptions { peers: BTreeMap::from([(id, self.url(id))]), ..self.options(id) };
        self.launch(id, options, via.map(|via| self.url(via)))
    }

    fn add(&self, via: u64, id: u64) -> Result<Vec<u64>> {
        let url = self.url(id);
        self.on(via, |n| async move { n.add_scheduler(&url).await }).expect("alive").map(voters)
    }

    fn remove(&self, via: u64, id: u64) -> Result<Vec<u64>> {
        self.on(via, |n| async move { n.remove_scheduler(id).await }).expect("alive").map(voters)
    }

    fn join(&self, via: u64, id: u64) -> Vec<u64> {
        self.start_without_peers(id, Some(via)).expect("start");
        self.add(via, id).expect("added")
    }

    pub(super) fn write(&self, via: u64, name: &str) {
        let request = create_table(name);
        let response = self.on(via, |n| async move { n.propose_within(request, PATIENCE).await });
        response.expect("alive").expect("applied").outcome.expect("created");
    }

    pub(super) fn assert_has(&self, id: u64, name: &str) {
        let state = self.on(id, |n| async move { n.linearizable_within(PATIENCE).await });
        assert!(state.expect("alive").expect("read").table(&TableName::public(name)).is_some(), "{id} lacks {name}");
    }

    /// Leaves all of the node's data in `raft.db` itself.
    pub(super) fn stop(&self, id: u64) {
        self.on(id, |n| async move { n.shutdown().await }).expect("alive");
        self.kill(id);
    }

    pub(super) fn why_stopped(&self, id: u64) -> String {
        self.on(id, |n| async move { n.stopped().await }).expect("it stops").to_string()
    }

    /// Stops a node and returns its `raft.db`.
    fn back_up(&self, id: u64) -> Vec<u8> {
        self.stop(id);
        fs::read(self.dir(id).join("raft.db")).expect("copy")
    }

    fn put_back(&self, id: u64, copy: &[u8]) {
        self.stop(id);
        fs::write(self.dir(id).join("raft.db"), copy).expect("put back");
    }
}

fn voters(members: Vec<Member>) -> Vec<u64> {
    assert!(members.iter().all(|member| member.voter), "{members:?}");
    members.into_iter().map(|member| member.node_id).collect()
}

/// Node 1 runs alone; the others have ports.
fn first_of(size: u64, snapshot_every: u64) -> Group {
    let mut group = Group::new(size);
    group.snapshot_every = snapshot_every;
    group.start_without_peers(1, None).expect("start");
    group.on(1, |n| async move { n.wait_ready(PATIENCE).await }).expect("alive").expect("ready");
    group
}

#[test]
fn a_group_grows_shrinks_and_restarts_with_its_first_settings() {
    let group = first_of(5, 20);
    // So many that the log is purged, and the others start from a snapshot.
    (0..80).for_each(|number| group.write(1, &format!("t{number}")));
    for id in 2..=5 {
        assert_eq!(group.join(id - 1, id), Vec::from_iter(1..=id));
        group.assert_has(id, "t79");
    }
    assert_eq!(group.add(3, 5), Ok(vec![1, 2, 3, 4, 5]), "a repeated change does nothing");

    let leader = group.leader();
    group.remove(leader, leader).expect("the leader removes itself");
    assert!(group.why_stopped(leader).contains("was removed"));
    group.kill(leader);
    let error = group.start_without_peers(leader, None).expect_err("removed");
    assert!(error.to_string().contains("was removed"), "{error}");

    // One that is down learns of its removal when it returns.
    let absent = group.followers()[0];
    group.stop(absent);
    let rest = group.remove(group.leader(), absent).expect("removed");
    assert_eq!(rest, group.ids());
    let reason = group.start_without_peers(absent, None).map_or_else(|e| e.to_string(), |()| group.why_stopped(absent));
    assert!(reason.contains("was removed"), "{reason}");

    group.write(rest[0], "last");
    group.kill_all();
    for id in &rest {
        group.start_without_peers(*id, Some(leader)).expect("restart");
    }
    rest.iter().for_each(|id| group.assert_has(*id, "last"));
}

#[test]
fn the_first_member_is_refused_on_an_older_copy_and_replaced() {
    let group = first_of(3, 5000);
    let alone = group.back_up(1);
    group.start_without_peers(1, None).expect("restart");
    group.write(1, "before");
    group.join(1, 2);
    group.join(1, 3);

    // As the only voter it would elect itself.
    group.put_back(1, &alone);
    group.write(2, "meanwhile");
    group.start_without_peers(1, None).expect("it knows of nobody to ask");
    assert!(group.why_stopped(1).contains("older copy"));

    // The replacement replays a membership in which its number is the only voter.
    group.stop(1);
    fs::remove_dir_all(group.dir(1)).expect("wipe");
    assert_eq!(group.join(2, 1), [1, 2, 3]);
    group.kill(3);
    group.write(1, "after");
    group.start_without_peers(3, None).expect("restart");
    for id in 1..=3 {
        ["before", "meanwhile", "after"].into_iter().for_each(|name| group.assert_has(id, name));
    }
}

#[test]
fn a_moved_member_is_found_and_the_quorum_is_kept() {
    let mut group = Group::started(3);
    let outdated: BTreeMap<u64, RaftOptions> = (1..=3).map(|id| (id, group.options(id))).collect();
    group.kill(3);
    group.write(1, "before");
    let error = group.remove(1, 2).expect_err("1 would be alone of 1 and 3");
    assert!(error.kind == ErrorKind::Conflict && error.message.contains("quorum"), "{error}");
    assert_eq!(group.remove(1, 9).expect_err("no member").kind, ErrorKind::NotFound);

    group.give_new_port(3);
    group.launch(3, outdated[&3].clone(), None).expect("start");
    assert_eq!(group.add(1, 3), Ok(vec![1, 2, 3]));
    group.assert_has(3, "before");

    // Without node 2 nothing is committed unless node 1 ignores the old address of node 3.
    (1..=2).for_each(|id| group.assert_has(id, "before"));
    group.kill_all();
    for id in [1, 3] {
        group.launch(id, outdated[&id].clone(), None).expect("restart");
    }
    group.write(1, "moved");

    // New `--peers` still move all members at once.
    group.kill_all();
    (1..=3).for_each(|id| group.give_new_port(id));
    group.start_all();
    group.write(2, "all_moved");
    group.assert_has(1, "all_moved");
}

#[test]
fn an_older_copy_is_brought_up_to_date() {
    let group = Group::started(3);
    let follower = group.followers()[0];
    let copy = group.back_up(follower);
    group.start(follower).expect("restart");
    group.write(follower, "acknowledged");
    group.put_back(follower, &copy);
    group.start(follower).expect("restart");
    group.assert_has(follower, "acknowledged");
}

#[test]
fn an_older_copy_does_not_vote_away_what_it_had_acknowledged() {
    let mut group = Group::started(3);
    let copy = group.back_up(2);
    group.start(2).expect("restart");
    group.kill(3);
    group.write(1, "acknowledged");
    group.put_back(2, &copy);
    // At another port it hears what node 1 has committed, but receives no entries.
    group.give_new_port(2);
    group.start(2).expect("restart");
    group.kill(1);
    group.start(3).expect("restart");
    std::thread::sleep(Duration::from_secs(3));
    group.start(1).expect("restart");
    (1..=3).for_each(|id| group.assert_has(id, "acknowledged"));
}
