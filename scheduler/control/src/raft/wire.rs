//! What schedulers say to each other inside an opaque [`RaftMessage`](ancho_proto::v1::RaftMessage).
use std::collections::BTreeMap;

use ancho_core::release::ClusterVersion;
use ancho_proto::v1::RaftMessage;
use openraft::raft::{AppendError, AppendResult, VoteRequest};
use serde::{Deserialize, Serialize};

use super::{
    error::{Error, Result},
    types::{LogId, Node, SnapshotMeta, StoredMembership, TypeConfig, Vote},
    versions::Reported,
};
use crate::state::ClusterState;

/// Kinds of messages.
pub(super) mod kind {
    pub(crate) const VOTE: &str = "vote";
    pub(crate) const APPEND: &str = "append";
    /// The chunks hold a zstd frame in base64.
    pub(crate) const SNAPSHOT_ZSTD: &str = "snapshot_zstd";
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

/// The answer to [`kind::APPEND`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Appended {
    Success,
    Conflict,
    HigherVote(Vote),
}

impl Appended {
    pub(super) fn of(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }

    /// What it means for the entries after `previous` up to `last`.
    pub(super) fn result(self, previous: Option<LogId>, last: Option<LogId>) -> Result<AppendResult<TypeConfig>> {
        match (self, previous) {
            (Self::Success, _) => Ok(Ok(last)),
            (Self::HigherVote(vote), _) => Ok(Err(AppendError::HigherVote(vote))),
            (Self::Conflict, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (Self::Conflict, None) => Err(Error::Refused("a conflict before the first log entry".into())),
        }
    }
}

/// The body of [`kind::VOTE`] and [`kind::PRE_VOTE`].
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Candidacy {
    vote: Vote,
    last_log_id: Option<LogId>,
    /// The leader of the term before has asked for this election, so its lease does not count.
    #[serde(default)]
    leadership_transfer: bool,
}

impl Candidacy {
    pub(super) fn of(request: VoteRequest<TypeConfig>) -> Self {
        let VoteRequest { vote, last_log_id, leadership_transfer_from } = request;
        Self { vote, last_log_id, leadership_transfer: leadership_transfer_from.is_some() }
    }

    /// The request for a voter whose vote is `own`. The message does not name the leader that asked; no read relies on a
    /// lease, so the term is enough.
    pub(super) fn request(self, own: Vote) -> VoteRequest<TypeConfig> {
        let is_asked = self.leadership_transfer && self.vote.leader_id.term == own.leader_id.term + 1;
        VoteRequest {
            vote: self.vote,
            last_log_id: self.last_log_id,
            leadership_transfer_from: is_asked.then_some(own),
        }
    }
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

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json, to_value};

    use super::*;

    #[test]
    fn answers_to_appends_keep_their_released_form() {
        let id = |index: u64| from_value::<LogId>(json!({"leader_id": {"term": 2, "node_id": 1}, "index": index}));
        let (previous, last) = (id(4).unwrap(), id(7).unwrap());
        let higher = json!({"HigherVote": {"leader_id": {"term": 3, "node_id": 2}, "committed": true}});
        for (form, result) in [
            (json!("Success"), Ok(Some(last))),
            (json!("Conflict"), Err(AppendError::<TypeConfig>::Conflict { log_id: previous, hint: None })),
            (higher, Err(AppendError::HigherVote(Vote::new_committed(3, 2)))),
        ] {
            assert_eq!(to_value(Appended::of(result.clone())).unwrap(), form);
            assert_eq!(from_value::<Appended>(form).unwrap().result(Some(previous), Some(last)).unwrap(), result);
        }
        assert!(matches!(Appended::Conflict.result(None, None), Err(Error::Refused(_))));
    }

    #[test]
    fn a_transfer_keeps_its_released_form_and_ends_only_the_lease_of_the_term_before() {
        let vote = json!({"leader_id": {"term": 3, "node_id": 2}, "committed": false});
        let form = json!({"vote": vote, "last_log_id": null, "leadership_transfer": true});
        let request = |term| from_value::<Candidacy>(form.clone()).unwrap().request(Vote::new_committed(term, 1));
        assert_eq!(request(2).leadership_transfer_from, Some(Vote::new_committed(2, 1)));
        assert_eq!(request(3).leadership_transfer_from, None);
        assert_eq!(to_value(Candidacy::of(request(2))).unwrap(), form);
    }
}
