//! Keeps the leader's tasks in line with the cluster state: a delivery for each dataset with write-back, a copy for each
//! table that needs one, and a release for each subscription without a table.
use std::{collections::BTreeMap, sync::Arc, time::Duration};

use ancho_control::{
    raft::{RaftNode, submit::propose},
    state::{ClusterState, Command, Dataset},
};
use ancho_core::{
    compute::Compute,
    duty::Wakeups,
    error::{Error, ErrorKind, Result},
    ids::TableId,
    spec::{DatasetSpec, Writes},
};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep},
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    CHECK_EVERY, LOOK_EVERY, Streamed,
    checkpoint::{Checkpoint, Halt, NO_POSITION, gap_error},
    copy::copy,
    definitions::Definitions,
    delivery, is_being_copied, is_served, pauses, remote_of, spawn_on, subscription,
};
use crate::{context::StatementContext, datasets};

pub(crate) const DUTY: &str = "change_streams";
/// Copies that the leader loads at once, and subscriptions that it releases.
const CONCURRENT_COPIES: usize = 4;
const CONCURRENT_RELEASES: usize = 4;
const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// The longest pause while the source or an executor is away.
const TRANSIENT_PAUSE: Duration = Duration::from_secs(15);
/// A dataset whose stream ends again within this time is copied after a growing pause.
const RELAPSE: Duration = Duration::from_secs(900);
/// After so many copies in a row with an error that is not transient, the other datasets of the source stop waiting. One
/// may have met a migration halfway.
const LASTING_FAILURES: u32 = 2;
/// The same for any error outside of an outage, which takes at least a minute. The source may outdate every copy before
/// it shows.
const FUTILE_COPIES: u32 = 8;

/// What bounds the load that copies put on their sources.
struct Turns {
    loads: Arc<Semaphore>,
    /// By dataset: until when it is left alone. After a copy, that is for as long as the copy took.
    rests: Mutex<BTreeMap<String, Instant>>,
}

