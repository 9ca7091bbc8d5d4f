//! Keeps the leader's tasks in line with the cluster state: an apply loop for each group of datasets, a copy for each
//! table that needs one, and a release for each subscription without a table.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    compute::Compute,
    duty::{Wakeups, catch_panic},
    error::{ErrorKind, Result},
    ids::TableId,
    spec::{DatasetSpec, Writes, acceleration::CHANGES_MODE},
};
use ancho_control::state::{ClusterState, Dataset, TableName};
use futures::{FutureExt, future::BoxFuture};
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Streamed,
    checkpoint::{Checkpoint, Halt, gap_error},
    copy::copy,
    delivery, group, is_being_copied, lag, metrics, pauses, remote_of, subscription,
};
use crate::{context::StatementContext, datasets};

pub(crate) const DUTY: &str = "change_streams";
/// Without a change of the state, lags are measured and ended tasks replaced this often.
const CHECK_EVERY: Duration = Duration::from_millis(500);
const LOOK_EVERY: Duration = Duration::from_millis(100);
const THREAD_NAME: &str = "cdc-apply-worker";
/// Copies that the leader runs at once.
const CONCURRENT_COPIES: usize = 2;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// Which datasets share an apply loop.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
enum GroupKey {
    Source(String),
    Alone(TableId),
}

/// A definition, parsed once.
struct Known {
    definition: String,
    /// `None` for a dataset that follows no stream here.
    streamed: Option<(GroupKey, Arc<Streamed>)>,
}

struct RunningGroup {
    datasets: watch::Sender<Vec<Arc<Streamed>>>,
    dedicated: bool,
    task: AbortOnDropHandle<()>,
}

/// The work of one term. Dropping it ends all of that.
struct Supervisor {
    engine: Arc<StatementContext>,
    compute: Compute,
    known: BTreeMap<TableId, Known>,
    groups: BTreeMap<GroupKey, RunningGroup>,
    copies: BTreeMap<TableId, AbortOnDropHandle<()>>,
    copy_turns: Arc<Semaphore>,
    /// For streams that are halted or failing. One that has ended is not needed again.
    guards: BTreeMap<TableId, AbortOnDropHandle<()>>,
    deliveries: Vec<(Arc<Streamed>, AbortOnDropHandle<()>)>,
    releases: BTreeMap<String, AbortOnDropHandle<()>>,
    /// Started with the first stream, so that bulk loads cannot starve the apply loops.
    pool: Option<Compute>,
}

/// The leader's duty: follows all streamed datasets.
pub(crate) async fn run(engine: Arc<StatementContext>, compute: Compute) {
    let (mut wakeups, mut supervisor) = (Wakeups::new(engine.node().watch(), LOOK_EVERY), None);
    loop {
        let state = wakeups.next().await;
        // A restored copy would use the original's subscriptions.
        if state.is_copy() {
            supervisor = None;
            continue;
        }
        let leading = supervisor.get_or_insert_with(|| Supervisor::new(Arc::clone(&engine), compute.clone()));
        Box::pin(leading.look(&state)).await;
        if !leading.known.is_empty() || !leading.releases.is_empty() {
            wakeups.at(Instant::now() + CHECK_EVERY);
        }
    }
}

fn spawn_on(threads: &Compute, work: BoxFuture<'static, ()>) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(threads.handle().spawn(catch_panic(DUTY, work).map(drop)))
}

impl Supervisor {
    fn new(engine: Arc<StatementContext>, compute: Compute) -> Self {
        Self {
            engine,
            compute,
            known: BTreeMap::new(),
            groups: BTreeMap::new(),
            copies: BTreeMap::new(),
            copy_turns: Arc::new(Semaphore::new(CONCURRENT_COPIES)),
            guards: BTreeMap::new(),
            deliveries: Vec::new(),
            releases: BTreeMap::new(),
            pool: None,
        }
    }

