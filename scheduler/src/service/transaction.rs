//! Statements inside a transaction: they come one after the other, and the first that fails ends it.
use std::{sync::Arc, time::Instant};

use ancho_common::error::{Error, Result};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{CatalogListing, Ingest, PreparedStatement, QueryStream, Readiness},
    sql_service,
};
use arrow::array::RecordBatch;
use bytes::Bytes;
use datafusion::{error::DataFusionError, physical_plan::stream::RecordBatchStreamAdapter};
use futures::{StreamExt, future::BoxFuture};

use crate::{context::QueryEngine, write::transaction::Transaction};

impl QueryEngine {
    /// Records a statement that a rollback will not undo. These are the ones that the audit log has an event for.
    pub(super) fn record_applied<T>(&self, sql: &str, outcome: &Result<T>) {
        let Some(transaction) = self.transaction() else { return };
        if self.permit.lock().event.is_some() {
            self.transactions.record_applied(transaction, sql, outcome.as_ref().err().map(|error| error.kind));
        }
    }
}

/// The service of one transaction.
#[derive(Debug)]
pub(crate) struct InTransaction {
    /// Sees what the transaction sees.
    engine: QueryEngine,
    transaction: Arc<Transaction>,
}

impl InTransaction {
    pub(crate) fn new(engine: QueryEngine, transaction: Arc<Transaction>) -> Self {
        Self { engine, transaction }
    }

    /// Runs a statement in its turn. That of another user is refused and leaves the transaction as it is.
    async fn statement<T>(&self, context: &RequestContext, work: impl Future<Output = Result<T>>) -> Result<T> {
        self.engine.check_owner(context, &self.transaction)?;
        let _turn = self.transaction.begin_statement().await?;
        work.await.inspect_err(|error| self.transaction.fail(error))
    }

    /// The same for an update, whose time is lost if the transaction has a conflict.
    async fn change(&self, sql: &str, caller: &Caller, work: BoxFuture<'_, Result<i64>>) -> Result<i64> {
        let timed = async {
            self.engine.transactions.reserve_for_retry(&self.transaction, sql).await;
            let started = Instant::now();
            let outcome = work.await;
            self.engine.transactions.note_outcome(&self.transaction, started.elapsed(), outcome.as_ref().err());
            outcome
        };
        self.statement(caller.context(), timed).await
    }
}

impl InTransaction {
    async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        if parameters.is_some() {
            self.engine.check_owner(context, &self.transaction)?;
            // The statement is known to be right, and running it will tell whether its parameters are.
            let _turn = self.transaction.begin_statement().await?;
            return self.engine.prepare(context, sql, parameters).await;
        }
        self.statement(context, self.engine.prepare(context, sql, None)).await
    }

    async fn query(&self, context: &RequestContext, sql: &str, parameters: Option<RecordBatch>) -> Result<QueryStream> {
        let started = async {
            self.engine.transactions.reserve_for_retry(&self.transaction, sql).await;
            self.engine.query(context, sql, parameters).await
        };
        let QueryStream { schema, stream } = self.statement(context, started).await?;
        let transaction = Arc::clone(&self.transaction);
        let rows = stream.map(move |batch| {
            batch.map_err(|error| {
                let error = Error::from(error);
                transaction.fail(&error);
                DataFusionError::from(error)
            })
        });
        Ok(QueryStream { schema: Arc::clone(&schema), stream: Box::pin(RecordBatchStreamAdapter::new(schema, rows)) })
    }

    async fn update(&self, sql: &str, parameters: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        self.change(sql, caller, Box::pin(self.engine.update(sql, parameters, caller))).await
    }

    async fn update_many(&self, sql: &str, parameters: RecordBatch, caller: &Caller) -> Result<i64> {
        self.change(sql, caller, Box::pin(self.engine.update_many_rows(sql, parameters, caller))).await
    }

    async fn ingest(&self, ingest: Ingest, caller: &Caller) -> Result<i64> {
        self.statement(caller.context(), self.engine.ingest(ingest, caller)).await
    }

    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing> {
        self.engine.catalog(context)
    }

    async fn action(&self, context: &RequestContext, name: &str, body: Bytes) -> Result<Bytes> {
        self.engine.check_owner(context, &self.transaction)?;
        self.engine.action(context, name, body).await
    }

    fn ready(&self) -> Readiness {
        self.engine.ready()
    }
}

sql_service!(InTransaction: prepare, query, update, update_many, ingest, catalog, action, ready);
