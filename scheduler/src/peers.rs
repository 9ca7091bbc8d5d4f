//! Named calls to the other schedulers. They answer with the handlers of their [`node_calls::NodeCalls`].
use std::time::Duration;

use ancho_common::{
    error::{Error, Result},
    node_calls,
    plan::channels::Channels,
};
use ancho_control::raft::RaftNode;
use bytes::Bytes;
use futures::stream::FuturesUnordered;

/// The schedulers of this cluster, as seen from one of them.
#[derive(Debug, Clone)]
pub(crate) struct Peers {
    node: RaftNode,
    channels: Channels,
}

impl Peers {
    pub(crate) fn new(node: RaftNode, channels: Channels) -> Self {
        Self { node, channels }
    }

    /// Calls the scheduler with this ID.
    ///
    /// # Errors
    /// `NotFound` if it is no member; otherwise as [`node_calls::call`].
    pub(crate) async fn call(&self, scheduler: u64, name: &str, body: Bytes, timeout: Duration) -> Result<Bytes> {
        let url = self.node.member_urls().remove(&scheduler);
        let url = url.ok_or_else(|| Error::not_found(format!("scheduler {scheduler} is not a member")))?;
        node_calls::call(self.channels.get(&url)?, name, body, timeout).await
    }

    /// Calls all other schedulers at once. Yields each one's ID and answer as it arrives.
    pub(crate) fn call_others(
        &self,
        name: &'static str,
        body: &Bytes,
        timeout: Duration,
    ) -> FuturesUnordered<impl Future<Output = (u64, Result<Bytes>)> + Send + use<>> {
        let others = self.node.member_urls().into_keys().filter(|id| *id != self.node.node_id());
        let call = |id| {
            let (peers, body) = (self.clone(), body.clone());
            async move { (id, peers.call(id, name, body, timeout).await) }
        };
        others.map(call).collect()
    }
}
