//! What a scheduler does unasked: the leader gives up silent executors and broken-off loads, places partitions without an
//! owner and moves others, and every scheduler checks its state's invariants.
use std::{collections::BTreeSet, sync::Arc, time::Duration};

use ancho_core::{
    duty::{Wakeups, until},
    ids::ExecutorId,
};
use futures::{StreamExt, stream::FuturesUnordered};
use tokio::time::{Instant, MissedTickBehavior};

use super::{Inner, absence::Absence, loads::LoadWatch, moving::MoveWatch, off_thread, relevance, sweep_interval};
use crate::{
    placement::{self, PlacementPolicy},
    state::{ClusterState, Command, violations},
};

/// Pause after a placement that could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Time between two checks of the invariants.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// Wakes the sessions that a change of the state concerns.
pub(super) async fn wake_sessions(inner: Arc<Inner>) {
    let mut states = inner.raft.watch();
    loop {
        drop(inner.fanout());
        if states.changed().await.is_err() {
            return;
        }
    }
}

/// Proposes [`Command::ExecutorDown`] for every executor whose session has lapsed, until the state shows it down.
pub(super) async fn mark_down(inner: Arc<Inner>, term: u64) {
    let mut ticker = tokio::time::interval(sweep_interval(inner.options.ttl));
    ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut proposals = FuturesUnordered::new();
    let mut in_flight: BTreeSet<ExecutorId> = BTreeSet::new();
    loop {
        let state = inner.raft.state();
        let lapsed = inner.ledger.lock().sweep(term, &state, Instant::now());
        for (executor, incarnation) in lapsed {
            if in_flight.insert(executor.clone()) {
                proposals.push(propose_down(&inner, term, executor, incarnation));
            }
        }
        // A failed proposal is repeated at the next tick.
        loop {
            tokio::select! {
                _ = ticker.tick() => break,
                Some(executor) = proposals.next() => in_flight.remove(&executor),
            };
        }
    }
}

async fn propose_down(inner: &Inner, term: u64, executor: ExecutorId, incarnation: String) -> ExecutorId {
    let command = Command::ExecutorDown { executor: executor.clone(), incarnation: incarnation.clone() };
    match inner.propose(term, command).await {
        Ok(()) => tracing::warn!(%executor, incarnation, "executor went silent, marked down"),
        Err(error) => tracing::warn!(%executor, %error, "executor went silent, but could not be marked down yet"),
    }
    executor
}

/// Runs [`placement::plan`] and [`placement::replicas::repair`] after each change of the layout, and when an executor has been
/// down for long enough, and proposes what they find.
pub(super) async fn place(inner: Arc<Inner>, term: u64) {
    let mut states = inner.raft.watch();
    let mut absence = Absence::new(inner.options.failover_after, inner.options.restart_grace);
    // The last state in which nothing was to be placed, and who counted as lost or barred then.
    let mut settled: Option<(Arc<ClusterState>, BTreeSet<ExecutorId>, BTreeSet<ExecutorId>)> = None;
    tokio::time::sleep(inner.options.placement_debounce).await;
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let live = state.live_executors().count();
        let (mut given_up, look_again) = absence.look(&state, Instant::now());
        let (barred, release) = inner.quarantine.lock().barred(&state, Instant::now());
        given_up.extend(barred.iter().filter(|id| inner.quarantine.lock().is_overdue(id)).cloned());
        // Their disks may have newer rows than the journals that this state knows.
        given_up.retain(|executor| !state.waiting().contains_key(executor));
        let same = settled.take().is_some_and(|(former, gone, out)| {
            gone == given_up && out == barred && !relevance::layout_differs(&former, &state)
        });
        let policy = PlacementPolicy { given_up: given_up.clone(), ..inner.options.placement.clone() };
        let (looked_at, out) = (Arc::clone(&state), barred.clone());
        let found = if same { Some(None) } else { off_thread(move || next_placement(&looked_at, &policy, &out)).await };
        match found {
            Some(Some(command)) => {
                if let Err(error) = inner.propose(term, command).await {
                    tracing::warn!(%error, "partitions could not be placed yet");
                    tokio::time::sleep(RETRY_PAUSE).await;
                    states.mark_changed();
                }
            }
            Some(None) => settled = Some((state, given_up, barred)),
            None => {}
        }
        let changed = tokio::select! {
            changed = states.changed() => changed,
            () = until(look_again) => Ok(()),
            () = until(release) => Ok(()),
        };
        if changed.is_err() {
            return;
        }
        // Executors that come together are waited for; after one that has gone, queries wait.
        if states.borrow().live_executors().count() >= live {
            tokio::time::sleep(inner.options.placement_debounce).await;
        }
    }
}

