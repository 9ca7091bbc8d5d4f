//! One dataset of a group: its connection to the source, its failures and its progress.
use std::{sync::Arc, time::Duration};

use ancho_common::{
    clock::now_ms,
    error::{Error, Result},
};
use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, PositionUpdate, Table},
};
use ancho_sources::changes::Position;
use backon::ExponentialBackoff;
use parking_lot::Mutex;
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};
use tokio_util::task::AbortOnDropHandle;

use super::{
    Fault, Streamed,
    backlog::{Backlog, Batch, order_of},
    checkpoint::{Checkpoint, Halt, gap_error},
    horizon::Standing,
    metrics, pauses,
    reader::Reader,
};
use crate::{context::StatementContext, datasets, write::progress::Progress};

const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);
/// A connection without changes has recovered once it has lasted this long.
const RECOVERY: Duration = Duration::from_secs(1);
/// A transient error is shown once it has come up so many times in a row.
const QUIET_FAILURES: u32 = 3;

/// See the module.
pub(super) struct Member {
    engine: Arc<StatementContext>,
    pub(super) dataset: Arc<Streamed>,
    pub(super) in_step: bool,
    connection: Option<Connection>,
    progress: Progress,
    failures: u32,
    backoff: ExponentialBackoff,
    retry_at: Instant,
    /// The status may show an error, also one from an earlier scheduler.
    shows_error: bool,
    /// Until then its transactions did not wait for other datasets.
    pub(super) busy_until: Instant,
}

struct Connection {
    /// The stored position that the backlog continues.
    stored: String,
    backlog: Arc<Mutex<Backlog>>,
    committed: watch::Sender<Position>,
    reader: AbortOnDropHandle<Fault>,
    /// When the stream was first seen open.
    open_since: Option<Instant>,
}

impl Member {
    /// A dataset that joins a group which has committed up to `horizon`.
    pub(super) fn new(engine: Arc<StatementContext>, dataset: Arc<Streamed>, horizon: u64) -> Self {
        let stored = Checkpoint::of(&engine.node().state(), dataset.table);
        let order = stored.and_then(|stored| stored.order).unwrap_or(0);
        // The lag goes on from what an earlier scheduler recorded.
        let behind_since_ms =
            engine.node().state().refresh_state(&dataset.spec.name).and_then(|known| known.behind_since_ms);
        let now = Instant::now();
        Self {
            engine,
            dataset,
            in_step: order >= horizon,
            connection: None,
            progress: Progress { order, behind_since_ms },
            failures: 0,
            backoff: pauses(FIRST_PAUSE, LONGEST_PAUSE),
            retry_at: now,
            shows_error: true,
            busy_until: now,
        }
    }

    /// Whether its backlog continues the position that this state has.
    pub(super) fn agrees_with(&self, state: &ClusterState) -> bool {
        self.connection.as_ref().is_none_or(|c| state.position(self.dataset.table) == Some(c.stored.as_str()))
    }

    /// Connects if that is due, and finds out whether the table takes writes.
    pub(super) async fn prepare(&mut self, state: &ClusterState, news: &Arc<Notify>) {
        // Another scheduler has committed, or a commit with an unknown outcome went through.
        if !self.agrees_with(state) {
            self.connection = None;
        }
        if Instant::now() < self.retry_at {
            return;
        }
        let Some(connection) = &mut self.connection else {
            self.connection = self.connect(state, news);
            return;
        };
        let (is_open, is_idle) = {
            let backlog = connection.backlog.lock();
            (backlog.reached().is_some(), backlog.waiting().is_empty() && !backlog.receives_large)
        };
        let is_stable = is_open && connection.open_since.get_or_insert_with(Instant::now).elapsed() >= RECOVERY;
        if is_idle && is_stable {
            self.recover().await;
        } else if !is_idle
            && let Some(table) = state.tables.get(&self.dataset.table)
            && let Err(error) = self.check_owners(state, table)
        {
            self.fail(Fault::Failed(error)).await;
        }
    }

    fn check_owners(&self, state: &ClusterState, table: &Table) -> Result<()> {
        let writer = self.engine.writer();
        writer.check_owners(state, table)?;
        state
            .outbox(table.id)
            .filter(|outbox| outbox.rows() > 0)
            .map_or(Ok(()), |outbox| writer.check_owners(state, outbox))
    }

    fn connect(&self, state: &ClusterState, news: &Arc<Notify>) -> Option<Connection> {
        let id = self.dataset.table;
        let checkpoint = Checkpoint::of(state, id).filter(|checkpoint| checkpoint.halt.is_none())?;
        let stored = state.position(id)?.to_owned();
        let (committed, receiver) = watch::channel(checkpoint.position());
        let backlog = Arc::new(Mutex::new(Backlog::default()));
        let reader = Reader {
            engine: Arc::clone(&self.engine),
            dataset: Arc::clone(&self.dataset),
            table: Arc::clone(state.tables.get(&id)?),
            backlog: Arc::clone(&backlog),
            committed: receiver,
            news: Arc::clone(news),
        };
        let reader = AbortOnDropHandle::new(tokio::spawn(reader.run()));
        Some(Connection { stored, backlog, committed, reader, open_since: None })
    }

