//! Whether this node is a member: it may stand for election once it is, and stops once it was removed.
use std::{
    collections::BTreeMap,
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use openraft::async_runtime::watch::WatchReceiver;

use super::{
    addresses::index_of,
    database::key,
    error::{Error, Result},
    identity::Identity,
    node::RaftNode,
    rules,
    types::{Raft, StoredMembership},
    versions,
    wire::Introduction,
};

/// A node that hears from no leader for so long asks the others why.
const ROUND: Duration = Duration::from_millis(500);

/// The memberships in a node's log.
pub(super) struct Memberships {
    /// The latest, which is in force.
    pub(super) effective: Arc<StoredMembership>,
    /// The latest that the node knows to be committed.
    pub(super) committed: Arc<StoredMembership>,
}

impl Memberships {
    pub(super) async fn of(raft: &Raft) -> Result<Self> {
        let stopped = |reason: String| Error::Stopped { node: *raft.node_id(), reason };
        // `with_raft_state` logs an error whenever its caller is cancelled.
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let read = raft.external_request(|state| {
            let known = &state.membership_state;
            let _ = sender
                .send(Self { effective: Arc::clone(known.effective()), committed: Arc::clone(known.committed()) });
        });
        read.await.map_err(|e| stopped(e.to_string()))?;
        receiver.await.map_err(|_| stopped("it is shutting down".to_owned()))
    }
}

/// What a removed node says, also at every later start.
pub(super) fn removed(identity: &Identity) -> Error {
    Error::Config(format!(
        "scheduler {} was removed from the cluster; to add it again, empty its data directory {}, start it with \
         --join, and run `ancho cluster add-scheduler`",
        identity.node_id,
        identity.data_dir.display()
    ))
}

impl RaftNode {
    /// Whether this node has stopped because it was removed from the cluster.
    pub fn is_removed(&self) -> bool {
        self.inner.removed.load(Ordering::Relaxed)
    }

    /// Whether this node is the only voter, or is about to form a group of one.
    pub fn is_alone(&self) -> bool {
        let membership = self.inner.peers.membership();
        if membership.log_id().is_none() {
            return !self.inner.joining && self.inner.configured.len() == 1;
        }
        self.inner.identity.is_in(&membership) && membership.voter_ids().eq([self.node_id()])
    }

    pub(super) async fn memberships(&self) -> Result<Memberships> {
        Memberships::of(&self.inner.raft).await
    }

    /// Runs as long as this node is a member, or may become one.
    ///
    /// # Errors
    /// It was removed, or its release does not fit the cluster.
    pub(super) async fn watch_standing(&self) -> Result<()> {
        self.wait_until_member().await;
        self.wait_full_stop().await?;
        self.inner.raft.runtime_config().elect(true);
        let mut member_at = None;
        while let Ok(memberships) = self.memberships().await {
            if self.inner.identity.is_in(&memberships.committed) {
                member_at = Some(index_of(&memberships.committed));
                // A directory joins once: after a removal it must not be taken for a new one.
                *self.inner.joins.lock() = None;
            }
            let leads = self.inner.leadership.borrow().is_leader;
            if leads {
                self.finish_interrupted_change().await;
            } else if !self.inner.heard_leader.swap(false, Ordering::Relaxed) {
                let reached = self.inner.peers.survey(&self.member_urls()).await;
                self.learn_from(&reached, member_at).await?;
            }
            // Members of an older release may form a new cluster at their own version.
            self.wait_full_stop().await?;
            tokio::time::sleep(ROUND).await;
        }
        Ok(())
    }

    /// A replacement replays memberships in which its number is a voter, perhaps the only one. It must not stand for
    /// election before the log names its own directory.
    async fn wait_until_member(&self) {
        let mut metrics = self.inner.raft.metrics();
        loop {
            let known = self.metrics();
            let identity = &self.inner.identity;
            if identity.is_in(&known.membership_config) || identity.is_in(&known.committed_membership_config) {
                return;
            }
            if metrics.changed().await.is_err() {
                return;
            }
        }
    }

    /// Takes in what members of this cluster report. `member_at` is a committed membership that includes this node.
    ///
    /// # Errors
    /// This node was removed, or is too old for the cluster.
    pub(super) async fn learn_from(&self, reached: &BTreeMap<u64, Introduction>, member_at: Option<u64>) -> Result<()> {
        let identity = &self.inner.identity;
        for peer in reached.values() {
            if identity.cluster_id() != Some(peer.cluster_id.as_str()) {
                continue;
            }
            if member_at.is_some_and(|index| rules::was_removed(identity, index, &peer.committed_membership)) {
                if let Err(error) = self.inner.db.set(key::REMOVED, "true".into()).await {
                    tracing::warn!(%error, "recording that this scheduler was removed");
                }
                self.inner.removed.store(true, Ordering::Relaxed);
                return Err(removed(identity));
            }
            versions::check_readable(self.node_id(), peer.cluster_version)?;
            self.inner.peers.note_committed(peer.committed);
        }
        Ok(())
    }
}
