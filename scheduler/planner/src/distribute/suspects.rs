//! Executors that hold their lease but are slow or unreachable for queries. Reads go to other replicas meanwhile.
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use ancho_common::{error::Error, plan::channels::Channels};
use ancho_control::{
    placement::readers::ReadPreference,
    state::{ClusterState, Executor},
};
use ancho_proto::v1::{DemandRequest, executor_client::ExecutorClient};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::health::{Health, PROBE_TIMEOUT, Probe};

/// Pause between two rounds of probes.
const PROBE_INTERVAL: Duration = Duration::from_secs(1);

/// See the module. One for all sessions of a scheduler.
#[derive(Debug, Default)]
pub struct Suspects {
    health: Mutex<Health>,
    turns: AtomicUsize,
}

impl Suspects {
    /// The executor at this URL does not answer.
    pub fn add(&self, url: &str) {
        self.health.lock().call_failed("this scheduler", url, Instant::now());
    }

    /// Takes note of a statement's error, if it is that of a call between nodes.
    pub fn observe(&self, error: &Error) {
        if let Some((caller, callee)) = error.failed_call() {
            self.health.lock().call_failed(caller, callee, Instant::now());
        }
    }

    /// Why executors are avoided, by URL.
    #[must_use]
    pub fn problems(&self) -> BTreeMap<String, String> {
        let problems = self.health.lock().problems(Instant::now());
        problems.into_iter().map(|(url, problem)| (url, problem.text)).collect()
    }

    /// Probes the executors that are up until it is dropped. `caller` names this scheduler.
    pub async fn probe(&self, caller: &str, channels: &Channels, states: watch::Receiver<Arc<ClusterState>>) {
        let mut before = BTreeMap::<String, String>::new();
        loop {
            let state = Arc::clone(&states.borrow());
            let probes: Vec<_> = state.live_executors().map(|executor| probe(caller, channels, executor)).collect();
            let round = join_all(probes).await;
            self.health.lock().probed(&round);
            let problems = self.problems();
            for (url, problem) in problems.iter().filter(|(url, _)| !before.contains_key(*url)) {
                tracing::warn!(%url, %problem, "queries avoid an executor");
            }
            before = problems;
            tokio::time::sleep(PROBE_INTERVAL).await;
        }
    }

    /// For the next query.
    pub(crate) fn preference(&self, primaries: bool) -> ReadPreference {
        let problems = self.health.lock().problems(Instant::now());
        // A slow primary may be the only replica that has the version.
        let avoid = problems.into_iter().filter(|(_, problem)| !(primaries && problem.slow)).map(|(url, _)| url);
        // Scattered, since a client that takes two sessions for each statement would otherwise always get an even turn.
        let turn = self.turns.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9E37_79B9) >> 16;
        ReadPreference { turn, primaries, avoid: avoid.collect() }
    }
}

async fn probe(caller: &str, channels: &Channels, executor: &Executor) -> Probe {
    let started = Instant::now();
    let call = async {
        // An empty demand does nothing. Every release answers it, and not on the threads that queries keep busy.
        let reply = ExecutorClient::new(channels.get(&executor.url)?).demand(DemandRequest::default()).await;
        reply.map_err(|status| Error::of_call(caller, &executor.url, status))
    };
    let outcome = match tokio::time::timeout(PROBE_TIMEOUT, call).await {
        Ok(Err(error)) => Err(error.message),
        _ => Ok(started.elapsed().min(PROBE_TIMEOUT)),
    };
    Probe { url: executor.url.clone(), incarnation: executor.incarnation.clone(), outcome }
}
