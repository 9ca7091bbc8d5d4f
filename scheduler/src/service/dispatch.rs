//! Offers each statement to the short paths before the ordinary one. It runs on the network threads.
use std::sync::Arc;

use ancho_common::error::Result;
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{CatalogListing, Ingest, PreparedStatement, QueryStream, Readiness, SharedService},
    sql_service,
};
use arrow::array::RecordBatch;
use bytes::Bytes;

use crate::{short::ShortPaths, statements::explain::with_short_path};

pub(crate) struct Dispatch {
    short: ShortPaths,
    ordinary: SharedService,
}

impl Dispatch {
    pub(crate) fn shared(short: ShortPaths, ordinary: SharedService) -> SharedService {
        Arc::new(Self { short, ordinary })
    }

    async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        match self.short.prepare(context, sql, parameters).await {
            Some(prepared) => prepared,
            None => self.ordinary.prepare_with(context, sql, parameters).await,
        }
    }

    async fn query(&self, context: &RequestContext, sql: &str, parameters: Option<RecordBatch>) -> Result<QueryStream> {
        if parameters.as_ref().is_none_or(|row| row.num_rows() == 1)
            && let Some(rows) = self.short.query(context, sql, parameters.as_ref()).await?
        {
            return Ok(rows);
        }
        let path = Box::pin(self.short.explain(context, sql, parameters.as_ref())).await;
        let rows = self.ordinary.query_with(context, sql, parameters).await?;
        Ok(match path {
            Some(path) => with_short_path(rows, path),
            None => rows,
        })
    }

    async fn query_many(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: &RecordBatch,
    ) -> Result<Option<QueryStream>> {
        self.short.query(context, sql, Some(parameters)).await
    }

    async fn update(&self, sql: &str, parameters: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        match self.short.update(sql, parameters.as_ref(), caller).await {
            Some(changed) => changed,
            None => self.ordinary.update(sql, parameters, caller).await,
        }
    }

    async fn update_many(&self, sql: &str, parameters: RecordBatch, caller: &Caller) -> Result<i64> {
        match self.short.update(sql, Some(&parameters), caller).await {
            Some(changed) => changed,
            None => self.ordinary.update_many(sql, parameters, caller).await,
        }
    }

    async fn ingest(&self, ingest: Ingest, caller: &Caller) -> Result<i64> {
        self.ordinary.ingest(ingest, caller).await
    }

    async fn begin(&self, context: &RequestContext) -> Result<String> {
        self.ordinary.begin_with(context).await
    }

    async fn commit(&self, transaction: &str, caller: &Caller) -> Result<()> {
        self.ordinary.commit(transaction, caller).await
    }

    async fn roll_back(&self, context: &RequestContext, transaction: &str) -> Result<()> {
        self.ordinary.roll_back_with(context, transaction).await
    }

    /// A transaction has its own view of the tables, so its statements take the ordinary path.
    fn within(&self, transaction: &str) -> Result<SharedService> {
        self.ordinary.within(transaction)
    }

    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing> {
        self.ordinary.catalog_with(context)
    }

    async fn action(&self, context: &RequestContext, name: &str, body: Bytes) -> Result<Bytes> {
        self.ordinary.action_with(context, name, body).await
    }

    fn ready(&self) -> Readiness {
        self.ordinary.ready()
    }
}

sql_service!(
    Dispatch: prepare, query, query_many, update, update_many, ingest, begin, commit, roll_back, within, catalog, action,
    ready
);
