//! Takes in the suspicions of schedulers, and on the leader drops the suspects' replicas.
use std::sync::Arc;

use ancho_core::ids::ExecutorId;
use metrics::{counter, describe_counter};
use tokio::time::Instant;

use super::{Inner, SessionManager, off_thread};
use crate::{
    placement::failover::{Cause, Suspicion, drop_replicas, leave_out},
    state::{ClusterState, Command},
};

const FAILOVERS: &str = "ancho_failovers_total";

impl SessionManager {
    /// Takes in what a scheduler suspects now. A follower keeps it in case it is elected.
    pub fn suspect(&self, suspicions: &[Suspicion]) {
        self.inner.quarantine.lock().report(suspicions, Instant::now());
        self.inner.suspected.notify_one();
    }

    /// The step of stamping that keeps new replicas off suspects. It holds no reference to the node.
    pub fn suspect_filter(&self) -> impl Fn(&ClusterState, &mut Command) + Send + Sync + use<> {
        let quarantine = Arc::clone(&self.inner.quarantine);
        move |state: &ClusterState, command: &mut Command| {
            let (barred, _) = quarantine.lock().barred(state, Instant::now());
            leave_out(command, &barred);
        }
    }
}

/// Proposes what [`drop_replicas`] finds after each report.
pub(super) async fn fail_over(inner: Arc<Inner>, term: u64) {
    describe_counter!(FAILOVERS, "Times that an executor lost its replicas on suspicion");
    for cause in [Cause::Silent, Cause::Partitioned, Cause::DiskFull] {
        counter!(FAILOVERS, "cause" => cause.as_str()).increment(0);
    }
    loop {
        inner.suspected.notified().await;
        let suspicions = inner.quarantine.lock().suspicions(Instant::now());
        let before = inner.raft.state();
        let (state, known, policy) = (Arc::clone(&before), suspicions.clone(), inner.options.placement.clone());
        let Some(command) = off_thread(move || drop_replicas(&state, &known, &policy)).await.flatten() else {
            continue;
        };
        if let Err(error) = inner.propose(term, command).await {
            tracing::warn!(%error, "the replicas of a suspect could not be dropped yet");
            continue;
        }
        let after = inner.raft.state();
        for Suspicion { executor, cause, .. } in suspicions {
            let replicas = held(&before, &executor).saturating_sub(held(&after, &executor));
            if replicas > 0 && inner.quarantine.lock().dropped(&executor, Instant::now()) {
                tracing::warn!(%executor, cause = cause.as_str(), replicas, "dropped the replicas of a suspect");
                counter!(FAILOVERS, "cause" => cause.as_str()).increment(1);
            }
        }
    }
}

fn held(state: &ClusterState, executor: &ExecutorId) -> usize {
    let owners = state.tables.values().flat_map(|table| table.partitions.owners());
    owners.filter(|(id, _)| *id == executor).map(|(_, count)| count).sum()
}
