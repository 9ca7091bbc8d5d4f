//! The tables of a database, or of all databases if the source names none.
use std::sync::Arc;

use ancho_core::{
    error::{ErrorKind, Result},
    source::remote::{Remote, mysql::ConnectOptions},
};
use ancho_macros::async_trait;

use super::{
    binlog::server::obstacles,
    connection::{Connection, text_at},
    quote,
};
use crate::discovery::{ListedTable, Listing, Obstacle, SourceCatalog};

pub(crate) fn catalog(remote: &Remote) -> Result<Arc<dyn SourceCatalog>> {
    Ok(Arc::new(Catalog(remote.clone())))
}

struct Catalog(Remote);

#[async_trait]
impl SourceCatalog for Catalog {
    async fn tables(&self) -> Result<Listing> {
        let server = ConnectOptions::resolve(&self.0)?;
        let mut connection = Connection::open(&server).await?;
        let databases = match server.database {
            Some(_) => "= DATABASE()",
            None => "NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema')",
        };
        let sql = format!(
            "SELECT TABLE_SCHEMA, TABLE_NAME, TABLE_TYPE, ENGINE FROM information_schema.TABLES WHERE TABLE_SCHEMA {databases}"
        );
        let mut tables = Vec::new();
        for row in connection.rows(sql).await? {
            let [schema, name, kind, engine] = [0, 1, 2, 3].map(|at| text_at(&row, at).unwrap_or_default().to_owned());
            let (quoted, is_view) =
                (format!("{}.{}", quote::identifier(&schema), quote::identifier(&name)), kind == "VIEW");
            let unstreamable = match engine.as_str() {
                _ if is_view => Some(Obstacle::new("it is a view", "")),
                "InnoDB" => None,
                _ => Some(Obstacle::new(
                    format!("its engine is {engine}"),
                    format!("ALTER TABLE {quoted} ENGINE = InnoDB;"),
                )),
            };
            tables.push(ListedTable {
                from: format!("mysql:{quoted}"),
                identity: None,
                schema,
                name,
                is_view,
                unreadable: None,
                unstreamable,
            });
        }
        // Only a user who may read every table of a database is told that one is missing.
        let probed = server.database.as_deref().unwrap_or("ancho_no_such_database");
        let probe = connection.rows(format!("SELECT 1 FROM {}.ancho_no_such_table", quote::identifier(probed))).await;
        let is_exhaustive = probe.is_err_and(|error| error.kind == ErrorKind::NotFound);
        Ok(Listing { default_schema: server.database.clone().unwrap_or_default(), is_exhaustive, tables })
    }

    async fn check(&self) -> Result<Vec<Obstacle>> {
        let server = ConnectOptions::resolve(&self.0)?;
        obstacles(&mut Connection::open(&server).await?, server.database.as_deref()).await
    }
}
