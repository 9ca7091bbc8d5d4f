//! A system table whose rows are not in the cluster state. Each scan fetches them through an extension of its session.
use std::{fmt, sync::Arc};

use ancho_macros::async_trait;
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use datafusion::{
    catalog::Session,
    datasource::{MemTable, TableProvider},
    error::Result,
    logical_expr::{Expr, TableType},
    physical_plan::ExecutionPlan,
    prelude::SessionConfig,
};
use futures::future::BoxFuture;

type Fetch<T> = Box<dyn Fn(&SessionConfig) -> Option<BoxFuture<'static, T>> + Send + Sync>;

/// The table of what `fetch` gets. In a session without the extension it is empty.
pub(super) fn table<E: Send + Sync + 'static, T: Send + 'static>(
    schema: SchemaRef,
    fetch: fn(&E) -> BoxFuture<'static, T>,
    rows: impl Fn(T) -> Result<RecordBatch> + Send + Sync + 'static,
) -> Arc<dyn TableProvider> {
    of_session(schema, Box::new(move |session| Some(fetch(session.get_extension::<E>()?.as_ref()))), rows)
}

/// The same for a table that needs several extensions.
pub(super) fn of_session<T: Send + 'static>(
    schema: SchemaRef,
    fetch: Fetch<T>,
    rows: impl Fn(T) -> Result<RecordBatch> + Send + Sync + 'static,
) -> Arc<dyn TableProvider> {
    Arc::new(LiveTable { schema, fetch, rows: Box::new(rows) })
}

struct LiveTable<T> {
    schema: SchemaRef,
    fetch: Fetch<T>,
    rows: Box<dyn Fn(T) -> Result<RecordBatch> + Send + Sync>,
}

impl<T> fmt::Debug for LiveTable<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LiveTable")
    }
}

#[async_trait]
impl<T: Send + 'static> TableProvider for LiveTable<T> {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::View
    }

    async fn scan(
        &self,
        session: &dyn Session,
        projection: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        let batch = match (self.fetch)(session.config()) {
            Some(fetched) => (self.rows)(fetched.await)?,
            None => RecordBatch::new_empty(self.schema()),
        };
        MemTable::try_new(self.schema(), vec![vec![batch]])?.scan(session, projection, &[], None).await
    }
}
