//! Connectors for databases, change streams, lake tables and HTTP endpoints.
//!
//! A connector is a module with an entry in `connector`. Errors of kind `Unavailable` are transient; rejected
//! credentials and certificates are `Invalid`.
#[cfg(any(feature = "cdc", feature = "iceberg"))]
mod avro;
pub mod changes;
pub mod comparison;
#[cfg(feature = "databricks")]
mod databricks;
#[cfg(feature = "cdc")]
mod debezium;
#[cfg(any(feature = "postgres", feature = "mysql"))]
mod decimal;
pub mod declared;
#[cfg(feature = "delta")]
mod delta;
pub mod discovery;
#[cfg(any(feature = "mongodb", feature = "dynamodb", feature = "cdc"))]
mod documents;
#[cfg(feature = "dynamodb")]
mod dynamodb;
#[cfg(feature = "flightsql")]
mod flight_sql;
pub mod http;
#[cfg(feature = "iceberg")]
mod iceberg;
#[cfg(feature = "kafka")]
mod kafka;
#[cfg(any(feature = "delta", feature = "iceberg"))]
mod lake;
#[cfg(feature = "kafka")]
mod messages;
#[cfg(feature = "mongodb")]
mod mongo;
#[cfg(feature = "mysql")]
mod mysql;
#[cfg(feature = "postgres")]
mod postgres;
pub mod push;
#[cfg(feature = "cdc")]
mod schema_registry;
#[cfg(any(feature = "postgres", feature = "mysql", feature = "flightsql"))]
mod sql;
pub mod table;
pub mod tls;
pub mod topic;
#[cfg(any(feature = "postgres", feature = "cdc"))]
mod unsupported;
pub mod writes;

use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::{Remote, RemoteKind},
};
use ancho_exec::plan::source_scan::{SourceReader, source_error};
use arrow::{array::RecordBatch, datatypes::SchemaRef};
use bytes::Bytes;
use futures::{
    StreamExt, TryStreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};

use self::{changes::ChangeSource, table::SourceTableRef};

/// The rows of one split.
pub type Batches = BoxStream<'static, Result<RecordBatch>>;

/// [`read`], as the tasks of a plan call it.
pub const READER: SourceReader = SourceReader(|remote, split, schema, batch_rows| {
    stream::once(async move { read(&remote, split, schema, batch_rows).await }).try_flatten().boxed()
});

/// What a source can do; the functions of the same names describe the fields.
struct Connector {
    open: fn(&Remote) -> BoxFuture<'_, Result<SourceTableRef>>,
    read: fn(&Remote, Bytes, SchemaRef, usize) -> BoxFuture<'_, Result<Batches>>,
    changes: fn(&Remote) -> Result<Arc<dyn ChangeSource>>,
    catalog: fn(&Remote) -> Result<Arc<dyn discovery::SourceCatalog>>,
    writer: fn(&Remote) -> BoxFuture<'_, Result<Box<dyn writes::SourceWriter>>>,
}

const UNSUPPORTED: Connector = Connector {
    open: |remote| Box::pin(async move { Err(not_built(remote)) }),
    read: |remote, _, _, _| Box::pin(async move { Err(not_built(remote)) }),
    changes: |remote| Err(Error::unsupported(format!("`refresh_mode: changes` is not supported for {}", remote.from))),
    catalog: |remote| Err(Error::unsupported(format!("the tables of {} cannot be listed", remote.from))),
    writer: |to| Box::pin(async move { Err(Error::unsupported(format!("writes to {} are not supported", to.from))) }),
};

