//! Applies committed requests to the [`ClusterState`] and publishes the outcome.
//!
//! The state lives in memory. It is rebuilt at the start from the last snapshot and the log behind it, which gives
//! the same state on every node, since `ClusterState::apply` is pure.
use std::{io, sync::Arc};

use futures::{Stream, TryStreamExt};
use openraft::{
    EntryPayload, OptionalSend,
    storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine},
};
use tokio::sync::watch;

use super::{
    database::{Database, key},
    identity::Identity,
    raise::RAISED,
    snapshot_store::SnapshotStore,
    types::{LogId, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, TypeConfig},
};
use crate::state::{ClusterState, Outcome, Response};

/// Receivers of what the state machine publishes.
#[derive(Debug, Clone)]
pub(super) struct Published {
    /// The state after each applied batch.
    pub(super) state: watch::Receiver<Arc<ClusterState>>,
    /// Log id of the last entry in that state. Changes after `state`, so a state read later includes it.
    pub(super) applied: watch::Receiver<Option<LogId>>,
    /// The index of the applied membership, if that has no other node. Changes after `state` too.
    pub(super) alone_since: watch::Receiver<Option<u64>>,
}

/// The replicated state of this node.
#[derive(Debug)]
pub struct StateMachine {
    db: Database,
    snapshots: SnapshotStore,
    identity: Identity,
    state: Arc<ClusterState>,
    applied: Option<LogId>,
    membership: StoredMembership,
    state_sender: watch::Sender<Arc<ClusterState>>,
    applied_sender: watch::Sender<Option<LogId>>,
    alone_sender: watch::Sender<Option<u64>>,
}

impl StateMachine {
    pub(super) fn new(db: Database, identity: Identity) -> (Self, Published) {
        let (state_sender, state) = watch::channel(Arc::new(ClusterState::default()));
        let (applied_sender, applied) = watch::channel(None);
        let (alone_sender, alone_since) = watch::channel(None);
        let machine = Self {
            snapshots: SnapshotStore::new(db.clone()),
            db,
            identity,
            state: Arc::default(),
            applied: None,
            membership: StoredMembership::default(),
            state_sender,
            applied_sender,
            alone_sender,
        };
        (machine, Published { state, applied, alone_since })
    }

    async fn publish(&mut self) -> io::Result<()> {
        let cluster_id = self.state.group_id();
        if !cluster_id.is_empty() && self.identity.cluster_id() != Some(cluster_id) {
            self.identity.set_cluster_id(cluster_id).map_err(|known| {
                io::Error::other(format!("the state belongs to cluster {cluster_id}, this directory to {known}"))
            })?;
            self.db.set(key::CLUSTER_ID, cluster_id.clone()).await?;
        }
        self.state_sender.send_replace(Arc::clone(&self.state));
        self.applied_sender.send_replace(self.applied);
        // Another leader that removes itself may go on answering, while this node's view of its own leadership lags.
        let own = self.identity.node_id;
        let alone = self.applied.is_some_and(|id| id.leader_id.node_id == own)
            && self.membership.nodes().all(|(id, _)| *id == own);
        self.alone_sender.send_replace(self.membership.log_id().as_ref().filter(|_| alone).map(|id| id.index));
        Ok(())
    }

    fn snapshot_meta(&self) -> SnapshotMeta {
        SnapshotMeta { last_log_id: self.applied, last_membership: self.membership.clone() }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.applied, self.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<TypeConfig>, io::Error>> + Unpin + OptionalSend,
    {
        let mut answers = Vec::new();
        while let Some((entry, responder)) = entries.try_next().await? {
            self.applied = Some(entry.log_id);
            let response = match entry.payload {
                // The published state keeps sharing whatever the request leaves alone.
                EntryPayload::Normal(request) => Arc::make_mut(&mut self.state).apply(request),
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                    unchanged(&self.state)
                }
                EntryPayload::Blank => unchanged(&self.state),
            };
            if let Some(responder) = responder {
                answers.push((responder, response));
            }
        }
        // Whoever gets an answer finds its effect in the published state.
        self.publish().await?;
        for (responder, response) in answers {
            responder.send(response);
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        // Until the raise, the former release may run on this directory again, and cannot read what is written here.
        if !force && self.state.cluster_version() < RAISED {
            return None;
        }
        // If the log cannot be measured, the build reports why.
        if force || self.snapshots.is_due(self.applied.map_or(0, |id| id.index)).await.unwrap_or(true) {
            Some(self.get_snapshot_builder().await)
        } else {
            None
        }
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        SnapshotBuilder {
            snapshots: self.snapshots.clone(),
            meta: self.snapshot_meta(),
            state: Arc::clone(&self.state),
        }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, snapshot: SnapshotData) -> Result<(), io::Error> {
        self.snapshots.save(meta, Arc::clone(&snapshot)).await?;
        self.state = snapshot;
        self.applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.publish().await
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot>, io::Error> {
        self.snapshots.current().await
    }
}

fn unchanged(state: &ClusterState) -> Response {
    Response { outcome: Ok(Outcome::Done), revision: state.revision }
}

/// Writes a snapshot of the state as it was when the builder was made.
#[derive(Debug)]
pub struct SnapshotBuilder {
    snapshots: SnapshotStore,
    meta: SnapshotMeta,
    state: SnapshotData,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<Snapshot, io::Error> {
        self.snapshots.save(&self.meta, Arc::clone(&self.state)).await?;
        Ok(Snapshot { meta: self.meta.clone(), snapshot: Arc::clone(&self.state) })
    }
}
