//! The cluster at a glance: for `ancho cluster status`, `GET /v1/cluster` and readiness.
use std::time::Duration;

use ancho_control::{
    placement::zones,
    raft::RaftNode,
    sessions::hindrance,
    state::{Access, ClusterState, Table},
};
use ancho_core::{error::Result, rpc};
use ancho_frontend::service::Readiness;
use ancho_planner::catalog::system::liveness;
use ancho_proto::v1::{ProbeRequest, scheduler_client::SchedulerClient};
use futures::future::join_all;
use serde_json::{Value, json};

use crate::{context::StatementContext, datasets::refresher};

/// Longest time to wait for another scheduler's answer.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest time to wait for a majority before telling what is known without it.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(3);

/// Schedulers, executors and tables as JSON. Without a majority it is what this scheduler knew last, with the reason under
/// `problem`, and no scheduler is called the leader. It shows the user no more of a table than the system tables do.
async fn cluster_status(engine: &StatementContext) -> Result<Value> {
    let node = engine.node();
    let (state, problem) = match node.linearizable_within(MAJORITY_TIMEOUT).await {
        Ok(state) => (state, None),
        Err(error) => {
            let known = format!("this is what scheduler {} knew last: {}", node.node_id(), error.message);
            (node.state(), Some(known))
        }
    };
    let (access, state) = (engine.access(&state)?, engine.visible(state)?);
    let confirmed = problem.is_none();
    let members = node.member_urls();
    let probes = members.iter().map(|(id, url)| async move { (*id, url.clone(), probe(url).await) });
    let role = |id: u64, otherwise: &'static str| if node.is_learner(id) { "learner" } else { otherwise };
    let schedulers: Vec<Value> = join_all(probes)
        .await
        .into_iter()
        .map(|(id, url, reply)| match reply {
            Some(reply) => json!({
                "node_id": id, "url": url, "reachable": true, "term": reply.term,
                "applied_index": reply.applied_index,
                "role": if reply.leader_id == id && confirmed { "leader" } else { role(id, "follower") },
            }),
            None => json!({"node_id": id, "url": url, "reachable": false, "role": role(id, "unknown")}),
        })
        .collect();
    let mut answer = json!({
        "cluster_id": state.cluster_id,
        "revision": state.revision,
        "schedulers": schedulers,
        "executors": executors(&state),
        "moves": moves(&state),
        "unserved": unserved(&state),
        "tables": state.listed().map(|t| table(&state, &access, t)).collect::<Vec<_>>(),
    });
    if state.is_copy() {
        answer["restored_copy"] = true.into();
    }
    match state.snapshots.location.as_ref().filter(|_| state.stores_catalog()) {
        Some(location) => answer["store"] = location.to_string().into(),
        None => answer["catalog_at_risk"] = (members.len() < 2).into(),
    }
    if !state.waiting().is_empty() {
        answer["awaiting_restore"] = state.waiting().values().map(|executor| executor.url.as_str()).collect();
    }
    if !state.expired_executors().is_empty() {
        answer["expired_executors"] = json!(state.expired_executors());
    }
    if let Some(problem) = problem {
        answer["problem"] = problem.into();
    }
    Ok(answer)
}

/// [`cluster_status`], with the `disk` and `memory` of each node and a `problem` at each executor that is up and that this scheduler avoids.
pub(super) async fn with_problems(engine: &StatementContext) -> Result<Value> {
    let usage = crate::usage::Sample::take(engine.node(), engine.channels());
    let store_only = crate::store_only::StoreOnly::gather(engine.node(), engine.channels());
    let (status, disks, usage, store_only) =
        futures::future::join4(cluster_status(engine), engine.disks(), usage, store_only).await;
    let (mut status, state) = (status?, engine.node().state());
    store_only.visible_to(&engine.access(&state)?, &state).add_to_status(&mut status);
    usage.add_to_status(&mut status);
    crate::disks::add_to_status(&mut status, &disks);
    let problems = engine.suspects().problems();
    for executor in status["executors"].as_array_mut().into_iter().flatten().filter(|e| e["state"] == "up") {
        if let Some(problem) = executor["url"].as_str().and_then(|url| problems.get(url)) {
            executor["problem"] = problem.as_str().into();
        }
    }
    Ok(status)
}

