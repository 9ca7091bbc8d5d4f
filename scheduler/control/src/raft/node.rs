//! [`RaftNode`]: one member of the group, as the rest of the scheduler sees it.
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64},
    },
    time::Duration,
};

use ancho_core::duty::Supervisor;
use ancho_proto::v1::ProbeReply;
use openraft::{RaftMetrics, ServerState, async_runtime::watch::WatchReceiver};
use parking_lot::{Mutex, RwLock};
use serde::Serialize;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    channels::Use,
    chunks::Assembly,
    coalesce::Coalescer,
    database::Database,
    error::{Error, Result},
    identity::Identity,
    leadership::Leadership,
    peers::Peers,
    read::ReadAnswer,
    state_machine::Published,
    types::{Raft, TypeConfig},
};
use crate::state::{ClusterState, Request};

/// Called on the leader right before a request is written: fills in the time and placement decisions.
pub type Stamper = Arc<dyn Fn(&ClusterState, &mut Request) + Send + Sync>;

/// A member of the group of schedulers. Cheap to clone. Takes part until [`RaftNode::shutdown`] or the end of the
/// runtime, also when no handle is left.
#[derive(Clone)]
pub struct RaftNode {
    pub(super) inner: Arc<Inner>,
}

pub(super) struct Inner {
    pub(super) archive: super::catalog::Archive,
    pub(super) identity: Identity,
    pub(super) raft: Raft,
    pub(super) peers: Peers,
    /// The peers that it was started with.
    pub(super) configured: BTreeMap<u64, String>,
    pub(super) published: Published,
    pub(super) leadership: watch::Receiver<Leadership>,
    pub(super) duties: Supervisor,
    pub(super) stamper: RwLock<Option<Stamper>>,
    /// Read index as this node's own log gives it, if it leads.
    pub(super) leader_reads: Coalescer<ReadAnswer>,
    /// Read index from whoever leads.
    pub(super) reads: Coalescer<ReadAnswer>,
    /// See `LogStore::membership_index`.
    pub(super) membership_index: Arc<AtomicU64>,
    pub(super) db: Database,
    pub(super) had_log: bool,
    /// It was started to be added to a group, and was no member then.
    pub(super) joining: bool,
    /// The cluster that may add it.
    pub(super) joins: Mutex<Option<String>>,
    /// Why it must not take part.
    pub(super) refusal: watch::Sender<Option<Error>>,
    pub(super) removed: AtomicBool,
    /// Set by every message from a leader.
    pub(super) heard_leader: AtomicBool,
    /// Held during a membership change.
    pub(super) changing: tokio::sync::Mutex<()>,
    /// Written while the cluster version is raised, read while an executor is registered.
    pub(super) raising: tokio::sync::RwLock<()>,
    /// See [`RaftOptions::may_raise_with_store`](super::RaftOptions::may_raise_with_store).
    pub(super) may_raise_with_store: bool,
    /// See [`RaftOptions::executor_lease`](super::RaftOptions::executor_lease).
    pub(super) executor_lease: Duration,
    /// An executor of an older release that asked for a session while the cluster was outdated.
    pub(super) older_executor: Mutex<Option<String>>,
    /// The term whose timeline this process has begun.
    pub(super) timeline: tokio::sync::Mutex<Option<u64>>,
    pub(super) receiving: Mutex<Assembly>,
    pub(super) cancel: CancellationToken,
}

/// What a node knows of itself and its group.
#[derive(Debug, Clone, Serialize)]
pub struct Status {
    /// This node.
    pub node_id: u64,
    /// Empty until the group is formed.
    pub cluster_id: String,
    /// `leader`, `follower`, `candidate`, `learner` or `stopped`.
    pub role: &'static str,
    /// Current term.
    pub term: u64,
    /// The leader, if known.
    pub leader_id: Option<u64>,
    /// Last entry in the local state; 0 is the first entry.
    pub applied_index: Option<u64>,
    /// Last entry in the local log.
    pub last_log_index: Option<u64>,
    /// All members, by number, with the URLs of their internal services.
    pub peers: BTreeMap<u64, String>,
}

impl RaftNode {
    /// Waits until the group is formed, has a name and a leader.
    ///
    /// # Errors
    /// This node must not take part (see [`RaftNode::start`]; a peer that came up later can be the reason), has
    /// stopped, or `timeout` has passed.
    pub async fn wait_ready(&self, timeout: Duration) -> Result<()> {
        let mut refusal = self.inner.refusal.subscribe();
        let mut state = self.inner.published.state.clone();
        let mut leadership = self.inner.leadership.clone();
        let ready = async {
            loop {
                if let Some(error) = &*refusal.borrow_and_update() {
                    return Err(error.clone());
                }
                if let Some(error) = self.stop_reason() {
                    return Err(error);
                }
                let named = !state.borrow_and_update().cluster_id.is_empty();
                let leader = leadership.borrow_and_update().leader_id.is_some();
                if named && leader {
                    return Ok(());
                }
                tokio::select! {
                    Ok(()) = refusal.changed() => {},
                    Ok(()) = state.changed() => {},
                    Ok(()) = leadership.changed() => {},
                    () = tokio::time::sleep(Duration::from_millis(200)) => {},
                }
            }
        };
        tokio::time::timeout(timeout, ready).await.unwrap_or_else(|_| {
            Err(Error::Unavailable(format!(
                "the schedulers {:?} have not formed a group with a leader within {timeout:?}: start all of them",
                self.member_urls().keys().collect::<Vec<_>>()
            )))
        })
    }

