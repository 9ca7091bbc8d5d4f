//! Executors that hold their lease but are slow or unreachable. Reads avoid them, and statements stop waiting for them.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use ancho_control::{
    placement::{
        failover::{Cause, Suspicion},
        readers::ReadPreference,
    },
    state::{ClusterState, Executor, Liveness},
};
use ancho_core::{
    error::{Error, ErrorKind},
    probe::TICK,
};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{
    detector::Detector,
    health::{Health, Problem},
};

/// The least time between two looks of a waiting statement, since every commit changes the state.
const MIN_PAUSE: Duration = Duration::from_millis(50);

/// See the module. One for all sessions of a scheduler.
#[derive(Debug, Default)]
pub struct Suspects {
    pub(super) health: Mutex<Health>,
    pub(super) detector: Mutex<Detector>,
    pub(super) states: OnceLock<watch::Receiver<Arc<ClusterState>>>,
    /// Without a replicated table nobody is suspected.
    pub(super) has_replicas: watch::Sender<bool>,
    /// A statement waits or has failed, perhaps for a network partition between executors.
    pub(super) waiting: Notify,
    suspicions: watch::Sender<Vec<Suspicion>>,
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
        if error.kind == ErrorKind::Unavailable && *self.has_replicas.borrow() {
            self.waiting.notify_one();
        }
    }

    /// Why executors are avoided, by URL.
    #[must_use]
    pub fn problems(&self) -> BTreeMap<String, String> {
        self.all_problems().into_iter().map(|(url, problem)| (url, problem.text)).collect()
    }

    /// The URLs of those that are not merely slow.
    #[must_use]
    pub fn unreachable(&self) -> BTreeSet<String> {
        self.all_problems().into_iter().filter(|(_, problem)| !problem.slow).map(|(url, _)| url).collect()
    }

    /// The executors whose replicas should be dropped.
    #[must_use]
    pub fn suspicions(&self) -> watch::Receiver<Vec<Suspicion>> {
        self.suspicions.subscribe()
    }

    /// Whether the executor at this URL does not answer probes.
    pub(crate) fn is_silent(&self, url: &str) -> bool {
        let Some(state) = self.state() else { return false };
        let is_there = |suspicion: &Suspicion| suspicion.suspect(&state).is_some_and(|executor| executor.url == url);
        self.suspicions.borrow().iter().any(|suspicion| suspicion.cause == Cause::Silent && is_there(suspicion))
    }

    /// Completes when `look` finds, in the newest state and the suspects, a reason for a statement to stop waiting.
    pub async fn until<T>(&self, mut look: impl FnMut(&ClusterState, &[&Executor]) -> Option<T>) -> T {
        let Some(states) = self.states.get() else { return std::future::pending().await };
        let started = Instant::now();
        let mut has_replicas = self.has_replicas.subscribe();
        let _ = has_replicas.wait_for(|has| *has).await;
        tokio::time::sleep(MIN_PAUSE).await;
        let (mut states, mut suspicions) = (states.clone(), self.suspicions.subscribe());
        loop {
            let _ = has_replicas.wait_for(|has| *has).await;
            let state = Arc::clone(&states.borrow_and_update());
            if let Some(found) = look(&state, &self.among(&state)) {
                return found;
            }
            drop(state);
            // Links are probed for as long as a statement has waited a tick or more.
            let until_probe = TICK.checked_sub(started.elapsed()).unwrap_or_else(|| {
                self.waiting.notify_one();
                TICK
            });
            let new_state = async {
                tokio::time::sleep(MIN_PAUSE).await;
                states.changed().await
            };
            tokio::select! {
                Ok(()) = new_state => {}
                Ok(()) = suspicions.changed() => {}
                () = tokio::time::sleep(until_probe) => {}
            }
        }
    }

    pub(super) fn publish(&self) {
        let has_replicas = *self.has_replicas.borrow();
        let found = if has_replicas { self.detector.lock().suspicions() } else { Vec::new() };
        self.suspicions.send_if_modified(|known| std::mem::replace(known, found) != *known);
    }

    fn state(&self) -> Option<Arc<ClusterState>> {
        self.states.get().map(|states| Arc::clone(&states.borrow()))
    }

    fn among<'a>(&self, state: &'a ClusterState) -> Vec<&'a Executor> {
        self.suspicions.borrow().iter().filter_map(|suspicion| suspicion.suspect(state)).collect()
    }

    fn all_problems(&self) -> BTreeMap<String, Problem> {
        let mut problems = self.health.lock().problems(Instant::now());
        let suspicions = self.suspicions.borrow().clone();
        for suspicion in suspicions {
            let Some(state) = self.state() else { break };
            // One that is down may have left its URL to another.
            let Some(executor) = suspicion.suspect(&state).filter(|e| e.liveness == Liveness::Up) else { continue };
            let text = match suspicion.cause {
                Cause::Partitioned => "unreachable: it is cut off from another executor",
                _ => "unreachable: it does not answer probes",
            };
            let problem = Problem { slow: false, text: text.to_owned() };
            problems.entry(executor.url.clone()).or_insert(problem).slow = false;
        }
        problems
    }

    /// For the next query.
    pub(crate) fn preference(&self, primaries: bool) -> ReadPreference {
        let problems = self.all_problems();
        // A slow primary may be the only replica that has the version.
        let avoid = problems.into_iter().filter(|(_, problem)| !(primaries && problem.slow)).map(|(url, _)| url);
        // Scattered, since a client that takes two sessions for each statement would otherwise always get an even turn.
        let turn = self.turns.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9E37_79B9) >> 16;
        ReadPreference { turn, primaries, avoid: avoid.collect() }
    }
}