/// All connectors.
fn connector(remote: &Remote) -> Result<Connector> {
    macro_rules! readable {
        ($module:ident) => {
            Connector {
                open: |remote| Box::pin($module::open(remote)),
                read: |remote, split, schema, batch_rows| Box::pin($module::read(remote, split, schema, batch_rows)),
                ..UNSUPPORTED
            }
        };
    }
    match remote.kind {
        #[cfg(feature = "postgres")]
        RemoteKind::Postgres => Ok(Connector {
            catalog: postgres::discovery::catalog,
            changes: postgres::replication::changes,
            writer: |remote| Box::pin(postgres::write::open(remote)),
            ..readable!(postgres)
        }),
        #[cfg(feature = "mysql")]
        RemoteKind::Mysql => {
            Ok(Connector { catalog: mysql::discovery::catalog, changes: mysql::binlog::changes, ..readable!(mysql) })
        }
        #[cfg(feature = "kafka")]
        RemoteKind::Debezium => {
            Ok(Connector { open: |remote| Box::pin(debezium::open(remote)), changes: debezium::changes, ..UNSUPPORTED })
        }
        #[cfg(feature = "kafka")]
        RemoteKind::Kafka => Ok(Connector {
            open: |from| {
                Box::pin(async move { Err(Error::unsupported(format!("{} can be read only as a dataset", from.from))) })
            },
            read: |remote, split, schema, batch_rows| Box::pin(topic::read(remote, split, schema, batch_rows)),
            ..UNSUPPORTED
        }),
        #[cfg(feature = "delta")]
        RemoteKind::DeltaLake => Ok(readable!(delta)),
        #[cfg(feature = "iceberg")]
        RemoteKind::Iceberg => Ok(Connector { catalog: iceberg::discovery::catalog, ..readable!(iceberg) }),
        RemoteKind::Http => Ok(readable!(http)),
        #[cfg(feature = "mongodb")]
        RemoteKind::Mongodb => {
            Ok(Connector { catalog: mongo::discovery::catalog, changes: mongo::stream::changes, ..readable!(mongo) })
        }
        #[cfg(feature = "cdc")]
        RemoteKind::Cdc => Ok(UNSUPPORTED),
        #[cfg(feature = "dynamodb")]
        RemoteKind::Dynamodb => Ok(Connector { changes: dynamodb::changes, ..readable!(dynamodb) }),
        #[cfg(feature = "databricks")]
        RemoteKind::Databricks => Ok(Connector { catalog: databricks::catalog, ..readable!(databricks) }),
        #[cfg(feature = "flightsql")]
        RemoteKind::FlightSql => Ok(Connector { catalog: flight_sql::discovery::catalog, ..readable!(flight_sql) }),
        // The scheduler reads the parent dataset.
        RemoteKind::Localpod => Ok(UNSUPPORTED),
        RemoteKind::Sink => Ok(UNSUPPORTED),
        #[cfg(not(all(
            feature = "postgres",
            feature = "mysql",
            feature = "mongodb",
            feature = "kafka",
            feature = "dynamodb",
            feature = "flightsql",
            feature = "databricks",
            feature = "iceberg"
        )))]
        _ => Err(not_built(remote)),
    }
}

/// The source as it is now.
///
/// # Errors
/// `NotFound` if the table does not exist; `Unsupported` if this build lacks the connector.
pub async fn open(remote: &Remote) -> Result<SourceTableRef> {
    (connector(remote).map_err(source_error)?.open)(remote).await.map_err(source_error)
}

/// Reads one of [`table::SourceTable::splits`]. The batches have exactly `schema`, the projected columns.
///
/// # Errors
/// The source cannot be reached, or no longer has the state that the split names.
pub async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    let read = connector(remote)?.read;
    match declared::parts(&split) {
        Some((own, split)) => Ok(declared::converted(read(remote, split, own, batch_rows).await?, schema)),
        None => read(remote, split, schema, batch_rows).await,
    }
}

/// The change log of a source. It does not contact the source.
///
/// # Errors
/// `Unsupported` for a source without one.
pub fn changes(remote: &Remote) -> Result<Arc<dyn ChangeSource>> {
    (connector(remote)?.changes)(remote)
}

/// The database or catalog that an entry of `catalogs` names. It does not contact the source.
///
/// # Errors
/// `Unsupported` for a source that lists no tables.
pub fn catalog(remote: &Remote) -> Result<Arc<dyn discovery::SourceCatalog>> {
    (connector(remote)?.catalog)(remote)
}

/// The decoder of a `cdc:` dataset with these columns.
///
/// # Errors
/// `Unsupported` if this build lacks it; `Invalid` for a wrong parameter.
pub fn decoder(remote: &Remote, columns: changes::Followed) -> Result<Box<dyn push::Decoder>> {
    match (remote.kind, columns) {
        #[cfg(feature = "cdc")]
        (RemoteKind::Cdc, columns) => debezium::decoder(remote, columns),
        _ => Err(not_built(remote)),
    }
}

/// A connection for writing to a source table.
///
/// # Errors
/// The source cannot be reached, lacks the table, or takes no writes.
pub async fn writer(remote: &Remote) -> Result<Box<dyn writes::SourceWriter>> {
    (connector(remote)?.writer)(remote).await
}

fn not_built(remote: &Remote) -> Error {
    Error::unsupported(format!("this build has no connector for {}; use a release build (`make release`)", remote.from))
}
