//! The retry loop with its released signature.
use std::{sync::Arc, time::Duration};

use ancho_common::error::Result;
use ancho_control::{raft::RaftNode, state::ClusterState};
use ancho_planner::{options::PlanOptions, refusal::PlanResult};

/// Runs `attempt` on the newest state, again while its failure is transient or another plan avoids it.
///
/// # Errors
/// What the last attempt raised; `Unavailable` immediately if no majority of schedulers is reached.
pub async fn until_served<T, F, Fut>(node: &RaftNode, wait: Duration, mut attempt: F) -> Result<T>
where
    F: FnMut(Arc<ClusterState>, PlanOptions) -> Fut,
    Fut: Future<Output = PlanResult<T>>,
{
    crate::retry::until_served(node, wait, None, move |state, retry| attempt(state, retry.options)).await
}
