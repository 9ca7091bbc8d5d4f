//! One table of a group: its connection to the source, its failures and its progress.
use std::{sync::Arc, time::Duration};

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, PositionUpdate, Table},
};
use ancho_core::{
    clock::now_ms,
    error::{Error, Result},
    ids::TableId,
    spec::Writes,
};
use ancho_sources::changes::Position;
use backon::ExponentialBackoff;
use parking_lot::Mutex;
use tokio::{sync::watch, time::Instant};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Fault, Streamed,
    backlog::{Backlog, Batch, order_of},
    checkpoint::{Checkpoint, Halt},
    horizon::{BROKEN_PATIENCE, PATIENCE, Standing},
    limits::Limits,
    log::Log,
    metrics, pauses,
    reader::{Reader, Readers},
};
use crate::{context::StatementContext, datasets, write::progress::Progress};

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// A connection without changes has recovered once it has lasted this long.
const RECOVERY: Duration = Duration::from_secs(1);
/// A transient error is shown once it has come up so many times in a row.
const QUIET_FAILURES: u32 = 3;
/// A new copy whose stream fails so many times in a row is given up. That takes about half a minute.
const COPY_FAILURES: u32 = 12;
/// How long the last transactions of a stream that has ended wait for the other members.
const DRAIN: Duration = Duration::from_secs(1);

/// See the module.
pub(super) struct Member {
    engine: Arc<StatementContext>,
    pub(super) dataset: Arc<Streamed>,
    pub(super) log: Arc<Log>,
    pub(super) in_step: bool,
    /// It is a copy that queries do not see yet.
    pub(super) is_hidden: bool,
    pub(super) replaces: Option<TableId>,
    /// The text of the stored position, which the backlog continues.
    stored: Option<String>,
    /// The same, unless it is halted.
    checkpoint: Option<Checkpoint>,
    has_rows: bool,
    /// See [`Streamed::is_awaited`].
    is_awaited: bool,
    applied: u64,
    connection: Option<Connection>,
    /// What the last stream said of its columns when it ended.
    changed: Option<String>,
    progress: Progress,
    /// When the stream last came further.
    moved_ms: u64,
    limits: Limits,
    failures: u32,
    last_fault: Option<Fault>,
    backoff: ExponentialBackoff,
    retry_at: Instant,
    /// The status may show an error, also one from an earlier scheduler.
    shows_error: bool,
    /// Until then it worked, or held up no other member.
    pub(super) excused_until: Instant,
    /// Until then its transactions did not wait for other datasets.
    pub(super) busy_until: Instant,
}

struct Connection {
    backlog: Arc<Mutex<Backlog>>,
    committed: watch::Sender<Position>,
    reader: AbortOnDropHandle<Fault>,
    /// When the stream was first seen open, and ended.
    open_since: Option<Instant>,
    ended_since: Option<Instant>,
}

impl Member {
    pub(super) fn new(
        engine: Arc<StatementContext>,
        dataset: Arc<Streamed>,
        log: Arc<Log>,
        (state, table): (&ClusterState, &Table),
    ) -> Self {
        let status = state.stream_status(table.id);
        // The lag goes on from what an earlier scheduler reported.
        let reported = status.and_then(|status| state.streams_reported_ms(status.scheduler));
        let behind_since_ms = state.stream_behind_since_ms(table, now_ms()).or(reported);
        let now = Instant::now();
        let mut member = Self {
            in_step: table.load.is_none() && table.version > 0 && status.is_none_or(|status| !status.commits_apart),
            is_hidden: table.load.is_some(),
            replaces: None,
            stored: None,
            checkpoint: None,
            has_rows: false,
            is_awaited: false,
            applied: 0,
            connection: None,
            changed: None,
            progress: Progress { behind_since_ms, log: log.name.as_deref().map(Arc::from), ..Progress::default() },
            moved_ms: now_ms(),
            limits: Limits::of(&dataset.spec),
            failures: 0,
            last_fault: None,
            backoff: pauses(FIRST_PAUSE, LONGEST_PAUSE),
            retry_at: now,
            shows_error: true,
            excused_until: now,
            busy_until: now,
            engine,
            dataset,
            log,
        };
        member.adopt(state, table);
        member
    }

