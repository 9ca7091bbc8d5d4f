//! The schemas and tables that clients can list.
use std::sync::Arc;

use ancho_control::state::{Access, ClusterState, Comments, KeyAction, Table, TableName};
use ancho_core::error::Result;
use ancho_frontend::service::{CatalogListing, ForeignKeyInfo, TableInfo, TableType, UpdateDeleteRules};
use ancho_planner::catalog::{
    CATALOG, INFORMATION_SCHEMA, SYSTEM_SCHEMA,
    guard::{is_listed, is_schema_listed},
    information_schema, system,
};
use arrow::datatypes::{Field, Schema, SchemaRef};

use crate::context::StatementContext;

impl StatementContext {
    pub(crate) fn listing(&self) -> Result<CatalogListing> {
        let state = self.node().state();
        let (scope, access) = (self.scope(), self.access(&state)?);
        let view = |schema: &str, name: &str, columns: SchemaRef| TableInfo {
            catalog: CATALOG.into(),
            schema: schema.into(),
            name: name.into(),
            table_type: TableType::View,
            columns,
            primary_key: Vec::new(),
            foreign_keys: Vec::new(),
        };
        let mut tables = Vec::new();
        for table in state.listed().filter(|t| state.has_schema(&t.name.schema) && scope.sees(&t.name.schema)) {
            let columns = with_remarks(&ancho_core::alter::visible(&table.schema.0), state.comments(table));
            let listed = view(&table.name.schema, &table.name.table, columns);
            let (primary_key, foreign_keys) = (table.primary_key.clone(), foreign_keys(&state, table, &access));
            tables.push(TableInfo { table_type: TableType::Table, primary_key, foreign_keys, ..listed });
        }
        for own in state.views().filter(|own| scope.sees(&own.name.schema)) {
            tables.push(view(&own.name.schema, &own.name.table, with_remarks(&own.columns.0, Some(&own.comments))));
        }
        for name in system::names() {
            tables.push(view(SYSTEM_SCHEMA, name, system::schema(name, &state)?));
        }
        for (name, columns) in information_schema()? {
            tables.push(view(INFORMATION_SCHEMA, name, columns));
        }
        tables.retain(|table| is_listed(&access, &table.schema, &table.name));
        for table in
            tables.iter_mut().filter(|table| ![SYSTEM_SCHEMA, INFORMATION_SCHEMA].contains(&table.schema.as_str()))
        {
            hide_columns(table, &access);
        }
        let schemas = state
            .schema_names()
            .filter(|name| scope.sees(name) && is_schema_listed(&access, name))
            .chain([SYSTEM_SCHEMA, INFORMATION_SCHEMA]);
        Ok(CatalogListing { schemas: schemas.map(|s| (CATALOG.into(), s.into())).collect(), tables })
    }
}

/// The foreign keys of a table whose columns the user sees on both sides.
fn foreign_keys(state: &ClusterState, table: &Table, access: &Access) -> Vec<ForeignKeyInfo> {
    let sees = |table: &Table, columns: &[String]| columns.iter().all(|column| access.sees_column(&table.name, column));
    let rule = |action: KeyAction| match action {
        KeyAction::NoAction => UpdateDeleteRules::NoAction,
        KeyAction::Restrict => UpdateDeleteRules::Restrict,
        KeyAction::Cascade => UpdateDeleteRules::Cascade,
        KeyAction::SetNull => UpdateDeleteRules::SetNull,
        KeyAction::SetDefault => UpdateDeleteRules::SetDefault,
    };
    let seen = state
        .foreign_keys(table.id)
        .filter(|(_, key, parent)| sees(table, &key.columns) && sees(parent, &key.referenced));
    let listed = seen.map(|(name, key, parent)| ForeignKeyInfo {
        name: name.clone(),
        parent: (parent.name.schema.clone(), parent.name.table.clone()),
        columns: key.columns.iter().cloned().zip(key.referenced.iter().cloned()).collect(),
        on_update: rule(key.on_update()),
        on_delete: rule(key.on_delete()),
    });
    listed.collect()
}

/// Leaves out the columns on which the user has no privilege, and a key that has one.
fn hide_columns(table: &mut TableInfo, access: &Access) {
    let name = TableName { schema: table.schema.clone(), table: table.name.clone() };
    if access.sees_all_columns(&name) {
        return;
    }
    let shown = table.columns.fields().iter().filter(|field| access.sees_column(&name, field.name()));
    table.columns = Arc::new(Schema::new(shown.cloned().collect::<Vec<_>>()));
    if !table.primary_key.iter().all(|column| access.sees_column(&name, column)) {
        table.primary_key.clear();
    }
}

/// The columns with their comments, where Flight SQL has them.
fn with_remarks(columns: &SchemaRef, comments: Option<&Comments>) -> SchemaRef {
    let Some(comments) = comments.filter(|comments| !comments.columns.is_empty()) else { return Arc::clone(columns) };
    let fields = columns.fields().iter().map(|field| {
        let mut metadata = field.metadata().clone();
        metadata
            .extend(comments.columns.get(field.name()).map(|text| ("ARROW:FLIGHT:SQL:REMARKS".into(), text.clone())));
        field.as_ref().clone().with_metadata(metadata)
    });
    Arc::new(Schema::new_with_metadata(fields.collect::<Vec<Field>>(), columns.metadata().clone()))
}
