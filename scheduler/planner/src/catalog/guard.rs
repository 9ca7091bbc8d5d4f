//! The catalog as a user who is not an admin sees it.
//!
//! Statements are authorized by the names in their text. This holds whatever that check misses: the planner gets no
//! table that the user may not read, only its columns.
use std::sync::Arc;

use ancho_common::{
    error::{Error, Result as CommonResult},
    identity::Role,
};
use ancho_control::state::{Access, ClusterState, Privilege, TableName, is_temporary_schema};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::{CatalogProvider, CatalogProviderList, MemoryCatalogProviderList, SchemaProvider, Session},
    datasource::TableProvider,
    error::Result,
    execution::SessionState,
    logical_expr::{Expr, TableType},
    physical_plan::ExecutionPlan,
};

use super::{CATALOG, DEFAULT_SCHEMA, INFORMATION_SCHEMA, SYSTEM_SCHEMA, loads::RunningLoads, rows_schema, system};

/// System tables that are computed from the part of the state that the user may see.
const OF_STATE: [&str; 16] = [
    "clustering_advice",
    "comments",
    "dropped_tables",
    "executors",
    "grants",
    "leases",
    "moves",
    "partitions",
    "refreshes",
    "relayouts",
    "reorders",
    "snapshots",
    "tables",
    "versions",
    "workload_classes",
    "writes",
];
/// System tables that leave out the rows of other users themselves.
const SELF_FILTERING: [&str; 3] = ["queries", "sessions", "statement_shapes"];

/// The role that a system table needs. One without a rule is for admins.
#[must_use]
pub fn role_for_system_table(name: &str) -> Option<Role> {
    match name {
        _ if OF_STATE.contains(&name) || SELF_FILTERING.contains(&name) => None,
        system::LOADS | super::change_streams::NAME | "catalogs" | "write_back" => Some(Role::Read),
        _ => Some(Role::Admin),
    }
}

/// What a user who may not read a table is told instead of the cause of a failure.
#[doc(hidden)]
pub const WITHHELD_CAUSE: &str = "the cause may quote stored values, so it is shown only with SELECT on the table";

/// Why work on a table failed, as a user may see it. Failed casts, duplicate keys and the names of partitions quote values.
#[doc(hidden)]
#[must_use]
pub fn shown_cause<'a>(access: &Access, table: &TableName, cause: &'a str) -> &'a str {
    if access.holds(Privilege::Select, table) { cause } else { WITHHELD_CAUSE }
}

/// Whether listings show a table, a view or a system table.
#[must_use]
pub fn is_listed(access: &Access, schema: &str, table: &str) -> bool {
    match schema {
        INFORMATION_SCHEMA => true,
        SYSTEM_SCHEMA => role_for_system_table(table).is_none_or(|role| access.has_role(role)),
        _ => access.sees(&TableName { schema: schema.to_owned(), table: table.to_owned() }),
    }
}

/// Whether listings show a schema.
#[must_use]
pub fn is_schema_listed(access: &Access, schema: &str) -> bool {
    [DEFAULT_SCHEMA, SYSTEM_SCHEMA, INFORMATION_SCHEMA].contains(&schema)
        || is_temporary_schema(schema)
        || access.sees_schema(schema)
}

/// A user's privileges in one state, as an extension of the session.
#[derive(Debug, Clone)]
pub struct Guard {
    catalog: Arc<dyn CatalogProvider>,
    access: Access,
    state: Arc<ClusterState>,
    /// The table whose rows the statement changes, and so scans with their row IDs.
    target: Option<TableName>,
    /// It plans the query of a view, which was authorized by the view's name.
    in_view: bool,
}

impl Guard {
    /// Puts a guard between a session and its catalog.
    pub fn install(session: &mut SessionState, access: Access, state: &Arc<ClusterState>, target: Option<TableName>) {
        if let Some(catalog) = session.catalog_list().catalog(CATALOG) {
            Self { catalog, access, state: Arc::clone(state), target, in_view: false }.apply(session);
        }
    }

    pub(super) fn access(&self) -> &Access {
        &self.access
    }

    fn apply(self, session: &mut SessionState) {
        let (guard, catalogs) = (Arc::new(self), MemoryCatalogProviderList::new());
        catalogs.register_catalog(CATALOG.into(), Arc::new(GuardedCatalog(Arc::clone(&guard))));
        session.register_catalog_list(Arc::new(catalogs));
        session.config_mut().set_extension(guard);
    }

