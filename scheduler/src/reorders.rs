//! The schedulers' part in ordering tables by use: they tell the executors of their scans, and gather what came of it.
use std::{sync::Arc, time::Duration};

use ancho_control::raft::RaftNode;
use ancho_core::{
    error::Result,
    node_calls::{self, decode, encode},
};
use ancho_exec::plan::{
    channels::Channels,
    layout_calls::{REORDERS_CALL, Reorder, SCANS_CALL},
};
use ancho_planner::{catalog::reorders::ReorderReports, clustering::counts::FilterCounts};
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};

const REPORT_EVERY: Duration = Duration::from_secs(3);
/// How long an executor may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Each scheduler's duty. Counts that do not arrive are dropped, which only delays an order.
pub(crate) async fn report_scans(node: RaftNode, channels: Channels, counts: Arc<FilterCounts>) {
    loop {
        tokio::time::sleep(REPORT_EVERY).await;
        let scans = counts.take_unreported();
        if scans.is_empty() {
            continue;
        }
        let Ok(body) = encode(&scans) else { continue };
        for error in call_executors(&node, &channels, SCANS_CALL, &body).await.into_iter().filter_map(Result::err) {
            tracing::debug!(%error, "an executor was not told of scans");
        }
    }
}

/// Where a session gets the rows of `system.reorders`.
pub(crate) fn reports(node: &RaftNode, channels: &Channels) -> ReorderReports {
    let (node, channels) = (node.clone(), channels.clone());
    ReorderReports(Box::new(move || gather(&node, &channels)))
}

/// Of the executors that answer.
fn gather(node: &RaftNode, channels: &Channels) -> BoxFuture<'static, Vec<Reorder>> {
    let answers = call_executors(node, channels, REORDERS_CALL, &Bytes::new());
    Box::pin(async move {
        let mut all = Vec::new();
        for body in answers.await.into_iter().flatten() {
            all.extend(decode::<Vec<Reorder>>(&body).unwrap_or_default());
        }
        all
    })
}

fn call_executors(
    node: &RaftNode,
    channels: &Channels,
    name: &'static str,
    body: &Bytes,
) -> BoxFuture<'static, Vec<Result<Bytes>>> {
    let state = node.state();
    let calls: Vec<_> = state
        .live_executors()
        .map(|executor| call(channels.clone(), executor.url.clone(), name, body.clone()))
        .collect();
    Box::pin(join_all(calls))
}

async fn call(channels: Channels, url: String, name: &'static str, body: Bytes) -> Result<Bytes> {
    node_calls::call(channels.get(&url)?, name, body, TIMEOUT).await
}