/// The work of one term. Dropping it ends all of that.
struct Supervisor {
    engine: Arc<StatementContext>,
    compute: Compute,
    known: Definitions,
    copies: BTreeMap<TableId, AbortOnDropHandle<()>>,
    copy_turns: Arc<Turns>,
    /// By dataset: when its stream last had a gap, and the pause before the next copy.
    gaps: BTreeMap<String, (Instant, Duration)>,
    release_turns: Arc<Semaphore>,
    /// For the logs of streams that are halted or failing. One that has ended is not needed again.
    guards: BTreeMap<String, AbortOnDropHandle<()>>,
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
            copy_turns: Arc::new(Turns { loads: Arc::new(Semaphore::new(CONCURRENT_COPIES)), rests: Mutex::default() }),
            gaps: BTreeMap::new(),
            release_turns: Arc::new(Semaphore::new(CONCURRENT_RELEASES)),
            guards: BTreeMap::new(),
            deliveries: Vec::new(),
            releases: BTreeMap::new(),
        }
    }

    async fn look(&mut self, state: &ClusterState) {
        self.known.read(state);
        let (mut outdated, mut unexplained) = (Vec::new(), Vec::new());
        let mut guards = std::mem::take(&mut self.guards);
        for (_, dataset) in self.known.iter().filter(|(_, dataset)| is_shown(state, dataset)) {
            let name = &dataset.spec.name;
            let halt = Checkpoint::of(state, dataset.table).map(|checkpoint| checkpoint.halt);
            // A stream that cannot be opened does not watch its table either.
            if matches!(halt, Some(Some(_))) || state.troubles.contains_key(name) {
                let subscriber = subscription::name(&state.cluster_id, dataset.table);
                let log = dataset.source.log(&subscriber).unwrap_or_else(|| subscriber.clone());
                self.guards.entry(log).or_insert_with_key(|log| {
                    let guard = subscription::guard(Arc::clone(dataset), subscriber);
                    guards.remove(log).unwrap_or_else(|| AbortOnDropHandle::new(tokio::spawn(guard)))
                });
            }
            // An apply clears the error of a dataset that it leaves unchanged.
            if let Some(Some(Halt::Gap(cause))) = &halt
                && !state.troubles.contains_key(name)
            {
                unexplained.push((name.clone(), dataset.gap_error(cause)));
            }
            if halt != Some(None) && dataset.needs_copy(state) {
                outdated.push((Arc::clone(dataset), halt.flatten()));
            }
        }
        self.deliver(state);
        self.copy_again(outdated);
        self.release(state);
        for (name, error) in unexplained {
            datasets::note(self.engine.node(), &name, Some(&error)).await;
        }
    }

    fn deliver(&mut self, state: &ClusterState) {
        let mut former = std::mem::take(&mut self.deliveries);
        let datasets = self.known.iter().map(|(_, dataset)| dataset);
        for dataset in datasets.filter(|dataset| dataset.spec.writes() == Writes::Back && is_shown(state, dataset)) {
            let running = former.iter().position(|(known, task)| Arc::ptr_eq(known, dataset) && !task.is_finished());
            self.deliveries.push(running.map(|index| former.swap_remove(index)).unwrap_or_else(|| {
                let work = delivery::run(Arc::clone(&self.engine), Arc::clone(dataset));
                (Arc::clone(dataset), spawn_on(DUTY, &self.compute, work.boxed()))
            }));
        }
    }

    fn copy_again(&mut self, outdated: Vec<(Arc<Streamed>, Option<Halt>)>) {
        // A copy that has replaced its table still has to publish and sort its rows.
        self.copies.retain(|_, task| !task.is_finished());
        self.gaps.retain(|_, (at, _)| at.elapsed() < RELAPSE);
        for (dataset, halt) in outdated {
            self.copies.entry(dataset.table).or_insert_with(|| {
                let (cause, pause) = match halt {
                    Some(Halt::Gap(cause)) => {
                        let pause = self.gaps.get(&dataset.spec.name).map_or(Duration::ZERO, |(_, pause)| *pause);
                        let next = (pause * 2).clamp(FIRST_PAUSE, LONGEST_PAUSE);
                        self.gaps.insert(dataset.spec.name.clone(), (Instant::now(), next));
                        (cause, pause)
                    }
                    Some(Halt::Outdated(cause)) => (cause, Duration::ZERO),
                    None => (NO_POSITION.to_owned(), Duration::ZERO),
                };
                let rest = self.copy_turns.rests.lock().remove(&dataset.spec.name);
                let pause = rest.map_or(pause, |until| pause.max(until.saturating_duration_since(Instant::now())));
                let (engine, turns) = (Arc::clone(&self.engine), Arc::clone(&self.copy_turns));
                let has_group = dataset.source.group().is_some();
                let work = keep_copying(engine, dataset.table, has_group, cause, pause, turns);
                spawn_on(DUTY, &self.compute, work.boxed())
            });
        }
    }

    fn release(&mut self, state: &ClusterState) {
        self.releases.retain(|_, task| !task.is_finished());
        for (subscriber, subscription) in state.subscriptions() {
            if subscription::is_abandoned(state, subscriber) && !self.releases.contains_key(subscriber) {
                let work = subscription::release(
                    Arc::clone(&self.engine),
                    subscriber.clone(),
                    subscription.clone(),
                    Arc::clone(&self.release_turns),
                );
                self.releases.insert(subscriber.clone(), AbortOnDropHandle::new(tokio::spawn(work)));
            }
        }
    }
}

fn is_shown(state: &ClusterState, dataset: &Streamed) -> bool {
    state.tables.get(&dataset.table).is_some_and(|table| table.load.is_none())
}

/// A copy that could lose stored rows is made only when the user asks for it.
async fn check_history(spec: &DatasetSpec, cause: &str) -> Result<()> {
    let source = ancho_sources::changes(remote_of(spec)?)?;
    source.check_history().await.map_err(|error| match error.kind {
        ErrorKind::Corrupt => gap_error(&spec.name, &format!("{cause}: {}", error.message)),
        _ => error,
    })
}

/// Tells the scheduler of the table's group whether its copy needs a person.
async fn note_copy_fails(node: &RaftNode, state: &ClusterState, id: TableId, fails: bool) -> Result<()> {
    let stored = Checkpoint::stored(state, id);
    if stored.as_ref().is_some_and(|it| it.copy_fails) == fails {
        return Ok(());
    }
    let update = Checkpoint::with_copy_failing(stored, fails).replacing(id, state.position(id).map(str::to_owned))?;
    propose(node, Command::SetPositions { positions: vec![update] }).await.map(drop)
}

