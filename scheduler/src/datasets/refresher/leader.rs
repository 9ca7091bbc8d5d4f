//! The refresh scheduler: while this node leads, it starts the refreshes that are due.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    refresh::{self, Declared, Next},
    state::{ClusterState, Executor, RefreshAttempt, RefreshEnd, RefreshState, RefreshStep},
};
use ancho_core::{
    clock::now_ms,
    compute::Compute,
    duty::{Wakeups, fail_on_panic},
    error::{Error, Result},
};
use futures::FutureExt;
use serde_json::Value;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

use super::{Specs, attempt, is_transient, order::Order, step};
use crate::context::StatementContext;

pub(crate) const DUTY: &str = "refreshes";
/// Due times follow the wall clock, which may jump.
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// How often due times are checked, at most.
const TICK: Duration = Duration::from_millis(100);
/// A manual refresh or an apply that misses so many renewals has lost its scheduler.
const MISSED_RENEWALS: u32 = 9;
/// The transient failures of a dataset are logged at most this often.
const LOG_EVERY: Duration = Duration::from_secs(300);

/// The leader's duty: runs up to `concurrency` refreshes at a time.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute, concurrency: usize) {
    let (mut specs, mut order) = (Specs::default(), Order::default());
    let mut leader = Leader {
        engine: Arc::clone(&engine),
        compute,
        tasks: BTreeMap::new(),
        renewed: BTreeMap::new(),
        warned: BTreeMap::new(),
    };
    let mut wakeups = Wakeups::new(engine.node().watch(), TICK);
    loop {
        wakeups.next().await;
        // First, so that the state has the end of every task that is gone.
        leader.collect_ended();
        let state = engine.node().state();
        wakeups.again_if(!leader.tasks.is_empty() || state.refresh_states().any(|(_, known)| known.run.is_some()));
        leader.end_abandoned(&state).await;
        if !state.executors.values().any(Executor::may_take) {
            continue;
        }
        let (now, all) = (now_ms(), refresh::datasets(&state));
        let is_busy = |dataset: &Declared<'_>| dataset.is_running() || leader.tasks.contains_key(dataset.name);
        let free = concurrency.saturating_sub(all.iter().filter(|dataset| is_busy(dataset)).count());
        let mut due = order.next(&state, &specs.of(&all), &is_busy, now);
        due.sort_by_key(|(_, next)| next.start_ms);
        let wait = due.first().map(|(_, next)| Duration::from_millis(next.start_ms.saturating_sub(now)));
        wakeups.at(wait.map(|wait| Instant::now() + wait.min(LONGEST_WAIT)));
        for (dataset, next) in due.into_iter().filter(|(_, next)| next.start_ms <= now).take(free) {
            order.started(dataset.name);
            leader.start(&dataset, next);
        }
    }
}

struct Leader {
    engine: Arc<StatementContext>,
    compute: Compute,
    /// The attempts that this leader runs, by dataset.
    tasks: BTreeMap<String, (Uuid, AbortOnDropHandle<Result<Option<Value>>>)>,
    /// The renewals of each attempt that has a client, and when they last grew.
    renewed: BTreeMap<Uuid, (u64, Instant)>,
    /// When a transient failure of each failing dataset was last logged.
    warned: BTreeMap<String, Instant>,
}

impl Leader {
    fn start(&mut self, dataset: &Declared<'_>, next: Next) {
        let attempt = RefreshAttempt { id: Uuid::new_v4(), trigger: next.trigger, number: next.number };
        let after = dataset.refreshes.and_then(RefreshState::latest);
        let (engine, name) = (Arc::clone(&self.engine), dataset.name.to_owned());
        let work = Box::pin(async move {
            if let Err(error) = step(engine.node(), &name, RefreshStep::Begin { attempt, after }).await {
                tracing::debug!(dataset = name, %error, "a refresh did not begin");
                return Ok(None);
            }
            attempt::run(&engine, &name, attempt).await.transpose()
        });
        let work = self.compute.run(fail_on_panic(DUTY, work));
        self.tasks.insert(dataset.name.to_owned(), (attempt.id, AbortOnDropHandle::new(tokio::spawn(work))));
    }

    fn collect_ended(&mut self) {
        self.warned.retain(|_, at| at.elapsed() < LOG_EVERY);
        let ended: Vec<_> = self.tasks.extract_if(.., |_, (_, task)| task.is_finished()).collect();
        for (name, (_, task)) in ended {
            match task.now_or_never() {
                Some(Ok(Ok(Some(done)))) if self.warned.remove(&name).is_some() => {
                    tracing::info!(dataset = name, rows = done["rows"].as_u64(), "a dataset is refreshed again");
                }
                Some(Ok(Err(error))) => self.log_failure(name, &error),
                _ => {}
            }
        }
    }

    fn log_failure(&mut self, name: String, error: &Error) {
        if !is_transient(error) {
            tracing::error!(dataset = name, %error, "a refresh failed, and is not retried before its next due time");
        } else if !self.warned.contains_key(&name) {
            tracing::warn!(dataset = name, %error, "a refresh failed; the stored rows, if any, are still served");
        }
        self.warned.entry(name).or_insert_with(Instant::now);
    }

    /// Ends the attempts of a former leader, and those of clients whose scheduler no longer renews them.
    async fn end_abandoned(&mut self, state: &ClusterState) {
        let patience = self.engine.load_renewal() * MISSED_RENEWALS;
        let former = std::mem::take(&mut self.renewed);
        let mut abandoned = Vec::new();
        for (name, refreshes) in state.refresh_states() {
            let Some(run) = &refreshes.run else { continue };
            let id = run.attempt.id;
            let is_alive = if run.attempt.trigger.has_client() {
                let unchanged = former.get(&id).filter(|(renewals, _)| *renewals == run.renewals);
                let since = unchanged.map_or_else(Instant::now, |(_, since)| *since);
                self.renewed.insert(id, (run.renewals, since));
                since.elapsed() < patience
            } else {
                self.tasks.get(name).is_some_and(|(own, _)| *own == id)
            };
            if !is_alive {
                abandoned.push((name, id));
            }
        }
        for (name, id) in abandoned {
            let end = RefreshStep::End { id, end: RefreshEnd::Interrupted };
            if let Err(error) = step(self.engine.node(), name, end).await {
                tracing::debug!(dataset = name, %error, "an abandoned refresh could not be ended yet");
            }
        }
    }
}
