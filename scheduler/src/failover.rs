//! The messages of a failover: suspicions to the leader, and a new leader's address to the executors.
use std::time::Duration;

use ancho_control::{placement::failover::Suspicion, raft::RaftNode, sessions::SessionManager};
use ancho_core::{
    error::{Error, Result},
    node_calls::{self, NodeCalls, decode, encode},
    probe::{LEADER_CALL, TICK},
};
use ancho_exec::plan::channels::Channels;
use futures::future::join_all;
use serde::Serialize;
use tokio::sync::watch;

const SUSPECT_CALL: &str = "Suspect";
const TIMEOUT: Duration = Duration::from_millis(500);
/// An executor that misses all these finds the leader when its heartbeats go unanswered.
const ANNOUNCEMENTS: usize = 3;

/// Takes in the suspicions of other schedulers.
pub(crate) fn serve(sessions: SessionManager, calls: &NodeCalls) {
    calls.serve(SUSPECT_CALL, move |body| {
        let taken = decode::<Vec<Suspicion>>(&body).map(|suspicions| sessions.suspect(&suspicions));
        Box::pin(std::future::ready(taken.and_then(|()| encode(&true))))
    });
}

/// Repeats this scheduler's suspicions for as long as it has any.
pub(crate) async fn report(
    node: RaftNode,
    channels: Channels,
    sessions: SessionManager,
    mut found: watch::Receiver<Vec<Suspicion>>,
) {
    while found.wait_for(|suspicions| !suspicions.is_empty()).await.is_ok() {
        let suspicions = found.borrow().clone();
        sessions.suspect(&suspicions);
        let is_leader = node.leadership().borrow().is_leader;
        if !is_leader && let Err(error) = tell_leader(&node, &channels, &suspicions).await {
            tracing::debug!(%error, "the leader was not told of a suspect");
        }
        tokio::time::sleep(TICK).await;
    }
}

pub(crate) async fn tell_leader(node: &RaftNode, channels: &Channels, suspicions: &[Suspicion]) -> Result<()> {
    let leader = node.leadership().borrow().leader_url.clone();
    let leader = leader.ok_or_else(|| Error::unavailable("no leader is known"))?;
    call(channels, &leader, SUSPECT_CALL, suspicions.to_vec()).await
}

/// The duty of a new leader: calls the executors away from its predecessor, which may be frozen.
pub(crate) async fn announce(node: RaftNode, channels: Channels) {
    if let Some(own) = node.member_urls().remove(&node.node_id()).filter(|_| !node.is_alone()) {
        let state = node.state();
        let calls: Vec<_> =
            state.live_executors().map(|executor| announce_to(&channels, &executor.url, &own)).collect();
        join_all(calls).await;
    }
    std::future::pending().await
}

async fn announce_to(channels: &Channels, executor: &str, leader: &str) {
    for _ in 0..ANNOUNCEMENTS {
        if call(channels, executor, LEADER_CALL, leader.to_owned()).await.is_ok() {
            return;
        }
    }
}

async fn call(channels: &Channels, url: &str, name: &str, message: impl Serialize) -> Result<()> {
    let (channel, body) = (channels.get(url)?, encode(&message)?);
    node_calls::call(channel, name, body, TIMEOUT).await.map(drop)
}
