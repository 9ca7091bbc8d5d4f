//! What schedulers say to each other inside an opaque [`RaftMessage`](ancho_proto::v1::RaftMessage).
use std::collections::BTreeMap;

use ancho_core::release::ClusterVersion;
use ancho_proto::v1::RaftMessage;
use serde::{Deserialize, Serialize};

use super::{
    error::{Error, Result},
    types::{LogId, Node, SnapshotMeta, StoredMembership, Vote},
    versions::Reported,
};
use crate::state::ClusterState;

/// Kinds of messages.
pub(super) mod kind {
    pub(crate) const VOTE: &str = "vote";
    pub(crate) const APPEND: &str = "append";
    pub(crate) const SNAPSHOT: &str = "snapshot";
    /// From cluster version 2 on, instead of [`SNAPSHOT`].
    pub(crate) const SNAPSHOT_CHUNK: &str = "snapshot_chunk";
    pub(crate) const PRE_VOTE: &str = "pre_vote";
    pub(crate) const TRANSFER: &str = "transfer_leader";
    pub(crate) const CHANGE_MEMBERS: &str = "change_members";
    /// Who are you: [`super::Introduction`] as the answer. The only kind that needs no envelope.
    pub(crate) const IDENTIFY: &str = "identify";
}

/// A consensus message with the identity of both ends, so that a directory of another cluster, a wiped directory or
/// a wrong address never takes part in a vote.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Envelope<T> {
    pub(super) from: u64,
    pub(super) from_incarnation: String,
    pub(super) to: u64,
    pub(super) to_incarnation: String,
    /// Empty until the sender knows it.
    pub(super) cluster_id: String,
    /// The version that the receiver must support.
    #[serde(default)]
    pub(super) cluster_version: ClusterVersion,
    /// Log index of the sender's membership.
    #[serde(default)]
    pub(super) membership: u64,
    pub(super) body: T,
}

/// A snapshot on its way to a follower.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct SnapshotMessage<S> {
    pub(super) vote: Vote,
    pub(super) meta: SnapshotMeta,
    pub(super) state: S,
}

pub(super) type ReceivedSnapshot = SnapshotMessage<ClusterState>;

/// What a node says of itself, also before there is a group.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(super) struct Introduction {
    pub(super) node_id: u64,
    pub(super) incarnation: String,
    /// Empty until known.
    pub(super) cluster_id: String,
    /// Its log holds, or held, at least one entry.
    pub(super) has_log: bool,
    /// The members it knows of; empty before the group is formed.
    pub(super) members: BTreeMap<u64, Node>,
    /// Numbers of the peers it is configured with.
    pub(super) configured: Vec<u64>,
    /// Missing, like all that follows, from the first release.
    pub(super) release: Option<Reported>,
    /// Of its state.
    #[serde(default)]
    pub(super) cluster_version: ClusterVersion,
    /// The last entry that it knows to be committed.
    pub(super) committed: Option<LogId>,
    /// Index of the last entry in its state.
    pub(super) applied: Option<u64>,
    #[serde(default)]
    pub(super) committed_membership: StoredMembership,
    /// The cluster that it waits to be added to.
    pub(super) joins: Option<String>,
}

impl Introduction {
    pub(super) fn reported(&self) -> Reported {
        self.release.clone().unwrap_or_else(Reported::first)
    }

    /// Whether this is the directory that `membership` lists as member `id`.
    pub(super) fn is_in(&self, id: u64, membership: &StoredMembership) -> bool {
        membership.get_node(&id).is_some_and(|node| node.incarnation == self.incarnation)
    }
}

pub(super) fn encode<T: Serialize>(kind: &str, body: &T) -> Result<RaftMessage> {
    let payload = serde_json::to_vec(body)
        .map_err(|e| Error::Decode { what: format!("consensus message `{kind}`"), reason: e.to_string() })?;
    Ok(RaftMessage { kind: kind.to_owned(), payload: payload.into() })
}

pub(super) fn decode<'a, T: Deserialize<'a>>(message: &'a RaftMessage) -> Result<T> {
    serde_json::from_slice(&message.payload).map_err(|e| Error::Decode {
        what: format!("consensus message `{}` ({} bytes)", message.kind, message.payload.len()),
        reason: e.to_string(),
    })
}
