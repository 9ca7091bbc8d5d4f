//! An attempt that runs on the scheduler of the client that waits for it: a manual refresh, or an apply.
use std::time::Duration;

use ancho_control::{
    raft::RaftNode,
    state::{RefreshAttempt, RefreshEnd, RefreshStep, Trigger},
};
use ancho_core::error::Result;
use uuid::Uuid;

use super::step;

/// The attempt's entry in the cluster state. Dropping it, as when the client goes away, cancels the attempt.
pub(super) struct Claim {
    pub(super) attempt: RefreshAttempt,
    node: RaftNode,
    dataset: String,
    is_released: bool,
}

impl Claim {
    /// Takes the place of the refresh that runs.
    pub(super) async fn begin(node: &RaftNode, dataset: &str, trigger: Trigger) -> Result<Self> {
        Self::begin_as(node, dataset, RefreshAttempt { id: Uuid::new_v4(), trigger, number: 1 }).await
    }

    pub(super) async fn begin_as(node: &RaftNode, dataset: &str, attempt: RefreshAttempt) -> Result<Self> {
        let claim = Self { attempt, node: node.clone(), dataset: dataset.to_owned(), is_released: false };
        step(node, dataset, RefreshStep::Begin { attempt, after: None }).await?;
        Ok(claim)
    }

    /// Runs `work`, and tells the leader meanwhile that this scheduler is alive.
    pub(super) async fn keep_during<T>(&self, every: Duration, work: impl Future<Output = T>) -> T {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return result,
                () = self.renew_after(every) => {}
            }
        }
    }

    async fn renew_after(&self, pause: Duration) {
        tokio::time::sleep(pause).await;
        if let Err(error) = step(&self.node, &self.dataset, RefreshStep::Renew { id: self.attempt.id }).await {
            tracing::debug!(dataset = self.dataset, %error, "a refresh could not be renewed yet");
        }
    }

    /// Leaves it to the caller to record the end. Returns the attempt's ID.
    pub(super) fn release(mut self) -> Uuid {
        self.is_released = true;
        self.attempt.id
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        let (false, Ok(runtime)) = (self.is_released, tokio::runtime::Handle::try_current()) else { return };
        let (node, dataset, id) = (self.node.clone(), std::mem::take(&mut self.dataset), self.attempt.id);
        runtime.spawn(async move {
            if let Err(error) = step(&node, &dataset, RefreshStep::End { id, end: RefreshEnd::Cancelled }).await {
                tracing::debug!(dataset, %error, "a refresh without a client could not be ended");
            }
        });
    }
}
