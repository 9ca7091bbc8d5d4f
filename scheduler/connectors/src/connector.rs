//! What every kind of source offers.
use std::sync::Arc;

use ancho_common::error::Result;
use arrow::datatypes::SchemaRef;
use datafusion::{catalog::TableProvider, execution::SessionState};
use futures::future::BoxFuture;

/// Turns the columns that a source has into those that it is to be read with.
pub type Declare<'a> = Box<dyn FnOnce(SchemaRef) -> Result<SchemaRef> + Send + 'a>;

/// A source of rows outside of the cluster.
pub trait Connector: Send + Sync {
    /// The source as it is now. The table gives its schema and its scan. An incremental refresh scans it with a filter on
    /// the time column or the log position, which the table can push down.
    ///
    /// # Errors
    /// `NotFound` if the source does not exist; it cannot be read; those of `declare`.
    fn open<'a>(
        &'a self,
        session: &'a SessionState,
        declare: Declare<'a>,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>>;
}
