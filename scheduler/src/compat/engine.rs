//! The released `QueryEngine`: the cluster's own statement context as an `SqlService`, without admission or short paths.
use std::{path::PathBuf, sync::Arc};

use ancho_common::{error::Result, plan::channels::Channels, sql_text::Text};
use ancho_control::raft::RaftNode;
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{CatalogListing, Ingest, Operation, PreparedStatement, QueryStream, Readiness, SharedService},
    sql_service,
};
use ancho_planner::session::Sessions;
use arrow::array::RecordBatch;
use bytes::Bytes;

pub use crate::context::StatementContext as QueryEngine;
use crate::{
    admin::status,
    context::{Engine, Patience},
    snapshot::Publisher,
};

sql_service!(
    QueryEngine: prepare, query, update, update_many, ingest, begin, commit, roll_back, within, catalog, action, ready
);

impl QueryEngine {
    /// Over this scheduler's part of the group.
    #[must_use]
    pub fn new(
        node: RaftNode,
        sessions: Sessions,
        channels: Channels,
        patience: Patience,
        local_files: Arc<[PathBuf]>,
        balance_tolerance: u8,
    ) -> Self {
        Arc::new(Engine::new(node, sessions, channels, patience, local_files, balance_tolerance)).as_cluster()
    }

    /// What makes snapshots of tables.
    #[must_use]
    pub fn publisher(&self) -> &Publisher {
        Engine::publisher(self)
    }

    async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        row: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        self.for_request(context).execute(Text::new(sql), row.cloned(), Operation::Prepare).await?.prepared()
    }

    async fn query(&self, context: &RequestContext, sql: &str, row: Option<RecordBatch>) -> Result<QueryStream> {
        self.for_request(context).execute(Text::new(sql), row, Operation::Query).await?.rows()
    }

    async fn update(&self, sql: &str, rows: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        self.for_request(caller.context())
            .execute(Text::new(sql), rows, Operation::Update(caller.clone()))
            .await?
            .changed()
    }

    async fn update_many(&self, sql: &str, rows: RecordBatch, caller: &Caller) -> Result<i64> {
        self.update(sql, Some(rows), caller).await
    }

    async fn ingest(&self, ingest: Ingest, caller: &Caller) -> Result<i64> {
        let operation = Operation::Ingest(Box::new(ingest), caller.clone());
        self.for_request(caller.context()).execute(Text::new(""), None, operation).await?.changed()
    }

    async fn begin(&self, context: &RequestContext) -> Result<String> {
        self.transactions.begin(context.principal.owner())
    }

    async fn commit(&self, transaction: &str, caller: &Caller) -> Result<()> {
        self.for_request(caller.context()).commit_transaction(transaction, caller).await
    }

    async fn roll_back(&self, context: &RequestContext, transaction: &str) -> Result<()> {
        self.for_request(context).roll_back_transaction(transaction).await
    }

    fn within(&self, transaction: &str) -> Result<SharedService> {
        Ok(Arc::new(self.inside(&self.transactions.get(transaction)?)))
    }

    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing> {
        self.for_request(context).listing()
    }

    async fn action(&self, context: &RequestContext, name: &str, body: Bytes) -> Result<Bytes> {
        let statement = self.for_request(context);
        if let Some(transaction) = self.transaction() {
            statement.check_owner(transaction)?;
        }
        statement.act(name.to_owned(), body).await
    }

    fn ready(&self) -> Readiness {
        status::readiness(self.node())
    }
}