fn next_placement(state: &ClusterState, policy: &PlacementPolicy, barred: &BTreeSet<ExecutorId>) -> Option<Command> {
    placement::next(state, policy, barred).inspect(|command| match command {
        Command::Place { placements } => tracing::info!(partitions = placements.len(), "placing partitions"),
        Command::ChangeReplicas { changes } => tracing::info!(partitions = changes.len(), "changing sets of replicas"),
        Command::StartMoves { moves } => tracing::info!(partitions = moves.len(), "rebuilding replicas"),
        _ => {}
    })
}

/// Longest time between two looks at moves.
const MOVE_INTERVAL: Duration = Duration::from_millis(500);

/// Longest time for which writes too small to matter one by one keep the balance from being looked at.
const BALANCE_INTERVAL: Duration = Duration::from_secs(60);
/// The next steps of more moves than this are worked out off the network threads.
const MANY_MOVES: usize = 256;
/// A look at so many moves costs the same for one step as for hundreds, so steps are gathered for this long.
const MANY_MOVES_PAUSE: Duration = Duration::from_millis(100);

/// Carries moves on, and begins those that give an executor its share or empty one.
pub(super) async fn move_partitions(inner: Arc<Inner>, term: u64) {
    let mut states = inner.raft.watch();
    let mut watch = MoveWatch::new(inner.options.moving.clone());
    inner.copies.lock().clear();
    let mut balance = Balance::default();
    // The last state in which no step was due, and when.
    let mut stepped: Option<(Arc<ClusterState>, Instant)> = None;
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let same = stepped
            .as_ref()
            .is_some_and(|(former, at)| at.elapsed() < MOVE_INTERVAL && !relevance::moves_differ(former, &state));
        let mut command = None;
        if !same {
            command = steps(&inner, &mut watch, &state).await;
            stepped = command.is_none().then(|| (Arc::clone(&state), Instant::now()));
        }
        if command.is_none() {
            command = balance.due_moves(&inner, &state).await;
        }
        if let Some(command) = command
            && let Err(error) = inner.propose(term, command).await
        {
            tracing::warn!(%error, "moves of partitions could not be carried on yet");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
        if state.moves.len() > MANY_MOVES {
            tokio::time::sleep(MANY_MOVES_PAUSE).await;
        }
        let is_settled = balance.even.as_ref().is_some_and(|(even, _)| even.revision == state.revision);
        let now = Instant::now();
        let next_look = balance.looked.filter(|at| *at + MOVE_INTERVAL > now).unwrap_or(now) + MOVE_INTERVAL;
        let changed = tokio::select! {
            changed = states.changed() => changed,
            () = inner.copied.notified() => {
                stepped = None;
                Ok(())
            }
            () = tokio::time::sleep_until(next_look), if !is_settled => Ok(()),
        };
        if changed.is_err() {
            return;
        }
    }
}

/// The next steps of moves that go on.
async fn steps(inner: &Inner, watch: &mut MoveWatch, state: &Arc<ClusterState>) -> Option<Command> {
    let now = Instant::now();
    let steps = if state.moves.len() > MANY_MOVES {
        let mut taken = std::mem::replace(watch, MoveWatch::new(inner.options.moving.clone()));
        let (state, copies) = (Arc::clone(state), inner.copies.lock().clone());
        let (steps, taken) = off_thread(move || (taken.steps(&state, &copies, now), taken)).await?;
        *watch = taken;
        steps
    } else {
        watch.steps(state, &inner.copies.lock(), now)
    };
    for step in &steps {
        tracing::info!(partition = %step.partition, action = ?step.action, "moving a partition");
    }
    (!steps.is_empty()).then_some(Command::AdvanceMoves { steps })
}

/// What a leader has found of the need for moves.
#[derive(Default)]
struct Balance {
    /// Since when there is something to be moved.
    wanted: Option<Instant>,
    /// Live executors at the last look.
    live: usize,
    looked: Option<Instant>,
    /// The last state for which the plan was empty, and when.
    even: Option<(Arc<ClusterState>, Instant)>,
    /// The last plan may have left the cluster uneven: it had as many moves as one may have, or was made beside others.
    partial: bool,
}

