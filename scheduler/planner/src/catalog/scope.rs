//! What a session changes about the meaning of a statement, and the catalog as that session sees it.
use std::sync::Arc;

use ancho_control::state::{ClusterState, TableName, is_internal_schema, is_temporary_schema};
use ancho_core::error::Result;
use ancho_macros::async_trait;
use datafusion::{
    catalog::{CatalogProvider, SchemaProvider, information_schema::INFORMATION_SCHEMA_TABLES},
    common::TableReference,
    datasource::TableProvider,
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::TableType,
};

use super::{CATALOG, DEFAULT_SCHEMA, INFORMATION_SCHEMA, SYSTEM_SCHEMA, system, time_zone, views::PlannedViews};

/// Two statements of the same text and scope have the same plan on the same state.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Scope {
    /// Who asks.
    pub user: String,
    /// Where unqualified names are looked up; `public` if empty.
    pub search_path: Vec<String>,
    /// The session's temporary schema, if it has one. It is searched first.
    pub temporary: Option<String>,
    /// UTC if unset.
    pub time_zone: Option<Arc<str>>,
}

impl Scope {
    /// Whether the schema of an unqualified name depends on which tables exist.
    #[must_use]
    pub fn depends_on_state(&self) -> bool {
        self.searched().nth(1).is_some()
    }

    /// The schema in which new tables and views are created: the first of the search path that exists.
    #[must_use]
    pub fn current_schema(&self, state: &ClusterState) -> Option<&str> {
        self.path().find(|schema| state.has_schema(schema))
    }

    /// Whether a table or view of an earlier schema now has the unqualified name of this one.
    #[must_use]
    pub fn shadows(&self, state: &ClusterState, name: &TableName) -> bool {
        let position = self.searched().position(|schema| schema == name.schema);
        self.searched().take(position.unwrap_or(0)).any(|schema| contains(state, schema, &name.table))
    }

    /// Whether the schema is not the temporary one of another session.
    #[must_use]
    pub fn sees(&self, schema: &str) -> bool {
        !is_temporary_schema(schema) || self.temporary.as_deref() == Some(schema)
    }

    /// The schema of the table or view that an unqualified name means, or in which it is missing.
    pub(super) fn schema_of(&self, state: &ClusterState, table: &str) -> &str {
        if !self.depends_on_state() {
            return self.path().next().unwrap_or(DEFAULT_SCHEMA);
        }
        self.searched().find(|schema| contains(state, schema, table)).unwrap_or_else(|| self.schema_for_new(state))
    }

    /// The schema of the index that an unqualified name means, or in which it is missing.
    pub(super) fn schema_of_index(&self, state: &ClusterState, index: &str) -> &str {
        let found = self.searched().find(|schema| state.table_of_any_index(schema, index).is_some());
        found.or_else(|| self.path().next()).unwrap_or(DEFAULT_SCHEMA)
    }

    /// The current schema, or a missing one for the error to name.
    pub(super) fn schema_for_new(&self, state: &ClusterState) -> &str {
        self.current_schema(state).or_else(|| self.path().next()).unwrap_or(DEFAULT_SCHEMA)
    }

    /// Whether an unqualified name in a query means a table of `pg_catalog`.
    pub(super) fn means_pg_catalog(&self, state: &ClusterState, table: &str) -> bool {
        super::postgres::has_table(table)
            && (ancho_core::dialect::SqlDialect::parsing().is_postgresql()
                || !self.searched().any(|schema| contains(state, schema, table)))
    }

    /// After `SET search_path = ''`. Names still mean those of `public`, but the catalog writes each with its schema.
    pub(super) fn has_empty_path(&self) -> bool {
        self.search_path == [""]
    }

