//! Handing leadership to another voter, so that nobody waits for an election timeout.
use std::time::Duration;

use futures::{StreamExt, stream::FuturesUnordered};

use super::node::RaftNode;

/// Longest time for choosing a successor and seeing it lead.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(3);
/// Entries that a successor may be behind. Writes pause until it has them.
const MAX_LAG: u64 = 100;

impl RaftNode {
    /// Hands leadership to another voter and waits, for three seconds at most, until that one leads. Does nothing
    /// unless this node leads and another voter is up to date.
    pub async fn transfer_leadership(&self) {
        let transfer = async {
            let Some(successor) = self.successor().await else { return };
            tracing::info!(successor, "transferring leadership");
            if self.inner.raft.trigger().transfer_leader(successor).await.is_ok() {
                let (own, mut leadership) = (self.node_id(), self.inner.leadership.clone());
                // An error means that this node has stopped.
                let _ = leadership.wait_for(|now| now.leader_id.is_some_and(|id| id != own)).await;
            }
        };
        if tokio::time::timeout(TRANSFER_TIMEOUT, transfer).await.is_err() {
            tracing::warn!("no other scheduler took over within {TRANSFER_TIMEOUT:?}");
        }
    }

    /// The first suitable voter to answer.
    async fn successor(&self) -> Option<u64> {
        let (metrics, peers) = (self.metrics(), &self.inner.peers);
        let (replication, last) = (metrics.replication.as_ref()?, metrics.last_log_index?);
        let membership = &metrics.membership_config;
        let voters: Vec<u64> = membership.voter_ids().collect();
        let mut answers = FuturesUnordered::new();
        for id in voters {
            let matched = replication.get(&id).copied().flatten();
            if id != self.node_id() && matched.is_some_and(|matched| matched.index + MAX_LAG >= last) {
                let url = peers.url(id, membership.get_node(&id)?);
                answers.push(async move { (id, peers.identify(&url).await) });
            }
        }
        while let Some((id, answer)) = answers.next().await {
            if answer.is_ok_and(|peer| peer.is_in(id, membership)) {
                return Some(id);
            }
        }
        None
    }
}
