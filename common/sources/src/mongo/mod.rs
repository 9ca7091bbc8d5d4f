//! MongoDB: collections and views, whose [documents](crate::documents) become rows.
mod decoding;
pub(crate) mod discovery;
mod filter;
mod scan;
mod server;
pub(crate) mod stream;
mod table;
mod values;

use std::sync::Arc;

use ancho_core::{error::Result, source::remote::Remote};

pub(crate) use self::scan::read;
use self::table::{MongoTable, Purpose};
use crate::table::SourceTableRef;

pub(crate) async fn open(remote: &Remote) -> Result<SourceTableRef> {
    Ok(Arc::new(MongoTable::open(remote, Purpose::Scan).await?))
}
