//! Consensus messages to the other members, over the internal gRPC service.
use std::{future::Future, time::Duration};

use ancho_core::release::ClusterVersion;
use base64::{Engine, prelude::BASE64_STANDARD};
use openraft::{
    OptionalSend,
    errors::{RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable},
    network::{RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
        VoteRequest, VoteResponse,
    },
};
use serde::{Serialize, de::DeserializeOwned};
use tonic::Code;
use uuid::Uuid;

use super::{
    channels::Use,
    chunks::{self, Chunk},
    compression::compress,
    error::Error,
    peers::Peers,
    types::{Node, Snapshot, SnapshotData, TypeConfig, Vote},
    versions,
    wire::{self, Appended, Candidacy, SnapshotMessage, kind},
};

/// After a stall of the whole machine all timers are due at once. This lets the leader's heartbeat arrive first.
const PRE_VOTE_DELAY: Duration = Duration::from_millis(50);

/// Makes a [`Peer`] per member and use.
#[derive(Debug, Clone)]
pub(super) struct Network {
    pub(super) peers: Peers,
    /// Time for a batch of entries to arrive and become durable, and for a heartbeat.
    pub(super) append_timeout: Duration,
}

impl Network {
    fn peer(&self, target: u64, node: &Node, purpose: Use) -> Peer {
        Peer { network: self.clone(), target, node: node.clone(), purpose, needs: ClusterVersion::V1, reported: false }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, node: &Node) -> Peer {
        self.peer(target, node, Use::Consensus)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &Node) -> Peer {
        self.peer(target, node, Use::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, node: &Node) -> Peer {
        self.peer(target, node, Use::Snapshot)
    }
}

/// One member, as a target of consensus messages.
#[derive(Debug)]
pub(super) struct Peer {
    network: Network,
    target: u64,
    node: Node,
    purpose: Use,
    /// The highest cluster version of what was sent. The leader's own state may not have reached it yet.
    needs: ClusterVersion,
    /// The current refusal was logged.
    reported: bool,
}

impl Peer {
    /// Looked up for every message, since openraft keeps its clients when an address changes.
    fn url(&self) -> String {
        self.network.peers.url(self.target, &self.node)
    }

    async fn call<T, R>(
        &mut self,
        kind: &'static str,
        action: RPCTypes,
        body: T,
        timeout: Duration,
    ) -> Result<R, RPCError<TypeConfig>>
    where
        T: Serialize,
        R: DeserializeOwned,
    {
        let peers = &self.network.peers;
        let message = wire::encode(kind, &peers.envelope(self.target, &self.node, self.needs, body))
            .map_err(|e| self.unreachable(&e))?;
        let mut client = peers.channels.client(self.purpose, &self.url()).map_err(|e| self.unreachable(&e))?;
        let reply = match tokio::time::timeout(timeout, client.raft(message)).await {
            Err(_) => {
                let id = self.network.peers.identity.node_id;
                return Err(RPCError::Timeout(Timeout { action, id, target: self.target, timeout }));
            }
            Ok(Err(status)) => {
                if matches!(status.code(), Code::InvalidArgument | Code::Internal)
                    && kind != kind::PRE_VOTE
                    && !self.reported
                {
                    let (node, url, reason) = (self.target, self.url(), status.message());
                    tracing::warn!(node, %url, reason, "a scheduler refuses our consensus messages");
                    self.reported = true;
                }
                return Err(self.unreachable(&status));
            }
            Ok(Ok(reply)) => reply.into_inner(),
        };
        self.reported = false;
        wire::decode(&reply).map_err(|e| self.unreachable(&e))
    }

    fn unreachable(&self, error: &(dyn std::error::Error + 'static)) -> RPCError<TypeConfig> {
        RPCError::Unreachable(Unreachable::from_string(format!("node {} at {}: {error}", self.target, self.url())))
    }

    async fn send_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        timeout: Duration,
    ) -> Result<SnapshotResponse<TypeConfig>, RPCError<TypeConfig>> {
        // Encoding is costly, and a member that is down is tried again and again.
        self.network.peers.identify(&self.url()).await.map_err(|e| self.unreachable(&e))?;
        let Snapshot { meta, snapshot: state } = snapshot;
        self.needs = self.needs.max(state.cluster_version());
        let encode = move || -> std::io::Result<String> {
            Ok(BASE64_STANDARD.encode(compress(&SnapshotMessage { vote, meta, state: &*state })?.0))
        };
        let text = tokio::task::spawn_blocking(encode)
            .await
            .map_err(|e| self.unreachable(&e))?
            .map_err(|e| self.unreachable(&e))?;
        let transfer = Uuid::new_v4().to_string();
        let mut offset = 0;
        let mut answer: Option<SnapshotResponse<TypeConfig>> = None;
        for part in chunks::split(&text) {
            let chunk = Chunk { transfer: transfer.clone(), offset, total: text.len(), text: part.into() };
            answer = self.call(kind::SNAPSHOT_ZSTD, RPCTypes::InstallSnapshot, chunk, timeout).await?;
            offset += part.len();
        }
        answer.ok_or_else(|| self.unreachable(&Error::Unavailable("the snapshot was not installed".into())))
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        // A late answer to a heartbeat still renews the leader's lease.
        let timeout = option.soft_ttl().max(self.network.append_timeout);
        self.needs = self.needs.max(versions::raised_by(&rpc.entries).unwrap_or_default());
        let (previous, last) = (rpc.prev_log_id, rpc.last_log_id());
        let answer: Appended = self.call(kind::APPEND, RPCTypes::AppendEntries, rpc, timeout).await?;
        answer.result(previous, last).map_err(|e| self.unreachable(&e))
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.network.peers.check_candidate(rpc.last_log_id).map_err(|e| self.unreachable(&e))?;
        self.call(kind::VOTE, RPCTypes::Vote, Candidacy::of(rpc), option.hard_ttl()).await
    }

    async fn pre_vote(
        &mut self,
        rpc: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.network.peers.set_leader_lost(true);
        self.network.peers.check_candidate(rpc.last_log_id).map_err(|e| self.unreachable(&e))?;
        tokio::time::sleep(PRE_VOTE_DELAY).await;
        self.call(kind::PRE_VOTE, RPCTypes::Vote, Candidacy::of(rpc), option.soft_ttl()).await
    }

    async fn transfer_leader(
        &mut self,
        rpc: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.call(kind::TRANSFER, RPCTypes::TransferLeader, rpc, option.hard_ttl()).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let call = self.send_snapshot(vote, snapshot, option.soft_ttl());
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = call => Ok(answer?),
        }
    }
}
