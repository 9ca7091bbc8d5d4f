//! The free disk space of all nodes: gathered for operators, and recorded by the leader for placement.
use std::{collections::BTreeMap, time::Duration};

use ancho_control::raft::{RaftNode, submit::propose};
use ancho_core::{
    disk::{DISK_CALL, Disk},
    error::Error,
    ids::ExecutorId,
    node_calls::{NodeCalls, decode, encode},
};
use ancho_exec::plan::channels::Channels;
use ancho_planner::catalog::disks::{DiskReport, DiskReports};
use futures::future::BoxFuture;
use serde_json::{Value, json};

use crate::survey::{self, EXECUTOR, Node, SCHEDULER};

const CHECK_EVERY: Duration = Duration::from_secs(2);

/// Tells other nodes of this scheduler's disk.
pub(crate) fn serve(node: RaftNode, calls: &NodeCalls) {
    calls.serve(DISK_CALL, move |_| {
        let node = node.clone();
        Box::pin(async move {
            encode(&node.measure_disk().await.ok_or_else(|| Error::unavailable("the disk cannot be measured"))?)
        })
    });
}

/// Keeps the metrics of this scheduler's disk current.
pub(crate) async fn measure(node: RaftNode) {
    loop {
        if let Some(disk) = node.measure_disk().await {
            disk.record(SCHEDULER);
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// The leader's duty: keeps the free space in the cluster state current.
pub(crate) async fn record(node: RaftNode, channels: Channels) {
    loop {
        tokio::time::sleep(CHECK_EVERY).await;
        let (mut executors, mut has_successor) = (BTreeMap::new(), false);
        for DiskReport { role, id, disk, .. } in gather(&node, &channels).await {
            let Some(disk) = disk else { continue };
            if role == EXECUTOR {
                executors.insert(ExecutorId(id), disk);
            } else if let Ok(id) = id.parse::<u64>() {
                has_successor |= !disk.is_full() && id != node.node_id() && !node.is_learner(id);
            }
        }
        let update = node.state().room_update(&executors);
        if let Some(command) = update
            && let Err(error) = Box::pin(propose(&node, command)).await
        {
            tracing::warn!(%error, "the free space of executors could not be recorded yet");
        }
        // The leader runs the refreshes and change streams, whose commits its full disk would refuse.
        if has_successor && node.measure_disk().await.is_some_and(|disk| disk.is_full()) {
            Box::pin(node.transfer_leadership()).await;
        }
    }
}

/// Where a session gets the rows of `system.disks`.
pub(crate) fn reports(node: &RaftNode, channels: &Channels) -> DiskReports {
    let (node, channels) = (node.clone(), channels.clone());
    DiskReports(Box::new(move || gather(&node, &channels)))
}

/// Asks all schedulers, and the executors that are up.
pub(crate) fn gather(node: &RaftNode, channels: &Channels) -> BoxFuture<'static, Vec<DiskReport>> {
    let answers = survey::ask(node, channels, DISK_CALL);
    Box::pin(async move {
        let reports = answers.await.into_iter().map(|(Node { role, id, url }, answer)| DiskReport {
            role,
            id,
            url,
            disk: answer.and_then(|body| decode::<Disk>(&body).ok()),
        });
        reports.collect::<Vec<_>>()
    })
}

/// Gives each node of the cluster status its `disk`, if it has answered.
pub(crate) fn add_to_status(status: &mut Value, reports: &[DiskReport]) {
    for report in reports {
        let node = survey::in_status(status, report.role, &report.id, &report.url);
        if let (Some(node), Some(disk)) = (node, report.disk) {
            node["disk"] = json!(disk);
            node["disk"]["state"] = disk.state().into();
        }
    }
}
