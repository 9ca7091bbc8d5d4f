//! Transactions: their statements come one after the other, one that fails aborts them, and only their user has access.
use std::{sync::Arc, time::Instant};

use ancho_core::{
    error::{Error, Result},
    sql_text::{Text, Verb},
};
use ancho_frontend::{
    caller::Caller,
    service::{Operation, Outcome, QueryStream},
    session::commands::SessionCommand,
};
use ancho_sql::redact::repeatable_error;
use arrow::array::RecordBatch;
use datafusion::{error::DataFusionError, physical_plan::stream::RecordBatchStreamAdapter};
use futures::TryStreamExt;

use crate::{context::StatementContext, retry::surface, write::transaction::Transaction};

impl StatementContext {
    /// Runs a statement in its turn. That of another user is refused and leaves the transaction as it is.
    pub(super) async fn in_turn(
        &self,
        transaction: &Arc<Transaction>,
        sql: &Text,
        parameters: Option<RecordBatch>,
        operation: Operation,
    ) -> Result<Outcome> {
        self.check_owner(transaction)?;
        transaction.note_session(self.request.session.as_ref());
        // Only this may follow a failure.
        if sql.verb() == Verb::Rollback
            && let Some(Ok(SessionCommand::RollBackTo(name))) = SessionCommand::parse(sql)
        {
            if let Operation::Update(_) = operation {
                return Box::pin(self.transactions.roll_back_to(transaction, &name))
                    .await
                    .map(|()| Outcome::Changed(0));
            }
            return self.perform(sql, parameters, operation).await;
        }
        let _turn = transaction.begin_statement().await?;
        if matches!(operation, Operation::Prepare) && parameters.is_some() {
            // The statement is known to be right, and running it will tell whether its parameters are.
            return self.perform(sql, parameters, operation).await;
        }
        let is_update = matches!(operation, Operation::Update(_));
        if is_update || matches!(operation, Operation::Query) {
            self.transactions.reserve_for_retry(transaction, sql).await;
        }
        let started = Instant::now();
        let outcome = self.perform(sql, parameters, operation).await;
        if is_update {
            // This time is lost if the transaction has a conflict.
            self.transactions.note_outcome(transaction, started.elapsed(), outcome.as_ref().err());
        }
        let outcome = outcome.inspect_err(|error| transaction.fail(&repeatable_error(error.clone(), sql)))?;
        let Outcome::Rows(QueryStream { schema, stream }) = outcome else { return Ok(outcome) };
        let transaction = Arc::clone(transaction);
        let rows = stream.map_err(move |error| {
            let error = Error::from(error);
            transaction.fail(&error);
            DataFusionError::from(error)
        });
        let stream = Box::pin(RecordBatchStreamAdapter::new(Arc::clone(&schema), rows));
        Ok(Outcome::Rows(QueryStream { schema, stream }))
    }

    pub(crate) async fn commit_transaction(&self, transaction: &str, caller: &Caller) -> Result<()> {
        self.check_ending(transaction)?;
        if caller.may_repeat()
            && let state = self.node().linearizable().await?
            && let Some(written) = state.written.repeated(caller.request(), caller.statement())?
        {
            return self.node().confirm_repeated(written).await;
        }
        let owner = Box::pin(self.before_commit(transaction, caller)).await?;
        Box::pin(self.transactions.commit(transaction, owner.as_ref().unwrap_or(caller)))
            .await
            .map_err(surface)
            .map_err(|error| self.hide_partition_keys(error))
    }

    /// Waits for the table locks of other sessions. Returns the caller in the session that has the transaction's own.
    async fn before_commit(&self, id: &str, caller: &Caller) -> Result<Option<Caller>> {
        let Ok(transaction) = self.transactions.get(id) else { return Ok(None) };
        if !self.node().state().locks().is_empty()
            && let Err(error) = self.inside(&transaction).called_by(caller).await_commit_locks().await
        {
            self.transactions.roll_back(id).await;
            return Err(error);
        }
        let Some(session) = transaction.locking_session() else { return Ok(None) };
        let mut context = caller.context().clone();
        context.session = Some(session);
        Ok(Some(caller.clone().with_context(context)))
    }

    /// Releases the locks that the session no longer uses, before its client gets an answer.
    pub(super) async fn settle_locks(&self) {
        if let Some(session) = &self.request.session {
            self.locks.settle(Some(session)).await;
        }
    }

    /// Enforces `idle_in_transaction_session_timeout` after a statement. On the PostgreSQL port, the connection does.
    pub(super) fn limit_idle_time(&self) {
        if let (Some(transaction), Some(session)) = (self.transaction(), &self.request.session)
            && let Some(limit) = self.request.settings.idle_timeout(true)
            && session.activity().is_none()
        {
            self.transactions.end_if_idle(transaction, limit);
        }
    }

    pub(crate) async fn roll_back_transaction(&self, transaction: &str) -> Result<()> {
        self.check_ending(transaction)?;
        self.transactions.roll_back(transaction).await;
        self.settle_locks().await;
        Ok(())
    }

    /// Fails the transaction, if any, for a statement that may have ended before its turn.
    pub(super) fn fail_transaction(&self, sql: &Text, error: &Error) {
        if let Some(transaction) = self.transaction()
            && sql.verb() != Verb::Rollback
            && transaction.check_owner(self.request.principal.owner()).is_ok()
        {
            transaction.fail_unless_committing(&repeatable_error(error.clone(), sql));
        }
    }

    /// Rolls back for a statement that was refused or stopped, without waiting for another one. Returns whether it did.
    pub(super) async fn abort_transaction(&self, transaction: &Transaction, error: &Error) -> bool {
        if transaction.queue.try_lock().is_ok() {
            return self.roll_back_transaction(&transaction.id).await.is_ok();
        }
        self.check_owner(transaction).is_ok() && self.transactions.end_later(transaction, error, "was rolled back")
    }

    /// Only its user ends an open transaction.
    fn check_ending(&self, transaction: &str) -> Result<()> {
        self.transactions.get(transaction).map_or(Ok(()), |open| self.check_owner(&open))
    }

    pub(crate) fn check_owner(&self, transaction: &Transaction) -> Result<()> {
        let checked = transaction.check_owner(self.request.principal.owner());
        checked.inspect_err(|error| self.audit.record(&self.request, "statement", "transaction", Err(error)))
    }
}
