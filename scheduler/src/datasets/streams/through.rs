//! Write-through: commits the row changes of a statement in the source, and waits until the stored rows show them.
use std::{sync::Arc, time::Duration};

use ancho_control::{
    sessions::wait_until,
    state::{ClusterState, Table},
};
use ancho_core::{
    error::{Condition, Error, ErrorKind, Result},
    spec::DatasetSpec,
};
use ancho_exec::plan::source_scan::source_error;
use ancho_frontend::{caller::Caller, returned::not_kept};
use ancho_sources::writes::{RowChanges, SourceWriter};
use futures::FutureExt;
use tokio::time::{Instant, sleep, timeout};

use super::{checkpoint::Checkpoint, remote_of, subscription};
use crate::{
    background,
    context::StatementContext,
    datasets::{apply::declared, refresher::requests::refresh},
};

/// How long a statement waits for the change stream.
const STREAM_WAIT: Duration = Duration::from_secs(30);
/// How long it asks the source what became of a commit, and how often.
const OUTCOME_WAIT: Duration = Duration::from_secs(10);
const OUTCOME_PAUSE: Duration = Duration::from_millis(200);

/// A connection to the source of a dataset with write-through.
pub(crate) struct Through {
    engine: StatementContext,
    table: Arc<Table>,
    spec: DatasetSpec,
    source: Box<dyn SourceWriter>,
}

impl Through {
    pub(crate) async fn connect(engine: &StatementContext, table: &Arc<Table>) -> Result<Self> {
        let spec = declared(table)?.spec()?;
        engine.node().state().check_owns_source(&spec.name)?;
        let source = ancho_sources::writer(remote_of(&spec)?).await.map_err(source_error)?;
        Ok(Self { engine: engine.as_cluster(), table: Arc::clone(table), spec, source })
    }

    /// Waits until the stored rows have all that the source has committed.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        let (node, name) = (self.engine.node(), &self.table.name);
        if !self.spec.is_streamed() {
            return refresh(&self.engine, &self.spec.name).boxed().await.map(drop);
        }
        let (mut table, deadline) = (self.table.id, Instant::now() + STREAM_WAIT);
        // A new copy has a stream of its own.
        loop {
            let mark =
                self.source.mark(&subscription::name(&node.state().cluster_id, table)).await.map_err(source_error)?;
            let has_passed =
                |state: &ClusterState| Checkpoint::of(state, table).and_then(|stored| stored.order) >= Some(mark);
            let ended =
                wait_until(node.watch(), |state| has_passed(state) || !state.tables.contains_key(&table), deadline);
            let state = ended.await.map_err(|_| {
                let text = format!("dataset {name} has not caught up with its source; `ancho datasets` says why");
                Error::unavailable(text).with(Condition::SourceUnavailable)
            })?;
            if has_passed(&state) {
                return Ok(());
            }
            table = state.table(name).ok_or_else(|| Error::not_found(format!("dataset {name} was dropped")))?.id;
        }
    }

    /// Applies changes once for each request, and returns their row count.
    ///
    /// # Errors
    /// `Conflict` if the source has other rows than the statement read; the stored ones have caught up then. `Unknown`
    /// if the changes may be committed. After any other error they are not.
    pub(crate) async fn write(self, changes: &RowChanges, caller: &Caller) -> Result<u64> {
        let (engine, table) = (self.engine.clone(), Arc::clone(&self.table));
        let statement = caller.statement().and_then(|statement| serde_json::to_string(&statement).ok());
        let request = format!("{} {} {}", caller.request(), table.name, statement.unwrap_or_default());
        let staged = match caller.unless_gone(self.source.stage(&request, changes)).await {
            Ok(staged) => staged,
            Err(error) if error.kind == ErrorKind::Conflict => {
                // Closing the connection frees its locks.
                drop(self);
                caller.unless_gone(async { Self::connect(&engine, &table).await?.catch_up().await }).await?;
                return Err(error);
            }
            Err(error) => return Err(source_error(error)),
        };
        let committed = if staged.was_committed { Ok(()) } else { self.source.commit().await };
        let through = match committed {
            Ok(()) => self,
            Err(error) if error.kind == ErrorKind::Unknown => {
                drop(self);
                Box::pin(Self::after_commit(&engine, &table, &request, &error)).await?
            }
            Err(error) => return Err(error),
        };
        // In a task, since the dataset must get the write even if the statement stops waiting.
        let caught_up = background::spawn(async move { through.catch_up().await }.boxed());
        // No error may invite a retry that would apply the statement again.
        caller.unless_gone_leaving("do not run it again", caught_up).await.map_err(|error| {
            let name = &table.name;
            Error::unknown(format!(
                "the source has committed the write, but {name} may not show it yet: {}",
                error.message
            ))
        })?;
        if staged.was_committed && caller.returned().is_some() { Err(not_kept(staged.rows)) } else { Ok(staged.rows) }
    }

    /// A new connection, if the commit whose answer was lost has gone through.
    async fn after_commit(engine: &StatementContext, table: &Arc<Table>, request: &str, error: &Error) -> Result<Self> {
        let asking = async {
            loop {
                if let Ok(through) = Self::connect(engine, table).await
                    && let Ok(is_committed) = through.source.was_committed(request).await
                {
                    return is_committed.then_some(through);
                }
                sleep(OUTCOME_PAUSE).await;
            }
        };
        let cause = &error.message;
        match timeout(OUTCOME_WAIT, asking).await {
            Ok(Some(through)) => Ok(through),
            Ok(None) => Err(source_error(Error::unavailable(format!("{cause}; nothing was changed, try again")))),
            Err(_) => Err(Error::unknown(format!(
                "it is not known whether the source has committed the write; a statement that is sent again with the \
                 same request ID is applied once ({cause})"
            ))),
        }
    }
}
