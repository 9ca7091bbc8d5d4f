//! What the session has learned of the cluster: its ID, and where its schedulers are.
use std::sync::Arc;

use ancho_core::{
    node_calls::{NodeCalls, decode, encode},
    probe::LEADER_CALL,
};
use parking_lot::RwLock;
use tokio::sync::watch;

/// Written by the session, read by whatever stores data or calls a scheduler.
#[derive(Debug, Default)]
pub(crate) struct KnownCluster {
    id: RwLock<Option<String>>,
    schedulers: RwLock<Vec<String>>,
    /// The last scheduler that announced its election.
    elected: watch::Sender<String>,
}

impl KnownCluster {
    /// Known before the first assignment.
    pub(crate) fn id(&self) -> Option<String> {
        self.id.read().clone()
    }

    pub(crate) fn set_id(&self, id: &str) {
        *self.id.write() = Some(id.to_owned());
    }

    /// Addresses of the schedulers, in the order in which to try them.
    pub(crate) fn schedulers(&self) -> Vec<String> {
        self.schedulers.read().clone()
    }

    pub(crate) fn set_schedulers(&self, urls: Vec<String>) {
        *self.schedulers.write() = urls;
    }

    /// Answers [`LEADER_CALL`]. It is only a hint: a scheduler that does not lead refuses the session.
    pub(crate) fn serve_leader(self: Arc<Self>, calls: &NodeCalls) {
        calls.serve(LEADER_CALL, move |body| {
            let answer = decode::<String>(&body).and_then(|leader| {
                // The restored copy of a cluster knows the original's executors.
                if self.schedulers().contains(&leader) {
                    self.schedulers.write().sort_by_key(|url| *url != leader);
                    self.elected.send_replace(leader);
                }
                encode(&true)
            });
            Box::pin(std::future::ready(answer))
        });
    }

    /// Completes when another scheduler than this one announces its election. A frozen leader closes no connection.
    pub(crate) async fn successor_of(&self, url: &str) -> String {
        let mut elected = self.elected.subscribe();
        while elected.changed().await.is_ok() {
            let leader = elected.borrow_and_update().clone();
            if leader != url {
                return leader;
            }
        }
        std::future::pending().await
    }
}