/// Whether the source or the executors of a table are away.
async fn is_in_outage(node: &RaftNode, spec: &DatasetSpec, id: TableId) -> bool {
    let state = node.state();
    if !state.tables.get(&id).is_some_and(|table| is_served(&state, table)) {
        return true;
    }
    let Ok(source) = remote_of(spec).and_then(ancho_sources::changes) else { return false };
    source.end_order().await.is_err()
}

/// Copies a table until it is replaced or dropped.
async fn keep_copying(
    engine: Arc<StatementContext>,
    id: TableId,
    has_group: bool,
    cause: String,
    mut pause: Duration,
    turns: Arc<Turns>,
) {
    let (mut backoff, mut is_repeated) = (pauses(FIRST_PAUSE, LONGEST_PAUSE), false);
    let (mut lasting, mut futile) = (0_u32, 0_u32);
    // The definition of the last attempt. A new one is tried at once.
    let mut tried: Option<Dataset> = engine.node().state().tables.get(&id).and_then(|table| table.dataset.clone());
    loop {
        let state = engine.node().state();
        let Some(table) = state.tables.get(&id) else { return };
        let fails = lasting >= LASTING_FAILURES
            || futile >= FUTILE_COPIES
            || state.check_delivered(id, "copied again").is_err();
        if has_group
            && table.version > 0
            && let Err(error) = note_copy_fails(engine.node(), &state, id, fails).boxed().await
        {
            tracing::debug!(dataset = %table.name, %error, "the outcome of a copy is not recorded yet");
        }
        let waits = (!pause.is_zero() && table.dataset == tried) || is_being_copied(&state, id);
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
        let (turn, started) = (Arc::clone(&turns.loads).acquire_owned().await.ok(), Instant::now());
        let newest = engine.node().state();
        if is_being_copied(&newest, id) || newest.tables.get(&id).is_none_or(|now| now.dataset != table.dataset) {
            continue;
        }
        tracing::info!(dataset = spec.name, cause, "copying the dataset from its source");
        let has_rows = Checkpoint::of(&newest, id).is_some();
        let checked = if has_rows { check_history(&spec, &cause).await } else { Ok(()) };
        let copied = match checked {
            Ok(()) => Box::pin(copy(&engine, &spec, Some(table), turn)).await,
            Err(error) => Err(error),
        };
        if copied.is_err() && !engine.node().state().tables.contains_key(&id) {
            return;
        }
        // The status keeps saying why the copy is needed.
        let shown = copied.clone().map_err(|error| {
            match has_rows && !matches!(error.kind, ErrorKind::Corrupt | ErrorKind::OutOfRange) {
                true => Error::new(
                    error.kind,
                    format!("{}; the copy is tried again, since the change stream has stopped: {cause}", error.message),
                ),
                false => error,
            }
        });
        datasets::note(engine.node(), &spec.name, shown.as_ref().err()).await;
        let Err(error) = copied else {
            turns.rests.lock().insert(spec.name.clone(), Instant::now() + started.elapsed().min(LONGEST_PAUSE));
            return;
        };
        let is_transient = error.kind.retryable() || matches!(error.kind, ErrorKind::Unknown | ErrorKind::Cancelled);
        lasting = if is_transient { 0 } else { lasting.saturating_add(1) };
        let is_futile = has_group && !is_in_outage(engine.node(), &spec, id).boxed().await;
        futile = if is_futile { futile.saturating_add(1) } else { 0 };
        let longest = if error.kind.retryable() { TRANSIENT_PAUSE } else { LONGEST_PAUSE };
        // Copies that keep failing leave the source alone for at least half of the time.
        let rest = if is_repeated { started.elapsed() } else { Duration::ZERO };
        pause = backoff.next().unwrap_or(longest).min(longest).max(rest);
        (tried, is_repeated) = (table.dataset.clone(), true);
        tracing::warn!(dataset = spec.name, %error, ?pause, "the dataset could not be copied yet");
    }
}
