//! Who leads the group, as a watch that changes only when the answer does.
use std::{mem::replace, sync::Arc};

use ancho_core::duty::Terms;
use openraft::{RaftMetrics, ServerState, async_runtime::watch::WatchReceiver, metrics::RaftServerMetrics};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::{
    peers::Peers,
    types::{Raft, TypeConfig},
};

const LEADER_CHANGES: &str = "ancho_leader_changes_total";

/// What this node believes about the leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The leader, if one is known. It may have lost its office already.
    pub leader_id: Option<u64>,
    /// Its internal service.
    pub leader_url: Option<String>,
    /// This node leads, and its state includes everything that earlier leaders committed.
    pub is_leader: bool,
    /// Number of the current term; grows with every election.
    pub term: u64,
}

impl Leadership {
    /// The term in which this node leads, if it does.
    pub(crate) fn term_led(&self) -> Option<u64> {
        self.is_leader.then_some(self.term)
    }

    fn read(metrics: &RaftMetrics<TypeConfig>, peers: &Peers) -> Self {
        let lost = *peers.leader_lost.borrow();
        let leader_id = metrics.current_leader.filter(|id| *id == metrics.id || !lost);
        let leader_url = leader_id.and_then(|id| peers.urls().remove(&id));
        // The blank entry of its own term comes after all entries of earlier terms: with it applied, nothing that was
        // acknowledged is missing.
        let caught_up = metrics
            .last_applied
            .is_some_and(|id| id.leader_id.term == metrics.current_term && id.leader_id.node_id == metrics.id);
        let is_leader = metrics.running_state.is_ok()
            && metrics.state == ServerState::Leader
            && leader_id == Some(metrics.id)
            && caught_up;
        Self { leader_id, leader_url, is_leader, term: metrics.current_term }
    }
}

/// Completes once another leader than the one at `url` is known. A frozen leader closes no connection.
pub(super) async fn replaced(mut leadership: watch::Receiver<Leadership>, url: &str) {
    // A hint may be ahead of what this node knows.
    let before = leadership.borrow().clone();
    let is_other = |now: &Leadership| *now != before && now.leader_url.as_ref().is_some_and(|leader| leader != url);
    if leadership.wait_for(is_other).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Whether the node has the role, the vote and the membership that it had in `before`.
fn is_unchanged(now: &RaftServerMetrics<TypeConfig>, before: &RaftMetrics<TypeConfig>) -> bool {
    now.state == before.state
        && now.vote == before.vote
        && now.current_leader == before.current_leader
        && now.membership_config == before.membership_config
}

/// Follows the node's metrics until it stops, and keeps the membership in `peers` current.
pub(super) fn follow(raft: &Raft, peers: Peers, cancel: CancellationToken) -> (watch::Receiver<Leadership>, Terms) {
    let (mut metrics, mut server) = (raft.metrics(), raft.server_metrics());
    let mut lost = peers.leader_lost.subscribe();
    let read = move |metrics: &RaftMetrics<TypeConfig>| {
        // The metrics are empty until the node has run.
        if metrics.membership_config.log_id().is_some() {
            peers.addresses.write().membership = Arc::clone(&metrics.membership_config);
        }
        Leadership::read(metrics, &peers)
    };
    let (sender, receiver) = watch::channel(read(&metrics.borrow_watched()));
    let (led, terms) = watch::channel(receiver.borrow().term_led());
    tokio::spawn(async move {
        let publish = |now: Leadership| {
            let term = now.term_led();
            sender.send_if_modified(|current| replace(current, now) != *current);
            led.send_if_modified(|current| replace(current, term) != term);
        };
        ::metrics::describe_counter!(LEADER_CHANGES, "Elections that this scheduler has seen after its first leader");
        let (changes, mut last_term) = (::metrics::counter!(LEADER_CHANGES), None);
        let mut leading: Option<RaftMetrics<TypeConfig>> = None;
        loop {
            let news = async {
                // The full metrics change several times per entry, which tells an established leader nothing.
                while leading.as_ref().is_some_and(|before| is_unchanged(&server.borrow_watched(), before)) {
                    if server.changed().await.is_err() {
                        break;
                    }
                }
                metrics.changed().await
            };
            tokio::select! {
                () = cancel.cancelled() => break,
                changed = news => if changed.is_err() { break },
                Ok(()) = lost.changed() => {}
            }
            let now = {
                let latest = metrics.borrow_watched();
                let now = read(&latest);
                leading = now.is_leader.then(|| (*latest).clone());
                now
            };
            if now.leader_id.is_some() && last_term.replace(now.term).is_some_and(|term| term != now.term) {
                changes.increment(1);
            }
            publish(now);
        }
        let term = sender.borrow().term;
        publish(Leadership { term, ..Leadership::default() });
    });
    (receiver, terms)
}
