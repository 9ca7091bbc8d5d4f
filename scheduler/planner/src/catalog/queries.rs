//! `system.queries`. Its rows depend on the user and the moment, so a scan gets them from its session.
use std::{fmt, sync::Arc};

use ancho_core::error::Result;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, SchemaRef, TimeUnit},
};
use datafusion::datasource::TableProvider;
use futures::future::BoxFuture;

pub(super) const NAME: &str = "queries";

/// The columns of `system.queries`.
#[must_use]
pub fn schema() -> SchemaRef {
    super::arrays::schema(&[
        ("query_id", DataType::Utf8),
        ("scheduler", DataType::UInt64),
        ("user_name", DataType::Utf8),
        ("client", DataType::Utf8),
        ("application", DataType::Utf8),
        ("sql", DataType::Utf8),
        ("state", DataType::Utf8),
        ("started_at", DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into()))),
        ("queued_ms", DataType::UInt64),
        ("elapsed_ms", DataType::UInt64),
        ("rows", DataType::UInt64),
        ("progress", DataType::Float64),
        ("error_code", DataType::Utf8),
        ("error", DataType::Utf8),
        ("workload_class", DataType::Utf8),
        ("planning_ms", DataType::Float64),
        ("cpu_ms", DataType::Float64),
        ("waited_ms", DataType::Float64),
        ("peak_memory_bytes", DataType::UInt64),
        ("spilled_bytes", DataType::UInt64),
    ])
}

/// In a session: fetches the rows that its user may see.
pub struct QueryRows(Box<dyn Fn() -> BoxFuture<'static, Result<RecordBatch>> + Send + Sync>);

impl QueryRows {
    /// The batches of `fetch` have the columns of [`schema`].
    pub fn new(fetch: impl Fn() -> BoxFuture<'static, Result<RecordBatch>> + Send + Sync + 'static) -> Self {
        Self(Box::new(fetch))
    }
}

impl fmt::Debug for QueryRows {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("QueryRows")
    }
}

pub(super) fn table() -> Arc<dyn TableProvider> {
    super::live::table(schema(), |fetch: &QueryRows| (fetch.0)(), |rows: Result<RecordBatch>| Ok(rows?))
}