    async fn look(&mut self, state: &ClusterState) {
        self.read_definitions(state);
        let mut groups: BTreeMap<GroupKey, Vec<Arc<Streamed>>> = BTreeMap::new();
        let (mut outdated, mut unexplained) = (BTreeSet::new(), Vec::new());
        for (key, dataset) in self.known.values().filter_map(|known| known.streamed.as_ref()) {
            let name = &dataset.spec.name;
            let halt = Checkpoint::of(state, dataset.table).map(|checkpoint| checkpoint.halt);
            // A stream that cannot be opened does not watch its table either.
            if matches!(halt, Some(Some(_))) || state.troubles.contains_key(name) {
                self.guards.entry(dataset.table).or_insert_with(|| {
                    let subscriber = subscription::name(&state.cluster_id, dataset.table);
                    AbortOnDropHandle::new(tokio::spawn(subscription::guard(Arc::clone(dataset), subscriber)))
                });
            } else {
                self.guards.remove(&dataset.table);
            }
            match halt {
                Some(None) => groups.entry(key.clone()).or_default().push(Arc::clone(dataset)),
                // An apply clears the error of a dataset that it leaves unchanged.
                Some(Some(Halt::Gap(cause))) if !state.troubles.contains_key(name) => {
                    unexplained.push((name.clone(), gap_error(name, &cause)));
                }
                Some(Some(Halt::Gap(_))) => {}
                Some(Some(Halt::Outdated(_))) | None => {
                    outdated.insert(dataset.table);
                }
            }
            metrics::lag(name, lag(&self.engine, dataset.table));
        }
        self.guards.retain(|table, _| self.known.contains_key(table));
        self.follow(groups);
        self.deliver();
        self.copy_again(state, outdated);
        self.release(state);
        for (name, error) in unexplained {
            datasets::note(self.engine.node(), &name, Some(&error)).await;
        }
    }

    fn read_definitions(&mut self, state: &ClusterState) {
        let mut former = std::mem::take(&mut self.known);
        for table in state.listed().filter(|table| table.load.is_none()) {
            let Some(dataset) = table.dataset.as_ref().filter(|dataset| dataset.refresh_mode == CHANGES_MODE) else {
                continue;
            };
            let known = former.remove(&table.id).filter(|known| known.definition == dataset.definition);
            let known = known.unwrap_or_else(|| {
                let is_followed = table.is_streamed() && table.name == TableName::public(&table.name.table);
                let streamed = is_followed.then(|| streamed(table.id, dataset)).transpose().unwrap_or_else(|error| {
                    tracing::error!(dataset = %table.name, %error, "this scheduler cannot follow the dataset's changes");
                    None
                });
                Known { definition: dataset.definition.clone(), streamed }
            });
            self.known.insert(table.id, known);
        }
        former.values().for_each(Known::forget_lag);
    }

    fn follow(&mut self, groups: BTreeMap<GroupKey, Vec<Arc<Streamed>>>) {
        let mut former = std::mem::take(&mut self.groups);
        for (key, datasets) in groups {
            let dedicated = datasets.iter().any(|dataset| dataset.spec.refresh().dedicated_thread_pool);
            let running = match former.remove(&key).filter(|g| g.dedicated == dedicated && !g.task.is_finished()) {
                Some(running) => {
                    running.datasets.send_replace(datasets);
                    running
                }
                None => {
                    let (datasets, listed) = watch::channel(datasets);
                    let work = group::run(Arc::clone(&self.engine), listed);
                    let task = spawn_on(self.threads(dedicated), work.boxed());
                    RunningGroup { datasets, dedicated, task }
                }
            };
            self.groups.insert(key, running);
        }
    }

