//! What this node knows about the other schedulers, shared by its senders and receivers.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_core::release::ClusterVersion;
use ancho_proto::v1::RaftMessage;
use futures::future::join_all;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;

use super::{
    addresses::{Addresses, index_of},
    channels::{Channels, Use},
    error::{Error, Result},
    identity::Identity,
    types::{LogId, Node, StoredMembership},
    wire::{self, Envelope, Introduction, kind},
};
use crate::state::ClusterState;

/// Longest wait for a peer's answer, connecting included.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Cheap to clone.
#[derive(Debug, Clone)]
pub(super) struct Peers {
    pub(super) identity: Identity,
    pub(super) channels: Channels,
    pub(super) addresses: Arc<RwLock<Addresses>>,
    /// The election timeout passed without a message from the leader. Pre-vote leaves no trace of that in the term.
    pub(super) leader_lost: watch::Sender<bool>,
    state: watch::Receiver<Arc<ClusterState>>,
    /// The latest entry that any member has reported as committed.
    committed: Arc<Mutex<Option<LogId>>>,
}

impl Peers {
    pub(super) fn new(identity: Identity, state: watch::Receiver<Arc<ClusterState>>) -> Self {
        Self {
            identity,
            channels: Channels::default(),
            addresses: Arc::default(),
            leader_lost: watch::Sender::new(false),
            state,
            committed: Arc::default(),
        }
    }

    /// The latest membership in the log, committed or not.
    pub(super) fn membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.addresses.read().membership)
    }

    pub(super) fn urls(&self) -> BTreeMap<u64, String> {
        self.addresses.read().urls()
    }

    pub(super) fn url(&self, id: u64, node: &Node) -> String {
        self.addresses.read().url(id, node)
    }

    pub(super) fn cluster_version(&self) -> ClusterVersion {
        self.state.borrow().cluster_version()
    }

    pub(super) fn set_leader_lost(&self, lost: bool) {
        self.leader_lost.send_if_modified(|current| std::mem::replace(current, lost) != lost);
    }

    pub(super) fn note_committed(&self, reported: Option<LogId>) {
        let mut committed = self.committed.lock();
        if reported > *committed {
            *committed = reported;
        }
    }

    /// Rejects a candidate that lacks a committed entry. Only the vote of a member whose log went back could elect it.
    pub(super) fn check_candidate(&self, last_log_id: Option<LogId>) -> Result<()> {
        if last_log_id < *self.committed.lock() {
            return Err(Error::Unavailable("the candidate's log lacks committed entries".into()));
        }
        Ok(())
    }

    /// Addresses `body`, which `needs` a cluster version, to a member.
    pub(super) fn envelope<T>(&self, to: u64, node: &Node, needs: ClusterVersion, body: T) -> Envelope<T> {
        Envelope {
            from: self.identity.node_id,
            from_incarnation: self.identity.incarnation.to_string(),
            to,
            to_incarnation: node.incarnation.clone(),
            cluster_id: self.identity.cluster_id().unwrap_or_default().to_owned(),
            cluster_version: needs.max(self.cluster_version()),
            membership: index_of(&self.membership()),
            body,
        }
    }

    /// Asks the other nodes in `urls` who they are. Those that do not answer are left out.
    pub(super) async fn survey(&self, urls: &BTreeMap<u64, String>) -> BTreeMap<u64, Introduction> {
        let mut questions = Vec::new();
        for (id, url) in urls {
            if *id != self.identity.node_id {
                questions.push(async move { (*id, self.identify(url).await) });
            }
        }
        let mut reached = BTreeMap::new();
        for (id, answer) in join_all(questions).await {
            match answer {
                Ok(peer) => {
                    reached.insert(id, peer);
                }
                Err(error) => tracing::debug!(node = id, %error, "a scheduler peer does not answer"),
            }
        }
        reached
    }

    pub(super) async fn identify(&self, url: &str) -> Result<Introduction> {
        let question = RaftMessage { kind: kind::IDENTIFY.to_owned(), payload: Default::default() };
        let mut client = self.channels.client(Use::Metadata, url)?;
        let answer = tokio::time::timeout(ANSWER_TIMEOUT, client.raft(question))
            .await
            .map_err(|_| Error::Unavailable(format!("no answer within {ANSWER_TIMEOUT:?}")))?
            .map_err(|status| match status.message() {
                "" => Error::Unavailable(format!("gRPC status {:?}", status.code())),
                message => Error::Unavailable(message.to_owned()),
            })?;
        wire::decode(&answer.into_inner())
    }
}
