//! System tables of what the schedulers do. Like `system.queries`, they get their rows from the session.
use std::sync::Arc;

use ancho_core::error::Result;
use arrow::{
    array::RecordBatch,
    datatypes::{DataType, SchemaRef, TimeUnit},
};
use datafusion::datasource::TableProvider;
use futures::future::BoxFuture;

pub(super) const SESSIONS: &str = "sessions";
pub(super) const SHAPES: &str = "statement_shapes";

/// One of the tables.
#[derive(Debug, Clone, Copy)]
pub enum Activity {
    Sessions,
    Shapes,
}

type Rows = BoxFuture<'static, Result<RecordBatch>>;

impl Activity {
    /// Its columns.
    #[must_use]
    pub fn schema(self) -> SchemaRef {
        let instant = || DataType::Timestamp(TimeUnit::Millisecond, Some("UTC".into()));
        let columns = match self {
            Self::Sessions => vec![
                ("session_id", DataType::Utf8),
                ("scheduler", DataType::UInt64),
                ("user_name", DataType::Utf8),
                ("client", DataType::Utf8),
                ("application", DataType::Utf8),
                ("state", DataType::Utf8),
                ("first_started_at", instant()),
                ("last_started_at", instant()),
                ("last_query_id", DataType::Utf8),
                ("transaction_started_at", instant()),
            ],
            Self::Shapes => vec![
                ("shape", DataType::Utf8),
                ("user_name", DataType::Utf8),
                ("workload_class", DataType::Utf8),
                ("calls", DataType::UInt64),
                ("failures", DataType::UInt64),
                ("rows", DataType::UInt64),
                ("last_started_at", instant()),
                ("elapsed_ms", DataType::Float64),
                ("max_elapsed_ms", DataType::Float64),
                ("queued_ms", DataType::Float64),
                ("planning_ms", DataType::Float64),
                ("cpu_ms", DataType::Float64),
                ("waited_ms", DataType::Float64),
                ("peak_memory_bytes", DataType::UInt64),
                ("spilled_bytes", DataType::UInt64),
            ],
        };
        super::arrays::schema(&columns)
    }

    pub(super) fn table(self) -> Arc<dyn TableProvider> {
        let fetch: fn(&ActivityRows) -> Rows = match self {
            Self::Sessions => |rows| (rows.0)(Self::Sessions),
            Self::Shapes => |rows| (rows.0)(Self::Shapes),
        };
        super::live::table(self.schema(), fetch, |rows: Result<RecordBatch>| Ok(rows?))
    }
}

/// In a session: fetches the rows that its user may see.
pub struct ActivityRows(Box<dyn Fn(Activity) -> Rows + Send + Sync>);

impl ActivityRows {
    /// The batches of `fetch` have the columns of [`Activity::schema`].
    pub fn new(fetch: impl Fn(Activity) -> BoxFuture<'static, Result<RecordBatch>> + Send + Sync + 'static) -> Self {
        Self(Box::new(fetch))
    }
}
