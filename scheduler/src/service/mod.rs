//! The service that the front ends call. It dispatches each call to the engine of its request.
mod audited;
pub mod computed;
pub(crate) mod dispatch;
mod listing;
mod transaction;

use std::sync::Arc;

use ancho_common::error::Result;
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{Ingest, PreparedStatement, QueryStream, Readiness, SharedService, WhereThere},
    sql_service,
};
use arrow::array::RecordBatch;
use bytes::Bytes;

use self::transaction::InTransaction;
use crate::{admin::status, context::QueryEngine, retry::surface, write::transaction::Transaction};

sql_service!(
    QueryEngine: prepare, query, update, update_many, ingest, begin, commit, roll_back, within, catalog, action, ready
);

impl QueryEngine {
    async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        let engine = self.for_request(context);
        let outcome = context.before_deadline(engine.plan_statement(sql, parameters)).await;
        engine.prepared(sql, outcome)
    }

    async fn query(&self, context: &RequestContext, sql: &str, parameters: Option<RecordBatch>) -> Result<QueryStream> {
        let engine = self.for_request(context);
        let outcome = context.before_deadline(engine.run_query(sql, parameters)).await;
        engine.record_applied(sql, &outcome);
        engine.ran(sql, outcome)
    }

    pub(crate) async fn update(&self, sql: &str, parameters: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        let engine = self.for_request(caller.context());
        let outcome = engine.run_update(sql, parameters, caller).await;
        engine.record_applied(sql, &outcome);
        engine.ran(sql, outcome)
    }

    async fn update_many(&self, sql: &str, parameters: RecordBatch, caller: &Caller) -> Result<i64> {
        self.update_many_rows(sql, parameters, caller).await
    }

    async fn action(&self, context: &RequestContext, name: &str, body: Bytes) -> Result<Bytes> {
        let engine = self.for_request(context);
        let outcome = context.before_deadline(engine.run_action(name, body.clone())).await;
        engine.acted(name, &body, outcome)
    }

    async fn ingest(&self, ingest: Ingest, caller: &Caller) -> Result<i64> {
        let engine = self.for_request(caller.context());
        let table = ingest.schema.iter().chain([&ingest.table]).cloned().collect::<Vec<_>>().join(".");
        let verb = if ingest.there == WhereThere::Replace { "CREATE OR REPLACE" } else { "CREATE" };
        let outcome = Box::pin(engine.ingest_rows(ingest, caller)).await.map_err(surface);
        engine.record_applied(&format!("{verb} TABLE {table} by bulk ingestion"), &outcome);
        let rows = engine.ingested(&table, outcome)?;
        Ok(i64::try_from(rows).unwrap_or(i64::MAX))
    }

    async fn begin(&self, context: &RequestContext) -> Result<String> {
        self.transactions.begin(context.principal.owner())
    }

    async fn commit(&self, transaction: &str, caller: &Caller) -> Result<()> {
        self.check_ending(caller.context(), transaction)?;
        if caller.may_repeat()
            && let state = self.node().linearizable().await?
            && let Some(written) = state.written.repeated(caller.request(), caller.statement())?
        {
            return self.node().confirm_repeated(written).await;
        }
        Box::pin(self.transactions.commit(transaction, caller)).await.map_err(surface).map_err(|mut error| {
            if let Some(notice) = self.transactions.not_rolled_back(transaction, caller.context().principal.owner()) {
                error.message = format!("{}; {notice}", error.message);
            }
            error
        })
    }

    async fn roll_back(&self, context: &RequestContext, transaction: &str) -> Result<()> {
        self.check_ending(context, transaction)?;
        let tell = || {
            if let Some(notice) = self.transactions.not_rolled_back(transaction, context.principal.owner()) {
                context.notices.add(notice);
            }
        };
        // Before, since a failed script does not wait for slow owners; after, since a statement may still be running.
        tell();
        self.transactions.roll_back(transaction).await;
        tell();
        Ok(())
    }

    /// Only its user ends an open transaction.
    fn check_ending(&self, context: &RequestContext, transaction: &str) -> Result<()> {
        self.transactions.get(transaction).map_or(Ok(()), |open| self.check_owner(context, &open))
    }

    fn check_owner(&self, context: &RequestContext, transaction: &Transaction) -> Result<()> {
        let checked = transaction.check_owner(context.principal.owner());
        checked.inspect_err(|error| self.audit.record(context, "statement", "transaction", Err(error)))
    }

    fn within(&self, transaction: &str) -> Result<SharedService> {
        let transaction = self.transactions.get(transaction)?;
        Ok(Arc::new(InTransaction::new(self.inside(&transaction), transaction)))
    }

    fn ready(&self) -> Readiness {
        status::readiness(self.node())
    }
}
