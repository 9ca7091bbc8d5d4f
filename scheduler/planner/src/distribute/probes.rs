//! Sends the probes from which [`Suspects`] learns: to each executor, and between executors while statements wait.
use std::{
    collections::{BTreeMap, BTreeSet},
    pin::pin,
    sync::Arc,
    time::Instant,
};

use ancho_control::state::ClusterState;
use ancho_core::{
    error::{Error, Result},
    ids::ExecutorId,
    node_calls::{self, decode, encode},
    probe::{TICK, UNREACHABLE_CALL, ping, tick},
};
use ancho_exec::plan::channels::Channels;
use futures::{
    StreamExt,
    future::{join, join_all},
    stream::FuturesUnordered,
};
use tokio::sync::watch;

use super::{
    detector::Link,
    health::{PROBE_TIMEOUT, Probe},
    suspects::Suspects,
};

/// Ticks in a round of looking for slow executors. Without replicas, that is all that probes are for.
const ROUND_TICKS: u64 = 5;

type States = watch::Receiver<Arc<ClusterState>>;

impl Suspects {
    /// Probes the executors that are up until it is dropped. `caller` names this scheduler.
    pub async fn probe(&self, caller: &str, channels: &Channels, states: watch::Receiver<Arc<ClusterState>>) {
        self.states.get_or_init(|| states.clone());
        join(self.probe_executors(caller, channels, &states), self.probe_links(channels, &states)).await;
    }

    async fn probe_executors(&self, caller: &str, channels: &Channels, states: &States) {
        let (mut probes, mut in_flight) = (FuturesUnordered::new(), BTreeSet::new());
        let (mut latest, mut logged) = (BTreeMap::<ExecutorId, Probe>::new(), BTreeMap::new());
        let (mut is_on_time, mut has_replicas) = (true, false);
        for count in 0_u64.. {
            let (state, is_round) = (Arc::clone(&states.borrow()), count.is_multiple_of(ROUND_TICKS));
            let live: BTreeMap<_, _> = state.live_executors().map(|e| (&e.id, e.incarnation.as_str())).collect();
            self.detector.lock().tick(&live, is_on_time);
            if is_round {
                has_replicas = state.tables.values().any(|table| !table.params.is_empty() && table.replicas() > 1);
                self.has_replicas.send_if_modified(|known| std::mem::replace(known, has_replicas) != has_replicas);
                latest.retain(|id, probe| live.get(id) == Some(&probe.incarnation.as_str()));
                self.health.lock().probed(&Vec::from_iter(latest.values().cloned()));
                logged = self.log_problems(&logged);
            }
            self.publish();
            for executor in state.executors.values() {
                let id = &executor.id;
                let is_due = has_replicas || is_round || !latest.contains_key(id);
                if is_due && live.contains_key(id) && in_flight.insert(id.clone()) {
                    self.detector.lock().sent(id);
                    probes.push(probe(
                        caller,
                        channels,
                        id.clone(),
                        executor.url.clone(),
                        executor.incarnation.clone(),
                    ));
                }
            }
            let mut next = pin!(tick());
            is_on_time = loop {
                let (id, probe): (ExecutorId, Probe) = tokio::select! {
                    biased;
                    Some(ended) = probes.next() => ended,
                    on_time = &mut next => break on_time,
                };
                match &probe.outcome {
                    Ok(took) if *took < PROBE_TIMEOUT => {
                        let was_suspect = self.detector.lock().answered(&id);
                        if was_suspect {
                            self.health.lock().forget(&probe.url);
                        }
                    }
                    Ok(_) => {}
                    Err(_) => self.detector.lock().failed(&id),
                }
                in_flight.remove(&id);
                latest.insert(id, probe);
            };
        }
    }

    fn log_problems(&self, logged: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let problems = self.problems();
        for (url, problem) in problems.iter().filter(|(url, _)| !logged.contains_key(*url)) {
            tracing::warn!(%url, %problem, "queries avoid an executor");
        }
        problems
    }

    async fn probe_links(&self, channels: &Channels, states: &States) {
        loop {
            if !self.detector.lock().has_broken_links() {
                self.waiting.notified().await;
            }
            let state = Arc::clone(&states.borrow());
            let ids = self.detector.lock().begin_links();
            // A member of a compute group that is cut off must not cost an owner its replicas.
            let url = |id: &ExecutorId| state.executors.get(id).filter(|e| e.group().is_none()).map(|e| e.url.clone());
            let urls: BTreeMap<String, ExecutorId> = ids.into_iter().filter_map(|id| Some((url(&id)?, id))).collect();
            let calls: Vec<_> = urls.keys().map(|url| broken_links(channels, url, &urls)).collect();
            let broken: Vec<Link> = join_all(calls).await.into_iter().flatten().flatten().collect();
            self.detector.lock().end_links(broken);
            self.publish();
            // A round grows with the square of the executors.
            tokio::time::sleep(TICK * urls.len().div_ceil(8).max(1) as u32).await;
        }
    }
}

async fn probe(
    caller: &str,
    channels: &Channels,
    id: ExecutorId,
    url: String,
    incarnation: String,
) -> (ExecutorId, Probe) {
    let started = Instant::now();
    let call = async { ping(channels.get(&url)?).await.map_err(|status| Error::of_call(caller, &url, status)) };
    let outcome = match tokio::time::timeout(PROBE_TIMEOUT, call).await {
        Ok(Err(error)) => Err(error.message),
        _ => Ok(started.elapsed().min(PROBE_TIMEOUT)),
    };
    (id, Probe { url, incarnation, outcome })
}

async fn broken_links(channels: &Channels, from: &str, urls: &BTreeMap<String, ExecutorId>) -> Result<Vec<Link>> {
    let others = encode(&Vec::from_iter(urls.keys().filter(|url| url.as_str() != from)))?;
    let answer = node_calls::call(channels.get(from)?, UNREACHABLE_CALL, others, PROBE_TIMEOUT).await?;
    let silent: Vec<String> = decode(&answer)?;
    Ok(silent.iter().filter_map(|url| Some((urls.get(from)?.clone(), urls.get(url)?.clone()))).collect())
}
