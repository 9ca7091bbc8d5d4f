//! PostgreSQL: tables and views, read by binary `COPY` at one exported snapshot, and their changes.
//!
//! The scheduler's connection ([`table`]) holds the snapshot and a share lock. Each split is a statement that an
//! executor runs at that snapshot ([`copy`]). Values arrive in their binary form, which [`mod@column`] turns into Arrow.
mod catalog;
mod column;
mod connection;
mod copy;
mod dialect;
pub(crate) mod discovery;
mod driver;
mod error;
mod kept;
mod pool;
mod ranges;
pub(crate) mod replication;
mod standby_names;
mod table;
mod text;
mod types;
pub(crate) mod write;

use std::sync::Arc;

use ancho_core::{error::Result, postgres::binary as values, source::remote::Remote};

pub(crate) use self::copy::read;
use self::table::PostgresTable;
use crate::table::SourceTableRef;

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    Ok(Arc::new(Box::pin(PostgresTable::open(remote)).await?))
}