    fn deliver(&mut self) {
        let mut former = std::mem::take(&mut self.deliveries);
        let datasets = self.known.values().filter_map(|known| known.streamed.as_ref()).map(|(_, dataset)| dataset);
        for dataset in datasets.filter(|dataset| dataset.spec.writes() == Writes::Back) {
            let running = former.iter().position(|(known, task)| Arc::ptr_eq(known, dataset) && !task.is_finished());
            self.deliveries.push(running.map(|index| former.swap_remove(index)).unwrap_or_else(|| {
                let work = delivery::run(Arc::clone(&self.engine), Arc::clone(dataset));
                (Arc::clone(dataset), spawn_on(&self.compute, work.boxed()))
            }));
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

    fn copy_again(&mut self, state: &ClusterState, outdated: BTreeSet<TableId>) {
        // A copy that has replaced its table still has to publish and sort its rows.
        self.copies.retain(|_, task| !task.is_finished());
        for table in outdated {
            self.copies.entry(table).or_insert_with(|| {
                let cause = match Checkpoint::of(state, table).and_then(|checkpoint| checkpoint.halt) {
                    Some(Halt::Outdated(cause)) => cause,
                    _ => "it has no position in the change stream".to_owned(),
                };
                let work = keep_copying(Arc::clone(&self.engine), table, cause, Arc::clone(&self.copy_turns));
                spawn_on(&self.compute, work.boxed())
            });
        }
    }

    fn release(&mut self, state: &ClusterState) {
        self.releases.retain(|_, task| !task.is_finished());
        for (subscriber, subscription) in state.subscriptions() {
            if subscription::is_abandoned(state, subscriber) && !self.releases.contains_key(subscriber) {
                let work = subscription::release(Arc::clone(&self.engine), subscriber.clone(), subscription.clone());
                self.releases.insert(subscriber.clone(), AbortOnDropHandle::new(tokio::spawn(work)));
            }
        }
    }
}

impl Drop for Supervisor {
    fn drop(&mut self) {
        self.known.values().for_each(Known::forget_lag);
    }
}

impl Known {
    fn forget_lag(&self) {
        if let Some((_, dataset)) = &self.streamed {
            metrics::lag(&dataset.spec.name, None);
        }
    }
}

fn streamed(table: TableId, dataset: &Dataset) -> Result<(GroupKey, Arc<Streamed>)> {
    let spec = dataset.spec()?;
    let source = ancho_sources::changes(remote_of(&spec)?)?;
    let key = source.group().map_or(GroupKey::Alone(table), GroupKey::Source);
    Ok((key, Arc::new(Streamed { table, spec, source })))
}

/// A copy that could lose stored rows is made only when the user asks for it.
async fn check_history(spec: &DatasetSpec, cause: &str) -> Result<()> {
    let source = ancho_sources::changes(remote_of(spec)?)?;
    source.check_history().await.map_err(|error| match error.kind {
        ErrorKind::Corrupt => gap_error(&spec.name, &format!("{cause}: {}", error.message)),
        _ => error,
    })
}

/// Copies a table until it is replaced or dropped.
async fn keep_copying(engine: Arc<StatementContext>, id: TableId, cause: String, turns: Arc<Semaphore>) {
    let (mut backoff, mut pause) = (pauses(FIRST_PAUSE, LONGEST_PAUSE), Duration::ZERO);
    // The definition of the last attempt. A new one is tried at once.
    let mut tried: Option<Dataset> = None;
    loop {
        let state = engine.node().state();
        let Some(table) = state.tables.get(&id) else { return };
        let waits = is_being_copied(&state, id) || (!pause.is_zero() && table.dataset == tried);
        let Some(spec) = table.dataset.as_ref().filter(|_| !waits).and_then(|dataset| dataset.spec().ok()) else {
            sleep(LOOK_EVERY).await;
            pause = pause.saturating_sub(LOOK_EVERY);
            continue;
        };
        // Without a longer pause, since writes wait for the copy.
        if let Err(error) = state.check_delivered(id, "copied again") {
            datasets::note(engine.node(), &spec.name, Some(&error)).await;
            sleep(FIRST_PAUSE).await;
            continue;
        }
        let turn = turns.acquire().await;
        let newest = engine.node().state();
        if is_being_copied(&newest, id) || newest.tables.get(&id).is_none_or(|now| now.dataset != table.dataset) {
            continue;
        }
        tracing::info!(dataset = spec.name, cause, "copying the dataset from its source");
        let has_rows = Checkpoint::of(&newest, id).is_some();
        let checked = if has_rows { check_history(&spec, &cause).await } else { Ok(()) };
        let copied = match checked {
            Ok(()) => Box::pin(copy(&engine, &spec, Some(table))).await,
            Err(error) => Err(error),
        };
        drop(turn);
        if copied.is_err() && !engine.node().state().tables.contains_key(&id) {
            return;
        }
        datasets::note(engine.node(), &spec.name, copied.as_ref().err()).await;
        let Err(error) = copied else { return };
        (pause, tried) = (backoff.next().unwrap_or(LONGEST_PAUSE), table.dataset.clone());
        tracing::warn!(dataset = spec.name, %error, ?pause, "the dataset could not be copied yet");
    }
}
