//! Runs an apply loop for each group of datasets that is assigned to this scheduler.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::state::ClusterState;
use ancho_core::{compute::Compute, duty::Wakeups};
use futures::FutureExt;
use tokio::{sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::{
    CHECK_EVERY, LOOK_EVERY, Streamed,
    definitions::{Definitions, GroupKey},
    group, spawn_on,
};
use crate::context::StatementContext;

pub(crate) const DUTY: &str = "change_stream_groups";
const THREAD_NAME: &str = "cdc-apply-worker";
/// How often a scheduler with streams confirms that its state is current, and how long that may take.
const CONFIRM_EVERY: Duration = Duration::from_secs(1);
const CONFIRM_LIMIT: Duration = Duration::from_secs(5);

struct RunningGroup {
    datasets: watch::Sender<Vec<Arc<Streamed>>>,
    dedicated: bool,
    task: AbortOnDropHandle<()>,
}

/// Dropping it ends the apply loops.
struct Following {
    engine: Arc<StatementContext>,
    compute: Compute,
    definitions: Definitions,
    groups: BTreeMap<GroupKey, RunningGroup>,
    confirmed: Option<Instant>,
    /// Started with the first stream, so that bulk loads cannot starve the apply loops.
    pool: Option<Compute>,
}

/// Every scheduler's duty.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute) {
    let mut wakeups = Wakeups::new(engine.node().watch(), LOOK_EVERY);
    let mut following = Following {
        engine,
        compute,
        definitions: Definitions::default(),
        groups: BTreeMap::new(),
        confirmed: None,
        pool: None,
    };
    loop {
        let state = wakeups.next().await;
        let is_current = following.confirm(&state).await;
        following.look(is_current);
        if !following.definitions.is_empty() {
            wakeups.at(Instant::now() + CHECK_EVERY);
        }
    }
}

impl Following {
    /// Whether the state's assignment still holds. Positions fence a scheduler that is cut off or has just restarted, but
    /// it would keep a replication slot from its successor.
    async fn confirm(&mut self, state: &ClusterState) -> bool {
        let node = self.engine.node();
        if !state.stream_schedulers().values().any(|id| *id == node.node_id()) {
            self.confirmed = None;
        } else if self.confirmed.is_none_or(|at| at.elapsed() >= CONFIRM_EVERY) {
            self.confirmed = node.linearizable_within(CONFIRM_LIMIT).await.ok().map(|_| Instant::now());
        }
        self.confirmed.is_some()
    }

    fn look(&mut self, is_current: bool) {
        let node = self.engine.node();
        let state = node.state();
        self.definitions.read(&state);
        let mut groups: BTreeMap<GroupKey, Vec<Arc<Streamed>>> = BTreeMap::new();
        for (key, dataset) in self.definitions.iter() {
            groups.entry(key.clone()).or_default().push(Arc::clone(dataset));
        }
        // A group has one scheduler, also while some of its tables are not assigned yet. The newest table has the name.
        let newest: BTreeMap<_, _> = self.definitions.iter().map(|(_, d)| (&d.spec.name, d.table)).collect();
        let scheduler = |datasets: &[Arc<Streamed>]| {
            let named = datasets.iter().filter(|dataset| newest.get(&dataset.spec.name) == Some(&dataset.table));
            named.chain(datasets).find_map(|dataset| state.stream_schedulers().get(&dataset.spec.name).copied())
        };
        // A restored copy would use the original's subscriptions.
        groups.retain(|_, datasets| !state.is_copy() && is_current && scheduler(datasets) == Some(node.node_id()));
        self.follow(groups);
    }

    fn follow(&mut self, groups: BTreeMap<GroupKey, Vec<Arc<Streamed>>>) {
        let mut former = std::mem::take(&mut self.groups);
        for (key, datasets) in groups {
            let dedicated = datasets.iter().any(|dataset| dataset.spec.refresh().dedicated_thread_pool);
            let running = match former.remove(&key).filter(|g| g.dedicated == dedicated && !g.task.is_finished()) {
                Some(running) => {
                    let is_same =
                        running.datasets.borrow().iter().map(Arc::as_ptr).eq(datasets.iter().map(Arc::as_ptr));
                    if !is_same {
                        running.datasets.send_replace(datasets);
                    }
                    running
                }
                None => {
                    let (datasets, listed) = watch::channel(datasets);
                    let work = group::run(Arc::clone(&self.engine), listed);
                    let task = spawn_on(DUTY, self.threads(dedicated), work.boxed());
                    RunningGroup { datasets, dedicated, task }
                }
            };
            self.groups.insert(key, running);
        }
    }

    fn threads(&mut self, dedicated: bool) -> &Compute {
        if dedicated && self.pool.is_none() {
            let started = Compute::start_named(THREAD_NAME);
            self.pool =
                started.inspect_err(|error| tracing::warn!(%error, "changes share the threads of queries")).ok();
        }
        self.pool.as_ref().filter(|_| dedicated).unwrap_or(&self.compute)
    }
}
