//! An API as a table whose scans take the responses from the cache.
use std::{collections::HashMap, sync::Arc};

use ancho_core::{error::Result, source::remote::http::Request};
use ancho_macros::async_trait;
use ancho_sources::{http::Api, table::SourceTable};
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::{Session, TableProvider},
    datasource::memory::MemorySourceConfig,
    error::Result as DfResult,
    logical_expr::{Expr, TableProviderFilterPushDown, TableType},
    physical_plan::ExecutionPlan,
};
use futures::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::{DatasetCache, cache::Rows, check_size};

/// It serves one attempt at a statement.
#[derive(Debug)]
pub(super) struct CachedApi {
    api: Api,
    cache: DatasetCache,
    /// Also limits revalidations, which scans do not wait for.
    permits: Arc<Semaphore>,
    /// All scans of the statement see the same response to a request.
    seen: Mutex<HashMap<Request, Arc<Rows>>>,
}

impl CachedApi {
    pub(super) fn new(api: Api, cache: DatasetCache) -> Self {
        Self { permits: Arc::new(Semaphore::new(api.concurrency())), api, cache, seen: Mutex::default() }
    }

    fn rows(&self, request: Request, batch_rows: usize) -> BoxFuture<'_, Result<Arc<Rows>>> {
        Box::pin(async move {
            let seen = self.seen.lock().get(&request).cloned();
            if let Some(rows) = seen {
                return Ok(rows);
            }
            let (permits, schema) = (Arc::clone(&self.permits), self.api.schema());
            let response = self.api.fetch(request.clone(), batch_rows);
            let fetch = Box::pin(async move {
                let _permit = permits.acquire().await;
                response.await.map(|batches| Rows { schema, batches })
            });
            let rows = self.cache.get(request.clone(), fetch).await?;
            Ok(Arc::clone(self.seen.lock().entry(request).or_insert(rows)))
        })
    }
}

#[async_trait]
impl TableProvider for CachedApi {
    fn schema(&self) -> SchemaRef {
        self.api.schema()
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        Ok(filters.iter().map(|filter| self.api.pushdown(filter)).collect())
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        filters: &[Expr],
        _: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let schema = self.api.schema();
        let columns = projection.cloned().unwrap_or_else(|| (0..schema.fields().len()).collect());
        let mut responses = Vec::new();
        for request in self.api.requests(filters)? {
            responses.push(self.rows(request, session.config().batch_size()));
        }
        let mut responses = stream::iter(responses).buffered(self.api.concurrency()).boxed();
        let (mut batches, mut bytes) = (Vec::new(), 0);
        while let Some(rows) = responses.try_next().await? {
            bytes += rows.bytes();
            check_size(bytes)?;
            // Projected at once, so that a task is sent only these columns.
            for batch in &rows.batches {
                batches.push(batch.project(&columns)?);
            }
        }
        Ok(MemorySourceConfig::try_new_exec(&[batches], Arc::new(schema.project(&columns)?), None)?)
    }
}
