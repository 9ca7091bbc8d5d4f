//! Keeps the leader's tasks in line with the cluster state: a delivery for each dataset with write-back, a copy for each
//! table that needs one, and a release for each subscription without a table.
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use ancho_common::{
    compute::Compute,
    duty::Wakeups,
    error::{ErrorKind, Result},
    ids::TableId,
    spec::{DatasetSpec, Writes},
};
use ancho_control::state::{ClusterState, Dataset};
use futures::FutureExt;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    CHECK_EVERY, LOOK_EVERY, Streamed,
    checkpoint::{Checkpoint, Halt, gap_error},
    copy::copy,
    definitions::Definitions,
    delivery, is_being_copied, pauses, remote_of, spawn_on, subscription,
};
use crate::{context::StatementContext, datasets};

pub(crate) const DUTY: &str = "change_streams";
/// Copies that the leader runs at once.
const CONCURRENT_COPIES: usize = 2;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);

/// The work of one term. Dropping it ends all of that.
struct Supervisor {
    engine: Arc<StatementContext>,
    compute: Compute,
    known: Definitions,
    copies: BTreeMap<TableId, AbortOnDropHandle<()>>,
    copy_turns: Arc<Semaphore>,
    /// For streams that are halted or failing. One that has ended is not needed again.
    guards: BTreeMap<TableId, AbortOnDropHandle<()>>,
    deliveries: Vec<(Arc<Streamed>, AbortOnDropHandle<()>)>,
    releases: BTreeMap<String, AbortOnDropHandle<()>>,
}

/// The leader's duty: all work for streamed datasets except their apply loops.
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

impl Supervisor {
    fn new(engine: Arc<StatementContext>, compute: Compute) -> Self {
        Self {
            engine,
            compute,
            known: Definitions::default(),
            copies: BTreeMap::new(),
            copy_turns: Arc::new(Semaphore::new(CONCURRENT_COPIES)),
            guards: BTreeMap::new(),
            deliveries: Vec::new(),
            releases: BTreeMap::new(),
        }
    }

    async fn look(&mut self, state: &ClusterState) {
        self.known.read(state);
        let (mut outdated, mut unexplained) = (BTreeSet::new(), Vec::new());
        for (_, dataset) in self.known.iter() {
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
                // An apply clears the error of a dataset that it leaves unchanged.
                Some(Some(Halt::Gap(cause))) if !state.troubles.contains_key(name) => {
                    unexplained.push((name.clone(), gap_error(name, &cause)));
                }
                Some(None | Some(Halt::Gap(_))) => {}
                Some(Some(Halt::Outdated(_))) | None => {
                    outdated.insert(dataset.table);
                }
            }
        }
        self.guards.retain(|table, _| self.known.contains(*table));
        self.deliver();
        self.copy_again(state, outdated);
        self.release(state);
        for (name, error) in unexplained {
            datasets::note(self.engine.node(), &name, Some(&error)).await;
        }
    }

    fn deliver(&mut self) {
        let mut former = std::mem::take(&mut self.deliveries);
        let datasets = self.known.iter().map(|(_, dataset)| dataset);
        for dataset in datasets.filter(|dataset| dataset.spec.writes() == Writes::Back) {
            let running = former.iter().position(|(known, task)| Arc::ptr_eq(known, dataset) && !task.is_finished());
            self.deliveries.push(running.map(|index| former.swap_remove(index)).unwrap_or_else(|| {
                let work = delivery::run(Arc::clone(&self.engine), Arc::clone(dataset));
                (Arc::clone(dataset), spawn_on(DUTY, &self.compute, work.boxed()))
            }));
        }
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
                spawn_on(DUTY, &self.compute, work.boxed())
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
