//! The value that older rows have in a column that was added with a constant default.
use ancho_core::error::{Error, Result};
use arrow::array::ArrayRef;
use postgres_protocol::escape::escape_literal;
use tokio_postgres::types::Type;

use super::server::Server;
use crate::postgres::{
    catalog::{Description, get},
    column::ColumnBuilder,
    connection::timed,
    types::OUTPUT_SETTINGS,
};

const VALUE: &str = "SELECT (SELECT array_to_string(attmissingval, '') FROM pg_attribute \
    WHERE attrelid = $1 AND attname::text = $2 AND atthasmissing)";

pub(super) async fn read(server: &Server, table: &Description, name: &str) -> Result<ArrayRef> {
    let column = table.columns.iter().find(|column| column.name == name);
    let pg_type = column.and_then(|column| column.pg_type.as_ref()).ok_or_else(|| changed(name))?;
    let value = text(server, table.oid, name).await?;
    let mut builder = ColumnBuilder::new(name, pg_type);
    builder.append_text(Some(value.as_bytes()))?;
    builder.finish()
}

/// In the form of the log.
pub(super) async fn text(server: &Server, table: u32, name: &str) -> Result<String> {
    let settings = OUTPUT_SETTINGS.map(|(name, value)| format!("SET {name} = {}", escape_literal(value)));
    server.run(&settings.join("; ")).await?;
    let row = timed(server.client.query_typed_one(VALUE, &[(&table, Type::OID), (&name, Type::TEXT)])).await?;
    get::<Option<String>>(&row, 0)?.ok_or_else(|| changed(name))
}

fn changed(name: &str) -> Error {
    Error::unavailable(format!("column `{name}` has changed again"))
}
