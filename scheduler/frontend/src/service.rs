//! What the front ends need from the rest of the scheduler: statements in, streams and counts out.
//!
//! The adapters in this folder hold no SQL logic of their own. Everything a client can ask for is one call of
//! [`Service`], so tests and in-process users can do without a socket.
use std::fmt;

use ancho_core::{
    error::{Error, ErrorKind, Result},
    source::remote::cdc::Push,
    sql_text::Text,
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
pub use arrow_flight::sql::UpdateDeleteRules;
use bytes::Bytes;
use datafusion::execution::SendableRecordBatchStream;
use futures::future::BoxFuture;
use serde::Serialize;

pub use super::query_stream::QueryStream;
use super::{caller::Caller, parts::LocatedPart, request::RequestContext};

/// Whether a statement yields rows or changes something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatementKind {
    /// Yields rows: `SELECT`, `SHOW`, `DESCRIBE`, `EXPLAIN`, `VALUES`.
    Query,
    /// Changes something and yields a count of rows: DML, DDL, `COPY`, `SET`.
    Update,
}

/// What planning a statement tells without running it.
#[derive(Debug, Clone)]
pub struct PreparedStatement {
    /// Columns of the result. Any Arrow type may occur here: the front end turns them into the edge's types. An update has
    /// those of its `RETURNING` clause, whose rows go to [`Caller::returned`].
    pub schema: SchemaRef,
    /// One field per parameter in the order of position (`$1` first, `$10` after `$9`), of the type that the planner
    /// gave it; of type `Null` if it gave none, which clients see as text.
    pub parameters: SchemaRef,
    /// Query or update.
    pub kind: StatementKind,
}

/// `TABLE` or `VIEW`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TableType {
    /// Stored rows.
    Table,
    /// Computed when read, including `information_schema`.
    View,
}

impl TableType {
    /// The name clients filter by.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Table => "TABLE",
            Self::View => "VIEW",
        }
    }
}

/// One table or view as clients may see it.
#[derive(Debug, Clone)]
pub struct TableInfo {
    /// Catalog, such as `ancho`.
    pub catalog: String,
    /// Schema, such as `public`.
    pub schema: String,
    /// Name without quotes.
    pub name: String,
    /// Stored or computed.
    pub table_type: TableType,
    /// Columns in order.
    pub columns: SchemaRef,
    /// Columns of the primary key in key order; empty if there is none.
    pub primary_key: Vec<String>,
    pub foreign_keys: Vec<ForeignKeyInfo>,
}

/// A foreign key of a table.
#[derive(Debug, Clone)]
pub struct ForeignKeyInfo {
    pub name: String,
    /// The schema and the name of the referenced table, which is in the same catalog.
    pub parent: (String, String),
    /// Each column, and the one that it references.
    pub columns: Vec<(String, String)>,
    pub on_update: UpdateDeleteRules,
    pub on_delete: UpdateDeleteRules,
}

/// Everything clients may list.
#[derive(Debug, Clone, Default)]
pub struct CatalogListing {
    /// (catalog, schema) pairs, also those that hold no table.
    pub schemas: Vec<(String, String)>,
    /// Tables and views, in any order.
    pub tables: Vec<TableInfo>,
}

/// Whether this node can serve statements.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Readiness {
    /// Send traffic here.
    pub ready: bool,
    /// What is missing, to read; empty when ready.
    pub reasons: Vec<String>,
}

/// What becomes of sent rows whose table is not there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhereMissing {
    /// It is made for them.
    Create,
    /// They are refused.
    Fail,
}

/// What becomes of sent rows whose table is there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhereThere {
    /// They are added.
    Append,
    /// They and their columns take its place.
    Replace,
    /// They are refused.
    Fail,
}

/// Rows that a client sends for a table.
pub struct Ingest {
    /// Catalog, if named.
    pub catalog: Option<String>,
    /// Schema, if named.
    pub schema: Option<String>,
    /// Table, as written.
    pub table: String,
    /// If there is none.
    pub missing: WhereMissing,
    /// If there is one.
    pub there: WhereThere,
    /// The rows, as they come.
    pub rows: SendableRecordBatchStream,
}

impl fmt::Display for Ingest {
    /// What is asked for; the rows themselves are not here yet.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { catalog, schema, table, missing, there, rows } = self;
        write!(f, "rows for {catalog:?}.{schema:?}.{table:?} ({there:?}, {missing:?})")?;
        rows.schema().fields().iter().try_for_each(|field| write!(f, ", {:?} {}", field.name(), field.data_type()))
    }
}

/// A statement, and who sends it.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub context: &'a RequestContext,
    /// The transaction that it is part of. The first statement that fails ends that.
    pub transaction: Option<&'a str>,
    /// Its placeholders are `$1`, `$2`, …: the front end numbers `?` before it calls.
    pub sql: &'a Text,
    /// Column i is `$i`, whatever it is called. It has the type that [`PreparedStatement::parameters`] names: always
    /// for an update, and for a query unless the value does not fit it (1.5 as an integer).
    pub parameters: Option<&'a RecordBatch>,
}

/// The table of a `COPY` from or to the client.
#[derive(Clone, Copy)]
pub struct CopiedTable<'a> {
    /// The parts of its name.
    pub name: &'a [String],
    pub transaction: Option<&'a str>,
    pub is_written: bool,
}

