//! Asks all schedulers, and the executors that are up, about themselves.
use std::time::Duration;

use ancho_control::raft::RaftNode;
use ancho_core::node_calls;
use ancho_exec::plan::channels::Channels;
use bytes::Bytes;
use futures::future::{BoxFuture, join_all};
use serde_json::Value;

pub(crate) const SCHEDULER: &str = "scheduler";
pub(crate) const EXECUTOR: &str = "executor";
/// How long a node may take to answer.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Node {
    pub(crate) role: &'static str,
    pub(crate) url: String,
    pub(crate) id: String,
}

/// Each node, with its answer to `call` if it gave one.
pub(crate) fn ask(
    node: &RaftNode,
    channels: &Channels,
    call: &'static str,
) -> BoxFuture<'static, Vec<(Node, Option<Bytes>)>> {
    let state = node.state();
    let schedulers = node.member_urls().into_iter().map(|(id, url)| Node { role: SCHEDULER, url, id: id.to_string() });
    let executors = state.live_executors().map(|e| Node { role: EXECUTOR, url: e.url.clone(), id: e.id.0.clone() });
    let calls: Vec<_> = schedulers.chain(executors).map(|node| ask_one(channels.clone(), node, call)).collect();
    Box::pin(join_all(calls))
}

async fn ask_one(channels: Channels, node: Node, call: &'static str) -> (Node, Option<Bytes>) {
    let Ok(channel) = channels.get(&node.url) else { return (node, None) };
    (node, node_calls::call(channel, call, Bytes::new(), TIMEOUT).await.ok())
}

/// A node's entry in the cluster status.
pub(crate) fn in_status<'a>(status: &'a mut Value, role: &str, id: &str, url: &str) -> Option<&'a mut Value> {
    let (list, key, name) = if role == SCHEDULER { ("schedulers", "url", url) } else { ("executors", "id", id) };
    status[list].as_array_mut()?.iter_mut().find(|node| node[key] == name)
}
