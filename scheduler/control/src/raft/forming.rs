//! From an empty directory to a group: forming a new one, or waiting to be added to one.
use std::{collections::BTreeMap, time::Duration};

use ancho_core::ids::RequestId;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::{
    error::{Error, Result},
    node::RaftNode,
    rules, versions,
    wire::Introduction,
};
use crate::state::{Command, Request};

/// Time between two rounds of looking for the peers.
const ROUND: Duration = Duration::from_millis(200);
/// A wait for the peers is logged this often.
const REPORT_EVERY: u32 = 50;
/// How long a new cluster waits for a member to report its release. After that it starts at the oldest version.
const RELEASES_TIMEOUT: Duration = Duration::from_secs(10);

impl RaftNode {
    /// Looks for the peers until the group is formed, by this node or by another.
    ///
    /// # Errors
    /// This node has no place in the group.
    pub(super) async fn form(&self) -> Result<()> {
        let (peers, urls) = (&self.inner.peers, &self.inner.configured);
        let mut round: u32 = 0;
        while !self.has_members().await? {
            let reached = peers.survey(urls).await;
            for (id, peer) in &reached {
                rules::check_peer(&peers.identity, *id, &urls[id], peer)?;
            }
            if let Some(members) = rules::first_members(&peers.identity, urls, &reached) {
                tracing::info!(members = ?members.keys(), "all schedulers are here and new: forming the group");
                if let Err(error) = self.inner.raft.initialize(members).await {
                    // Also when a message of the group came in between: then there is one.
                    tracing::info!(%error, "the group was not formed by this node");
                }
            } else if round % REPORT_EVERY == REPORT_EVERY - 1 {
                self.report_wait(&reached);
            }
            round = round.wrapping_add(1);
            sleep(ROUND).await;
        }
        Ok(())
    }

    async fn has_members(&self) -> Result<bool> {
        Ok(self.memberships().await?.effective.log_id().is_some())
    }

    fn report_wait(&self, reached: &BTreeMap<u64, Introduction>) {
        let urls = &self.inner.configured;
        let missing: Vec<u64> =
            urls.keys().filter(|id| **id != self.node_id() && !reached.contains_key(id)).copied().collect();
        let unlike: Vec<u64> =
            reached.iter().filter(|(_, p)| !p.configured.iter().eq(urls.keys())).map(|(id, _)| *id).collect();
        tracing::warn!(?missing, configured_with_other_peers = ?unlike, "waiting for the other schedulers to form the group");
    }

    /// Learns from the scheduler at `url` which cluster may add this node.
    ///
    /// # Errors
    /// This release or this directory does not fit that cluster.
    pub(super) async fn offer_to_join(&self, url: &str, own_url: &str) -> Result<()> {
        let peers = &self.inner.peers;
        let mut round: u32 = 0;
        while !peers.identity.is_in(&peers.membership()) {
            let reason = match peers.identify(url).await {
                Ok(peer) if !peer.cluster_id.is_empty() => {
                    rules::check_address(&peers.identity, peer.node_id, url, &peer)?;
                    versions::check(self.node_id(), peer.cluster_version)?;
                    tracing::info!(
                        cluster = %peer.cluster_id,
                        "waiting to be added: run `ancho cluster add-scheduler {own_url}`"
                    );
                    *self.inner.joins.lock() = Some(peer.cluster_id);
                    return Ok(());
                }
                Ok(_) => "it belongs to no cluster yet".to_owned(),
                Err(error @ Error::Config(_)) => return Err(error),
                Err(error) => error.to_string(),
            };
            if round % REPORT_EVERY == REPORT_EVERY - 1 {
                tracing::warn!(url, reason, "waiting for the scheduler that --join names");
            }
            round = round.wrapping_add(1);
            sleep(ROUND).await;
        }
        Ok(())
    }

    /// Gives a new cluster its version and its identity. Ends once there is one.
    pub(super) async fn name_cluster(&self, term: u64) {
        while self.state().cluster_id.is_empty() {
            if let Err(error) = self.init_cluster(term).await {
                tracing::warn!(%error, "naming the new cluster");
                sleep(ROUND).await;
            }
        }
    }

    /// The version comes first: nothing uses a cluster without an ID, so nothing sees it at a lower version.
    async fn init_cluster(&self, term: u64) -> ancho_core::error::Result<()> {
        let deadline = Instant::now() + RELEASES_TIMEOUT;
        let mut members = self.member_releases().await;
        while members.iter().any(|member| member.reported.is_none()) && Instant::now() < deadline {
            sleep(ROUND).await;
            members = self.member_releases().await;
        }
        let state = self.state();
        if !state.cluster_id.is_empty() {
            return Ok(());
        }
        let to = versions::first_version(&members)?;
        let request = |command| Request { id: RequestId::new(), now_ms: 0, command };
        if to > state.cluster_version() {
            // Not `propose`, which first begins a timeline, and that needs the version.
            self.propose_in_term(term, request(Command::RaiseClusterVersion { to })).await?.outcome?;
        }
        self.propose(request(Command::InitCluster { cluster_id: Uuid::new_v4().to_string() })).await?.outcome?;
        Ok(())
    }
}
