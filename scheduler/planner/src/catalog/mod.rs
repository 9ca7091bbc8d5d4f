//! The catalog `ancho`: the schemas, tables and views of the replicated state, and `system`.
pub mod activity;
pub mod aggregates;
mod arrays;
mod change_streams;
pub mod changes;
pub mod clustering;
pub mod collations;
mod column_zones;
mod columns;
mod comments;
pub mod definition;
mod described;
pub mod disks;
pub mod drafts;
mod dropped;
pub mod effects;
pub mod federation;
pub mod files;
pub mod functions;
mod grants;
pub mod guard;
pub mod keys;
mod live;
pub mod loads;
pub mod names;
pub mod object_ids;
pub mod past;
pub mod policies;
pub mod postgres;
pub mod published;
pub mod queries;
mod refreshes;
mod relayouts;
pub mod reorders;
pub mod scope;
pub mod scrub;
mod sequence_table;
pub mod session_functions;
mod source_catalogs;
pub mod system;
pub mod table;
pub mod time_travel;
pub mod time_zone;
mod topics;
mod users;
pub mod views;
mod workload_classes;
mod write_back;

use std::sync::Arc;

use ancho_control::state::{Access, ClusterState, TableName, is_internal_schema, lookup::awaited};
use ancho_core::{
    error::{Condition, Error, Result as CommonResult},
    tree::PlanTree,
};
use ancho_macros::async_trait;
use arrow::datatypes::SchemaRef;
use datafusion::{
    catalog::{
        CatalogProvider, MemoryCatalogProviderList, SchemaProvider,
        information_schema::{INFORMATION_SCHEMA_TABLES, InformationSchemaProvider},
    },
    common::{TableReference, exec_err, tree_node::TreeNodeRecursion},
    datasource::TableProvider,
    error::{DataFusionError, Result},
    logical_expr::{LogicalPlan, TableType, sqlparser::ast::ObjectName},
};
use futures::FutureExt;

use self::{
    federation::{DatasetTable, Federation},
    loads::RunningLoads,
    views::ViewTable,
};

/// Name of the catalog.
pub const CATALOG: &str = "ancho";
/// Name of the schema that unqualified tables live in.
pub const DEFAULT_SCHEMA: &str = "public";
/// Name of the schema of `system` tables.
pub const SYSTEM_SCHEMA: &str = "system";

/// Name of a schema that is not listed: the tables of [`DEFAULT_SCHEMA`] with the names of their rows behind their columns.
pub const ROWS_SCHEMA: &str = "__ancho_rows";

/// The unlisted schema that has this table with the IDs of its rows.
#[must_use]
pub fn rows_schema(table: &TableName) -> String {
    if table.schema == DEFAULT_SCHEMA { ROWS_SCHEMA.to_owned() } else { format!("{ROWS_SCHEMA}_{}", table.schema) }
}

/// The schema that describes the catalog.
pub const INFORMATION_SCHEMA: &str = "information_schema";

/// The tables of [`INFORMATION_SCHEMA`] with their columns.
///
/// # Errors
/// Never with the library as it is; its signature allows it.
pub fn information_schema() -> CommonResult<Vec<(&'static str, SchemaRef)>> {
    // Their columns do not depend on what the catalogs hold.
    let provider = InformationSchemaProvider::new(Arc::new(MemoryCatalogProviderList::new()));
    let columns = |name: &&'static str| -> CommonResult<(&'static str, SchemaRef)> {
        // The future waits for nothing: it is one for the sake of catalogs that are elsewhere.
        let table = provider.table(name).now_or_never().transpose()?.flatten();
        let table = table.ok_or_else(|| Error::internal(format!("information_schema.{name} cannot be described")))?;
        Ok((*name, table.schema()))
    };
    INFORMATION_SCHEMA_TABLES.iter().map(columns).collect()
}

/// A name as the state knows it.
///
/// # Errors
/// The catalog or schema is not one that tables can live in.
pub fn table_name(reference: &TableReference) -> CommonResult<TableName> {
    if let Some(catalog) = reference.catalog()
        && catalog != CATALOG
    {
        return Err(Error::not_found(format!("catalog {catalog} does not exist; tables live in catalog {CATALOG}")));
    }
    match reference.schema() {
        None | Some(DEFAULT_SCHEMA) => Ok(TableName::public(reference.table())),
        Some(schema @ (SYSTEM_SCHEMA | INFORMATION_SCHEMA)) => Err(Error::invalid(format!(
            "{schema}.{} is a system table: system tables cannot be created, changed, renamed or dropped",
            reference.table()
        ))),
        Some(schema) if is_internal_schema(schema) => {
            Err(Error::not_found(format!("schema {schema} does not exist")).with(Condition::UnknownSchema))
        }
        Some(schema) => Ok(TableName { schema: schema.to_owned(), table: reference.table().to_owned() }),
    }
}

/// Whether a plan reads what can change while the cluster state stays the same: files, sources, rows that expire,
/// the running loads, or the session.
#[must_use]
pub fn reads_outside_state(plan: &LogicalPlan) -> bool {
    let walk = plan.apply_plans(|node| {
        let LogicalPlan::TableScan(scan) = node else { return Ok(TreeNodeRecursion::Continue) };
        let is_loads = scan.table_name.schema() == Some(SYSTEM_SCHEMA) && scan.table_name.table() == system::LOADS;
        let is_outside = is_loads
            || postgres::is_scan(scan)
            || files::is_file_scan(scan)
            || published::is_scan(scan)
            || DatasetTable::of(scan).is_some();
        Ok(if is_outside { TreeNodeRecursion::Stop } else { TreeNodeRecursion::Continue })
    });
    !matches!(walk, Ok(TreeNodeRecursion::Continue)) || session_functions::are_called(plan)
}

