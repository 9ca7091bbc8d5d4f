//! Reads the change stream of one table into its backlog, and tells the source what is durable.
use std::{convert::Infallible, sync::Arc};

use ancho_control::state::Table;
use ancho_core::{
    clock::now_ms,
    error::{Error, ErrorKind},
};
use ancho_sources::changes::{ChangeStream, Event, Position, shared_log::SharedLog};
use futures::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};

use super::{
    Fault, Streamed, backlog::Backlog, budget::Budget, change_set::ChangeSet, checkpoint::Halt, columns,
    evolution::evolve, subscription,
};
use crate::context::StatementContext;

/// The readers of a group that query the source's catalog at once.
const OPENED_AT_ONCE: usize = 4;

/// What the readers of a group share.
pub(super) struct Readers {
    pub(super) budget: Budget,
    /// Told when there may be something to commit.
    pub(super) news: Notify,
    turns: Semaphore,
}

impl Default for Readers {
    fn default() -> Self {
        Self { budget: Budget::default(), news: Notify::new(), turns: Semaphore::new(OPENED_AT_ONCE) }
    }
}

/// One connection to a change stream.
pub(super) struct Reader {
    pub(super) engine: Arc<StatementContext>,
    pub(super) dataset: Arc<Streamed>,
    pub(super) table: Arc<Table>,
    pub(super) log: SharedLog,
    /// How the source's columns have changed, if the last stream ended for that.
    pub(super) changed: Option<String>,
    pub(super) backlog: Arc<Mutex<Backlog>>,
    /// The committed position, from which the stream starts.
    pub(super) committed: watch::Receiver<Position>,
    pub(super) group: Arc<Readers>,
}

impl Reader {
    /// Reads until something goes wrong.
    pub(super) async fn run(self) -> Fault {
        let Err(fault) = self.read().await;
        fault
    }

    async fn open(&self, start: &Position) -> Result<Box<dyn ChangeStream>, Fault> {
        let (spec, source) = (&self.dataset.spec, self.dataset.source.as_ref());
        let turn = self.group.turns.acquire().await;
        let followed = match self.changed.clone() {
            Some(cause) => Err(cause),
            None => match source.describe_at(start, &self.table.schema.0).await {
                Err(error) if error.kind == ErrorKind::NotFound && self.dataset.heals() => Err(error.message),
                described => columns::followed(spec, &self.table, &described?.schema()),
            },
        };
        let followed = match followed {
            Ok(followed) => followed,
            Err(cause) => {
                let state = self.engine.node().linearizable().await?;
                let is_altered = evolve(&self.engine, spec, source, (&state, self.table.id)).boxed().await?;
                return Err(if is_altered { Fault::Changed(None) } else { Fault::Halted(Halt::Outdated(cause)) });
            }
        };
        let missed = source.missed_changes().await?;
        self.backlog.lock().missed = missed;
        if self.table.load.is_some() {
            let settles_at = source.copy_settles_at(start).await?;
            self.backlog.lock().settles_at = settles_at.unwrap_or(0);
        }
        drop(turn);
        let subscriber = subscription::name(&self.engine.node().state().cluster_id, self.table.id);
        source.follow_shared(&self.log, &subscriber, start, &followed).await.map_err(of_source)
    }

    async fn read(mut self) -> Result<Infallible, Fault> {
        let start = self.committed.borrow_and_update().clone();
        let mut stream = self.open(&start).await?;
        self.backlog.lock().push(ChangeSet::default(), start, now_ms());
        self.group.news.notify_one();
        let mut open = ChangeSet::within(&self.group.budget);
        loop {
            // Whoever makes room also sends a position.
            let has_room = !self.backlog.lock().is_full();
            let event = tokio::select! {
                changed = self.committed.changed() => {
                    changed.map_err(|_| Error::unavailable("the change stream is no longer followed"))?;
                    None
                }
                event = stream.next(), if has_room => Some(event.map_err(of_stream)?),
            };
            match event {
                None => stream.confirm(&self.committed.borrow_and_update()),
                Some(Event::Changes(changes)) => {
                    open.push(changes).map_err(Fault::Poisoned)?;
                    self.backlog.lock().receives_large = open.is_large();
                }
                Some(Event::Truncate) => open.truncate(),
                Some(Event::Receipt(receipt)) => open.acknowledge(receipt),
                Some(Event::Kept { entry, changes }) => open.keep(entry, changes),
                Some(Event::Commit { position, source_time_ms }) => {
                    let time_ms = source_time_ms.and_then(|ms| u64::try_from(ms).ok()).unwrap_or_else(now_ms);
                    let changes = std::mem::replace(&mut open, ChangeSet::within(&self.group.budget));
                    self.backlog.lock().push(changes, position, time_ms);
                    self.group.news.notify_one();
                }
                Some(Event::SchemaChanged { detail }) => return Err(Fault::Changed(Some(detail))),
            }
        }
    }
}

fn of_stream(error: Error) -> Fault {
    if error.kind == ErrorKind::Exhausted { Fault::Poisoned(error) } else { of_source(error).of_changes() }
}

fn of_source(error: Error) -> Fault {
    match error.kind {
        ErrorKind::Corrupt => Fault::Halted(Halt::Gap(error.message)),
        _ => Fault::Failed(error),
    }
}
