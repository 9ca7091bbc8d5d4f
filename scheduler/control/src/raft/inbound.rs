//! Answering the messages of other schedulers.
use std::{
    io,
    sync::{Arc, atomic::Ordering},
};

use ancho_proto::v1::RaftMessage;
use base64::{Engine, prelude::BASE64_STANDARD};
use openraft::raft::{AppendEntriesRequest, SnapshotResponse};
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use super::{
    addresses::index_of,
    chunks::Chunk,
    compression::decompress,
    error::{Error, Result},
    node::RaftNode,
    rules,
    types::{Node, Snapshot, StoredMembership, TypeConfig},
    versions::{self, Reported},
    wire::{self, Appended, Candidacy, Envelope, Introduction, ReceivedSnapshot, kind},
};

fn nodes(membership: &StoredMembership) -> std::collections::BTreeMap<u64, Node> {
    membership.nodes().map(|(id, node)| (*id, node.clone())).collect()
}

impl RaftNode {
    /// Answers a consensus message of another scheduler.
    ///
    /// # Errors
    /// The message is not for this node, comes from a stranger, cannot be read, or this node has stopped.
    pub async fn handle(&self, message: RaftMessage) -> Result<RaftMessage> {
        let (raft, peers, name) = (&self.inner.raft, &self.inner.peers, message.kind.as_str());
        if name == kind::IDENTIFY {
            return wire::encode(name, &self.introduce().await?);
        }
        if let Some(error) = self.refusal() {
            return Err(error);
        }
        match name {
            kind::VOTE | kind::PRE_VOTE => {
                let body = self.open_envelope::<Candidacy>(&message)?.request(self.metrics().vote);
                peers.check_candidate(body.last_log_id)?;
                let answer = if name == kind::VOTE { raft.vote(body).await } else { raft.pre_vote(body).await };
                wire::encode(name, &answer.map_err(|e| self.fatal(&e))?)
            }
            kind::APPEND => wire::encode(name, &self.append(self.open_envelope(&message)?).await?),
            kind::SNAPSHOT_ZSTD => wire::encode(name, &self.receive_chunk(self.open_envelope(&message)?).await?),
            kind::TRANSFER => {
                let answer = raft.handle_transfer_leader(self.open_envelope(&message)?).await;
                wire::encode(name, &answer.map_err(|e| self.fatal(&e))?)
            }
            kind::CHANGE_MEMBERS => wire::encode(name, &self.change_as_leader(self.open_envelope(&message)?).await),
            other => Err(Error::Refused(format!("unknown kind `{other}`: the schedulers run different releases"))),
        }
    }

    /// Checks both ends and the version before it decodes the body, which a newer release may have written.
    fn open_envelope<T: DeserializeOwned>(&self, message: &RaftMessage) -> Result<T> {
        let envelope: Envelope<&RawValue> = wire::decode(message)?;
        let membership = self.inner.peers.membership();
        rules::admit(&self.inner.identity, &nodes(&membership), index_of(&membership), &envelope)?;
        versions::check_readable(self.node_id(), envelope.cluster_version).map_err(|error| self.refuse(error))?;
        // As the only voter this node has elected itself, and may have committed entries that the group has not.
        if message.kind == kind::APPEND && envelope.membership > index_of(&membership) && self.is_alone() {
            return Err(self.refuse(Error::Config(format!(
                "data directory {} is an older copy, from when scheduler {} was the only one; scheduler {} leads the \
                 cluster now: empty the directory, start with --join, and run `ancho cluster add-scheduler`",
                self.inner.identity.data_dir.display(),
                self.node_id(),
                envelope.from
            ))));
        }
        serde_json::from_str(envelope.body.get())
            .map_err(|e| Error::Decode { what: format!("consensus message `{}`", message.kind), reason: e.to_string() })
    }

    async fn append(&self, request: AppendEntriesRequest<TypeConfig>) -> Result<Appended> {
        self.inner.peers.note_committed(request.leader_commit);
        let answer = Appended::of(self.inner.raft.append_entries(request).await.map_err(|e| self.fatal(&e))?);
        if !matches!(answer, Appended::HigherVote(_)) {
            self.inner.peers.set_leader_lost(false);
            self.inner.heard_leader.store(true, Ordering::Relaxed);
        }
        Ok(answer)
    }

    /// `None` until the last chunk.
    async fn receive_chunk(&self, chunk: Chunk<'static>) -> Result<Option<SnapshotResponse<TypeConfig>>> {
        let whole = self.inner.receiving.lock().push(&chunk)?;
        let Some(text) = whole else { return Ok(None) };
        let failed = |reason: String| Error::Decode { what: "the received snapshot".into(), reason };
        let decode = move || -> io::Result<ReceivedSnapshot> {
            let json = decompress(&BASE64_STANDARD.decode(text).map_err(io::Error::other)?)?;
            Ok(serde_json::from_str(&json)?)
        };
        let received = tokio::task::spawn_blocking(decode)
            .await
            .map_err(|e| failed(e.to_string()))?
            .map_err(|e| failed(e.to_string()))?;
        let snapshot = Snapshot { meta: received.meta, snapshot: Arc::new(received.state) };
        self.inner.raft.install_full_snapshot(received.vote, snapshot).await.map(Some).map_err(|e| self.fatal(&e))
    }

    async fn introduce(&self) -> Result<Introduction> {
        let inner = &self.inner;
        let memberships = self.memberships().await?;
        let (members, metrics) = (nodes(&memberships.effective), self.metrics());
        Ok(Introduction {
            node_id: self.node_id(),
            incarnation: inner.identity.incarnation.to_string(),
            cluster_id: inner.identity.cluster_id().unwrap_or_default().to_owned(),
            has_log: inner.had_log || !members.is_empty() || metrics.last_log_index.is_some(),
            members,
            configured: inner.configured.keys().copied().collect(),
            release: Some(Reported::current()),
            cluster_version: inner.peers.cluster_version(),
            committed: metrics.local_committed,
            applied: self.applied_index(),
            committed_membership: StoredMembership::clone(&memberships.committed),
            joins: inner.joins.lock().clone(),
        })
    }
}