impl Balance {
    /// Moves to begin, or else followers to promote, once the same need has been there for a while.
    async fn due_moves(&mut self, inner: &Inner, state: &Arc<ClusterState>) -> Option<Command> {
        let now = Instant::now();
        if self.looked.is_some_and(|at| now.duration_since(at) < MOVE_INTERVAL) {
            return None;
        }
        self.looked = Some(now);
        // Executors that join one after the other share one plan.
        let live = state.live_executors().count();
        if std::mem::replace(&mut self.live, live) < live {
            self.wanted = None;
        }
        let (is_busy, drains) = (placement::moves::is_busy(state), placement::moves::has_waiting_drain(state));
        let is_quiet = !is_busy && state.moves.is_empty();
        if is_busy && !drains {
            (self.wanted, self.even) = (None, None);
            return None;
        }
        if self.even.as_ref().is_some_and(|(former, at)| {
            former.revision == state.revision
                || (now.duration_since(*at) < BALANCE_INTERVAL && !relevance::balance_differs(former, state))
        }) {
            return None;
        }
        let (looked_at, policy) = (Arc::clone(state), inner.options.placement.clone());
        let find = if self.partial && !is_busy { placement::moves::rebalance } else { placement::moves::due };
        let (mut plan, promotions) = off_thread(move || {
            let plan = find(&looked_at, &policy);
            let promotions = plan.is_empty().then(|| placement::primaries::even_out(&looked_at, &policy)).flatten();
            (plan, promotions)
        })
        .await?;
        let has_nothing = plan.is_empty() && promotions.is_none();
        // A plan beside other moves says nothing of the balance.
        self.even = (has_nothing && is_quiet).then(|| (Arc::clone(state), now));
        if has_nothing {
            (self.wanted, self.partial) = (None, self.partial && !is_quiet);
            return None;
        }
        // A drain waits only for others that are asked for at the same time.
        let settle = if drains { inner.options.settle.min(MOVE_INTERVAL) } else { inner.options.settle };
        if now.duration_since(*self.wanted.get_or_insert(now)) < settle {
            return None;
        }
        self.wanted = None;
        let is_capped = plan.moves.len() >= inner.options.placement.max_placements;
        self.partial = is_capped || if is_busy { self.partial } else { !is_quiet };
        if promotions.is_some() {
            tracing::info!("evening out primaries");
            return promotions;
        }
        let (barred, _) = inner.quarantine.lock().barred(state, now);
        // A partition that lacks a replica needs a copy, not a move.
        let is_whole = |id| state.find_partition(id).is_some_and(|(table, p)| p.owners.len() >= table.replicas());
        plan.moves.retain(|planned| !barred.contains(&planned.to) && is_whole(planned.partition));
        if plan.is_empty() {
            return None;
        }
        tracing::info!(%plan, "moving partitions");
        Some(plan.into_command())
    }
}

/// Proposes [`Command::AbandonLoad`] for every load of a table that nobody has renewed for long.
pub(super) async fn give_up_loads(inner: Arc<Inner>, term: u64) {
    let patience = inner.options.load_patience;
    let mut watch = LoadWatch::new(patience);
    let mut wakeups = Wakeups::new(inner.raft.watch(), patience / 20);
    loop {
        let waiting = Instant::now();
        let state = wakeups.next().await;
        // Time in which this process was held up is not the silence of a load.
        if waiting.elapsed() > patience / 2 {
            watch.clear();
        }
        wakeups.again_if(state.tables.values().any(|table| table.load.is_some()));
        for (table, renewals) in watch.sweep(&state, Instant::now()) {
            tracing::warn!(%table, "nobody carries the load of a table on, giving it up");
            if let Err(error) = inner.propose(term, Command::AbandonLoad { table, renewals: Some(renewals) }).await {
                tracing::warn!(%table, %error, "a broken-off load could not be given up yet");
            }
        }
    }
}

/// Reports broken invariants of the local state as a metric and in the log.
pub(super) async fn check_invariants(inner: Arc<Inner>) {
    let (mut wakeups, mut state) = (Wakeups::new(inner.raft.watch(), CHECK_INTERVAL), inner.raft.state());
    while let Some(found) = off_thread(move || violations(&state)).await {
        for violation in &found {
            tracing::error!(violation, "the replicated state is not sound");
        }
        metrics::gauge!("ancho_scheduler_state_violations").set(u32::try_from(found.len()).unwrap_or(u32::MAX));
        state = wakeups.next().await;
    }
}
