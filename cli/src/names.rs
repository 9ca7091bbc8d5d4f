//! Which table a name on the command line means: the one with exactly this name, else the one that SQL would read.
use anyhow::Context;
use datafusion::common::TableReference;
use serde::Deserialize;

use crate::connection::Connection;

#[derive(Deserialize)]
struct Listed {
    /// `schema.table`, if there is a `schema`.
    name: String,
    /// Absent in the default schema.
    schema: Option<String>,
}

/// The table that `written` means. It need not exist.
///
/// # Errors
/// The cluster does not list its tables.
pub(crate) async fn table(connection: &mut Connection, written: &str) -> anyhow::Result<TableReference> {
    let (exact, parsed) = (TableReference::bare(written), TableReference::parse_str(written));
    // What is no SQL name is parsed as one word, but may still be a table in a schema.
    if exact == parsed && !written.contains('.') {
        return Ok(exact);
    }
    // Unlike the Flight SQL listing, this one includes datasets that wait for their first snapshot.
    let reply = connection.act("ancho.datasets", Vec::new()).await?;
    let tables: Vec<Listed> = serde_json::from_slice(&reply).context("read the cluster's list of tables")?;
    Ok(listed_as(&tables, written).unwrap_or(parsed))
}

/// A table with a dot in its own name comes before one in a schema.
fn listed_as(tables: &[Listed], written: &str) -> Option<TableReference> {
    let found = tables.iter().filter(|table| table.name == written).min_by_key(|table| table.schema.is_some())?;
    Some(match found.schema.as_deref() {
        Some(schema) => TableReference::partial(schema, written.strip_prefix(schema)?.strip_prefix('.')?),
        None => TableReference::bare(written),
    })
}

/// Whether the name is in the schema that holds the tables of users.
pub(crate) fn in_default_schema(table: &TableReference) -> bool {
    table.catalog().is_none_or(|catalog| catalog == "ancho") && table.schema().is_none_or(|schema| schema == "public")
}
