//! Writes of tables that enforced foreign keys link. Each runs in a transaction: its rows are staged, then the actions of
//! the keys are, and then the keys are checked.
use std::sync::Arc;

use ancho_control::{
    placement::growth,
    state::{ClusterState, Link, Table, TableName},
};
use ancho_core::error::{Error, Result};
use ancho_exec::plan::changes::WriteForm;
use ancho_frontend::caller::Caller;
use ancho_planner::{
    attempt::Attempt,
    refusal::{PlanError, PlanResult},
};
use arrow::array::RecordBatch;
use datafusion::{execution::SendableRecordBatchStream, logical_expr::LogicalPlan};
use futures::{FutureExt, future::BoxFuture};

use crate::{
    context::StatementContext,
    write::{
        WriteKind,
        draws::Draws,
        foreign_keys::{KeyCheck, checks_of},
        key_work::{Inserted, KeyWork},
        serializable::Reads,
        transaction::{Transaction, given_up},
    },
};

impl StatementContext {
    /// [`write_rows`](Self::write_rows), for a write that needs checks.
    pub(crate) fn write_linked<'a>(
        &'a self,
        attempt: &'a Attempt,
        (state, table): (&'a ClusterState, &'a Table),
        input: LogicalPlan,
        kind: WriteKind<'a>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, PlanResult<u64>> {
        Box::pin(async move {
            if let Some(work) = &self.key_work {
                return self.stage_linked(work, attempt, (state, table), input, kind, caller).await;
            }
            let work = &KeyWork::default();
            if self.transaction().is_some() {
                let inserted = Arc::<Inserted>::default();
                let engine = self.listing_rows(&inserted);
                let rows = engine.stage_linked(work, attempt, (state, table), input, kind, caller).await?;
                // The rows are staged, so the statement must not run again.
                let last = |error: Error| PlanError { error: given_up(error), replan: None };
                return self.finish_keys(work, inserted.all(rows), caller).await.map(|()| rows).map_err(last);
            }
            let mut laid_out = None;
            if kind.form() == WriteForm::Rows && growth::is_fresh(state, table) {
                let laying_out = self.writer().lay_out_for_plan(attempt, (state, table, kind), &input);
                laid_out = caller.unless_gone(laying_out.boxed()).await?;
            }
            let (state, table) = laid_out.as_ref().map_or((state, table), |(state, table)| (&**state, &**table));
            let reads = attempt.session().config().get_extension::<Reads>().unwrap_or_default();
            let transaction = Arc::new(Transaction::for_write(state, &reads));
            let engine = &self.inside(&transaction);
            let staging = async {
                if !kind.overwrites() {
                    return engine.stage_linked(work, attempt, (state, table), input, kind, caller).await;
                }
                engine.row_policy(attempt, table, kind)?;
                engine.delete_all(work, table, caller).await?;
                // The attempt does not see these deletes, so the input may read the table.
                engine.stage_linked(work, attempt, (state, table), input, WriteKind::Append, caller).await
            };
            let staged = staging.boxed().await;
            engine.end_linked(work, (table, kind), reads, staged, caller).await
        })
    }

    /// [`append_stream`](Self::append_stream), for rows that need checks.
    pub(crate) fn append_linked<'a>(
        &'a self,
        (state, table): (&'a ClusterState, &'a Table),
        rows: SendableRecordBatchStream,
        draws: Option<Arc<Draws>>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<u64>> {
        Box::pin(async move {
            let (work, kind) = (&KeyWork::default(), WriteKind::Append);
            work.checks.lock().extend(checks_of(state, table, kind));
            if self.transaction().is_some() {
                let inserted = Arc::<Inserted>::default();
                let engine = self.listing_rows(&inserted);
                let rows = engine.append_unchecked((state, table), rows, draws, caller).boxed().await?;
                return self.finish_keys(work, inserted.all(rows), caller).await.map(|()| rows).map_err(given_up);
            }
            let (laid_out, rows, _claim) = match growth::is_fresh(state, table) {
                true => {
                    caller.unless_gone(self.writer().lay_out_for_stream((state, table, kind), rows).boxed()).await?
                }
                false => (None, rows, None),
            };
            let (state, table) = laid_out.as_ref().map_or((state, table), |(state, table)| (&**state, &**table));
            let reads = Arc::<Reads>::default();
            let engine = self.inside(&Arc::new(Transaction::for_write(state, &reads)));
            let staged = engine.append_unchecked((state, table), rows, draws, caller).boxed().await.map_err(Into::into);
            engine.end_linked(work, (table, kind), reads, staged, caller).await.map_err(|failure| failure.error)
        })
    }

    /// Runs the writes of one statement in its transaction. Actions and checks follow the last of them.
    pub(crate) async fn checking_keys_after<'a>(
        &self,
        caller: &Caller,
        writes: Box<dyn FnOnce(Self) -> BoxFuture<'a, Result<u64>> + Send + 'a>,
    ) -> Result<u64> {
        let work = Arc::<KeyWork>::default();
        let mut engine = self.clone();
        engine.key_work = Some(Arc::clone(&work));
        let rows = writes(engine).await?;
        self.finish_keys(&work, None, caller).await.map(|()| rows)
    }

    /// Stages a write, and notes what must follow it.
    pub(super) fn stage_linked<'a>(
        &'a self,
        work: &'a KeyWork,
        attempt: &'a Attempt,
        (state, table): (&'a ClusterState, &'a Table),
        input: LogicalPlan,
        kind: WriteKind<'a>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, PlanResult<u64>> {
        Box::pin(async move {
            let (input, lost, _memory) = match kind.form() {
                WriteForm::Changes => caller.unless_gone(self.lost_keys(attempt, (state, table), input)).await?,
                _ => (input, Vec::new(), None),
            };
            let rows = self.write_unchecked(attempt, (state, table), input, kind, caller).boxed().await?;
            if rows > 0 {
                work.actions.lock().extend(lost);
                work.checks.lock().extend(checks_of(state, table, kind));
            }
            Ok(rows)
        })
    }

    /// Completes and ends the transaction of a single write, which has `staged` so many rows.
    fn end_linked<'a>(
        &'a self,
        work: &'a KeyWork,
        (table, kind): (&'a Table, WriteKind<'a>),
        reads: Arc<Reads>,
        staged: PlanResult<u64>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, PlanResult<u64>> {
        Box::pin(async move {
            let transaction = self.keys_transaction()?;
            let finishing = async {
                let rows = staged?;
                if kind.form() == WriteForm::Rows {
                    transaction.renew_except(table.id, &*self.node().linearizable().await?);
                }
                self.finish_keys(work, None, caller).await?;
                Ok::<u64, PlanError>(rows)
            };
            let outcome = finishing.await;
            self.writer().with_reads(Some(reads)).end_write(transaction, table, outcome, caller).await
        })
    }

    /// Runs the actions, those that they cause in turn, and then the checks that are not deferred. `inserted` are the
    /// statement's rows, if it did nothing else.
    fn finish_keys<'a>(
        &'a self,
        work: &'a KeyWork,
        inserted: Option<RecordBatch>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<()>> {
        Box::pin(async move {
            let mut updates = 0;
            loop {
                let Some(lost) = work.actions.lock().pop_front() else { break };
                lost.count_update(&mut updates)?;
                self.run_key_action(work, &lost, caller).await?;
            }
            let mut checks = std::mem::take(&mut *work.checks.lock());
            if checks.is_empty() {
                return Ok(());
            }
            let (transaction, state) = (self.keys_transaction()?, self.seen_now());
            let is_due = |check: &KeyCheck, link: Link<'_>| !transaction.defer_check(check, link.key);
            checks.retain(|check| state.link(check.child, &check.name).is_some_and(|link| is_due(check, link)));
            self.check_keys_after(checks.into_iter().collect(), inserted).await
        })
    }

    /// Runs checks in the transaction.
    pub(crate) fn check_keys(&self, checks: Vec<KeyCheck>) -> BoxFuture<'_, Result<()>> {
        self.check_keys_after(checks, None)
    }

    fn check_keys_after(&self, checks: Vec<KeyCheck>, inserted: Option<RecordBatch>) -> BoxFuture<'_, Result<()>> {
        Box::pin(async move {
            for check in &checks {
                let (transaction, state) = (self.keys_transaction()?, self.seen_now());
                let shows_values =
                    state.link(check.child, &check.name).is_some_and(|link| self.reads_both(&state, link));
                let checking =
                    self.writer().check_key(transaction, check, inserted.as_ref(), shows_values, self.workload());
                self.caller().unless_gone(checking).await?;
            }
            Ok(())
        })
    }

    /// Runs the deferred checks now, before DDL that they could not follow.
    pub(crate) async fn check_deferred_keys(&self) -> Result<()> {
        self.check_keys(self.transaction().map(|own| own.take_checks(&|_| true)).unwrap_or_default()).await
    }

    /// Whether the user may read all of both tables, so that an error may quote a key.
    pub(super) fn reads_both(&self, state: &ClusterState, link: Link<'_>) -> bool {
        let reads = |name: &TableName| {
            self.access(state).is_ok_and(|own| state.check_read(&own, name).is_ok() && !state.hides_part(&own, name))
        };
        !self.is_authenticated() || (reads(&link.child.name) && reads(&link.parent.name))
    }

    pub(super) fn keys_transaction(&self) -> Result<&Arc<Transaction>> {
        self.transaction().ok_or_else(|| Error::internal("a foreign key is checked outside a transaction"))
    }

    fn seen_now(&self) -> Arc<ClusterState> {
        let newest = self.node().state();
        self.transaction().map_or_else(|| Arc::clone(&newest), |transaction| transaction.sees(&newest))
    }
}
