//! The catalog as a user who is not an admin sees it.
//!
//! Statements are authorized by the names in their text. This holds whatever that check misses: the planner gets no
//! table that the user may not read, only its columns. A table that the user may read in part comes with its rules, and
//! can be scanned only after the binder has applied them. A plan that has reached it by another way is refused.
use std::{collections::BTreeSet, sync::Arc};

use ancho_control::state::{
    Access, ClusterState, Privilege, TableName, is_internal_schema, is_temporary_schema, policies::RowSecurity,
};
use ancho_core::{
    error::{Error, Result as CommonResult},
    identity::Role,
    ids::TableId,
};
use ancho_macros::async_trait;
use ancho_sql::passes::{Protected, Rules, unchecked};
use arrow::datatypes::Schema;
use datafusion::{
    catalog::{CatalogProvider, CatalogProviderList, MemoryCatalogProviderList, SchemaProvider, Session},
    datasource::{TableProvider, source_as_provider},
    error::Result,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableType},
};
use parking_lot::Mutex;

use super::{
    CATALOG, DEFAULT_SCHEMA, INFORMATION_SCHEMA, ROWS_SCHEMA, SYSTEM_SCHEMA,
    federation::stored_table,
    loads::RunningLoads,
    policies::{self, Intent},
    rows_schema, system,
};
use crate::scans::for_each_scan;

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
/// Those of them that get columns and counts from the nodes, and so leave out a table of which a part is hidden.
const OF_LAYOUTS: [&str; 2] = ["clustering_advice", "reorders"];
/// System tables that leave out the rows of other users themselves.
const SELF_FILTERING: [&str; 3] = ["queries", "sessions", "statement_shapes"];

/// The role that a system table needs. One without a rule is for admins.
#[must_use]
pub fn role_for_system_table(name: &str) -> Option<Role> {
    match name {
        _ if OF_STATE.contains(&name) || SELF_FILTERING.contains(&name) => None,
        system::LOADS | super::change_streams::NAME | super::topics::NAME | "catalogs" | "write_back" => {
            Some(Role::Read)
        }
        _ => Some(Role::Admin),
    }
}

/// What a user who may not read a table is told instead of the cause of a failure.
pub const WITHHELD_CAUSE: &str = "the cause may quote stored values, so it is shown only with SELECT on the table";

/// Why work on a table failed, as a user may see it. Failed casts, duplicate keys and the names of partitions quote values.
#[must_use]
pub fn shown_cause<'a>((state, access): (&ClusterState, &Access), table: &TableName, cause: &'a str) -> &'a str {
    if access.holds(Privilege::Select, table) && !state.hides_part(access, table) { cause } else { WITHHELD_CAUSE }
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
    /// Whose policies and column grants apply: those of the user, or of a view's owner.
    reader: Access,
    /// `row_security` is off, so a statement fails where a policy would apply.
    is_off: bool,
    /// What the statement does with its target.
    intent: Option<Arc<Intent>>,
    /// The mark: the protected tables whose rules are in the statement's plans. The guards of its views share it.
    applied: Arc<Mutex<BTreeSet<TableName>>>,
}

/// In a session whose `row_security` is off.
#[derive(Debug)]
pub struct RowSecurityOff;

/// Whether the session's statement reads a table that its user may read only in part.
#[must_use]
pub fn reads_protected(session: &SessionState) -> bool {
    session
        .config()
        .get_extension::<Guard>()
        .is_some_and(|guard| guard.applied.lock().iter().any(|name| guard.state.hides_part(&guard.access, name)))
}

impl Guard {
    /// Puts a guard between a session and its catalog. The session has its [`Intent`] and [`RowSecurityOff`] by then.
    pub fn install(session: &mut SessionState, access: Access, state: &Arc<ClusterState>, target: Option<TableName>) {
        if let Some(catalog) = session.catalog_list().catalog(CATALOG) {
            Self::new(session, catalog, access, state, target).apply(session);
        }
    }