    /// The session for planning a view, if it differs. Listings and system tables stay those of the user.
    pub(super) fn for_view(session: &SessionState) -> Option<Box<SessionState>> {
        let guard = session.config().get_extension::<Self>().filter(|guard| !guard.access.has_role(Role::Read))?;
        let mut session = Box::new(session.clone());
        Self { in_view: true, ..Self::clone(&guard) }.apply(&mut session);
        Some(session)
    }

    /// For table functions, which reach tables without the catalog.
    pub(super) fn check_function(session: &dyn Session, name: &TableName) -> CommonResult<()> {
        session.config().get_extension::<Self>().map_or(Ok(()), |guard| guard.check_read(name))
    }

    /// Grants on a name do not reach a former table of that name, also not through a view.
    pub(super) fn check_predecessor(session: &dyn Session, name: &TableName) -> CommonResult<()> {
        let guard = session.config().get_extension::<Self>();
        guard.map_or(Ok(()), |guard| guard.access.require_role(Role::Read, &format!("a former table called {name}")))
    }

    fn check_read(&self, name: &TableName) -> CommonResult<()> {
        if self.in_view { Ok(()) } else { self.state.check_read(&self.access, name) }
    }
}

#[derive(Debug)]
struct GuardedCatalog(Arc<Guard>);

impl CatalogProvider for GuardedCatalog {
    fn schema_names(&self) -> Vec<String> {
        let mut names = self.0.catalog.schema_names();
        names.retain(|name| is_schema_listed(&self.0.access, name));
        names
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        let inner = self.0.catalog.schema(name)?;
        Some(Arc::new(GuardedSchema { inner, name: name.to_owned(), guard: Arc::clone(&self.0) }))
    }
}

#[derive(Debug)]
struct GuardedSchema {
    inner: Arc<dyn SchemaProvider>,
    name: String,
    guard: Arc<Guard>,
}

#[async_trait]
impl SchemaProvider for GuardedSchema {
    fn table_names(&self) -> Vec<String> {
        let mut names = self.inner.table_names();
        names.retain(|name| is_listed(&self.guard.access, &self.name, name));
        names
    }

    async fn table(&self, table: &str) -> Result<Option<Arc<dyn TableProvider>>> {
        let Guard { access, state, target, .. } = self.guard.as_ref();
        if self.name == SYSTEM_SCHEMA {
            if !self.inner.table_exist(table) {
                return Ok(None);
            }
            if let Some(role) = role_for_system_table(table) {
                access.require_role(role, &format!("system.{table}"))?;
            }
            return match OF_STATE.contains(&table) {
                true => system::table_for(table, &state.visible_to(access), &RunningLoads::default(), access),
                false => self.inner.table(table).await,
            };
        }
        let is_target = target.as_ref().is_some_and(|name| name.table == table && rows_schema(name) == self.name);
        let name = TableName { schema: self.name.clone(), table: table.to_owned() };
        let denial = match self.guard.check_read(&name) {
            Err(denial) if !is_target && self.name != INFORMATION_SCHEMA => denial,
            _ => return self.inner.table(table).await,
        };
        if access.sees(&name) {
            let columns = self.inner.table(table).await?;
            return Ok(columns.map(|inner| Arc::new(Unreadable { inner, denial }) as Arc<dyn TableProvider>));
        }
        if self.inner.table_exist(table) { Err(denial.into()) } else { Ok(None) }
    }

    async fn table_type(&self, name: &str) -> Result<Option<TableType>> {
        self.inner.table_type(name).await
    }

    fn table_exist(&self, name: &str) -> bool {
        self.inner.table_exist(name)
    }
}

/// A table that can be described and inserted into, but not scanned.
#[derive(Debug)]
struct Unreadable {
    inner: Arc<dyn TableProvider>,
    denial: Error,
}

#[async_trait]
impl TableProvider for Unreadable {
    fn schema(&self) -> SchemaRef {
        self.inner.schema()
    }

    fn table_type(&self) -> TableType {
        self.inner.table_type()
    }

    fn get_column_default(&self, column: &str) -> Option<&Expr> {
        self.inner.get_column_default(column)
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> Result<Arc<dyn ExecutionPlan>> {
        Err(self.denial.clone().into())
    }
}
