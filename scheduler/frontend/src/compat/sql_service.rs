//! The released service trait, which [`Service`](crate::service::Service) has replaced.
use std::sync::Arc;

use ancho_core::error::{Error, Result};
use arrow::array::RecordBatch;
use bytes::Bytes;
use futures::future::{BoxFuture, ready};

use crate::{
    caller::Caller,
    request::RequestContext,
    service::{CatalogListing, Ingest, PreparedStatement, QueryStream, Readiness, partly_applied},
};

/// The SQL side of a scheduler.
///
/// Placeholders arrive as `$1`, `$2`, …: the front end numbers `?` before it calls. A binding is a batch whose i-th
/// column is parameter `$i`, whatever the column is called. It has the type that [`PreparedStatement::parameters`]
/// names: always for an update, and for a query unless the value cannot be had in it (1.5 as an integer).
///
/// The front ends pass a [`RequestContext`] with every call: inside the [`Caller`], or to the methods that end in `_with`.
/// The methods without one run in the default context. A service that implements only those ignores the context.
///
/// The futures are boxed by plain functions, and implementations box inherent `async fn`s of theirs. Written with `async_trait` each
/// of them would have the compiler prove anew, under bounds of its own, that plans and syntax trees are `Send`: seconds per function.
pub trait SqlService: Send + Sync + 'static {
    /// Parses and plans without effect: preparing an `INSERT` inserts nothing, preparing a `CREATE TABLE` creates nothing.
    ///
    /// `parameters`, if given, is one row of values; the plan is then the one that [`SqlService::query`] would run
    /// for them, so that an expression over parameters gets the type of the bound value.
    ///
    /// # Errors
    /// The statement is wrong, names something unknown, or does not fit the parameters.
    fn prepare<'a>(
        &'a self,
        sql: &'a str,
        parameters: Option<&'a RecordBatch>,
    ) -> BoxFuture<'a, Result<PreparedStatement>>;

    /// Runs a query. `parameters` is exactly one row if given.
    ///
    /// # Errors
    /// As [`SqlService::prepare`], and whatever fails before the first row; `Invalid` for an update. Later failures end
    /// the stream.
    fn query<'a>(&'a self, sql: &'a str, parameters: Option<RecordBatch>) -> BoxFuture<'a, Result<QueryStream>>;

    /// Runs an update and says how many rows it changed (0 for DDL). `parameters` is exactly one row if given.
    ///
    /// The front ends never drop the future. An update whose caller has gone ends without effect if it is not committed
    /// yet, and otherwise goes on to its end.
    ///
    /// # Errors
    /// As [`SqlService::prepare`], and whatever keeps the update from being applied. `Invalid` for a query.
    fn update<'a>(
        &'a self,
        sql: &'a str,
        parameters: Option<RecordBatch>,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<i64>>;

    /// Runs an update once per row of `parameters` and says how many rows they changed together.
    ///
    /// By default the rows are separate updates in order: when row i fails, the rows before it stay applied and the
    /// error says so. A service that can apply all of them at once overrides this.
    ///
    /// # Errors
    /// As [`SqlService::update`].
    fn update_many<'a>(
        &'a self,
        sql: &'a str,
        parameters: RecordBatch,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<i64>> {
        Box::pin(async move {
            let rows = parameters.num_rows();
            let mut total = 0;
            for row in 0..rows {
                total += self
                    .update(sql, Some(parameters.slice(row, 1)), &caller.with_part(row))
                    .await
                    .map_err(|error| if rows == 1 { error } else { partly_applied(error, row, rows) })?;
            }
            Ok(total)
        })
    }

    /// Writes rows that a client sends, all of them or none, and says how many they were.
    ///
    /// # Errors
    /// As [`SqlService::update`]; those of the rows' stream.
    fn ingest<'a>(&'a self, ingest: Ingest, _: &'a Caller) -> BoxFuture<'a, Result<i64>> {
        let error = Error::unsupported(format!("table {}: bulk ingestion is not supported here", ingest.table));
        Box::pin(ready(Err(error)))
    }

    /// Begins a transaction; its id. Statements of it go to [`SqlService::within`].
    ///
    /// # Errors
    /// `Exhausted` when too many are open, `Unavailable` when no majority of schedulers is reached.
    fn begin(&self) -> BoxFuture<'_, Result<String>> {
        Box::pin(ready(Err(no_transactions())))
    }

    /// Applies all that a transaction did, or nothing of it; either way it is over.
    ///
    /// The front ends never drop the future.
    ///
    /// # Errors
    /// `Conflict` when another write came first or the transaction is not open; that of a statement that failed before; `Unknown`
    /// when nobody knows whether it was applied.
    fn commit<'a>(&'a self, _transaction: &'a str, _: &'a Caller) -> BoxFuture<'a, Result<()>> {
        Box::pin(ready(Err(no_transactions())))
    }

    /// Ends a transaction without effect. Fine if it is over.
    ///
    /// # Errors
    /// There are no transactions here.
    fn roll_back<'a>(&'a self, _transaction: &'a str) -> BoxFuture<'a, Result<()>> {
        Box::pin(ready(Err(no_transactions())))
    }

    /// The service as a transaction sees it. The first statement that fails there ends it.
    ///
    /// # Errors
    /// `Conflict` when it is not open at this scheduler.
    fn within(&self, _transaction: &str) -> Result<SharedService> {
        Err(no_transactions())
    }

    /// Catalogs, schemas and tables.
    ///
    /// # Errors
    /// The catalog cannot be read now.
    fn catalog(&self) -> Result<CatalogListing>;

    /// A management action: `ancho.apply` (YAML in, JSON out), `ancho.cluster_status` (nothing in, JSON out), or
    /// one that takes a JSON object and answers with one: `ancho.snapshots` (`table`, and `create`, `pin`, `unpin` or `restore`), `ancho.verify`,
    /// `ancho.drain`, `ancho.undrain`, `ancho.remove_executor`, `ancho.rebalance`, `ancho.recover`.
    ///
    /// # Errors
    /// The action is unknown (`NotFound`), its body is wrong, or it failed.
    fn action<'a>(&'a self, name: &'a str, body: Bytes) -> BoxFuture<'a, Result<Bytes>>;

    /// Whether this node can serve statements now.
    fn ready(&self) -> Readiness;

    /// [`SqlService::prepare`] for a request.
    fn prepare_with<'a>(
        &'a self,
        _: &'a RequestContext,
        sql: &'a str,
        parameters: Option<&'a RecordBatch>,
    ) -> BoxFuture<'a, Result<PreparedStatement>> {
        self.prepare(sql, parameters)
    }

    /// [`SqlService::query`] for a request.
    fn query_with<'a>(
        &'a self,
        _: &'a RequestContext,
        sql: &'a str,
        parameters: Option<RecordBatch>,
    ) -> BoxFuture<'a, Result<QueryStream>> {
        self.query(sql, parameters)
    }

    /// Runs a query for all rows of `parameters` at once, and gives their results in the order of the rows. `None` if they
    /// are to be run one by one.
    ///
    /// # Errors
    /// As [`SqlService::query`].
    fn query_many<'a>(
        &'a self,
        _: &'a RequestContext,
        _sql: &'a str,
        _parameters: &'a RecordBatch,
    ) -> BoxFuture<'a, Result<Option<QueryStream>>> {
        Box::pin(ready(Ok(None)))
    }

    /// [`SqlService::begin`] for a request.
    fn begin_with<'a>(&'a self, _: &'a RequestContext) -> BoxFuture<'a, Result<String>> {
        self.begin()
    }

    /// [`SqlService::roll_back`] for a request.
    fn roll_back_with<'a>(&'a self, _: &'a RequestContext, transaction: &'a str) -> BoxFuture<'a, Result<()>> {
        self.roll_back(transaction)
    }

    /// [`SqlService::catalog`] for a request.
    ///
    /// # Errors
    /// As that method.
    fn catalog_with(&self, _: &RequestContext) -> Result<CatalogListing> {
        self.catalog()
    }

    /// [`SqlService::action`] for a request.
    fn action_with<'a>(&'a self, _: &'a RequestContext, name: &'a str, body: Bytes) -> BoxFuture<'a, Result<Bytes>> {
        self.action(name, body)
    }
}

fn no_transactions() -> Error {
    Error::unsupported("transactions are not offered here")
}

/// A service shared by the front ends.
pub type SharedService = Arc<dyn SqlService>;