    fn new(
        session: &SessionState,
        catalog: Arc<dyn CatalogProvider>,
        access: Access,
        state: &Arc<ClusterState>,
        target: Option<TableName>,
    ) -> Self {
        let (reader, state) = (access.clone(), Arc::clone(state));
        let is_off = session.config().get_extension::<RowSecurityOff>().is_some();
        let intent = session.config().get_extension::<Intent>();
        Self { catalog, access, state, target, in_view: false, reader, is_off, intent, applied: Arc::default() }
    }

    /// The session's guard, unless no table has row security.
    pub(super) fn with_policies(session: &SessionState) -> Option<Arc<Self>> {
        session.config().get_extension::<Self>().filter(|guard| guard.state.all_row_security().len() > 0)
    }

    pub(super) fn reader(&self) -> &Access {
        &self.reader
    }

    pub(super) fn restriction(&self, name: &TableName) -> Option<&Arc<RowSecurity>> {
        self.state.restriction(&self.reader, name)
    }

    pub(super) fn intent_for(&self, name: &TableName) -> Option<&Intent> {
        self.intent.as_deref().filter(|intent| intent.table == *name && !self.in_view)
    }

    /// Notes that the rules of these tables are in the session's plan.
    pub(crate) fn mark(session: &dyn Session, names: impl IntoIterator<Item = TableName>) {
        if let Some(guard) = session.config().get_extension::<Self>().filter(|guard| guard.state.has_protection()) {
            guard.applied.lock().extend(names);
        }
    }

    /// Refuses a plan that scans a protected table without that mark.
    pub(crate) fn check_plan(session: &SessionState, plan: &LogicalPlan) -> CommonResult<()> {
        let Some(guard) = session.config().get_extension::<Self>().filter(|guard| guard.state.has_protection()) else {
            return Ok(());
        };
        let mut unmarked = None;
        for_each_scan(plan, |scan| {
            if let Ok(provider) = source_as_provider(&scan.source)
                && let Some(table) = stored_table(provider.as_ref())
                && guard.state.hides_part(&guard.access, &table.name)
                && !guard.applied.lock().contains(&table.name)
            {
                unmarked = Some(table.name.to_string());
            }
        })?;
        unmarked.map_or(Ok(()), |name| Err(unchecked(&name)))
    }

    /// The table as the binder gets it. `is_target`: with the IDs of the rows that the statement changes.
    fn protected(&self, name: &TableName, table: Arc<dyn TableProvider>, is_target: bool) -> Arc<dyn TableProvider> {
        // Nothing tells which rows and columns its last owner could read.
        if self.reader.is_nobody() && self.state.is_protected(name) {
            let text = "permission denied: a view without an owner cannot read a table with row-level security or column \
                        grants; give it one with ALTER VIEW … OWNER TO";
            return Arc::new(Protected::new(table, policies::reference(name), Err(Error::permission_denied(text))));
        }
        if !self.state.hides_part(&self.reader, name) {
            if self.in_view {
                self.applied.lock().insert(name.clone());
            }
            return table;
        }
        let intent = self.intent_for(name).filter(|_| is_target);
        let rules = match self.restriction(name) {
            Some(_) if self.is_off => Err(policies::switched_off(name)),
            _ => policies::of_table((&self.state, &self.reader), (name, &table.schema()), intent),
        };
        Arc::new(Protected::new(table, policies::reference(name), rules))
    }

    /// `None` unless policies restrict the reader.
    pub(super) fn rules_when_locked(&self, name: &TableName, columns: &Schema) -> Option<CommonResult<Rules>> {
        let security = self.restriction(name)?;
        let read = policies::of_table((&self.state, &self.reader), (name, columns), None);
        Some(read.and_then(|rules| policies::only_updatable(rules, security, &self.reader)))
    }

    /// Refuses a write that policies would check while `row_security` is off.
    pub(super) fn check_row_security(&self, name: &TableName) -> CommonResult<()> {
        if self.is_off { Err(policies::switched_off(name)) } else { Ok(()) }
    }

