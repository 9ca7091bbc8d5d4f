//! Tells the cluster that this scheduler has started. The state decides whether that makes a start-up of the cluster.
use std::time::Duration;

use ancho_control::{
    raft::{RaftNode, submit::propose},
    refresh,
    state::{ClusterState, Command},
};
use ancho_core::error::Result;
use tokio::time::{Instant, sleep};

use super::{Specs, millis};

/// The pause while no majority is reached.
const PAUSE: Duration = Duration::from_millis(250);

/// Returns once the cluster knows.
pub(crate) async fn announce(node: RaftNode, started: Instant) {
    while let Err(error) = Box::pin(try_announce(&node, started)).await {
        tracing::debug!(%error, "the start of this scheduler is not recorded yet");
        sleep(PAUSE).await;
    }
}

async fn try_announce(node: &RaftNode, started: Instant) -> Result<()> {
    let state = node.linearizable().await?;
    let refresh = due_at_startup(&state);
    let is_overridden = state.refresh_states().any(|(_, known)| known.refresh_sql.is_some());
    let matters = is_overridden || !refresh.is_empty();
    if !matters || node.is_learner(node.node_id()) {
        return Ok(());
    }
    let voters = node.member_urls().into_keys().filter(|id| !node.is_learner(*id)).count();
    let uptime_ms = millis(started.elapsed());
    propose(node, Command::SchedulerStarted { node: node.node_id(), uptime_ms, voters, refresh }).await.map(drop)
}

/// Remote datasets that failed are included: a restart is how a secret in the environment is corrected.
fn due_at_startup(state: &ClusterState) -> Vec<String> {
    let (mut specs, all) = (Specs::default(), refresh::datasets(state));
    let due = specs.of(&all).into_iter().filter(|(dataset, spec, policy)| {
        let has_failed = dataset.refreshes.is_some_and(|known| known.unfinished.is_some());
        policy.on_startup || (has_failed && spec.source.remote().is_some())
    });
    due.map(|(dataset, ..)| dataset.name.to_owned()).collect()
}