    /// Whether its backlog continues what this state has.
    pub(super) fn agrees_with(&self, state: &ClusterState) -> bool {
        state.tables.get(&self.dataset.table).is_some_and(|table| {
            (table.load.is_some(), has_rows(table)) == (self.is_hidden, self.has_rows)
                && state.position(table.id) == self.stored.as_deref()
        })
    }

    /// Starts over from a state that others have made, or a commit with an unknown outcome.
    fn adopt(&mut self, state: &ClusterState, table: &Table) {
        self.in_step |= self.is_hidden && table.load.is_none();
        (self.is_hidden, self.replaces) = (table.load.is_some(), table.load.and_then(|load| load.replaces));
        (self.connection, self.changed, self.has_rows) = (None, None, has_rows(table));
        self.stored = state.position(table.id).map(str::to_owned);
        let stored = Checkpoint::stored(state, table.id);
        if let Some(position) = stored.as_ref().map(Checkpoint::position) {
            self.progress.order = self.progress.order.max(order_of(&position));
            self.applied = order_of(&position).max(self.dataset.source.settles_at(&position).unwrap_or(0));
        }
        self.checkpoint = stored.filter(|stored| stored.halt.is_none());
    }

    /// Connects if that is due, and finds out whether the table takes writes. While the group `lacks_copy`, no commit can
    /// show that it has recovered.
    pub(super) async fn prepare(&mut self, state: &ClusterState, readers: &Arc<Readers>, lacks_copy: bool) {
        let Some(table) = state.tables.get(&self.dataset.table) else { return };
        if !self.agrees_with(state) {
            self.adopt(state, table);
        }
        self.is_awaited = (self.checkpoint.is_none() || !self.has_rows) && self.dataset.is_awaited(state);
        // The cause of the others' lag must show, and a change of the schema has no error.
        let name = &self.dataset.spec.name;
        if self.is_awaited && self.excused_until.elapsed() > BROKEN_PATIENCE && !state.troubles.contains_key(name) {
            let error = Error::unavailable("the change stream has stopped; the table is being copied again");
            datasets::note(self.engine.node(), name, Some(&error)).await;
        }
        let is_late = |former| state.table(&table.name).is_some_and(|holder| holder.id != former);
        if self.checkpoint.is_some() && self.replaces.is_some_and(is_late) {
            self.fail(Fault::Halted(Halt::Outdated("another copy came first".to_owned()))).await;
        }
        if Instant::now() < self.retry_at {
            return;
        }
        let Some(connection) = &mut self.connection else {
            self.connection = self.connect(table, readers);
            return;
        };
        let (is_open, is_idle) = {
            let backlog = connection.backlog.lock();
            (backlog.reached().is_some(), backlog.waiting().is_empty() && !backlog.receives_large)
        };
        let is_stable = is_open && connection.open_since.get_or_insert_with(Instant::now).elapsed() >= RECOVERY;
        if !is_idle && let Err(error) = self.check_owners(state, table) {
            self.fail(Fault::Failed(error)).await;
        } else if is_stable && (is_idle || (lacks_copy && self.in_step)) {
            self.recover().await;
        }
    }

    fn check_owners(&self, state: &ClusterState, table: &Table) -> Result<()> {
        let writer = self.engine.writer();
        writer.check_owners(state, table)?;
        let outbox = (self.dataset.spec.writes() == Writes::Back).then(|| state.outbox(table.id)).flatten();
        outbox.filter(|outbox| outbox.rows() > 0).map_or(Ok(()), |outbox| writer.check_owners(state, outbox))
    }

