//! The filter counts behind `system.clustering_advice`: this scheduler's, and those that the others report.
use std::{sync::Arc, time::Duration};

use ancho_core::node_calls::{NodeCalls, decode, encode};
use ancho_planner::{
    catalog::clustering::ObservedFilters,
    clustering::counts::{FilterCounts, Observed},
};
use bytes::Bytes;
use futures::StreamExt;

use crate::peers::Peers;

const CALL: &str = "FilterCounts";
/// How long another scheduler may take to answer.
const PEER_TIMEOUT: Duration = Duration::from_secs(2);

/// The counts of all schedulers, as seen from one.
#[derive(Debug, Clone)]
pub(crate) struct ClusterFilterCounts {
    local: Arc<FilterCounts>,
    peers: Peers,
}

impl ClusterFilterCounts {
    pub(crate) fn new(peers: Peers) -> Self {
        Self { local: Arc::default(), peers }
    }

    /// Where this scheduler's statements are counted.
    pub(crate) fn local(&self) -> Arc<FilterCounts> {
        Arc::clone(&self.local)
    }

    /// Answers the other schedulers.
    pub(crate) fn serve(&self, calls: &NodeCalls) {
        let local = self.local();
        calls.serve(CALL, move |_| Box::pin(std::future::ready(encode(&local.observed()))));
    }

    /// Where a session gets the counts.
    pub(crate) fn for_session(self: &Arc<Self>) -> ObservedFilters {
        let counts = Arc::clone(self);
        ObservedFilters::new(move || {
            let counts = Arc::clone(&counts);
            Box::pin(async move { counts.sum().await })
        })
    }

    /// Of the schedulers that answer.
    async fn sum(&self) -> Observed {
        let answers: Vec<_> = self.peers.call_others(CALL, &Bytes::new(), PEER_TIMEOUT).collect().await;
        let mut all = self.local.observed();
        for (scheduler, answer) in answers {
            match answer.and_then(|body| decode::<Observed>(&body)) {
                Ok(theirs) => theirs.into_iter().for_each(|(id, counts)| all.entry(id).or_default().merge(counts)),
                Err(error) => tracing::debug!(scheduler, %error, "a scheduler does not report its filter counts"),
            }
        }
        all
    }
}
