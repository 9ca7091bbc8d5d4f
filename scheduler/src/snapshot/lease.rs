//! The right to publish snapshots of a table: taken, kept up and given back through the log.
use std::time::Duration;

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{Command, Outcome},
};
use ancho_core::{
    error::{Error, Result},
    ids::TableId,
};
use tokio_util::task::AbortOnDropHandle;

use crate::background;

/// How long a lease lasts without a renewal.
pub const LEASE: Duration = Duration::from_secs(30);

/// A lease that is held. If it is dropped, it is released in the background.
#[derive(Debug)]
pub struct Lease {
    node: RaftNode,
    table: TableId,
    epoch: u64,
    renewal: AbortOnDropHandle<()>,
    is_released: bool,
}

impl Lease {
    /// Takes the lease of a table.
    ///
    /// # Errors
    /// `Conflict`, naming another holder; `NotFound`; those of the log.
    pub async fn take(node: &RaftNode, table: TableId, holder: &str) -> Result<Self> {
        // In a task, so that a lease is also released if nobody waits for it any more.
        background::spawn(Box::pin(Self::acquire(node.clone(), table, holder.to_owned()))).await
    }

    async fn acquire(node: RaftNode, table: TableId, holder: String) -> Result<Self> {
        let command = Command::TakeSnapshotLease { table, holder, length_ms: millis(LEASE) };
        let Outcome::Lease { epoch } = propose(&node, command).await? else {
            return Err(Error::internal("the answer to a lease is of another kind"));
        };
        let renewing = node.clone();
        let renewal = async move {
            loop {
                tokio::time::sleep(LEASE / 3).await;
                let command = Command::RenewSnapshotLease { table, epoch, length_ms: millis(LEASE) };
                // One that was taken over is found out by whatever is published under it.
                if let Err(error) = propose(&renewing, command).await {
                    tracing::warn!(%table, epoch, %error, "the lease for a snapshot could not be renewed");
                }
            }
        };
        Ok(Self { node, table, epoch, renewal: AbortOnDropHandle::new(tokio::spawn(renewal)), is_released: false })
    }

    /// What its changes are known by.
    #[must_use]
    pub fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Gives it back, so that others need not wait for its end.
    pub async fn release(mut self) {
        self.renewal.abort();
        release(&self.node, self.table, self.epoch).await;
        self.is_released = true;
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let (false, Ok(runtime)) = (self.is_released, tokio::runtime::Handle::try_current()) else { return };
        let (node, table, epoch) = (self.node.clone(), self.table, self.epoch);
        runtime.spawn(async move { release(&node, table, epoch).await });
    }
}

pub(super) async fn release(node: &RaftNode, table: TableId, epoch: u64) {
    if let Err(error) = propose(node, Command::ReleaseSnapshotLease { table, epoch }).await {
        tracing::debug!(%table, %error, "a lease for a snapshot will end by itself");
    }
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