    fn connect(&mut self, table: &Arc<Table>, readers: &Arc<Readers>) -> Option<Connection> {
        let (committed, receiver) = watch::channel(self.checkpoint.as_ref().filter(|_| self.has_rows)?.position());
        let backlog = Arc::new(Mutex::new(Backlog::within(&readers.budget)));
        let reader = Reader {
            engine: Arc::clone(&self.engine),
            dataset: Arc::clone(&self.dataset),
            table: Arc::clone(table),
            log: self.log.shared.clone(),
            changed: self.changed.take(),
            backlog: Arc::clone(&backlog),
            committed: receiver,
            group: Arc::clone(readers),
        };
        let reader = AbortOnDropHandle::new(tokio::spawn(reader.run()));
        Some(Connection { backlog, committed, reader, open_since: None, ended_since: None })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.reader.is_finished())
    }

    /// Takes the fault of a reader that [has ended](Self::has_ended). What is left of its backlog will be read again.
    pub(super) async fn disconnect(&mut self) {
        let is_drained = |connection: &mut Connection| {
            let waited = connection.ended_since.get_or_insert_with(Instant::now).elapsed();
            waited >= DRAIN || connection.backlog.lock().waiting().is_empty()
        };
        let Some(connection) = self.connection.take_if(is_drained) else { return };
        match connection.reader.await {
            Ok(Fault::Changed(cause)) => self.changed = cause,
            Ok(fault) => self.fail(fault).await,
            Err(error) => self.fail(Error::internal(format!("the reader of changes ended: {error}")).into()).await,
        }
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.failures == 0 && self.connection.as_ref().is_some_and(|connection| connection.backlog.lock().is_urgent())
    }

    pub(super) fn standing(&self, now: Instant) -> Standing {
        let lasts = match &self.last_fault {
            // Its next failure leads to a new copy.
            Some(Fault::Poisoned(_)) if self.dataset.heals() => false,
            Some(Fault::Failed(error) | Fault::Poisoned(error)) => !error.kind.retryable(),
            _ => false,
        };
        let away = Standing {
            in_step: self.in_step,
            is_broken: self.checkpoint.is_none() || (lasts && self.failures > 0),
            is_awaited: self.in_step && self.is_awaited,
            applied: self.applied,
            reached: self.progress.order,
            ..Standing::default()
        };
        let Some(connection) = &self.connection else { return away };
        let backlog = connection.backlog.lock();
        let Some(received) = backlog.reached() else { return away };
        let (ready, waiting) = (now >= self.retry_at, backlog.waiting());
        let (since, (coalesced, _)) = (self.busy_until.max(self.retry_at), backlog.coalesced());
        let overdue = waiting.partition_point(|t| now.saturating_duration_since(t.arrived.max(since)) > PATIENCE);
        Standing {
            ready,
            waits: self.is_hidden || !waiting.is_empty(),
            works: ready && self.failures == 0,
            receives_large: backlog.receives_large,
            applied: self.applied.max(coalesced).max(backlog.settles_at),
            coalesced,
            reached: waiting.front().filter(|_| !ready).map_or(received, |first| first.order().saturating_sub(1)),
            overdue: overdue.checked_sub(1).map_or(0, |last| waiting[last].order()),
            ..away
        }
    }

    /// What it can commit up to an order. Without changes, that is a batch only if `moves` asks for its new position.
    pub(super) fn batch(&self, horizon: u64, moves: bool) -> Option<Batch> {
        let connection = self.connection.as_ref()?;
        let batch = connection.backlog.lock().up_to(horizon)?;
        let moves = moves && batch.position != *connection.committed.borrow();
        (moves || !batch.is_empty()).then_some(batch)
    }

    /// If the backlog is full, moves its transactions up to an order to disk. Says whether the stream can go on.
    pub(super) async fn make_room(&mut self, order: u64) -> bool {
        let Some(connection) = &self.connection else { return true };
        let made = {
            let mut backlog = connection.backlog.lock();
            if backlog.is_full() { backlog.coalesce(order) } else { Ok(false) }
        };
        match made {
            Ok(made) => {
                connection.committed.send_if_modified(|_| made);
                true
            }
            Err(error) => {
                self.connection = None;
                self.fail(Fault::Failed(error)).await;
                false
            }
        }
    }

    pub(super) fn coalesced_bytes(&self) -> u64 {
        self.connection.as_ref().map_or(0, |connection| connection.backlog.lock().coalesced().1)
    }

    /// Whether its changes wait, and the source's log or the group's `coalesced_bytes` are above its limit.
    pub(super) fn is_over_limit(&self, coalesced_bytes: u64) -> bool {
        let waits = self.connection.as_ref().is_some_and(|connection| !connection.backlog.lock().waiting().is_empty());
        waits && self.log_bytes().unwrap_or(0).max(coalesced_bytes) > self.limits.max_log_bytes
    }

    /// How much log the source keeps for it; `None` if the source does not answer.
    fn log_bytes(&self) -> Option<u64> {
        let samples = self.log.samples.lock();
        let end = samples.end(now_ms())?;
        Some(samples.held_bytes.unwrap_or(0).min(end.saturating_sub(self.progress.order)))
    }

    /// A batch that only checks the stored position.
    pub(super) fn unchanged(&self) -> Option<Batch> {
        Some(Batch::at(self.checkpoint.as_ref()?.position()))
    }

    /// The position that commits with a batch.
    pub(super) fn position_after(&self, batch: &Batch) -> Result<PositionUpdate> {
        let mut checkpoint = Checkpoint::at(&batch.position);
        checkpoint.lag_ms = batch.oldest_ms().map_or(0, |oldest| now_ms().saturating_sub(oldest));
        checkpoint.missed = self.connection.as_ref().and_then(|connection| connection.backlog.lock().missed.clone());
        checkpoint.replacing(self.dataset.table, self.stored.clone())
    }

    /// Goes on after a batch is durable and `stored` is its position.
    pub(super) async fn committed(&mut self, batch: Batch, stored: String) {
        let Some(connection) = &mut self.connection else { return };
        (self.stored, self.checkpoint) = (Some(stored), Some(Checkpoint::at(&batch.position)));
        connection.backlog.lock().remove(&batch);
        connection.committed.send_replace(batch.position.clone());
        self.progress.order = self.progress.order.max(order_of(&batch.position));
        if let Some(newest) = batch.newest() {
            self.applied = self.applied.max(newest.order());
            (self.progress.behind_since_ms, self.moved_ms, self.last_fault) = (Some(newest.time_ms), now_ms(), None);
            metrics::applied(&self.dataset.spec.name, batch.rows());
            self.recover().await;
        }
    }

    /// Publishes how far it has come.
    pub(super) fn report(&mut self) {
        let seen = self.connection.as_ref().and_then(|connection| {
            let backlog = connection.backlog.lock();
            let oldest = backlog.waiting().front().map(|transaction| transaction.time_ms);
            Some((backlog.reached()?, oldest, backlog.receives_large))
        });
        let (now, known, samples) = (now_ms(), self.progress.behind_since_ms, self.log.samples.lock());
        if let Some((order, None, _)) = seen
            && order > self.progress.order
        {
            (self.progress.order, self.moved_ms) = (order, now);
        }
        self.progress.behind_since_ms = match seen {
            Some((_, Some(oldest), _)) => Some(oldest),
            Some((_, None, false)) if self.failures == 0 => {
                samples.behind_since((self.progress.order, self.moved_ms), known, now)
            }
            _ => known.or(Some(now)),
        };
        (self.progress.measured_ms, self.progress.log_bytes) = (now, samples.held_bytes);
        self.progress.commits_apart = !self.in_step && self.has_rows;
        self.progress.is_overdue = self.has_rows && self.progress.lag(now) > self.limits.max_lag;
        if !self.is_hidden {
            self.engine.writer().streams().set(self.dataset.table, self.progress.clone());
        }
    }

    /// Gives up the position if the stream stays beyond a limit, unless it only waits for another member.
    pub(super) async fn check_limits(&mut self, waits: bool) {
        let (mut lag, mut bytes) = (Duration::ZERO, 0);
        if let Some(held) = self.log_bytes().filter(|_| !waits && self.checkpoint.is_some()) {
            bytes = held;
            if self.progress.is_overdue && !self.is_hidden && self.dataset.heals() {
                lag = self.progress.lag(now_ms());
            }
        }
        if let Some(cause) = self.limits.check(lag, bytes, Instant::now()) {
            self.fail(Fault::Halted(Halt::Gap(cause))).await;
        }
    }

    /// Lets the others commit without it.
    pub(super) fn fall_out_of_step(&mut self) {
        tracing::warn!(dataset = self.dataset.spec.name, "the dataset commits apart until it catches up");
        self.in_step = false;
        self.report();
    }

    /// How often it has failed in a row.
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) async fn fail(&mut self, fault: Fault) {
        self.failures = self.failures.saturating_add(1);
        let was_poisoned = matches!(self.last_fault.replace(fault.clone()), Some(Fault::Poisoned(_)));
        let name = &self.dataset.spec.name;
        metrics::failed(name);
        let shown = match fault {
            Fault::Halted(halt) => self.halt(halt).await,
            // The log keeps the value even after the source has corrected it.
            Fault::Poisoned(error) if was_poisoned && self.dataset.heals() => self.halt(Halt::Gap(error.message)).await,
            fault if self.is_hidden && self.failures >= COPY_FAILURES => {
                self.halt(Halt::Gap(fault.into_error().message)).await
            }
            Fault::Failed(error) if error.kind.retryable() && self.failures < QUIET_FAILURES => {
                tracing::debug!(dataset = name, %error, "a change stream is tried again");
                None
            }
            // A conflict that keeps coming back is a cause too, and `note` ignores that kind.
            fault => Some(Error::unavailable(fault.into_error().message)),
        };
        if let Some(error) = shown {
            tracing::warn!(dataset = name, error = error.message, "changes are not applied");
            if !self.is_hidden {
                datasets::note(self.engine.node(), name, Some(&error)).await;
                self.shows_error = true;
            }
        }
        self.retry_at = Instant::now() + self.backoff.next().unwrap_or(LONGEST_PAUSE);
    }

    /// Records that the stream has ended, and returns what to show. If that fails, the stream meets the same end again.
    async fn halt(&self, halt: Halt) -> Option<Error> {
        let checkpoint = self.checkpoint.clone()?.halted(halt);
        let update = checkpoint.replacing(self.dataset.table, self.stored.clone()).ok()?;
        match (propose(self.engine.node(), Command::SetPositions { positions: vec![update] }).await, checkpoint.halt) {
            (Ok(_), Some(Halt::Gap(cause))) => Some(self.dataset.gap_error(&cause)),
            (Ok(_), _) => None,
            (Err(error), _) => {
                tracing::debug!(dataset = self.dataset.spec.name, %error, "the end of a change stream is not recorded");
                None
            }
        }
    }

    async fn recover(&mut self) {
        if self.failures > 0 {
            (self.failures, self.backoff) = (0, pauses(FIRST_PAUSE, LONGEST_PAUSE));
        }
        if self.shows_error && !self.is_hidden {
            let name = &self.dataset.spec.name;
            datasets::note(self.engine.node(), name, None).await;
            self.shows_error = self.engine.node().state().troubles.contains_key(name);
        }
    }
}

fn has_rows(table: &Table) -> bool {
    table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some())
}

impl Drop for Member {
    fn drop(&mut self) {
        self.engine.writer().streams().remove(self.dataset.table);
    }
}
