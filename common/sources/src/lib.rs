//! Connectors for databases, change streams, lake tables and HTTP endpoints.
//!
//! A connector is a module with `open` and `read`, and with `changes` if it has a change stream. Errors of kind
//! `Unavailable` are transient; rejected credentials and certificates are `Invalid`.
pub mod changes;
#[doc(hidden)]
pub mod comparison;
#[cfg(feature = "kafka")]
mod debezium;
#[cfg(feature = "delta")]
mod delta;
pub mod http;
#[cfg(feature = "iceberg")]
mod iceberg;
#[cfg(any(feature = "delta", feature = "iceberg"))]
mod lake;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
#[cfg(any(feature = "postgres", feature = "mysql"))]
mod sql;
pub mod table;
pub mod tls;
pub mod writes;

use std::sync::Arc;

use ancho_common::{
    error::{Error, Result},
    plan::source_scan::{SourceReader, source_error},
    source::remote::{Remote, RemoteKind},
};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    stream::{self, BoxStream},
};

use self::{changes::ChangeSource, table::SourceTableRef};

/// The rows of one split.
pub type Batches = BoxStream<'static, Result<RecordBatch>>;

/// [`read`], as the tasks of a plan call it.
pub const READER: SourceReader = SourceReader(|remote, split, schema, batch_rows| {
    stream::once(async move { read(&remote, split, schema, batch_rows).await }).try_flatten().boxed()
});

/// The source as it is now.
///
/// # Errors
/// `NotFound` if the table does not exist; `Unsupported` if this build lacks the connector.
pub async fn open(remote: &Remote) -> Result<SourceTableRef> {
    let opened = match remote.kind {
        #[cfg(feature = "postgres")]
        RemoteKind::Postgres => postgres::open(remote).await,
        #[cfg(feature = "mysql")]
        RemoteKind::Mysql => mysql::open(remote).await,
        #[cfg(feature = "kafka")]
        RemoteKind::Debezium => debezium::open(remote).await,
        #[cfg(feature = "delta")]
        RemoteKind::DeltaLake => delta::open(remote).await,
        #[cfg(feature = "iceberg")]
        RemoteKind::Iceberg => iceberg::open(remote).await,
        RemoteKind::Http => http::open(remote).await,
        #[allow(unreachable_patterns, reason = "it depends on the features")]
        _ => Err(not_built(remote)),
    };
    opened.map_err(source_error)
}

/// Reads one of [`table::SourceTable::splits`]. The batches have exactly `schema`, the projected columns.
///
/// # Errors
/// The source cannot be reached, or no longer has the state that the split names.
pub async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    match remote.kind {
        #[cfg(feature = "postgres")]
        RemoteKind::Postgres => postgres::read(remote, split, schema, batch_rows).await,
        #[cfg(feature = "mysql")]
        RemoteKind::Mysql => mysql::read(remote, split, schema, batch_rows).await,
        #[cfg(feature = "delta")]
        RemoteKind::DeltaLake => delta::read(remote, split, schema, batch_rows).await,
        #[cfg(feature = "iceberg")]
        RemoteKind::Iceberg => iceberg::read(remote, split, schema, batch_rows).await,
        RemoteKind::Http => http::read(remote, split, schema, batch_rows).await,
        _ => Err(not_built(remote)),
    }
}

/// The change log of a source. It does not contact the source.
///
/// # Errors
/// `Unsupported` for a source without one.
pub fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    match remote.kind {
        #[cfg(feature = "postgres")]
        RemoteKind::Postgres => postgres::replication::changes(remote),
        #[cfg(feature = "kafka")]
        RemoteKind::Debezium => debezium::changes(remote),
        #[allow(unreachable_patterns, reason = "it depends on the features")]
        RemoteKind::Postgres | RemoteKind::Debezium => Err(not_built(remote)),
        _ => Err(Error::unsupported(format!("`refresh_mode: changes` is not supported for {}", remote.from))),
    }
}

/// A connection for writing to a source table.
///
/// # Errors
/// The source cannot be reached, lacks the table, or takes no writes.
pub async fn writer(remote: &Remote) -> Result<Box<dyn writes::SourceWriter>> {
    match remote.kind {
        #[cfg(feature = "postgres")]
        RemoteKind::Postgres => Box::pin(postgres::write::open(remote)).await,
        #[allow(unreachable_patterns, reason = "it depends on the features")]
        RemoteKind::Postgres => Err(not_built(remote)),
        _ => Err(Error::unsupported(format!("writes to {} are not supported", remote.from))),
    }
}

fn not_built(remote: &Remote) -> Error {
    Error::unsupported(format!("this build has no connector for {}; use a release build (`make release`)", remote.from))
}
