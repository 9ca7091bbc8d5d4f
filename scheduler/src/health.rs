//! The health of the cluster as this scheduler sees it, for probes and Prometheus.
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use ancho_control::{raft::RaftNode, state::ClusterState};
use metrics::{describe_gauge, gauge};

const QUORUM: &str = "ancho_scheduler_has_quorum";
const LEADER: &str = "ancho_scheduler_is_leader";
const EXECUTORS: &str = "ancho_cluster_executors";
const UNAVAILABLE: &str = "ancho_cluster_unavailable_partitions";

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// Longer than an election, so that a change of leader does not fail the probes of all schedulers.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

/// Keeps `has_quorum` and the gauges current for as long as it is polled.
pub(crate) async fn run(node: RaftNode, has_quorum: Arc<AtomicBool>) {
    describe_gauge!(QUORUM, "1 while this scheduler has caught up with a leader that has a majority");
    describe_gauge!(LEADER, "1 on the leader");
    describe_gauge!(EXECUTORS, "Executors that are up or down");
    describe_gauge!(UNAVAILABLE, "Partitions with data that no executor serves");
    loop {
        let confirmed = Box::pin(node.linearizable_within(QUORUM_TIMEOUT)).await.is_ok();
        has_quorum.store(confirmed, Ordering::Relaxed);
        let is_leader = node.leadership().borrow().is_leader;
        gauge!(QUORUM).set(u8::from(confirmed));
        gauge!(LEADER).set(u8::from(confirmed && is_leader));
        report(&node.state());
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

fn report(state: &ClusterState) {
    let up = state.live_executors().count();
    gauge!(EXECUTORS, "state" => "up").set(up as f64);
    gauge!(EXECUTORS, "state" => "down").set(state.executors.len().saturating_sub(up) as f64);
    let partitions = state.listed().flat_map(|table| table.partitions.values());
    let unavailable = partitions.filter(|partition| partition.version > 0 && state.serving_owner(partition).is_none());
    gauge!(UNAVAILABLE).set(unavailable.count() as f64);
}
