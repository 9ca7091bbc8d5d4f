//! Starting a node: its directory, its identity, and its way into the group.
use std::sync::Arc;

use ancho_core::duty::Supervisor;
use futures::future::BoxFuture;
use openraft::storage::RaftLogStorage;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

use super::{
    addresses::{Addresses, index_of},
    database::{self, Database, StoredIdentity, key},
    error::{Error, Result},
    identity::Identity,
    leadership,
    log_store::LogStore,
    network::Network,
    node::{Inner, RaftNode},
    options::RaftOptions,
    peers::Peers,
    read::start_reads,
    rules,
    standing::{self, Memberships},
    state_machine::StateMachine,
    types::Raft,
    versions,
};

impl RaftNode {
    /// Opens the data directory and takes part in the group that it belongs to, or forms one.
    ///
    /// With `join`, a node that is no member forms no group: it waits until the cluster of the scheduler at that URL adds
    /// it. A member ignores `join`.
    ///
    /// Returns before the group is formed or a leader known: the peers reach this node only once the caller serves
    /// [`SchedulerService`](super::SchedulerService). [`RaftNode::wait_ready`] waits for both.
    ///
    /// # Errors
    /// The settings or the directory contradict each other or what a peer reports; the directory was wiped while its
    /// node is a member of a formed group; the directory cannot be used.
    // An `async fn` is compiled in each crate that awaits it, this one with all of openraft. A boxed one is compiled here.
    pub fn start(options: RaftOptions, join: Option<String>) -> BoxFuture<'static, Result<Self>> {
        Box::pin(Self::open_and_take_part(options, join))
    }

    async fn open_and_take_part(options: RaftOptions, join: Option<String>) -> Result<Self> {
        let config = Arc::new(options.raft_config()?);
        let dir = options.data_dir.clone();
        let (db, stored) = tokio::task::spawn_blocking(move || Database::open(&dir))
            .await
            .map_err(|e| Error::Storage { path: options.data_dir.clone(), reason: e.to_string() })??;
        let node = match Self::open(&options, join.is_some(), config, &db, stored).await {
            Ok(node) => node,
            Err(error) => {
                db.close().await;
                return Err(error);
            }
        };
        if let Err(error) = node.take_part(&options, join).await {
            node.shutdown().await;
            return Err(error);
        }
        Ok(node)
    }

    /// Rebuilds the state. The node does not stand for election yet.
    async fn open(
        options: &RaftOptions,
        join: bool,
        config: Arc<openraft::Config>,
        db: &Database,
        stored: Option<StoredIdentity>,
    ) -> Result<Self> {
        let identity = identify(options, join, db, stored).await?;
        let node_id = identity.node_id;
        versions::check_readable(
            node_id,
            db.run(|c| database::cluster_version(c)).await.map_err(|e| storage(db, &e))?,
        )?;
        if db.get(key::REMOVED).await.map_err(|e| storage(db, &e))?.is_some() {
            return Err(standing::removed(&identity));
        }
        let mut log = LogStore::open(db.clone()).await.map_err(|e| storage(db, &e))?;
        let had_log = log.get_log_state().await.map_err(|e| storage(db, &e))?.last_log_id.is_some();
        if !had_log && !join {
            options.check_first_peers(node_id)?;
        }

        let (machine, published) = StateMachine::new(db.clone(), identity.clone());
        let peers = Peers::new(identity.clone(), published.state.clone());
        let network = Network { peers: peers.clone(), append_timeout: 2 * options.election_timeout.0 };
        let membership_index = Arc::clone(&log.membership_index);
        let raft = Raft::new(node_id, config, network, log, machine).await.map_err(|e| storage(db, &e))?;
        let membership = Memberships::of(&raft).await?.effective;
        let joining = join && !identity.is_in(&membership);
        let configured = options.configured(node_id);
        let addresses = Addresses::load(db, &configured, membership).await.map_err(|e| storage(db, &e))?;
        *peers.addresses.write() = addresses;

        let cancel = CancellationToken::new();
        let (leadership, terms) = leadership::follow(&raft, peers.clone(), cancel.clone());
        let (leader_reads, reads) = start_reads(&raft, &peers.channels, leadership.clone(), node_id, cancel.clone());
        let inner = Arc::new(Inner {
            archive: Default::default(),
            identity,
            raft,
            peers,
            configured,
            published,
            leadership,
            duties: Supervisor::new(terms, cancel.clone()),
            stamper: Default::default(),
            leader_reads,
            reads,
            membership_index,
            db: db.clone(),
            had_log,
            joining,
            joins: Default::default(),
            refusal: watch::Sender::new(None),
            removed: false.into(),
            heard_leader: true.into(),
            changing: Default::default(),
            raising: Default::default(),
            may_raise_with_store: options.may_raise_with_store,
            executor_lease: options.executor_lease,
            older_executor: Default::default(),
            timeline: Default::default(),
            receiving: Default::default(),
            cancel,
        });
        Ok(Self { inner })
    }

    /// Starts what leads to a group, and what keeps this node in it.
    async fn take_part(&self, options: &RaftOptions, join: Option<String>) -> Result<()> {
        let inner = &self.inner;
        tracing::info!(
            node = self.node_id(),
            cluster = inner.identity.cluster_id(),
            restart = inner.had_log,
            "starting the consensus layer"
        );
        if let Some(url) = join.filter(|_| inner.joining) {
            let context = (self.clone(), url, options.advertise_url.clone());
            inner.duties.always("raft_join", &context, |(node, url, own_url)| async move {
                node.leave_on_error(node.offer_to_join(&url, &own_url).await);
            });
        } else {
            self.check_peers().await?;
            if !inner.had_log {
                inner.duties.always("raft_form", self, |node| async move { node.leave_on_error(node.form().await) });
            } else if self.is_alone() {
                // Nobody else can lead, so there is nothing to wait for.
                inner.raft.trigger().elect(false).await.map_err(|e| self.fatal(&e))?;
            }
        }
        inner.duties.always("raft_membership", self, |node| async move {
            node.leave_on_error(node.watch_standing().await);
        });
        inner.duties.in_term("cluster_id", self, |node, term| async move { node.name_cluster(term).await });
        inner.duties.in_term("raft_raise", self, |node, term| async move {
            node.leave_on_error(node.raise_outdated(term).await);
        });
        Ok(())
    }

    /// Peers that are not up yet are judged later; one that answers may rule this start out right away.
    async fn check_peers(&self) -> Result<()> {
        let (identity, urls) = (&self.inner.identity, self.member_urls());
        let Memberships { effective, committed } = self.memberships().await?;
        let reached = self.inner.peers.survey(&urls).await;
        let mut version = self.state().cluster_version();
        for (id, peer) in &reached {
            let same_cluster = identity.cluster_id() == Some(peer.cluster_id.as_str());
            if !self.inner.had_log {
                rules::check_peer(identity, *id, &urls[id], peer)?;
            } else if !same_cluster || index_of(&peer.committed_membership) <= index_of(&effective) {
                // Otherwise the addresses may have changed while this node was down.
                rules::check_address(identity, *id, &urls[id], peer)?;
            }
            if same_cluster {
                version = version.max(peer.cluster_version);
            }
        }
        self.learn_from(&reached, identity.is_in(&committed).then(|| index_of(&committed))).await?;
        if self.is_outdated() {
            self.check_full_stop(&reached).await?;
        }
        if self.state().cluster_id.is_empty() { Ok(()) } else { versions::check(self.node_id(), version) }
    }

    /// If one of these duties fails, the node takes no further part.
    fn leave_on_error(&self, outcome: Result<()>) {
        match outcome {
            Ok(()) | Err(Error::Stopped { .. }) => {}
            Err(error) => drop(self.refuse(error)),
        }
    }
}

fn storage(db: &Database, error: &dyn std::error::Error) -> Error {
    Error::Storage { path: db.path().to_owned(), reason: error.to_string() }
}

/// Reads the identity of the directory, or gives it one.
async fn identify(
    options: &RaftOptions,
    join: bool,
    db: &Database,
    stored: Option<StoredIdentity>,
) -> Result<Identity> {
    let node_id = options.resolve_node_id(stored.as_ref().map(|s| s.node_id), join)?;
    let stored = match stored {
        Some(stored) => stored,
        None => {
            let new = StoredIdentity { node_id, incarnation: Uuid::new_v4().to_string(), cluster_id: None };
            let row = new.clone();
            db.run(move |c| {
                let transaction = c.transaction()?;
                database::set(&transaction, key::NODE_ID, &row.node_id.to_string())?;
                database::set(&transaction, key::INCARNATION, &row.incarnation)?;
                transaction.commit()
            })
            .await
            .map_err(|e| storage(db, &e))?;
            new
        }
    };
    Ok(Identity::new(node_id, &stored.incarnation, options.data_dir.clone(), stored.cluster_id))
}
