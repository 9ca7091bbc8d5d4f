//! Reads the change stream of one table into its backlog, and tells the source what is durable.
use std::{convert::Infallible, sync::Arc};

use ancho_common::{
    clock::now_ms,
    error::{Error, ErrorKind},
};
use ancho_control::state::Table;
use ancho_sources::changes::{Event, Position};
use parking_lot::Mutex;
use tokio::sync::{Notify, watch};

use super::{
    Fault, Streamed,
    backlog::{Backlog, ChangeSet},
    checkpoint::Halt,
    columns, subscription,
};
use crate::context::StatementContext;

/// One connection to a change stream.
pub(super) struct Reader {
    pub(super) engine: Arc<StatementContext>,
    pub(super) dataset: Arc<Streamed>,
    pub(super) table: Arc<Table>,
    pub(super) backlog: Arc<Mutex<Backlog>>,
    /// The committed position, from which the stream starts.
    pub(super) committed: watch::Receiver<Position>,
    /// Told when the stream has come further.
    pub(super) news: Arc<Notify>,
}

impl Reader {
    /// Reads until something goes wrong.
    pub(super) async fn run(self) -> Fault {
        let Err(fault) = self.read().await;
        fault
    }

    async fn read(mut self) -> Result<Infallible, Fault> {
        let followed = {
            let source = self.dataset.source.describe().await?;
            let followed = columns::followed(&self.dataset.spec, &self.table, &source.schema());
            followed.map_err(|cause| Fault::Halted(Halt::Outdated(cause)))?
        };
        let subscriber = subscription::name(&self.engine.node().state().cluster_id, self.table.id);
        let start = self.committed.borrow_and_update().clone();
        let mut stream = self.dataset.source.follow(&subscriber, &start, &followed).await.map_err(of_source)?;
        self.backlog.lock().push(ChangeSet::default(), start, now_ms());
        self.news.notify_one();
        let mut open = ChangeSet::default();
        loop {
            // Only a commit makes room, and each commit changes the position.
            let has_room = !self.backlog.lock().is_full();
            let event = tokio::select! {
                changed = self.committed.changed() => {
                    changed.map_err(|_| Error::unavailable("the change stream is no longer followed"))?;
                    None
                }
                event = stream.next(), if has_room => Some(event.map_err(of_source)?),
            };
            match event {
                None => stream.confirm(&self.committed.borrow_and_update()),
                Some(Event::Changes(changes)) => {
                    open.push(changes)?;
                    self.backlog.lock().receives_large = open.is_large();
                }
                Some(Event::Truncate) => open.truncate(),
                Some(Event::Receipt(receipt)) => open.acknowledge(receipt),
                Some(Event::Kept { entry, changes }) => open.keep(entry, changes),
                Some(Event::Commit { position, source_time_ms }) => {
                    let time_ms = source_time_ms.and_then(|ms| u64::try_from(ms).ok()).unwrap_or_else(now_ms);
                    self.backlog.lock().push(std::mem::take(&mut open), position, time_ms);
                    self.news.notify_one();
                }
                Some(Event::SchemaChanged { detail }) => return Err(Fault::Halted(Halt::Outdated(detail))),
            }
        }
    }
}

fn of_source(error: Error) -> Fault {
    match error.kind {
        ErrorKind::Corrupt => Fault::Halted(Halt::Gap(error.message)),
        _ => Fault::Failed(error),
    }
}
