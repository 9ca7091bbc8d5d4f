//! A transaction that applies changes of sources to any number of tables, and commits with their positions.
//!
//! No client can name it, so it is not listed with the open transactions and has no time limit.
use std::{collections::BTreeMap, sync::Arc};

use ancho_control::{
    raft::submit::propose,
    state::{ClusterState, Command, PositionUpdate, Table},
};
use ancho_core::{
    compute::network,
    error::{Error, Result},
};
use ancho_exec::plan::{
    changes::{KeyRule, WriteForm},
    router::RowRouter,
    write::WriteTarget,
};
use ancho_frontend::caller::Caller;
use ancho_planner::{attempt::Attempt, refusal::PlanResult};
use arrow::array::RecordBatch;
use datafusion::logical_expr::LogicalPlan;
use tokio::runtime::Handle;

use super::{OwnWrite, Transaction};
use crate::write::{
    WriteKind, Writer,
    fitting::Fitting,
    outbox::key_columns,
    protect::check_followers,
    send::{Delivery, Sent, add_report},
    staged::Staged,
    target::{routed_target, routes},
};

/// Rows that are routed at once.
const BATCH_ROWS: usize = 8192;

/// See the module. Dropped before its commit, it discards what it has staged.
pub(crate) struct StreamTransaction {
    writer: Writer,
    transaction: Arc<Transaction>,
}

/// One write of a [`StreamTransaction`]. Unless it is unique, it must not both upsert and delete a key.
pub(crate) struct ChangeWrite<'a> {
    owner: &'a StreamTransaction,
    table: &'a Table,
    target: Arc<WriteTarget>,
    router: RowRouter,
    staged: Staged,
}

impl StreamTransaction {
    pub(crate) fn new(writer: &Writer) -> Self {
        Self { writer: writer.clone(), transaction: Arc::new(Transaction::new()) }
    }

    /// Queries that run inside this see what is staged so far.
    pub(crate) fn transaction(&self) -> &Arc<Transaction> {
        &self.transaction
    }

    /// Begins a write on top of the finished ones. `state` and `table` are as the transaction sees them.
    ///
    /// # Errors
    /// `Unavailable` while a partition takes no writes.
    pub(crate) fn write<'a>(&'a self, state: &ClusterState, table: &'a Table) -> Result<ChangeWrite<'a>> {
        self.begin(table, new_target(state, table, WriteForm::Changes)?)
    }

    /// The same for a table that statements write to as well. A row replaces none by its key: the stored one must be
    /// deleted, so that a statement that changes it meanwhile is a conflict.
    ///
    /// # Errors
    /// As [`write`](Self::write).
    pub(crate) fn write_unique<'a>(&'a self, state: &ClusterState, table: &'a Table) -> Result<ChangeWrite<'a>> {
        let target = Arc::unwrap_or_clone(new_target(state, table, WriteForm::Changes)?);
        self.begin(table, Arc::new(WriteTarget { key_rule: KeyRule::Unique, ..target }))
    }

    fn begin<'a>(&'a self, table: &'a Table, target: Arc<WriteTarget>) -> Result<ChangeWrite<'a>> {
        let writer = &self.writer;
        let router = writer.router(table, &target, Delivery::AHEAD)?;
        Ok(ChangeWrite { owner: self, table, staged: Staged::new(writer, &target), target, router })
    }

    /// Deletes the rows whose IDs a plan returns.
    ///
    /// # Errors
    /// As [`Writer::write_within`].
    pub(crate) async fn delete(
        &self,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        row_ids: LogicalPlan,
    ) -> PlanResult<()> {
        self.stage(attempt, (state, table), row_ids, WriteKind::Change(WriteForm::Deletes)).await.map(drop)
    }

    /// Adds the rows of a plan, which its tasks send to the owners. Returns their number.
    ///
    /// # Errors
    /// As [`Writer::write_within`].
    pub(crate) async fn append(
        &self,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        rows: LogicalPlan,
    ) -> PlanResult<u64> {
        self.stage(attempt, (state, table), rows, WriteKind::Replace).await
    }

    async fn stage(
        &self,
        attempt: &Attempt,
        (state, table): (&ClusterState, &Table),
        input: LogicalPlan,
        kind: WriteKind<'_>,
    ) -> PlanResult<u64> {
        let caller = Caller::default();
        let target = || new_target(state, table, kind.form());
        let sent = self.writer.stage(attempt, (table, kind), input, target, Delivery::AHEAD, &caller).await?;
        let (own, rows) = (self.transaction.staged(), sent.affected_rows());
        self.keep(self.writer.end_within(sent, (table, own.as_ref()), &caller).await?);
        Ok(rows)
    }

