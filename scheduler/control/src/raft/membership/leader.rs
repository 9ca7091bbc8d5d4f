//! The leader's part of a membership change: it looks at the group, takes the next step, and looks again.
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use ancho_core::error::{Error, Result};
use openraft::{ChangeMembers, Precondition};
use tokio::time::{Instant, sleep, timeout};

use super::{
    CHANGE_TIMEOUT, Change, Changed, Member, PAUSE,
    plan::{Goal, Seen, Step, next_step},
    unfinished,
};
use crate::raft::{
    error::Error as RaftError,
    node::RaftNode,
    types::{Node, StoredMembership},
    wire::Introduction,
};

/// How long a scheduler that was just started has to answer and to find its cluster.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Longest wait for one membership to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

impl RaftNode {
    /// Carries out a change if this node leads.
    pub(in crate::raft) async fn change_as_leader(&self, change: Change) -> Changed {
        match timeout(CHANGE_TIMEOUT, self.take_steps(change)).await {
            Ok(Ok(changed)) => changed,
            Ok(Err(error)) => Changed::Failed(error.into()),
            Err(_) => Changed::Failed(unfinished(&format!("it took over {CHANGE_TIMEOUT:?}")).into()),
        }
    }

    /// Leaves a joint membership whose change was cancelled or lost its leader.
    pub(in crate::raft) async fn finish_interrupted_change(&self) {
        let Ok(_alone) = self.inner.changing.try_lock() else { return };
        let membership = self.inner.peers.membership();
        if membership.get_joint_config().len() > 1
            && let Err(reason) = self.commit(&membership, ChangeMembers::AddVoterIds(BTreeSet::new())).await
        {
            tracing::warn!(reason, "finishing an interrupted membership change");
        }
    }

    async fn take_steps(&self, change: Change) -> Result<Changed> {
        let _alone = self.inner.changing.lock().await;
        let goal = match change {
            Change::Add { url } => self.inspect(url).await?,
            Change::Remove { node_id } => Goal::Absent(node_id),
        };
        loop {
            // A deposed leader must not report its outdated membership as the result.
            if !self.leads() || !matches!(self.inner.leader_reads.ask().await, Some(Ok(_))) {
                return Ok(Changed::Retry("the leader changed".into()));
            }
            let memberships = self.memberships().await?;
            let membership = memberships.effective;
            if membership.log_id() != memberships.committed.log_id() {
                return Ok(Changed::Retry("an earlier change is not committed yet".into()));
            }
            let members = self.look_at(&membership).await;
            let joint = membership.get_joint_config().len() > 1;
            let step = if joint { None } else { Some(next_step(&members, self.node_id(), &goal)?) };
            tracing::info!(?step, "changing the membership");
            let change = match step {
                None => ChangeMembers::AddVoterIds(BTreeSet::new()),
                Some(Step::Done) => {
                    let member = |(node_id, seen): (u64, Seen)| Member { node_id, url: seen.url, voter: seen.voter };
                    return Ok(Changed::Done(members.into_iter().map(member).collect()));
                }
                Some(Step::TransferLeadership) => {
                    self.transfer_leadership().await;
                    return Ok(Changed::Retry("no other scheduler has taken over as leader".into()));
                }
                Some(Step::Set(id, node)) => ChangeMembers::SetNodes(BTreeMap::from([(id, node)])),
                Some(Step::Promote(id)) => {
                    if !self.wait_caught_up(id, &members[&id]).await? {
                        continue;
                    }
                    ChangeMembers::AddVoterIds(BTreeSet::from([id]))
                }
                Some(Step::RemoveVoter(id)) => ChangeMembers::RemoveVoters(BTreeSet::from([id])),
                Some(Step::RemoveLearner(id)) => ChangeMembers::RemoveNodes(BTreeSet::from([id])),
            };
            if let Err(reason) = self.commit(&membership, change).await {
                return Ok(Changed::Retry(reason));
            }
        }
    }

