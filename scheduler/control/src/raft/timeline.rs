//! A leader's first entry begins its timeline, so that a restore can tell what was done on a state that went back in time.
use ancho_core::{error::Result, ids::RequestId};
use futures::FutureExt;
use uuid::Uuid;

use super::node::RaftNode;
use crate::state::{Command, Request};

impl RaftNode {
    /// Begins the timeline of a term, once per process: a leader that restarts may resume its term on an older log.
    pub(crate) async fn begin_timeline(&self, term: u64) -> Result<()> {
        let mut begun = self.inner.timeline.lock().await;
        if *begun != Some(term) {
            let request =
                Request { id: RequestId::new(), now_ms: 0, command: Command::BeginTimeline { id: Uuid::new_v4() } };
            self.propose_in_term(term, request).boxed().await?.outcome?;
            *begun = Some(term);
        }
        Ok(())
    }
}
