//! Raising a cluster of version 1 to 3, whose log this release replays but which it does not serve.
//!
//! The raise cannot be undone, so it needs a full stop: every member must answer with a release that raises, and no
//! older executor may be running. A refusal leaves the directory fit for the former release. No progress is stored, so
//! any leader continues after a crash.
use std::{collections::BTreeMap, time::Duration};

use ancho_core::{
    ids::RequestId,
    release::{ClusterVersion, ExecutorRelease},
    snapshot::SnapshotLocation,
};
use ancho_proto::v1::Hello;
use tokio::time::sleep;

use super::{
    database,
    error::{Error, Result},
    node::RaftNode,
    wire::Introduction,
};
use crate::state::{ClusterState, Command, Request};

/// The version that an older cluster is raised to. Release 0.3.0 supports it too.
pub(super) const RAISED: ClusterVersion = ClusterVersion::V4;
/// Time between two rounds of asking the members.
const ROUND: Duration = Duration::from_millis(200);
/// A wait for members is logged once in so many rounds.
const REPORT_EVERY: u32 = 50;

/// What a scheduler of an outdated cluster does next.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The raise may begin, or has begun.
    Proceed,
    /// These members do not answer, and may be running an older release.
    Await(Vec<u64>),
}

impl RaftNode {
    /// Whether this node belongs to a cluster, and its state is below the version at which it serves.
    pub(super) fn is_outdated(&self) -> bool {
        self.inner.identity.cluster_id().is_some() && self.state().cluster_version() < RAISED
    }

    /// Returns at once, unless the cluster has to be raised first.
    ///
    /// # Errors
    /// The raise was refused, or this node has stopped.
    pub async fn wait_raised(&self) -> Result<()> {
        let mut states = self.watch();
        while self.is_outdated() {
            tokio::select! {
                Ok(()) = states.changed() => {}
                error = self.stopped() => return Err(error),
            }
        }
        Ok(())
    }

    /// Keeps an executor waiting until the raise. One of an older release prevents the raise.
    pub(crate) fn hold_until_raised(&self, hello: &Hello) -> Result<()> {
        if !self.is_outdated() {
            return Ok(());
        }
        let release = ExecutorRelease::from(hello.version.as_str());
        if release.cluster_versions.min < RAISED && self.state().is_own_cluster(&hello.cluster_id) {
            *self.inner.older_executor.lock() = Some(format!("executor {} at {}", hello.executor_id, hello.url));
        }
        Err(Error::Unavailable(format!("the cluster has not been raised to version {RAISED} yet; try again")))
    }

    /// Judges by the members that were `reached`, without changing anything.
    ///
    /// # Errors
    /// A member runs an older release, or the cluster has a store and the operator has not agreed.
    pub(super) async fn check_full_stop(&self, reached: &BTreeMap<u64, Introduction>) -> Result<Verdict> {
        let logged = self.inner.db.run(|c| database::cluster_version(c)).await.map_err(|e| self.fatal(&e))?;
        let own = self.inner.identity.cluster_id();
        let members = || reached.iter().filter(|(_, peer)| own == Some(peer.cluster_id.as_str()));
        if logged >= RAISED || members().any(|(_, peer)| peer.cluster_version >= RAISED) {
            return Ok(Verdict::Proceed);
        }
        let state = self.state();
        if let Some((id, _)) = members().find(|(_, peer)| peer.reported().cluster_versions.min < RAISED) {
            return Err(not_stopped(&state, &format!("scheduler {id}")));
        }
        if let Some(store) = any_store(&state).filter(|_| !self.inner.may_raise_with_store) {
            return Err(Error::Config(format!(
                "the cluster is at version {}, and this release must raise it to version {RAISED}, which cannot be \
                 undone. Tables are then journaled to {store}, and executors evict files of which it has the only \
                 copy. Check that no lifecycle rule of the bucket expires or archives these objects, then give \
                 --raise-cluster-version to every scheduler or to `ancho up`. Until then, the former release still runs \
                 on this directory",
                state.cluster_version()
            )));
        }
        // Whoever answers at a member's address shows that the member's former process has ended.
        let is_silent = |id: &u64| *id != self.node_id() && !reached.contains_key(id);
        let silent: Vec<u64> = self.member_urls().into_keys().filter(is_silent).collect();
        Ok(if silent.is_empty() { Verdict::Proceed } else { Verdict::Await(silent) })
    }

    /// Waits until the raise may begin, if the cluster needs one.
    ///
    /// # Errors
    /// As for [`RaftNode::check_full_stop`].
    pub(super) async fn wait_full_stop(&self) -> Result<()> {
        let mut round: u32 = 0;
        while self.is_outdated() {
            let reached = self.inner.peers.survey(&self.member_urls()).await;
            let Verdict::Await(silent) = self.check_full_stop(&reached).await? else { break };
            if round % REPORT_EVERY == REPORT_EVERY - 1 {
                tracing::warn!(
                    ?silent,
                    "raising the cluster version needs every scheduler: start these on this release, or with --join \
                     on an empty directory if theirs is lost"
                );
            }
            round = round.wrapping_add(1);
            sleep(ROUND).await;
        }
        Ok(())
    }

    /// Raises an outdated cluster, as the leader of `term`.
    ///
    /// # Errors
    /// As for [`RaftNode::check_full_stop`], or an executor of an older release is running.
    pub(super) async fn raise_outdated(&self, term: u64) -> Result<()> {
        let state = self.state();
        if !self.is_outdated() {
            return Ok(());
        }
        if state.live_executors().next().is_some() {
            // Within this time their leases end, and one that still runs asks for a session.
            tracing::info!("waiting for the leases of executors that did not stop in order");
            sleep(self.inner.executor_lease).await;
        }
        while self.is_outdated() {
            self.wait_full_stop().await?;
            if let Some(executor) = self.inner.older_executor.lock().take() {
                return Err(not_stopped(&state, &executor));
            }
            match self.append_raise(term).await {
                Ok(()) => tracing::info!(from = %state.cluster_version(), to = %RAISED, "raised the cluster version"),
                Err(error) => {
                    tracing::warn!(%error, "raising the cluster version");
                    sleep(ROUND).await;
                }
            }
        }
        Ok(())
    }

    /// Executors count as stopped in order, so that their partitions wait for them to return.
    async fn append_raise(&self, term: u64) -> ancho_core::error::Result<()> {
        let mut commands: Vec<Command> = self
            .state()
            .live_executors()
            .map(|live| Command::ExecutorStopped { executor: live.id.clone(), incarnation: live.incarnation.clone() })
            .collect();
        commands.push(Command::RaiseClusterVersion { to: RAISED });
        for command in commands {
            self.propose_in_term(term, Request { id: RequestId::new(), now_ms: 0, command }).await?.outcome?;
        }
        Ok(())
    }
}

/// The cluster's store, or else that of one of its tables.
fn any_store(state: &ClusterState) -> Option<SnapshotLocation> {
    let of_table = || state.tables.values().find_map(|table| state.snapshots.location_for(&table.params));
    state.snapshots.location.clone().or_else(of_table)
}

/// The refusal of a rolling upgrade, while `node` is not upgraded.
fn not_stopped(state: &ClusterState, node: &str) -> Error {
    Error::Config(format!(
        "the cluster is at version {}, from which it cannot be rolled to this release, and {node} still runs an older \
         one. Stop all nodes, then start them on this release. Or start this scheduler on its former binary again, and \
         roll once the cluster is finalized at version {RAISED}",
        state.cluster_version()
    ))
}