    /// Resolves when this node can no longer take part, with the reason: it was refused or removed, its store failed, or
    /// it was shut down.
    pub async fn stopped(&self) -> Error {
        let mut refusal = self.inner.refusal.subscribe();
        // These do not change with each entry, and their channel closes once the reason is recorded.
        let mut metrics = self.inner.raft.server_metrics();
        loop {
            if let Some(error) = &*refusal.borrow_and_update() {
                return error.clone();
            }
            if let Some(error) = self.stop_reason() {
                return error;
            }
            tokio::select! {
                Ok(()) = refusal.changed() => {},
                changed = metrics.changed() => if changed.is_err() {
                    let reason = "it was shut down".to_owned();
                    return self.stop_reason().unwrap_or(Error::Stopped { node: self.node_id(), reason });
                },
            }
        }
    }

    /// All voters and learners with the URLs of their internal services; the configured peers until there is a group.
    pub fn member_urls(&self) -> BTreeMap<u64, String> {
        self.inner.peers.urls()
    }

    /// Whether this member receives the log but does not vote.
    pub fn is_learner(&self, node_id: u64) -> bool {
        self.inner.peers.membership().membership().non_write_voter_ids().any(|id| id == node_id)
    }

    /// What this node knows of its group; answered also before there is one.
    pub fn probe(&self) -> ProbeReply {
        let metrics = self.metrics();
        let leadership = self.inner.leadership.borrow();
        ProbeReply {
            node_id: self.node_id(),
            cluster_id: self.inner.identity.cluster_id().unwrap_or_default().to_owned(),
            formed: self.inner.had_log || metrics.last_log_index.is_some() || metrics.vote.leader_id.term > 0,
            leader_id: leadership.leader_id.unwrap_or_default(),
            leader_url: leadership.leader_url.clone().unwrap_or_default(),
            term: metrics.current_term,
            applied_index: self.applied_index().unwrap_or_default(),
        }
    }

    /// The local state: complete up to some moment, not necessarily up to now (see [`RaftNode::linearizable`]).
    pub fn state(&self) -> Arc<ClusterState> {
        Arc::clone(&self.inner.published.state.borrow())
    }

    /// The local state whenever it changes.
    pub fn watch(&self) -> watch::Receiver<Arc<ClusterState>> {
        self.inner.published.state.clone()
    }

    /// Who leads, whenever that changes.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// The supervisor that follows this node's leadership.
    pub fn duties(&self) -> &Supervisor {
        &self.inner.duties
    }

    /// This node's number.
    pub fn node_id(&self) -> u64 {
        self.inner.identity.node_id
    }

    /// A summary for operators.
    pub fn status(&self) -> Status {
        let metrics = self.metrics();
        Status {
            node_id: self.node_id(),
            cluster_id: self.inner.identity.cluster_id().unwrap_or_default().to_owned(),
            role: role(&metrics),
            term: metrics.current_term,
            leader_id: metrics.current_leader.filter(|id| *id == metrics.id || !*self.inner.peers.leader_lost.borrow()),
            applied_index: self.applied_index(),
            last_log_index: metrics.last_log_index,
            peers: self.member_urls(),
        }
    }

    /// Sets what is called on the leader right before a request is written. It must be quick and must not block.
    pub fn set_stamper(&self, stamper: Stamper) {
        *self.inner.stamper.write() = Some(stamper);
    }

    /// Leaves the group's traffic and releases the data directory. Calls in flight end with an error.
    pub async fn shutdown(&self) {
        self.inner.cancel.cancel();
        if let Err(error) = self.inner.raft.shutdown().await {
            tracing::warn!(%error, "stopping the consensus layer");
        }
        self.inner.db.close().await;
    }

    /// Measures the disk of the log.
    pub async fn measure_disk(&self) -> Option<ancho_core::disk::Disk> {
        // The store does so before each job.
        self.inner.db.run(|_| Ok(())).await.ok()?;
        self.inner.db.disk()
    }

    pub(super) fn metrics(&self) -> RaftMetrics<TypeConfig> {
        self.inner.raft.metrics().borrow_watched().clone()
    }

    pub(super) fn applied_index(&self) -> Option<u64> {
        self.inner.published.applied.borrow().map(|id| id.index)
    }

    /// Why the node no longer works, if so.
    pub(super) fn stop_reason(&self) -> Option<Error> {
        self.metrics().running_state.err().map(|e| self.fatal(&e))
    }

    pub(super) fn refusal(&self) -> Option<Error> {
        self.inner.refusal.borrow().clone()
    }

    /// Ends this node's part in the group, and returns the reason.
    pub(super) fn refuse(&self, error: Error) -> Error {
        self.inner.raft.runtime_config().elect(false);
        self.inner.raft.runtime_config().heartbeat(false);
        if self.inner.refusal.send_replace(Some(error.clone())).is_none() && !self.is_removed() {
            tracing::error!(%error, "this scheduler takes no part in the group");
        }
        error
    }

    pub(super) fn fatal(&self, error: &dyn std::error::Error) -> Error {
        Error::Stopped { node: self.node_id(), reason: error.to_string() }
    }

    pub(super) fn client(
        &self,
        url: &str,
    ) -> Result<ancho_proto::v1::scheduler_client::SchedulerClient<tonic::transport::Channel>> {
        self.inner.peers.channels.client(Use::Metadata, url)
    }
}

impl std::fmt::Debug for RaftNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RaftNode").field("node_id", &self.node_id()).finish_non_exhaustive()
    }
}

fn role(metrics: &RaftMetrics<TypeConfig>) -> &'static str {
    if metrics.running_state.is_err() {
        return "stopped";
    }
    match metrics.state {
        ServerState::Leader => "leader",
        ServerState::Follower => "follower",
        ServerState::Candidate => "candidate",
        ServerState::Learner => "learner",
        ServerState::Shutdown => "stopped",
    }
}
