//! A table outside of the cluster: a scheduler cuts its scan into splits, and executors read them.
use std::{fmt::Debug, sync::Arc, time::Duration};

use ancho_core::error::Result;
use ancho_exec::plan::source_scan::provider::Aggregation;
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use bytes::Bytes;
use datafusion::logical_expr::{Expr, TableProviderFilterPushDown};

use crate::comparison::Difference;

/// A column that has no exact Arrow type.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnsupportedColumn {
    pub name: String,
    /// The source's name of its type.
    pub source_type: String,
}

/// A column with numbers that need a wider type than the default.
#[derive(Debug)]
pub struct OutgrownColumn {
    pub name: String,
    /// It also has numbers that the default type rounds.
    pub is_rounded: bool,
}

/// What a scan needs.
#[derive(Debug, Clone, Copy)]
pub struct ScanRequest<'a> {
    /// The columns to return, in this order. Without any, batches still have their row counts.
    pub projection: &'a [usize],
    /// Conditions for which [`SourceTable::pushdown`] was not `Unsupported`.
    pub filters: &'a [Expr],
    /// No split needs to return more rows.
    pub limit: Option<usize>,
    /// How many splits the cluster can read at once.
    pub parallelism: usize,
}

/// One state of a source table. The state stays readable for as long as this value exists.
#[async_trait]
pub trait SourceTable: Debug + Send + Sync {
    /// The columns that can be read.
    fn schema(&self) -> SchemaRef;

    /// The columns that [`Self::schema`] leaves out.
    fn unsupported_columns(&self) -> Vec<UnsupportedColumn> {
        Vec::new()
    }

    /// The columns that arrive as strings, and that the source does not compare byte by byte.
    fn differences(&self) -> Vec<(String, Difference)> {
        Vec::new()
    }

    /// What `apply` tells the user about the source.
    fn warnings(&self) -> Vec<String> {
        Vec::new()
    }

    /// The columns with numbers that need a wider type than the default. It reads the table, for at most `limit`.
    async fn outgrown_columns(&self, _limit: Duration) -> Result<Vec<OutgrownColumn>> {
        Ok(Vec::new())
    }

    /// A split that returns the result, if the source computes exactly what Ancho would.
    fn aggregate(&self, _aggregation: &Aggregation) -> Option<Bytes> {
        None
    }

    /// The source's primary key; empty without one.
    fn primary_key(&self) -> Vec<String> {
        Vec::new()
    }

    /// The columns of each secondary index that covers all rows and finds them by equality.
    async fn indexes(&self) -> Result<Vec<Vec<String>>> {
        Ok(Vec::new())
    }

    /// The number of this state, if the source numbers its commits and knows which rows each one added.
    fn sequence(&self) -> Option<i64> {
        None
    }

    /// At least the rows that were added after the state with this [`sequence`](Self::sequence).
    fn added_after(&self, _sequence: i64) -> Option<SourceTableRef> {
        None
    }

    /// An estimate, for progress and planning.
    fn estimated_rows(&self) -> Option<u64> {
        None
    }

    /// Whether a scan can use `filter`. It is `Exact` only if the source evaluates it just as Ancho does.
    fn pushdown(&self, filter: &Expr) -> TableProviderFilterPushDown;

    /// Disjoint parts of the scan, as the connector's `read` takes them. They contain no secrets.
    async fn splits(&self, request: ScanRequest<'_>) -> Result<Vec<Bytes>>;
}

/// A shared [`SourceTable`].
pub type SourceTableRef = Arc<dyn SourceTable>;
