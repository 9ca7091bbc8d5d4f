//! The cluster version, and executors that race with raising it.
use ancho_core::{error::ErrorKind, release::ClusterVersion};

use crate::state::{
    Command,
    testing::{Cluster, id},
};

fn register(name: &str, version: &str) -> Command {
    Command::RegisterExecutor {
        executor: id(name),
        incarnation: "1".into(),
        url: format!("http://{name}"),
        version: version.into(),
        plan_key: "p".into(),
        streams: 1,
        zone: String::new(),
    }
}

fn raise(to: u32) -> Command {
    Command::RaiseClusterVersion { to: ClusterVersion(to) }
}

#[test]
fn an_old_executor_either_prevents_the_raise_or_is_refused_after_it() {
    let mut cluster = Cluster::default();
    cluster.ok(register("new", "0.2.0+cluster.1-2"));
    cluster.ok(register("old", "0.1.0"));
    assert!(cluster.refused(raise(2)).message.contains("executor old at http://old supports versions 1 to 1"));
    cluster.ok(Command::ExecutorDown { executor: id("old"), incarnation: "1".into() });
    cluster.ok(raise(2));
    assert!(cluster.refused(register("old", "0.1.0")).message.contains("the cluster is at version 2"));
    assert!(cluster.refused(register("newer", "0.4.0+cluster.3-4")).message.contains("versions 3 to 4"));
    cluster.ok(register("old", "0.2.0+cluster.1-2"));
    for repeated in [2, 1] {
        cluster.ok(raise(repeated));
        assert_eq!(cluster.0.cluster_version(), ClusterVersion::V2);
    }
}

#[test]
fn version_1_is_applied_and_stored_as_by_the_first_release() {
    let mut cluster = Cluster::default();
    cluster.ok(register("newer", "0.3.0+cluster.2-3"));
    assert!(serde_json::to_value(&cluster.0).unwrap().get("cluster_version").is_none());
    let error = cluster.0.require(ClusterVersion::V2, "this").unwrap_err();
    assert!(error.kind == ErrorKind::Unsupported && error.message.contains("`ancho cluster upgrade finalize`"));
    cluster.ok(raise(2));
    assert_eq!(serde_json::to_value(&cluster.0).unwrap()["cluster_version"], 2);
    cluster.0.require(ClusterVersion::V2, "this").unwrap();
}

#[test]
fn a_member_of_a_compute_group_needs_version_4_and_owns_nothing() {
    let (mut cluster, member) = (Cluster::default(), "0.3.0+group.bi+cluster.4-4");
    assert_eq!(cluster.refused(register("m", member)).kind, ErrorKind::Unsupported);
    cluster.ok(raise(4));
    cluster.ok(register("m", member));
    cluster.ok(register("a", "0.3.0+cluster.1-4"));
    let known = &cluster.0.executors[&id("m")];
    assert_eq!((known.release.number.as_str(), known.group(), known.may_take()), ("0.3.0", Some("bi"), false));
    cluster.create(crate::state::testing::new_table("t", 2, &["m", "a"]));
    assert_eq!([id("m"), id("a")].map(|id| cluster.0.owned_by(&id).count()), [0, 1]);
    assert_eq!(cluster.refused(register("a", member)).kind, ErrorKind::Conflict);
}
