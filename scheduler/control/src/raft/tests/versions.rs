//! Data and messages of a newer or of the first release.
use std::time::Duration;

use ancho_core::{
    ids::RequestId,
    release::{ClusterVersion, Release},
};
use serde_json::json;

use super::Group;
use crate::{
    raft::{
        versions::Reported,
        wire::{self, Introduction, kind},
    },
    state::{ClusterState, Command, Request},
};

const NEWEST: ClusterVersion = Release::BUILT.cluster_versions.max;
const TOO_NEW: ClusterVersion = ClusterVersion(NEWEST.0 + 1);

fn assert_names_versions(reason: &str) {
    assert!(reason.contains(&format!("is at version {TOO_NEW}; run a newer release")), "{reason}");
}

#[test]
fn a_new_cluster_has_the_newest_version_and_stops_at_messages_beyond_it() {
    let group = Group::started(3);
    group.kill(3);
    let (_, node) = group.handle(1).expect("alive");
    assert_eq!(node.state().cluster_version(), NEWEST);
    let members = group.on(1, |n| async move { n.member_releases().await }).expect("alive");
    let reported: Vec<_> = members.into_iter().map(|member| member.reported).collect();
    assert_eq!(reported, [Some(Reported::current()), Some(Reported::current()), None]);

    let raise = Request { id: RequestId::new(), now_ms: 0, command: Command::RaiseClusterVersion { to: TOO_NEW } };
    let response = group.on(1, |n| async move { n.propose_within(raise, Duration::from_secs(30)).await });
    assert_names_versions(&response.expect("alive").expect("answered").outcome.expect_err("refused").message);

    let peers = &node.inner.peers;
    let target = peers.membership().get_node(&2).cloned().expect("member");
    let envelope = peers.envelope(2, &target, TOO_NEW, json!({"entries": ["of a kind that is not known"]}));
    let message = wire::encode(kind::APPEND, &envelope).expect("message");
    let error = group.on(2, |n| async move { n.handle(message).await }).expect("alive").expect_err("too new");
    assert_names_versions(&error.to_string());
    assert_names_versions(&group.why_stopped(2));
}

#[test]
fn a_directory_says_which_releases_can_read_it() {
    let mut group = Group::new(1);
    group.snapshot_every = 5;
    group.start_all();
    (0..20).for_each(|number| group.write(1, &format!("t{number}")));
    let purged = group.on(1, |n| async move {
        while n.metrics().purged.is_none() {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    });
    purged.expect("a snapshot");
    group.stop(1);

    let file = rusqlite::Connection::open(group.dir(1).join("raft.db")).expect("open");
    let state: String = file.query_row("SELECT state FROM snapshot", [], |row| row.get(0)).expect("snapshot");
    let error = serde_json::from_str::<ClusterState>(&state).expect_err("as the first release reads it");
    assert!(error.to_string().contains("run a newer release"), "{error}");
    let raise = "UPDATE meta SET value = ?1 WHERE key = 'cluster_version' AND value = ?2";
    assert_eq!(file.execute(raise, [TOO_NEW.to_string(), NEWEST.to_string()]).expect("raise"), 1);
    file.execute("UPDATE log SET entry = '\"of a kind that is not known\"'", []).expect("entries");
    drop(file);
    assert_names_versions(&group.start(1).expect_err("too new").to_string());
}

#[test]
fn the_first_release_is_known_by_what_it_leaves_out() {
    let sent = r#"{"node_id":1,"incarnation":"i","cluster_id":"c","has_log":true,"members":{},"configured":[1]}"#;
    let peer: Introduction = serde_json::from_str(sent).expect("introduction");
    assert_eq!((peer.reported().cluster_versions.max, peer.cluster_version), (ClusterVersion::V1, ClusterVersion::V1));
}
