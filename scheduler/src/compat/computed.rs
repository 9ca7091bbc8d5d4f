//! Any released service, on the compute runtime.
use std::{sync::Arc, time::Duration};

use ancho_common::{compute::Compute, error::Result, limits::watch::DEFAULT_PLANNING_TIME};
use ancho_frontend::{
    caller::Caller,
    request::RequestContext,
    service::{CatalogListing, Ingest, PreparedStatement, QueryStream, Readiness, SharedService},
    sql_service,
};
use arrow::array::RecordBatch;
use bytes::Bytes;
use tracing::Instrument;

use crate::{planning, service::drawn};

/// Plans and runs statements on the compute runtime, so that the threads of the front ends only carry rows. A future or
/// a stream that is dropped ends what it stands for.
pub struct Computed {
    inner: SharedService,
    compute: Compute,
    planning_timeout: Duration,
}

impl Computed {
    /// `inner`, there.
    #[must_use]
    pub fn new(inner: SharedService, compute: Compute) -> Self {
        Self { inner, compute, planning_timeout: DEFAULT_PLANNING_TIME }
    }

    /// The same with another limit on the time for planning a statement.
    #[must_use]
    pub fn with_planning_timeout(self, planning_timeout: Duration) -> Self {
        Self { planning_timeout, ..self }
    }

    fn planning_limit(&self, context: &RequestContext) -> Duration {
        planning::time_limit(context, self.planning_timeout)
    }

    /// Runs `work` on a statement, under the limits on its text and on planning.
    async fn run_statement<T, F, Fut>(&self, context: &RequestContext, sql: &str, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(SharedService, Arc<str>) -> Fut,
        Fut: Future<Output = Result<T>> + Send + 'static,
    {
        let sql = Arc::<str>::from(sql);
        let work = work(Arc::clone(&self.inner), Arc::clone(&sql));
        planning::run(&self.compute, self.planning_limit(context), sql, work).await
    }

    async fn run<T, F, Fut>(&self, work: F) -> Result<T>
    where
        T: Send + 'static,
        F: FnOnce(SharedService) -> Fut,
        Fut: Future<Output = Result<T>> + Send + 'static,
    {
        self.compute.run(work(Arc::clone(&self.inner)).in_current_span()).await
    }
}

impl Computed {
    async fn prepare(
        &self,
        context: &RequestContext,
        sql: &str,
        parameters: Option<&RecordBatch>,
    ) -> Result<PreparedStatement> {
        let (own, parameters) = (context.clone(), parameters.cloned());
        self.run_statement(context, sql, |inner, sql| async move {
            inner.prepare_with(&own, &sql, parameters.as_ref()).await
        })
        .await
    }

    async fn query(&self, context: &RequestContext, sql: &str, parameters: Option<RecordBatch>) -> Result<QueryStream> {
        let mut own = context.clone();
        // SHOW reports the limit that applies.
        own.settings.planning_timeout = Some(self.planning_limit(context));
        let query = self
            .run_statement(context, sql, |inner, sql| async move { inner.query_with(&own, &sql, parameters).await })
            .await?;
        Ok(QueryStream { schema: query.schema, stream: drawn(&self.compute, query.stream) })
    }

    async fn update(&self, sql: &str, parameters: Option<RecordBatch>, caller: &Caller) -> Result<i64> {
        let own = caller.clone();
        self.run_statement(
            caller.context(),
            sql,
            |inner, sql| async move { inner.update(&sql, parameters, &own).await },
        )
        .await
    }

    async fn update_many(&self, sql: &str, parameters: RecordBatch, caller: &Caller) -> Result<i64> {
        let own = caller.clone();
        self.run_statement(caller.context(), sql, |inner, sql| async move {
            inner.update_many(&sql, parameters, &own).await
        })
        .await
    }

    async fn ingest(&self, ingest: Ingest, caller: &Caller) -> Result<i64> {
        let caller = caller.clone();
        self.run(|inner| async move { inner.ingest(ingest, &caller).await }).await
    }

    async fn begin(&self, context: &RequestContext) -> Result<String> {
        let context = context.clone();
        self.run(|inner| async move { inner.begin_with(&context).await }).await
    }

    async fn commit(&self, transaction: &str, caller: &Caller) -> Result<()> {
        let (transaction, caller) = (transaction.to_owned(), caller.clone());
        self.run(|inner| async move { inner.commit(&transaction, &caller).await }).await
    }

    async fn roll_back(&self, context: &RequestContext, transaction: &str) -> Result<()> {
        let (context, transaction) = (context.clone(), transaction.to_owned());
        self.run(|inner| async move { inner.roll_back_with(&context, &transaction).await }).await
    }

    fn within(&self, transaction: &str) -> Result<SharedService> {
        let within = Self::new(self.inner.within(transaction)?, self.compute.clone());
        Ok(Arc::new(within.with_planning_timeout(self.planning_timeout)))
    }

    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing> {
        self.inner.catalog_with(context)
    }

    async fn action(&self, context: &RequestContext, name: &str, body: Bytes) -> Result<Bytes> {
        let (context, name) = (context.clone(), name.to_owned());
        self.run(|inner| async move { inner.action_with(&context, &name, body).await }).await
    }

    fn ready(&self) -> Readiness {
        self.inner.ready()
    }
}

sql_service!(
    Computed: prepare, query, update, update_many, ingest, begin, commit, roll_back, within, catalog, action, ready
);
