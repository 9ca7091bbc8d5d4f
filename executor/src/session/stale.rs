//! Assignments from a cluster state that does not continue the one this executor has seen are refused.
use std::{sync::Arc, time::Duration};

use ancho_core::{error::Result, recovery::Verdict};
use ancho_proto::v1::{self as proto, session_up::Body as Up};
use tokio::{sync::mpsc, time::timeout};
use tonic::Streaming;

use super::{Session, connection::Ended};
use crate::host::assigned::Assigned;

/// Why the session ends.
pub(super) const REASON: &str = "the schedulers' state is older than one that this executor has seen, or was replaced; \
                                 nothing is served or deleted until `ancho cluster restore` has run";
/// How long the leader may take to record the refusal, and the pause before the next session.
const PATIENCE: Duration = Duration::from_secs(2);

impl Session {
    /// Takes in the history that the following assignments come from.
    pub(super) fn take_lineage(&mut self, json: &str) -> Option<Ended> {
        match serde_json::from_str(json) {
            Ok(lineage) => {
                self.lineage = Arc::new(lineage);
                None
            }
            Err(error) => Some(Ended::Lost(format!("the history of the cluster state cannot be read: {error}"))),
        }
    }

    /// Hands assignments of a revision to the host, or releases the lease.
    pub(super) fn hand_on(&self, revision: u64, change: impl FnOnce(&mut Assigned) -> Result<()>) -> Option<Ended> {
        if self.links.seen.verdict(&self.lineage, revision) == Verdict::Stale {
            self.links.lease.end();
            return Some(Ended::Stale);
        }
        tracing::debug!(index = revision, "assignments received");
        self.links.assignments.post(&self.lineage, change).err().map(|error| Ended::Lost(error.message))
    }

    /// Tells the leader, which ends the session once the cluster state has it.
    pub(super) async fn report_stale(
        &self,
        inbound: &mut Streaming<proto::SessionDown>,
        outbound: &mpsc::Sender<proto::SessionUp>,
    ) {
        tracing::error!("{REASON}");
        self.links.seen.note_refused(&self.lineage).await;
        let report = async {
            if outbound.send(proto::SessionUp { body: Some(Up::Stale(true)) }).await.is_ok() {
                while let Ok(Some(_)) = inbound.message().await {}
            }
        };
        // If the leader has not heard it, the next session ends the same way.
        let _ = tokio::join!(timeout(PATIENCE, report), tokio::time::sleep(PATIENCE));
    }
}
