//! The cluster version as Raft enforces it: what members support, and what entries need.
use ancho_core::release::{ClusterVersion, Release, VersionRange};
use openraft::EntryPayload;
use serde::{Deserialize, Serialize};

use super::{
    error::{Error, Result},
    node::RaftNode,
    raise::RAISED,
    types::Entry,
};
use crate::state::{ClusterState, Command};

/// What a scheduler says about its build.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reported {
    /// Its release number.
    pub release: String,
    /// The cluster versions that it supports.
    pub cluster_versions: VersionRange,
}

impl Reported {
    pub(super) fn current() -> Self {
        Self { release: env!("CARGO_PKG_VERSION").to_owned(), cluster_versions: Release::current().cluster_versions }
    }

    /// The release that reports nothing.
    pub(super) fn first() -> Self {
        Self { release: "0.1.0".to_owned(), cluster_versions: VersionRange::default() }
    }
}

/// A member and its build.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberRelease {
    /// Its number.
    pub node_id: u64,
    /// Its internal service.
    pub url: String,
    /// A voter, or else a learner.
    pub voter: bool,
    /// `None` if it does not answer.
    pub reported: Option<Reported>,
}

impl RaftNode {
    /// Asks every voter and learner for its release. Takes up to two seconds.
    pub async fn member_releases(&self) -> Vec<MemberRelease> {
        let peers = &self.inner.peers;
        let membership = match self.memberships().await {
            Ok(memberships) => memberships.effective,
            Err(_) => peers.membership(),
        };
        let urls = peers.addresses.read().urls_in(&membership);
        let reached = peers.survey(&urls).await;
        let describe = |(node_id, url): (u64, String)| {
            let answer = reached.get(&node_id).filter(|peer| peer.is_in(node_id, &membership));
            let reported =
                if node_id == self.node_id() { Some(Reported::current()) } else { answer.map(|peer| peer.reported()) };
            MemberRelease { node_id, url, voter: membership.voter_ids().any(|id| id == node_id), reported }
        };
        urls.into_iter().map(describe).collect()
    }
}

/// Checks that this process, scheduler `node`, supports `version`, or the one that it raises an older cluster to.
pub(super) fn check(node: u64, version: ClusterVersion) -> Result<()> {
    let supported = Release::current().cluster_versions;
    supported.check(&format!("scheduler {node}"), version.max(RAISED)).map_err(|error| Error::Config(error.message))
}

/// Checks that this process can read data of `version`. Older data is readable: a log begins at the first version.
pub(super) fn check_readable(node: u64, version: ClusterVersion) -> Result<()> {
    check(node, version.max(Release::current().cluster_versions.min))
}

/// Checks on the leader that every member can apply a command.
pub(super) fn check_command(state: &ClusterState, command: &Command) -> ancho_core::error::Result<()> {
    match command {
        Command::RaiseClusterVersion { to } if *to > state.cluster_version() => {
            Release::current().cluster_versions.check("the leading scheduler", *to)?;
            state.check_raise(*to)
        }
        Command::RaiseClusterVersion { .. } => Ok(()),
        _ => state.require(command.since(), "this change"),
    }
}

/// The version that these entries raise the cluster to. Every entry that needs a version follows such an entry.
pub(super) fn raised_by(entries: &[Entry]) -> Option<ClusterVersion> {
    let raised = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Normal(request) => match &request.command {
            Command::RaiseClusterVersion { to } => Some(*to),
            _ => None,
        },
        _ => None,
    });
    raised.max()
}

/// The highest version that all members of a new cluster support. One that is silent may support only the oldest.
pub(super) fn first_version(members: &[MemberRelease]) -> ancho_core::error::Result<ClusterVersion> {
    let oldest = Release::current().cluster_versions.min;
    let silent = VersionRange { min: oldest, max: oldest };
    let range = |member: &MemberRelease| member.reported.as_ref().map_or(silent, |r| r.cluster_versions);
    let version = members.iter().map(|member| range(member).max).min().unwrap_or_default();
    for member in members {
        range(member).check(&format!("scheduler {}", member.node_id), version)?;
    }
    Ok(version)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::testing::{Cluster, register};

    fn members(ranges: &[Option<(u32, u32)>]) -> Vec<MemberRelease> {
        let reported = |(min, max)| Reported {
            release: String::new(),
            cluster_versions: VersionRange { min: ClusterVersion(min), max: ClusterVersion(max) },
        };
        let member = |(node_id, range): (u64, &Option<(u32, u32)>)| MemberRelease {
            node_id,
            url: String::new(),
            voter: true,
            reported: range.map(reported),
        };
        (1..).zip(ranges).map(member).collect()
    }

    #[test]
    fn a_raise_that_an_executor_prevents_does_not_enter_the_log() {
        let mut cluster = Cluster::default();
        let raise = Command::RaiseClusterVersion { to: ClusterVersion::V4 };
        cluster.ok(register("a", "1"));
        assert_eq!(check_command(&cluster.0, &raise), Ok(()));
        cluster.0.executors.values_mut().for_each(|executor| executor.release = "0.1.0".into());
        let error = check_command(&cluster.0, &raise).expect_err("an old executor");
        assert!(error.message.contains("executor a at http://a"), "{error}");
    }

    #[test]
    fn a_new_cluster_starts_at_the_highest_common_version() {
        assert_eq!(first_version(&members(&[Some((4, 5)), Some((5, 6))])), Ok(ClusterVersion::V5));
        assert_eq!(first_version(&members(&[Some((4, 5)), None])), Ok(ClusterVersion::V4));
        let error = first_version(&members(&[Some((1, 3)), Some((4, 5))])).expect_err("nothing in common");
        assert!(error.message.contains("scheduler 2 supports cluster versions 4 to 5"), "{error}");
    }
}
