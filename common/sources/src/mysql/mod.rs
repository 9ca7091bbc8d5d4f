//! MySQL and MariaDB: tables and views, read by the binary protocol.
//!
//! The server cannot share a snapshot among connections, so a scan is one statement, which sees one state. Only
//! `mysql_parallel_reads` cuts it into ranges of the key ([`table`]). A split is the text of its statement ([`scan`]).
mod catalog;
mod column;
mod connection;
mod dialect;
mod error;
mod quote;
mod scan;
mod table;
mod types;

use std::sync::Arc;

use ancho_common::{error::Result, source::remote::Remote};

pub(crate) use self::scan::read;
use self::table::MysqlTable;
use crate::table::SourceTableRef;

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    Ok(Arc::new(Box::pin(MysqlTable::open(remote)).await?))
}
