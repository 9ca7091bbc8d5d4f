//! Lists the tables of a Flight SQL server.
use std::sync::Arc;

use ancho_core::{
    error::{Error, Result},
    source::remote::Remote,
    sql_text::quoted_identifier,
};
use ancho_macros::async_trait;
use arrow::{
    array::{AsArray, RecordBatch, StringArray},
    compute::cast,
    datatypes::DataType,
};
use arrow_flight::sql::{CommandGetTables, ProstMessageExt};
use futures::TryStreamExt;

use super::connection::Connection;
use crate::discovery::{ListedTable, Listing, SourceCatalog};

const SYSTEM_SCHEMAS: [&str; 3] = ["information_schema", "pg_catalog", "system"];

struct Tables(Remote);

pub(crate) fn catalog(remote: &Remote) -> Result<Arc<dyn SourceCatalog>> {
    Ok(Arc::new(Tables(remote.clone())))
}

#[async_trait]
impl SourceCatalog for Tables {
    async fn tables(&self) -> Result<Listing> {
        let connection = Connection::open(&self.0).await?;
        let catalog = Some(self.0.target().to_owned()).filter(|name| !name.is_empty());
        let info = connection.info(CommandGetTables { catalog, ..CommandGetTables::default() }.as_any()).await?;
        let (mut batches, mut tables) = (connection.batches(info), Vec::new());
        while let Some(batch) = batches.try_next().await? {
            tables.extend(listed(&batch)?);
        }
        Ok(Listing { default_schema: "public".to_owned(), tables, ..Listing::default() })
    }
}

fn listed(batch: &RecordBatch) -> Result<Vec<ListedTable>> {
    let column = |name: &str| -> Result<StringArray> {
        let values =
            batch.column_by_name(name).ok_or_else(|| Error::invalid(format!("the list of tables lacks {name}")))?;
        Ok(cast(values, &DataType::Utf8)?.as_string::<i32>().clone())
    };
    let (catalogs, schemas) = (column("catalog_name")?, column("db_schema_name")?);
    let (names, kinds) = (column("table_name")?, column("table_type")?);
    let mut tables = Vec::new();
    for (((catalog, schema), name), kind) in catalogs.iter().zip(&schemas).zip(&names).zip(&kinds) {
        let kind = kind.unwrap_or_default().to_uppercase();
        if kind.starts_with("SYSTEM") || schema.is_some_and(|schema| SYSTEM_SCHEMAS.contains(&schema)) {
            continue;
        }
        let parts = [catalog, schema, name].into_iter().flatten().filter(|part| !part.is_empty());
        tables.push(ListedTable {
            schema: schema.filter(|schema| !schema.is_empty()).unwrap_or("public").to_owned(),
            name: name.unwrap_or_default().to_owned(),
            from: format!("flightsql:{}", parts.map(quoted_identifier).collect::<Vec<_>>().join(".")),
            is_view: kind.contains("VIEW"),
            ..ListedTable::default()
        });
    }
    Ok(tables)
}