async fn probe(url: &str) -> Option<ancho_proto::v1::ProbeReply> {
    let channel = rpc::channel(url).ok()?;
    let mut client = SchedulerClient::new(channel);
    let reply = tokio::time::timeout(PROBE_TIMEOUT, client.probe(ProbeRequest {})).await;
    Some(reply.ok()?.ok()?.into_inner())
}

fn executors(state: &ClusterState) -> Vec<Value> {
    let partitions = || state.tables.values().flat_map(|t| t.partitions.values());
    state
        .executors
        .values()
        .map(|e| {
            let held: Vec<_> = partitions().filter(|p| p.owners.contains(&e.id)).collect();
            json!({
                "id": e.id, "url": e.url, "state": liveness(e.liveness), "draining": e.draining, "version": e.release.number, "streams": e.streams,
                "partitions": held.len(), "bytes": held.iter().map(|p| p.bytes).sum::<u64>(), "zone": e.zone,
                "compute_group": e.group(),
            })
        })
        .collect()
}

fn moves(state: &ClusterState) -> Vec<Value> {
    let moves = state.moves.iter().filter_map(|(id, moving)| {
        let (table, partition) = state.find_partition(*id)?;
        Some(json!({
            "partition": id, "table": table.name.to_string(), "from": moving.from, "to": moving.to,
            "phase": moving.phase.as_str(), "bytes": partition.bytes, "copied_bytes": moving.copied_bytes, "since_ms": moving.since_ms,
        }))
    });
    moves.collect()
}

/// Partitions that nobody serves, and why: of one that is being restored, how far that is.
fn unserved(state: &ClusterState) -> Vec<Value> {
    let all = state.listed().flat_map(|table| table.partitions.values().map(move |partition| (table, partition)));
    let lacking = all.filter(|(_, partition)| state.serving_owner(partition).is_none());
    lacking
        .map(|(table, p)| json!({ "table": table.name.to_string(), "partition": p.id, "why": hindrance(state, p).1 }))
        .collect()
}

fn table(state: &ClusterState, access: &Access, table: &Table) -> Value {
    let unassigned = table.partitions.values().filter(|p| state.serving_owner(p).is_none()).count();
    let mut entry = json!({
        "name": table.name.to_string(), "partitions": table.partitions.len(), "rows": table.rows(),
        "bytes": table.bytes(), "unassigned": unassigned, "version": table.version,
        "critical_zones": zones::critical(state, table),
    });
    if !state.hides_part(access, &table.name) {
        entry["protection"] = json!(state.coverage(table, ancho_core::clock::now_ms()));
    }
    entry
}

/// A node is ready when it knows a leader, an executor is up, every partition with rows is served, and no dataset
/// holds it back.
#[must_use]
pub fn readiness(node: &RaftNode) -> Readiness {
    let mut reasons = node_readiness(node).reasons;
    reasons.extend(refresher::status::not_ready(&node.state()));
    Readiness { ready: reasons.is_empty(), reasons }
}

/// As [`readiness`], without the datasets.
pub(crate) fn node_readiness(node: &RaftNode) -> Readiness {
    let mut reasons = Vec::new();
    if node.leadership().borrow().leader_id.is_none() {
        reasons.push("no leader is known".to_owned());
    }
    let state = node.state();
    if state.live_owners().next().is_none() {
        reasons.push("no executor is up".to_owned());
    }
    // Any user can leave a materialized view that cannot be computed again.
    for table in state.tables.values().filter(|table| table.layout_owner().is_none() && !table.is_materialized_view()) {
        let waiting = table.partitions.values().filter(|p| p.version > 0 && state.serving_owner(p).is_none()).count();
        if waiting > 0 {
            reasons.push(format!("table {}: {waiting} partitions are not served", table.name));
        }
    }
    Readiness { ready: reasons.is_empty(), reasons }
}
