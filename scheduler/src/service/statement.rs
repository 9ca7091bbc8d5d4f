//! The ordinary path: a statement is parsed, authorized and run, and its outcome is audited.
use ancho_control::raft::submit::in_statement;
use ancho_core::{
    error::{Condition, Error, Result},
    sql_text::{Group, Text},
};
use ancho_frontend::{
    caller::Caller,
    service::{Ingest, Operation, Outcome},
};
use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::future::BoxFuture;

use crate::{context::StatementContext, retry::surface};

impl StatementContext {
    /// Runs a statement, as a part of the context's transaction if it has one.
    pub(crate) fn execute(
        self,
        sql: Text,
        parameters: Option<RecordBatch>,
        operation: Operation,
    ) -> BoxFuture<'static, Result<Outcome>> {
        let (statement, stop) = match &operation {
            Operation::Update(caller) | Operation::Ingest(_, caller) => {
                (self.called_by(caller), Some(caller.gone_token()))
            }
            _ => (self, None),
        };
        let work: BoxFuture<'static, Result<Outcome>> = Box::pin(async move {
            match statement.transaction() {
                Some(transaction) => statement.in_turn(transaction, &sql, parameters, operation).await,
                None => statement.perform(&sql, parameters, operation).await,
            }
        });
        match stop {
            Some(stop) => in_statement(stop, work),
            None => work,
        }
    }

    // Each operation is boxed apart: their futures are large, and only one of them runs.
    pub(super) fn perform<'a>(
        &'a self,
        sql: &'a Text,
        parameters: Option<RecordBatch>,
        operation: Operation,
    ) -> BoxFuture<'a, Result<Outcome>> {
        let writes = match operation {
            Operation::Update(_) | Operation::Ingest(..) => true,
            Operation::Query => sql.verb().group() == Group::Users,
            _ => false,
        };
        if let Err(error) = self.note_row_locks(sql) {
            return Box::pin(async move { Err(error) });
        }
        if writes && let Err(error) = self.check_may_write(sql) {
            return Box::pin(async move { Err(error) });
        }
        match operation {
            Operation::Prepare => Box::pin(async move {
                let outcome = self.request.before_deadline(self.plan_statement(sql, parameters.as_ref())).await;
                self.prepared(sql, self.located(sql, parameters.as_ref(), outcome).await).map(Outcome::Prepared)
            }),
            Operation::Split(most) => Box::pin(async move {
                let outcome = self.request.before_deadline(self.split_query(sql, parameters.as_ref(), most)).await;
                let outcome = self.located(sql, parameters.as_ref(), outcome).await;
                Ok(self.prepared(sql, outcome)?.map_or(Outcome::Declined, Outcome::Parts))
            }),
            Operation::Query => Box::pin(async move {
                self.await_table_locks(sql, true).await?;
                let reader = self.only_reading(true);
                let outcome = self.request.before_deadline(reader.run_query(sql, parameters.clone())).await;
                self.ran(sql, self.located(sql, parameters.as_ref(), outcome).await).map(Outcome::Rows)
            }),
            Operation::QueryMany => Box::pin(async { Ok(Outcome::Declined) }),
            Operation::Update(caller) => Box::pin(async move {
                self.await_table_locks(sql, false).await?;
                Ok(Outcome::Changed(match parameters {
                    Some(rows) => self.update_many_rows(sql, rows, &caller).await?,
                    None => self.update_row(sql, None, &caller).await?,
                }))
            }),
            Operation::Ingest(ingest, caller) => Box::pin(self.run_ingest(*ingest, caller)),
        }
    }

    /// A read-only transaction or session changes nothing but itself.
    fn check_may_write(&self, sql: &Text) -> Result<()> {
        let chosen = self.transaction().and_then(|transaction| transaction.read_only());
        if !sql.verb().writes() || !chosen.unwrap_or_else(|| self.request.settings.is_read_only()) {
            return Ok(());
        }
        Err(Error::invalid("the transaction is read-only").with(Condition::ReadOnlyTransaction))
    }

    /// Runs an update with at most one row of parameters. Each row is authorized and audited by itself.
    pub(crate) async fn update_row(&self, sql: &Text, row: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        let statement = self.for_request(&self.request);
        let outcome = statement.run_update(sql, row.clone(), caller).await;
        statement.ran(sql, statement.located(sql, row.as_ref(), outcome).await)
    }

    async fn run_ingest(&self, ingest: Ingest, caller: Caller) -> Result<Outcome> {
        let table = ingest.schema.iter().chain([&ingest.table]).cloned().collect::<Vec<_>>().join(".");
        let outcome = Box::pin(self.ingest_rows(ingest, &caller)).await.map_err(surface);
        let rows = self.ingested(&table, outcome)?;
        Ok(Outcome::Changed(i64::try_from(rows).unwrap_or(i64::MAX)))
    }

    /// Runs an admin action.
    pub(crate) fn act(self, name: String, body: Bytes) -> BoxFuture<'static, Result<Bytes>> {
        Box::pin(async move {
            let outcome = self.request.before_deadline(self.run_action(&name, body.clone())).await;
            self.acted(&name, &body, outcome)
        })
    }
}
