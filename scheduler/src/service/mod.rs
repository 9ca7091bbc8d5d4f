//! The service that the front ends call. It only dispatches.
pub mod computed;
mod listing;
mod transaction;

use std::sync::Arc;

use ancho_common::error::Result;
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{Ingest, PreparedStatement, QueryStream, Readiness, SharedService},
    sql_service,
};
use arrow::array::RecordBatch;
use bytes::Bytes;

use self::transaction::InTransaction;
use crate::{admin::status, context::QueryEngine, retry::surface};

sql_service!(QueryEngine: prepare, query, update, ingest, begin, commit, roll_back, within, catalog, action, ready);

impl QueryEngine {
    async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        context.before_deadline(self.plan_statement(sql, parameters)).await
    }

    async fn query(&self, context: &RequestContext, sql: &str, parameters: Option<RecordBatch>) -> Result<QueryStream> {
        context.before_deadline(self.run_query(sql, parameters)).await
    }

    async fn action(&self, context: &RequestContext, name: &str, body: Bytes) -> Result<Bytes> {
        context.before_deadline(self.run_action(name, body)).await
    }

    async fn ingest(&self, ingest: Ingest, caller: &Caller) -> Result<i64> {
        let rows = Box::pin(self.ingest_rows(ingest, caller)).await.map_err(surface)?;
        Ok(i64::try_from(rows).unwrap_or(i64::MAX))
    }

    async fn begin(&self, _: &RequestContext) -> Result<String> {
        self.transactions.begin()
    }

    async fn commit(&self, transaction: &str, caller: &Caller) -> Result<()> {
        if caller.may_repeat()
            && let state = self.node().linearizable().await?
            && let Some(written) = state.written.repeated(caller.request(), caller.statement())?
        {
            return self.node().confirm_repeated(written).await;
        }
        Box::pin(self.transactions.commit(transaction, caller)).await.map_err(surface)
    }

    async fn roll_back(&self, _: &RequestContext, transaction: &str) -> Result<()> {
        self.transactions.roll_back(transaction).await;
        Ok(())
    }

    fn within(&self, transaction: &str) -> Result<SharedService> {
        let transaction = self.transactions.get(transaction)?;
        Ok(Arc::new(InTransaction::new(self.inside(&transaction), transaction)))
    }

    fn ready(&self) -> Readiness {
        status::readiness(self.node())
    }
}
