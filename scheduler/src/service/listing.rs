//! The schemas and tables that clients can list.
use std::sync::Arc;

use ancho_common::error::Result;
use ancho_frontend::service::{CatalogListing, TableInfo, TableType};
use ancho_planner::catalog::{CATALOG, DEFAULT_SCHEMA, INFORMATION_SCHEMA, SYSTEM_SCHEMA, information_schema, system};

use crate::context::QueryEngine;
use ancho_frontend::request::RequestContext;

impl QueryEngine {
    pub(super) fn catalog(&self, _: &RequestContext) -> Result<CatalogListing> {
        let state = self.node().state();
        let mut tables: Vec<TableInfo> = state
            .listed()
            .filter(|t| !t.name.is_pinned_copy())
            .map(|t| TableInfo {
                catalog: CATALOG.into(),
                schema: t.name.schema.clone(),
                name: t.name.table.clone(),
                table_type: TableType::Table,
                columns: Arc::clone(&t.schema.0),
                primary_key: t.primary_key.clone(),
            })
            .collect();
        for name in system::NAMES {
            tables.push(TableInfo {
                catalog: CATALOG.into(),
                schema: SYSTEM_SCHEMA.into(),
                name: name.into(),
                table_type: TableType::View,
                columns: system::schema(name, &state)?,
                primary_key: Vec::new(),
            });
        }
        for (name, columns) in information_schema()? {
            tables.push(TableInfo {
                catalog: CATALOG.into(),
                schema: INFORMATION_SCHEMA.into(),
                name: name.into(),
                table_type: TableType::View,
                columns,
                primary_key: Vec::new(),
            });
        }
        let schemas = [DEFAULT_SCHEMA, SYSTEM_SCHEMA, INFORMATION_SCHEMA];
        Ok(CatalogListing { schemas: schemas.iter().map(|s| (CATALOG.into(), (*s).into())).collect(), tables })
    }
}