    pub(super) fn path(&self) -> impl Iterator<Item = &str> {
        let is_usable =
            |schema: &&str| !schema.is_empty() && !is_temporary_schema(schema) && !is_internal_schema(schema);
        let named = self.search_path.iter().map(String::as_str).filter(is_usable);
        let default = named.clone().next().is_none().then_some(DEFAULT_SCHEMA);
        named.chain(default)
    }

    pub fn searched(&self) -> impl Iterator<Item = &str> {
        self.temporary.as_deref().into_iter().chain(self.path())
    }

    /// Makes a session that was opened on `state` plan in this scope. With a time zone, its headers must be renewed.
    ///
    /// # Errors
    /// Never; the library's signature allows it.
    pub fn apply(self, session: &mut SessionState, state: &Arc<ClusterState>) -> Result<()> {
        if let Some(zone) = &self.time_zone {
            time_zone::set(session, zone)?;
        }
        let (scope, views) = (Arc::new(self), Arc::new(PlannedViews::new(Arc::clone(state))));
        session.config_mut().set_extension(Arc::clone(&scope));
        session.config_mut().set_extension(Arc::clone(&views));
        if let Some(inner) = session.catalog_list().catalog(CATALOG) {
            session.catalog_list().register_catalog(CATALOG.into(), Arc::new(ScopedCatalog { inner, scope, views }));
        }
        Ok(())
    }
}

fn contains(state: &ClusterState, schema: &str, table: &str) -> bool {
    match schema {
        SYSTEM_SCHEMA => system::names().any(|name| name == table),
        INFORMATION_SCHEMA => INFORMATION_SCHEMA_TABLES.contains(&table),
        _ => {
            let name = TableName { schema: schema.to_owned(), table: table.to_owned() };
            state.has_relation(&name) || state.sequence_named(&name).is_some()
        }
    }
}

/// Hides other sessions' temporary schemas, inlines views, and shows timestamps in the session's time zone.
#[derive(Debug)]
struct ScopedCatalog {
    inner: Arc<dyn CatalogProvider>,
    scope: Arc<Scope>,
    views: Arc<PlannedViews>,
}

impl CatalogProvider for ScopedCatalog {
    fn schema_names(&self) -> Vec<String> {
        self.inner.schema_names().into_iter().filter(|name| self.scope.sees(name)).collect()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        let inner = self.inner.schema(name).filter(|_| self.scope.sees(name))?;
        let (zone, views) = (self.scope.time_zone.clone(), Arc::clone(&self.views));
        Some(Arc::new(ScopedSchema { inner, name: name.to_owned(), zone, views }))
    }
}

#[derive(Debug)]
struct ScopedSchema {
    inner: Arc<dyn SchemaProvider>,
    name: String,
    zone: Option<Arc<str>>,
    views: Arc<PlannedViews>,
}

impl ScopedSchema {
    fn sequence(&self, name: &str) -> Option<ancho_control::state::FoundSequence> {
        self.views.state.sequence_named(&TableName { schema: self.name.clone(), table: name.to_owned() })
    }
}

#[async_trait]
impl SchemaProvider for ScopedSchema {
    fn table_names(&self) -> Vec<String> {
        self.inner.table_names()
    }

    async fn table(&self, name: &str) -> DfResult<Option<Arc<dyn TableProvider>>> {
        if let Some(view) = self.views.get(&self.name, name) {
            return Ok(Some(view));
        }
        match (self.inner.table(name).await?, &self.zone) {
            (Some(table), Some(zone)) => {
                time_zone::localized(table, TableReference::partial(self.name.as_str(), name), zone).map(Some)
            }
            (None, _) => {
                self.sequence(name).map(|own| super::sequence_table::table(&self.views.state, &own)).transpose()
            }
            (table, _) => Ok(table),
        }
    }

    async fn table_type(&self, name: &str) -> DfResult<Option<TableType>> {
        self.inner.table_type(name).await
    }

    fn table_exist(&self, name: &str) -> bool {
        self.inner.table_exist(name) || self.sequence(name).is_some()
    }
}
