//! MySQL and MariaDB: tables and views, read by the binary protocol.
//!
//! The server cannot share a snapshot among connections, so a scan is one statement, which sees one state. Only
//! `mysql_parallel_reads` cuts it into ranges of the key ([`table`]). A split is the text of its statement ([`scan`]).
mod aggregate;
pub(crate) mod binlog;
mod catalog;
mod column;
mod connection;
mod dialect;
pub(crate) mod discovery;
mod error;
mod quote;
mod scan;
mod table;
mod types;
mod virtual_columns;

use std::sync::Arc;

use ancho_core::{error::Result, source::remote::Remote};
use arrow::datatypes::SchemaRef;
use bytes::Bytes;

use self::table::MysqlTable;
use crate::{Batches, table::SourceTableRef};

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    Ok(Arc::new(Box::pin(MysqlTable::open(remote)).await?))
}

pub(crate) async fn read(remote: &Remote, split: Bytes, schema: SchemaRef, batch_rows: usize) -> Result<Batches> {
    // The split of a change stream's copy is JSON.
    if split.starts_with(b"{") {
        return Box::pin(binlog::copy::read(remote, split, schema, batch_rows)).await;
    }
    scan::read(remote, split, schema, batch_rows).await
}