/// One revision of the state as a catalog.
#[derive(Debug)]
pub struct AnchoCatalog {
    state: Arc<ClusterState>,
    loads: RunningLoads,
    federation: Option<Arc<Federation>>,
}

impl AnchoCatalog {
    /// Of this revision.
    #[must_use]
    pub fn new(state: Arc<ClusterState>) -> Self {
        Self { state, loads: RunningLoads::default(), federation: None }
    }

    /// The same, listing these loads in `system.loads`.
    #[must_use]
    pub fn with_loads(self, loads: RunningLoads) -> Self {
        Self { loads, ..self }
    }

    /// The same, with datasets that may read their sources.
    #[must_use]
    pub fn with_federation(self, federation: Option<Arc<Federation>>) -> Self {
        Self { federation, ..self }
    }
}

impl CatalogProvider for AnchoCatalog {
    fn schema_names(&self) -> Vec<String> {
        self.state.schema_names().chain([SYSTEM_SCHEMA]).map(str::to_owned).collect()
    }

    fn schema(&self, name: &str) -> Option<Arc<dyn SchemaProvider>> {
        let tables = |schema: &str, row_ids, federation| {
            let tables = TableSchema { state: Arc::clone(&self.state), name: schema.to_owned(), row_ids, federation };
            self.state.has_schema(schema).then(|| Arc::new(tables) as Arc<dyn SchemaProvider>)
        };
        match name {
            ROWS_SCHEMA => tables(DEFAULT_SCHEMA, true, None),
            SYSTEM_SCHEMA => Some(Arc::new(SystemSchema { state: Arc::clone(&self.state), loads: self.loads.clone() })),
            _ => match name.strip_prefix(ROWS_SCHEMA).and_then(|rest| rest.strip_prefix('_')) {
                Some(schema) => tables(schema, true, None),
                None => tables(name, false, self.federation.clone()),
            },
        }
    }
}

#[derive(Debug)]
struct TableSchema {
    state: Arc<ClusterState>,
    name: String,
    /// Tables name their rows.
    row_ids: bool,
    /// `None` for the targets of DML, which are just the stored rows.
    federation: Option<Arc<Federation>>,
}

impl TableSchema {
    fn full_name(&self, table: &str) -> TableName {
        TableName { schema: self.name.clone(), table: table.to_owned() }
    }
}

#[async_trait]
impl SchemaProvider for TableSchema {
    fn table_names(&self) -> Vec<String> {
        let names = self.state.listed().map(|table| &table.name).chain(self.state.views().map(|view| &view.name));
        names.filter(|name| name.schema == self.name).map(|name| name.table.clone()).collect()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>, DataFusionError> {
        let name = self.full_name(name);
        if let Some(view) = self.state.view(&name) {
            return Ok(Some(Arc::new(ViewTable::described(view))));
        }
        let table = self.state.table(&name).map(|table| self.state.pinned_copy(table).unwrap_or(table));
        if let Some(dataset) = self.state.awaited(&name) {
            return Err(awaited(&name, dataset).into());
        }
        if let Some(dataset) = table.and_then(|table| self.federation.as_ref()?.table(&self.state, table)) {
            return Ok(Some(Arc::new(dataset)));
        }
        let shown = if self.row_ids { drafts::Shown::WithRowIds } else { drafts::Shown::ToClients };
        Ok(table.map(|table| drafts::showing(&self.state, table, shown)).transpose()?)
    }

    fn table_exist(&self, name: &str) -> bool {
        let name = self.full_name(name);
        self.state.table(&name).is_some() || self.state.view(&name).is_some()
    }

    fn register_table(&self, name: String, _: Arc<dyn TableProvider>) -> Result<Option<Arc<dyn TableProvider>>> {
        exec_err!("table {name} can only be created through the cluster's own CREATE TABLE")
    }
}

#[derive(Debug)]
struct SystemSchema {
    state: Arc<ClusterState>,
    loads: RunningLoads,
}

#[async_trait]
impl SchemaProvider for SystemSchema {
    fn table_names(&self) -> Vec<String> {
        system::names().map(str::to_owned).collect()
    }

    async fn table(&self, name: &str) -> Result<Option<Arc<dyn TableProvider>>, DataFusionError> {
        system::table_for(name, &self.state, &self.loads, &Access::unrestricted())
    }

    /// Computed when read, as Flight SQL calls them too.
    async fn table_type(&self, name: &str) -> Result<Option<TableType>> {
        Ok(self.table_exist(name).then_some(TableType::View))
    }

    fn table_exist(&self, name: &str) -> bool {
        system::names().any(|table| table == name)
    }
}

/// A name as written in `DROP TABLE` or `ALTER TABLE`.
///
/// # Errors
/// It has too many parts, or names another catalog or a reserved schema.
pub fn object_name(name: &ObjectName) -> CommonResult<TableName> {
    let reference = ancho_sql::passes::reference_of(name);
    table_name(&reference.ok_or_else(|| Error::invalid(format!("{name} is not a table name")))?)
}
