//! Named calls to the other schedulers. They answer with the handlers of their [`node_calls::NodeCalls`].
use std::{collections::BTreeMap, time::Duration};

use ancho_control::raft::RaftNode;
use ancho_core::{
    error::{Error, Result},
    node_calls::{self, NodeCalls, decode, encode},
};
use ancho_exec::plan::channels::Channels;
use bytes::Bytes;
use futures::{StreamExt, stream::FuturesUnordered};

const SERVING_CALL: &str = "Serving";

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

    /// From now on tells the others that this scheduler serves clients at `flight_url`, whenever its state is current.
    pub(crate) fn announce(&self, calls: &NodeCalls, flight_url: String) {
        let node = self.node.clone();
        calls.serve(SERVING_CALL, move |_| {
            let (node, answer) = (node.clone(), encode(&flight_url));
            Box::pin(async move {
                node.linearizable().await?;
                answer
            })
        });
    }

    /// The other schedulers that say so in time, with their Flight URLs.
    pub(crate) async fn serving(&self, timeout: Duration) -> BTreeMap<u64, String> {
        let answers: Vec<_> = self.call_others(SERVING_CALL, &Bytes::new(), timeout).collect().await;
        answers.into_iter().filter_map(|(id, answer)| Some((id, decode::<String>(&answer.ok()?).ok()?))).collect()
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