    fn leads(&self) -> bool {
        self.inner.leadership.borrow().is_leader
    }

    /// Finds out who answers at `url`, and checks its release.
    async fn inspect(&self, url: String) -> Result<Goal> {
        let (deadline, state) = (Instant::now() + START_TIMEOUT, self.state());
        let settled = |peer: &Introduction| peer.joins.is_some() || !peer.cluster_id.is_empty();
        let peer = loop {
            let late = Instant::now() >= deadline;
            match self.inner.peers.identify(&url).await {
                Ok(peer) if late || settled(&peer) => break peer,
                Err(error @ RaftError::Config(_)) => return Err(error.into()),
                Err(error) if late => {
                    return Err(Error::unavailable(format!(
                        "no scheduler answers at {url} ({error}); start it with --join. The URL must be that of its \
                         internal service, not its Flight SQL or HTTP port"
                    )));
                }
                _ => sleep(PAUSE).await,
            }
        };
        let name = format!("scheduler {} at {url}", peer.node_id);
        peer.reported().cluster_versions.check(&name, state.cluster_version())?;
        let joining = peer.joins.as_ref() == Some(state.group_id());
        Ok(Goal::Voter { id: peer.node_id, node: Node { url, incarnation: peer.incarnation }, joining })
    }

    async fn look_at(&self, membership: &StoredMembership) -> BTreeMap<u64, Seen> {
        let peers = &self.inner.peers;
        let urls = peers.addresses.read().urls_in(membership);
        let reached = peers.survey(&urls).await;
        let version = peers.cluster_version();
        let mut members = BTreeMap::new();
        for (&id, node) in membership.nodes() {
            let answer = reached.get(&id).filter(|peer| peer.is_in(id, membership));
            let up = id == self.node_id() || answer.is_some_and(|peer| peer.reported().cluster_versions.max >= version);
            let voter = membership.voter_ids().any(|voter| voter == id);
            members.insert(id, Seen { stored: node.clone(), url: urls[&id].clone(), voter, up });
        }
        members
    }

    /// Waits until a learner has applied the log as it is now; `false` if this node stops leading first.
    async fn wait_caught_up(&self, id: u64, learner: &Seen) -> Result<bool> {
        let target = self.applied_index().unwrap_or_default();
        let mut answered = Instant::now();
        while self.leads() {
            match self.inner.peers.identify(&learner.url).await {
                Ok(peer) if peer.incarnation == learner.stored.incarnation => {
                    if peer.applied >= Some(target) {
                        return Ok(true);
                    }
                    answered = Instant::now();
                }
                _ if answered.elapsed() > START_TIMEOUT => {
                    return Err(Error::unavailable(format!(
                        "scheduler {id} at {} stopped answering and stays a learner; start it and add it again, or run \
                         `ancho cluster remove-scheduler {id}`",
                        learner.url
                    )));
                }
                _ => {}
            }
            sleep(PAUSE).await;
        }
        Ok(false)
    }

    /// Commits a change of `membership`, unless that is no longer the current one.
    async fn commit(&self, membership: &StoredMembership, change: ChangeMembers<u64, Node>) -> Result<(), String> {
        // A new membership supersedes `--peers`, so it has to hold the URLs in use.
        let urls = self.inner.peers.addresses.read().urls_in(membership);
        let mut nodes = BTreeMap::new();
        for (id, node) in membership.nodes() {
            nodes.insert(*id, Node { url: urls[id].clone(), incarnation: node.incarnation.clone() });
        }
        let changes = ChangeMembers::Batch(vec![ChangeMembers::SetNodes(nodes), change]);
        let unchanged = Precondition::LastMembershipLogId { last_membership_log_id: *membership.log_id() };
        match timeout(COMMIT_TIMEOUT, self.inner.raft.change_membership_if(changes, false, [unchanged])).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("no majority of schedulers answers".into()),
        }
    }
}