    /// Makes all writes visible and stores the positions, or does neither.
    ///
    /// # Errors
    /// `Conflict` if a stored position is not the expected one; otherwise as [`Writer::commit_transaction`].
    pub(crate) async fn commit(self, positions: Vec<PositionUpdate>) -> Result<()> {
        let mut own = self.transaction.take_writes();
        if own.is_empty() {
            let command = self.writer.copies.around(Command::SetPositions { positions });
            return propose(&self.writer.node, command).await.map(drop);
        }
        let writer = self.writer.with_positions(positions);
        // Without a request ID: several commits a second would push those of clients out of the state.
        let commit = Box::pin(async move { writer.commit_transaction(&mut own, None, &Caller::default()).await });
        // It outlives the leader's term: if it were cancelled, its writes would stay staged and hold up compaction.
        let task = network().unwrap_or_else(Handle::current).spawn(commit);
        task.await.map_err(|e| Error::unknown(format!("a commit of changes was interrupted: {e}")))?
    }

    fn keep(&self, write: Option<OwnWrite>) {
        if let Some(write) = write {
            self.transaction.staged_more(write);
        }
    }
}

impl Drop for StreamTransaction {
    fn drop(&mut self) {
        let mut own = self.transaction.take_writes();
        if !own.is_empty()
            && let Some(runtime) = network()
        {
            // Not on the current threads, which end with the leader's term.
            let writer = self.writer.clone();
            runtime.spawn(async move { writer.discard_transaction(&mut own).await });
        }
    }
}

impl ChangeWrite<'_> {
    /// The same, which keeps its priority at the owners if it is a small batch of a stream.
    pub(crate) fn urgent_if(self, is_urgent: bool) -> Self {
        Self { router: self.router.urgent_if(is_urgent), ..self }
    }

    /// Adds rows, which replace those with the same key.
    ///
    /// # Errors
    /// A row does not fit the table, or an owner refuses it.
    pub(crate) async fn upsert(&mut self, rows: &RecordBatch) -> Result<()> {
        let fitting = Fitting::new(&self.target.table, rows.schema_ref(), &self.target.schema)?;
        for first in (0..rows.num_rows()).step_by(BATCH_ROWS) {
            let fitted = fitting.fit(&rows.slice(first, BATCH_ROWS.min(rows.num_rows() - first)))?;
            self.router.push(&fitted).await?;
        }
        Ok(())
    }

    /// Deletes stored rows, which have the columns of row IDs among theirs.
    ///
    /// # Errors
    /// An owner refuses them.
    pub(crate) async fn delete(&mut self, stored: &RecordBatch) -> Result<()> {
        self.router.delete(stored, false).await
    }

    /// Deletes the stored rows with the keys of these rows. Only the table's first write in the transaction can.
    ///
    /// # Errors
    /// As [`upsert`](Self::upsert).
    pub(crate) async fn delete_keys(&mut self, rows: &RecordBatch) -> Result<()> {
        if rows.num_rows() == 0 {
            return Ok(());
        }
        let fitted = Fitting::new(&self.target.table, rows.schema_ref(), &self.target.schema)?.fit(rows)?;
        self.router.delete_keys(&fitted, &key_columns(self.table)?).await
    }

    /// Makes the write a part of the transaction.
    ///
    /// # Errors
    /// As [`Writer::write_within`].
    pub(crate) async fn finish(self) -> Result<()> {
        let Self { owner, table, target, router, staged } = self;
        let mut rows = BTreeMap::new();
        let (report, unsent) = router.finish_unless_small().await?;
        add_report(&mut rows, report)?;
        let sent = Sent { target, staged, rows, unsent, keys: None, entries: None };
        let (own, caller) = (owner.transaction.staged(), Caller::default());
        owner.keep(owner.writer.end_within(sent, (table, own.as_ref()), &caller).await?);
        Ok(())
    }
}

/// The order of the source decides which row of a key stays, whatever the table's time column says.
fn new_target(state: &ClusterState, table: &Table, form: WriteForm) -> Result<Arc<WriteTarget>> {
    let routes = routes(state, table)?;
    check_followers(state, table)?;
    let target = routed_target(table, WriteKind::Change(form), routes);
    Ok(Arc::new(WriteTarget { key_rule: KeyRule::LastArrival, ..target }))
}
