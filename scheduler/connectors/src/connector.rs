//! What every kind of source offers.
use std::sync::Arc;

use ancho_core::error::Result;
use ancho_files::Columns;
use datafusion::{catalog::TableProvider, execution::SessionState};
use futures::future::BoxFuture;

/// A source of rows outside of the cluster.
pub trait Connector: Send + Sync {
    /// The source as it is now. The table gives its schema and its scan. An incremental refresh scans it with a filter on
    /// the time column or the log position, which the table can push down.
    ///
    /// # Errors
    /// `NotFound` if the source does not exist; it cannot be read; it does not fit `columns`.
    fn open<'a>(&'a self, session: &'a SessionState, columns: Columns)
    -> BoxFuture<'a, Result<Arc<dyn TableProvider>>>;
}
