//! A refresh of a materialized view as a part of a transaction. Its end, and an incremental one's position, commit with it.
use ancho_control::state::{ClusterState, StagedChange, StagedRefresh, Table, definitions::Step};
use ancho_core::{clock::now_ms, error::Result, ids::TableId, spec::DatasetSpec};
use ancho_frontend::caller::Caller;
use futures::future::BoxFuture;
use uuid::Uuid;

use super::{
    plan,
    refresh::{Change, Outcome, change, declining, tried},
    state::obstacle,
};
use crate::{
    context::StatementContext,
    datasets::apply::dataset_of,
    write::{WriteKind, transaction::Transaction},
};

/// One such refresh.
pub(crate) struct InTransaction<'a> {
    engine: &'a StatementContext,
    transaction: &'a Transaction,
    started_ms: u64,
}

impl<'a> InTransaction<'a> {
    pub(crate) fn begin(engine: &'a StatementContext, transaction: &'a Transaction) -> Self {
        Self { engine, transaction, started_ms: now_ms() }
    }

    /// Whether the refresh of this view may be incremental.
    pub(crate) fn may_be_incremental(spec: &DatasetSpec) -> bool {
        obstacle(spec).is_none()
    }

    /// Stages the view's change.
    ///
    /// # Errors
    /// Those that a full refresh would not get around, and those of the write, after which the transaction cannot go on.
    pub(crate) fn incrementally<'b>(&'b self, spec: &'b DatasetSpec) -> BoxFuture<'b, Result<Outcome>> {
        let work = Box::pin(async move {
            let reader = &plan::reader(self.engine, spec);
            let refreshed = reader.attempts(|state, attempt| async move {
                match declining(change(reader, &state, attempt, spec).await)? {
                    Ok(change) => Ok(Outcome::Refreshed(Box::pin(self.stage(&state, spec, change)).await?)),
                    Err(reason) => Ok(Outcome::Declined(reason)),
                }
            });
            tried(spec, Box::pin(refreshed)).await
        });
        plan::watched(spec.query(), work)
    }

    async fn stage(&self, state: &ClusterState, spec: &DatasetSpec, change: Change) -> Result<u64> {
        let Change { view, edits, rows, position } = change;
        let (writer, dataset) = (self.engine.writer().with_log(self.transaction.log()), dataset_of(spec));
        let (staged, caller, table): (_, _, &Table) = (self.transaction.staged(), Caller::default(), &view);
        let write = writer.ingest_within((state, table), edits, WriteKind::Follow(&dataset), &caller, &staged).await?;
        let version = view.version + u64::from(write.is_some());
        if let Some(write) = write {
            self.transaction.staged_more(write);
        }
        self.defer(view.id, rows, Some(StagedChange { position, version }))?;
        Ok(rows)
    }

    /// Adds a full refresh to the history of the view, which has a new table.
    ///
    /// # Errors
    /// The transaction has too many steps.
    pub(crate) fn record_full(&self, view: TableId, rows: u64) -> Result<()> {
        self.defer(view, rows, None)
    }

    fn defer(&self, view: TableId, rows: u64, change: Option<StagedChange>) -> Result<()> {
        let (id, started_ms, ended_ms) = (Uuid::new_v4(), self.started_ms, now_ms());
        let refresh = StagedRefresh { id, view, started_ms, ended_ms, rows, change };
        self.transaction.defer(&self.engine.node().state(), Step::Refreshed(Box::new(refresh)))
    }
}