    /// The same for former rows, to which today's policies apply.
    pub(super) fn protected_past(
        session: &dyn Session,
        name: &TableName,
        rows: Arc<dyn TableProvider>,
    ) -> CommonResult<Arc<dyn TableProvider>> {
        let Some(guard) = session.config().get_extension::<Self>() else { return Ok(rows) };
        if let Some(now) = guard.state.columns_of(name).filter(|_| guard.state.hides_part(&guard.reader, name)) {
            // Policies and grants name today's columns, and a name may have passed from one column to another.
            let then = rows.schema();
            let is_same = then.fields().iter().zip(now.fields()).all(|(then, now)| then.name() == now.name());
            let needs = || format!("all rows and columns of table {name} to read it before its columns changed");
            guard.reader.unless(is_same, needs)?;
        }
        Ok(guard.protected(name, rows, false))
    }

    /// For `RESTORE`, which copies all rows and columns.
    pub(super) fn check_whole(session: &dyn Session, name: &TableName) -> CommonResult<()> {
        let Some(guard) = session.config().get_extension::<Self>() else { return Ok(()) };
        guard.state.check_read(&guard.access, name)?;
        guard.state.check_whole_table(&guard.access, name, "RESTORE TABLE")?;
        Self::mark(session, [name.clone()]);
        Ok(())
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
    pub(super) fn for_view(
        session: &SessionState,
        state: &Arc<ClusterState>,
        view: &TableName,
    ) -> Option<Box<SessionState>> {
        let own = session.config().get_extension::<Self>();
        if !state.has_protection() && own.as_ref().is_none_or(|guard| guard.access.has_role(Role::Read)) {
            return None;
        }
        // Admins have no guard, but a view shows them no more than its owner sees.
        let guard = match own {
            Some(guard) => Self::clone(&guard),
            None => Self::new(session, session.catalog_list().catalog(CATALOG)?, Access::unrestricted(), state, None),
        };
        let reader = state.view_access(view, &guard.access);
        let mut session = Box::new(session.clone());
        Self { in_view: true, reader, ..guard }.apply(&mut session);
        Some(session)
    }

    /// For table functions, which reach tables without the catalog.
    pub(super) fn check_function(session: &dyn Session, name: &TableName) -> CommonResult<()> {
        session.config().get_extension::<Self>().map_or(Ok(()), |guard| guard.check_read(name))
    }

    /// Grants on a name do not reach a former table of that name, also not through a view. Nor do its policies.
    pub(super) fn check_predecessor(session: &dyn Session, name: &TableName, id: Option<TableId>) -> CommonResult<()> {
        let Some(guard) = session.config().get_extension::<Self>() else { return Ok(()) };
        guard.access.require_role(Role::Read, &format!("a former table called {name}"))?;
        guard.state.check_former_table(&guard.reader, name, id)
    }

    fn check_read(&self, name: &TableName) -> CommonResult<()> {
        // Their tables hold copies of other tables' rows, under other names.
        if is_internal_schema(&name.schema) && !name.schema.starts_with(ROWS_SCHEMA) {
            let is_restricted = self.state.all_row_security().any(|(table, _)| self.restriction(table).is_some());
            self.reader.unless(!is_restricted, || "the role admin for internal schemas".to_owned())?;
        }
        if self.in_view { Ok(()) } else { self.state.check_read_some(&self.access, name) }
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
            if !OF_STATE.contains(&table) {
                return self.inner.table(table).await;
            }
            let mut visible = state.visible_to(access);
            if OF_LAYOUTS.contains(&table) {
                visible
                    .tables
                    .retain(|_, own| access.sees_all_columns(&own.name) && !state.hides_part(access, &own.name));
            }
            return system::table_for(table, &visible, &RunningLoads::default(), access);
        }
        let is_target = target.as_ref().is_some_and(|name| name.table == table && rows_schema(name) == self.name);
        let name = TableName { schema: self.name.clone(), table: table.to_owned() };
        let denial = match self.guard.check_read(&name) {
            Err(denial) if !is_target && self.name != INFORMATION_SCHEMA => denial,
            _ => {
                let stored = policies::stored_name(&self.name, table);
                return Ok(self.inner.table(table).await?.map(|own| self.guard.protected(&stored, own, is_target)));
            }
        };
        if access.sees(&name) {
            let columns = self.inner.table(table).await?;
            return Ok(columns.map(|inner| {
                Arc::new(Protected::new(inner, policies::reference(&name), Err(denial))) as Arc<dyn TableProvider>
            }));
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