/// What to do with a statement.
pub enum Operation {
    /// Plan it without effect. With one row of parameters, the plan is the one that would run for them.
    Prepare,
    /// Divide the result of a query into at most so many parts without running it, or decline.
    Split(usize),
    /// Run a query with at most one row of parameters. A failure after the first row ends the stream.
    Query,
    /// Run a query for all rows of parameters in order, or decline.
    QueryMany,
    /// Run an update, once for each row of parameters. If a row fails, those before it stay applied.
    Update(Caller),
    /// Write the client's rows, all or none. The statement's text only describes that.
    Ingest(Box<Ingest>, Caller),
}

/// The result of an [`Operation`].
pub enum Outcome {
    Prepared(PreparedStatement),
    Parts(Vec<LocatedPart>),
    Rows(QueryStream),
    /// The number of changed rows; 0 for DDL.
    Changed(i64),
    /// The rows of [`Operation::QueryMany`] are to be run one by one, or the result is not split.
    Declined,
}

impl Outcome {
    pub fn prepared(self) -> Result<PreparedStatement> {
        if let Self::Prepared(prepared) = self { Ok(prepared) } else { Err(Error::internal("a prepare gave no plan")) }
    }

    pub fn rows(self) -> Result<QueryStream> {
        if let Self::Rows(rows) = self { Ok(rows) } else { Err(Error::internal("a query gave no result")) }
    }

    pub fn changed(self) -> Result<i64> {
        if let Self::Changed(rows) = self { Ok(rows) } else { Err(Error::internal("an update gave no count")) }
    }
}

/// The SQL side of a scheduler.
///
/// The front ends never drop the future of a call that has a [`Caller`]. If the caller has gone before the commit, the
/// call ends without effect.
// Not `async_trait`: under its bounds the compiler proves anew for each method that plans are `Send`, which takes seconds.
pub trait Service: Send + Sync {
    /// Plans or runs a statement. `Conflict` if its transaction is not open at this scheduler.
    fn execute<'a>(&'a self, request: Request<'a>, operation: Operation) -> BoxFuture<'a, Result<Outcome>>;

    /// Lists a statement as failed that the front end has refused without [`Self::execute`].
    fn list_refusal(&self, _: &RequestContext, _sql: &str, _: &Error) {}

    /// Lists the session of a client that has connected and has run no statement yet.
    fn list_session(&self, _: &RequestContext) {}

    /// Begins a transaction and returns its ID. `Exhausted` if too many are open.
    fn begin<'a>(&'a self, context: &'a RequestContext) -> BoxFuture<'a, Result<String>>;

    /// Applies all of a transaction or nothing, and ends it. `Conflict` if another write came first; `Unknown` if the
    /// outcome is not known.
    fn commit<'a>(&'a self, caller: &'a Caller, transaction: &'a str) -> BoxFuture<'a, Result<()>>;

    /// Ends a transaction without effect, unless it has ended already.
    fn roll_back<'a>(&'a self, context: &'a RequestContext, transaction: &'a str) -> BoxFuture<'a, Result<()>>;

    /// The schemas and tables that the user may list.
    fn catalog(&self, context: &RequestContext) -> Result<CatalogListing>;

    /// The columns of a table that `COPY` takes: all that are not generated.
    fn copied_columns<'a>(&'a self, _: &'a RequestContext, _: CopiedTable<'a>) -> BoxFuture<'a, Result<SchemaRef>> {
        Box::pin(async { Err(Error::unsupported("this service does not support COPY FROM STDIN")) })
    }

    /// Commits change events to a `cdc:` dataset, and returns their number.
    fn push_changes<'a>(&'a self, _: &'a RequestContext, _dataset: String, _: Push) -> BoxFuture<'a, Result<usize>> {
        Box::pin(async { Err(Error::unsupported("this service takes no change events")) })
    }

    /// Runs a management action such as `ancho.apply`, and answers with JSON. `NotFound` if there is no such action.
    fn action<'a>(&'a self, context: &'a RequestContext, name: &'a str, body: Bytes) -> BoxFuture<'a, Result<Bytes>>;

    /// Whether this node can serve statements now. Probes ask without credentials.
    fn ready(&self) -> Readiness;

    /// As [`ready`](Self::ready), whatever the state of the datasets.
    fn node_ready(&self) -> Readiness;
}

/// The error of row `row` of `rows`. Once a row is applied, sending all of them again would apply it twice: such an
/// error is not a retryable one, whatever the row's own was.
#[must_use]
pub fn partly_applied(mut error: Error, row: usize, rows: usize) -> Error {
    if row > 0 && error.kind.retryable() {
        error.kind = ErrorKind::Unknown;
    }
    error.context(&format!("parameter row {} of {rows} (the {row} before it are applied, the rest is not)", row + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_that_is_applied_is_never_offered_for_retry() {
        let conflict = Error::conflict("table t: another write came first");
        assert!(partly_applied(conflict.clone(), 0, 3).kind.retryable());
        let later = partly_applied(conflict, 1, 3);
        assert!(!later.kind.retryable());
        assert!(later.message.starts_with("parameter row 2 of 3 (the 1 before it are applied"), "{later}");
        assert_eq!(partly_applied(Error::invalid("x"), 2, 3).kind, ErrorKind::Invalid);
    }
}
