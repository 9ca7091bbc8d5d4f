//! `ancho.upgrade_status` and `ancho.upgrade_finalize`: which cluster versions the nodes support, and raising the version.
use std::fmt;

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Liveness},
};
use ancho_core::{
    error::{Error, Result},
    release::{ClusterVersion, Release, VersionRange},
};
use ancho_exec::plan::session::plan_key;
use serde_json::{Value, json};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Role {
    Scheduler,
    Executor,
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Scheduler => "scheduler",
            Self::Executor => "executor",
        })
    }
}

#[derive(Debug, Clone)]
struct Node {
    role: Role,
    id: String,
    url: String,
    release: Option<String>,
    plan_key: Option<String>,
    /// `None` for a scheduler that does not answer.
    versions: Option<VersionRange>,
    up: bool,
}

/// What finalizing would do.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Raise(ClusterVersion),
    /// No node supports a higher version.
    Current,
    /// Why each of some nodes prevents it.
    Blocked(Vec<String>),
}

/// An executor that is down counts too: it may be the only holder of a partition.
fn decide(current: ClusterVersion, nodes: &[Node]) -> Verdict {
    let limit = |node: &Node| node.versions.map_or(current, |versions| versions.max);
    if let Some(to) = nodes.iter().map(limit).min().filter(|to| *to > current) {
        return Verdict::Raise(to);
    }
    if nodes.iter().all(|node| limit(node) <= current) {
        return Verdict::Current;
    }
    let reason = |Node { role, id, url, versions, up, .. }: &Node| match versions {
        Some(versions) if !up => format!(
            "{role} {id} at {url} is down and supports cluster versions {versions}: start it on the new binary, or \
             run `ancho cluster remove {id}`"
        ),
        Some(versions) => format!("{role} {id} at {url} supports cluster versions {versions}: upgrade it"),
        None => format!("{role} {id} at {url} does not answer: start it"),
    };
    Verdict::Blocked(nodes.iter().filter(|node| limit(node) <= current).map(reason).collect())
}

/// Asks the schedulers, then reads the state, so that a concurrent finalization is seen.
async fn survey(raft: &RaftNode) -> Result<(ClusterVersion, Vec<Node>)> {
    // The membership that is asked must be current too.
    raft.linearizable().await?;
    let members = raft.member_releases().await;
    let mut nodes: Vec<Node> = members
        .into_iter()
        .map(|member| Node {
            role: Role::Scheduler,
            id: member.node_id.to_string(),
            url: member.url,
            plan_key: (member.node_id == raft.node_id()).then(plan_key),
            versions: member.reported.as_ref().map(|reported| reported.cluster_versions),
            up: member.reported.is_some(),
            release: member.reported.map(|reported| reported.release),
        })
        .collect();
    let state = raft.linearizable().await?;
    nodes.extend(executors(&state));
    Ok((state.cluster_version(), nodes))
}

fn executors(state: &ClusterState) -> impl Iterator<Item = Node> {
    state.executors.values().map(|executor| Node {
        role: Role::Executor,
        id: executor.id.to_string(),
        url: executor.url.clone(),
        release: Some(executor.release.number.clone()),
        plan_key: Some(executor.plan_key.clone()),
        versions: Some(executor.release.cluster_versions),
        up: executor.liveness == Liveness::Up,
    })
}

/// The cluster version, what each node supports, and what keeps the version from rising.
///
/// # Errors
/// `Unavailable` without a majority of schedulers.
pub(super) async fn status(raft: &RaftNode) -> Result<Value> {
    let (version, nodes) = survey(raft).await?;
    let (can_finalize_to, blockers) = match decide(version, &nodes) {
        Verdict::Raise(to) => (Some(to), Vec::new()),
        Verdict::Current => (None, Vec::new()),
        Verdict::Blocked(reasons) => (None, reasons),
    };
    let nodes: Vec<Value> = nodes
        .iter()
        .map(|node| {
            json!({
                "role": node.role.to_string(), "id": node.id, "url": node.url, "release": node.release,
                "plan_key": node.plan_key, "min": node.versions.map(|versions| versions.min),
                "max": node.versions.map(|versions| versions.max), "up": node.up,
            })
        })
        .collect();
    Ok(json!({ "cluster_version": version, "can_finalize_to": can_finalize_to, "blockers": blockers, "nodes": nodes }))
}

/// Raises the cluster version to the highest that all schedulers and all registered executors support.
///
/// # Errors
/// `Conflict`, naming the nodes that prevent it; `Unavailable` without a majority of schedulers.
pub(super) async fn finalize(raft: &RaftNode) -> Result<Value> {
    let (from, nodes) = survey(raft).await?;
    let to = match decide(from, &nodes) {
        Verdict::Current => from,
        Verdict::Raise(to) => {
            // This scheduler is not among the nodes if it was just removed.
            Release::current().cluster_versions.check("this scheduler", to)?;
            propose(raft, Command::RaiseClusterVersion { to }).await?;
            tracing::info!(%from, %to, "raised the cluster version");
            to
        }
        Verdict::Blocked(reasons) => {
            return Err(Error::conflict(format!("the cluster stays at version {from}: {}", reasons.join("; "))));
        }
    };
    Ok(json!({ "from": from, "to": to }))
}

#[cfg(test)]
mod tests {
    use super::{Role::*, *};

    fn node(role: Role, id: &str, max: Option<u32>, up: bool) -> Node {
        let versions = max.map(|max| VersionRange { min: ClusterVersion::V1, max: ClusterVersion(max) });
        Node { role, id: id.into(), url: format!("http://{id}"), release: None, plan_key: None, versions, up }
    }

    #[test]
    fn the_version_rises_to_what_all_nodes_support() {
        let with = |other: Node| decide(ClusterVersion::V1, &[node(Scheduler, "1", Some(3), true), other]);
        assert_eq!(with(node(Executor, "a", Some(2), true)), Verdict::Raise(ClusterVersion::V2));
        assert_eq!(with(node(Executor, "a", Some(3), false)), Verdict::Raise(ClusterVersion(3)));
        let blocked = |reason: &str| Verdict::Blocked(vec![reason.to_owned()]);
        assert_eq!(
            with(node(Executor, "a", Some(1), false)),
            blocked(
                "executor a at http://a is down and supports cluster versions 1 to 1: start it on the new binary, or \
                 run `ancho cluster remove a`"
            )
        );
        assert_eq!(
            with(node(Executor, "a", Some(1), true)),
            blocked("executor a at http://a supports cluster versions 1 to 1: upgrade it")
        );
        assert_eq!(
            with(node(Scheduler, "2", None, false)),
            blocked("scheduler 2 at http://2 does not answer: start it")
        );
        let finalized = [node(Scheduler, "1", Some(2), true), node(Scheduler, "2", None, false)];
        assert_eq!(decide(ClusterVersion::V2, &finalized), Verdict::Current);
    }
}