    pub(super) fn has_ended(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.reader.is_finished())
    }

    /// Takes the fault of a reader that [has ended](Self::has_ended). What is left of its backlog will be read again.
    pub(super) async fn disconnect(&mut self) {
        let Some(connection) = &mut self.connection else { return };
        let ended = (&mut connection.reader).await;
        self.fail(ended.unwrap_or_else(|e| Error::internal(format!("the reader of changes ended: {e}")).into())).await;
        self.connection = None;
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.connection.as_ref().is_some_and(|connection| connection.backlog.lock().is_urgent())
    }

    pub(super) fn standing(&self, now: Instant) -> Standing {
        let (in_step, failed) = (self.in_step, self.failures > 0);
        let away = Standing { in_step, failed, reached: self.progress.order, ..Standing::default() };
        let Some(connection) = &self.connection else { return away };
        let backlog = connection.backlog.lock();
        let Some(received) = backlog.reached() else { return away };
        let ready = now >= self.retry_at;
        let blocked = backlog.waiting().front().filter(|_| !ready);
        let waited = |arrived: Instant| now.saturating_duration_since(arrived.max(self.busy_until).max(self.retry_at));
        Standing {
            ready,
            receives_large: backlog.receives_large,
            reached: blocked.map_or(received, |first| first.order().saturating_sub(1)),
            waiting: backlog.waiting().iter().map(|t| (t.order(), waited(t.arrived))).collect(),
            ..away
        }
    }

    /// What it can commit up to an order; `None` if that would change neither rows nor position.
    pub(super) fn batch(&self, horizon: u64) -> Option<Batch> {
        let connection = self.connection.as_ref()?;
        let batch = connection.backlog.lock().up_to(horizon)?;
        let moves = batch.position != *connection.committed.borrow();
        (moves || !batch.is_empty()).then_some(batch)
    }

    /// The position that commits with a batch.
    pub(super) fn position_after(&self, batch: &Batch) -> Result<PositionUpdate> {
        let connection = self.connection.as_ref().ok_or_else(|| Error::internal("a batch has lost its stream"))?;
        let mut checkpoint = Checkpoint::at(&batch.position);
        checkpoint.lag_ms = batch.oldest_ms().map_or(0, |oldest| now_ms().saturating_sub(oldest));
        checkpoint.replacing(self.dataset.table, Some(connection.stored.clone()))
    }

    /// Goes on after a batch is durable and `stored` is its position.
    pub(super) async fn committed(&mut self, batch: Batch, stored: String) {
        let Some(connection) = &mut self.connection else { return };
        connection.stored = stored;
        connection.backlog.lock().remove(&batch);
        connection.committed.send_replace(batch.position.clone());
        self.progress.order = self.progress.order.max(order_of(&batch.position));
        if !batch.is_empty() {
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
        match seen {
            Some((_, Some(oldest), _)) => self.progress.behind_since_ms = Some(oldest),
            Some((order, None, false)) => self.progress = Progress { order, behind_since_ms: None },
            _ => self.progress.behind_since_ms = self.progress.behind_since_ms.or_else(|| Some(now_ms())),
        }
        self.engine.writer().streams().set(self.dataset.table, self.progress);
    }

    /// How often it has failed in a row.
    pub(super) fn failures(&self) -> u32 {
        self.failures
    }

    pub(super) async fn fail(&mut self, fault: Fault) {
        self.failures = self.failures.saturating_add(1);
        let name = &self.dataset.spec.name;
        metrics::failed(name);
        let shown = match fault {
            Fault::Failed(error) if error.kind.retryable() && self.failures < QUIET_FAILURES => {
                tracing::debug!(dataset = name, %error, "a change stream is tried again");
                None
            }
            // A conflict that keeps coming back is a cause too, and `note` ignores that kind.
            Fault::Failed(error) => Some(Error::unavailable(error.message)),
            Fault::Halted(halt) => self.halt(halt).await,
        };
        if let Some(error) = shown {
            tracing::warn!(
                dataset = name,
                error = error.message,
                "changes are not applied; the stored rows are served"
            );
            datasets::note(self.engine.node(), name, Some(&error)).await;
            self.shows_error = true;
        }
        self.retry_at = Instant::now() + self.backoff.next().unwrap_or(LONGEST_PAUSE);
    }

    /// Records that the stream has ended, and returns what to show. If that fails, the stream meets the same end again.
    async fn halt(&self, halt: Halt) -> Option<Error> {
        let connection = self.connection.as_ref()?;
        let checkpoint = Checkpoint::at(&connection.committed.borrow()).halted(halt);
        let update = checkpoint.replacing(self.dataset.table, Some(connection.stored.clone())).ok()?;
        match (propose(self.engine.node(), Command::SetPositions { positions: vec![update] }).await, checkpoint.halt) {
            (Ok(_), Some(Halt::Gap(cause))) => Some(gap_error(&self.dataset.spec.name, &cause)),
            (Ok(_), _) => None,
            (Err(error), _) => {
                tracing::debug!(dataset = self.dataset.spec.name, %error, "the end of a change stream is not recorded");
                None
            }
        }
    }

    async fn recover(&mut self) {
        (self.failures, self.backoff) = (0, pauses(FIRST_PAUSE, LONGEST_PAUSE));
        if self.shows_error {
            let name = &self.dataset.spec.name;
            datasets::note(self.engine.node(), name, None).await;
            self.shows_error = self.engine.node().state().troubles.contains_key(name);
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.engine.writer().streams().remove(self.dataset.table);
    }
}
