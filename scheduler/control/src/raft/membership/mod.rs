//! Adding, removing, replacing and moving members. Any member takes the request, and the leader carries it out.
mod leader;
mod plan;

use std::time::Duration;

use ancho_core::error::{Error, ErrorKind, Result};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, timeout};

use super::{
    channels::Use,
    node::RaftNode,
    wire::{self, kind},
};
use crate::state::Refusal;

/// Longest time for one change on one leader, catching up included.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(120);
/// How long a change looks for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(30);
/// Pause before asking or looking again.
const PAUSE: Duration = Duration::from_millis(100);

/// A member after a change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    /// Its number.
    pub node_id: u64,
    /// Its internal service.
    pub url: String,
    /// A voter, or else a learner.
    pub voter: bool,
}

/// Repeating a change is safe: the leader does only what is left of it.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Change {
    Add { url: String },
    Remove { node_id: u64 },
}

/// How one attempt at a change ended.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Changed {
    Done(Vec<Member>),
    /// Interrupted for this reason, typically by a new leader.
    Retry(String),
    Failed(Refusal),
}

impl RaftNode {
    /// Makes the scheduler at `url` a voter, and returns the members. A new one is a learner until it has caught up. It
    /// replaces a member with the same number and URL. A member that answers at a new URL gets that address.
    ///
    /// # Errors
    /// `Conflict`: the cluster version, the scheduler or the quorum does not allow it. `Unavailable` or `Unknown`: the
    /// change is not finished, and can be repeated.
    pub async fn add_scheduler(&self, url: &str) -> Result<Vec<Member>> {
        self.linearizable().await?;
        self.change(Change::Add { url: url.trim_end_matches('/').to_owned() }).await
    }

    /// Removes a member, which then stops, and returns the remaining ones.
    ///
    /// # Errors
    /// `NotFound`: there is no such member. Otherwise as for [`RaftNode::add_scheduler`].
    pub async fn remove_scheduler(&self, node_id: u64) -> Result<Vec<Member>> {
        self.linearizable().await?;
        if self.memberships().await?.effective.get_node(&node_id).is_none() {
            return Err(Error::not_found(format!(
                "scheduler {node_id} is not a member; `ancho cluster status` lists the members"
            )));
        }
        self.change(Change::Remove { node_id }).await
    }

    async fn change(&self, change: Change) -> Result<Vec<Member>> {
        let deadline = Instant::now() + LEADER_TIMEOUT;
        loop {
            let leader = self.inner.leadership.borrow().leader_id;
            let changed = match leader {
                Some(id) if id == self.node_id() => self.change_as_leader(change.clone()).await,
                Some(id) => self.forward_change(id, &change).await.unwrap_or_else(|e| Changed::Retry(e.message)),
                None => Changed::Retry("no leader is known".into()),
            };
            match changed {
                Changed::Done(members) => return Ok(members),
                Changed::Failed(refusal) => return Err(refusal.into()),
                Changed::Retry(reason) if Instant::now() >= deadline => return Err(unfinished(&reason)),
                Changed::Retry(_) => sleep(PAUSE).await,
            }
        }
    }

    async fn forward_change(&self, leader: u64, change: &Change) -> Result<Changed> {
        let peers = &self.inner.peers;
        let node = peers.membership().get_node(&leader).cloned();
        let node = node.ok_or_else(|| Error::unavailable("the leader's address is not known yet"))?;
        let message =
            wire::encode(kind::CHANGE_MEMBERS, &peers.envelope(leader, &node, peers.cluster_version(), change))?;
        let mut client = peers.channels.client(Use::Metadata, &peers.url(leader, &node))?;
        // Longer than the leader takes, so that its answer arrives.
        let reply = timeout(CHANGE_TIMEOUT + Duration::from_secs(5), client.raft(message))
            .await
            .map_err(|_| Error::unavailable("the leader did not answer in time"))?
            .map_err(Error::from)?;
        Ok(wire::decode(&reply.into_inner())?)
    }
}

fn unfinished(reason: &str) -> Error {
    Error::new(
        ErrorKind::Unknown,
        format!("the membership change is not finished ({reason}); run the command again to continue it"),
    )
}
