//! Datasets whose queries read something other than exactly the stored rows: the source, or only the rows that have not expired.
//!
//! The catalog gives such a dataset as a [`DatasetTable`], which has columns but no scan. Each run replaces it (see
//! `attempt::datasets`), so no plan over it is cached, and describing it does not contact the source.
use std::{collections::BTreeMap, fmt::Debug, sync::Arc};

use ancho_control::state::{ClusterState, Table, TableName, lookup::existing};
use ancho_core::{
    alter::visible,
    error::{Condition, Error, Result},
    ids::TableId,
    source::remote::RemoteKind,
    spec::{DatasetSpec, ReadyState},
    tree::Tree,
};
use ancho_macros::async_trait;
use arrow::datatypes::{Schema, SchemaRef};
use datafusion::{
    catalog::Session,
    datasource::{TableProvider, TableType},
    error::Result as DfResult,
    execution::SessionState,
    logical_expr::{Expr, TableProviderFilterPushDown, TableScan},
    physical_plan::ExecutionPlan,
};
use futures::future::BoxFuture;
use parking_lot::Mutex;

use super::table::AnchoTable;
use crate::scans;

/// The schema in the name of a scan that reads a dataset's source. Statements cannot name it.
pub(crate) const SOURCE_SCHEMA: &str = "source";

/// Sources and retention policies. The scheduler implements it, so that the planner knows no connector.
pub trait DatasetSources: Debug + Send + Sync {
    /// The source as it is now. It has each column of `table`, in a type that converts to the stored one.
    ///
    /// # Errors
    /// It cannot be read, or no longer has those columns.
    fn open<'a>(
        &'a self,
        session: &'a SessionState,
        spec: &'a DatasetSpec,
        table: &'a Table,
    ) -> BoxFuture<'a, Result<Arc<dyn TableProvider>>>;

    /// The rows that `retention_period` keeps at the start of the statement.
    ///
    /// # Errors
    /// The policy does not fit the columns.
    fn unexpired(&self, session: &SessionState, spec: &DatasetSpec, schema: &Schema) -> Result<Option<Expr>>;

    /// The same for the whole retention policy.
    ///
    /// # Errors
    /// The policy does not fit the columns.
    fn retained(&self, session: &SessionState, spec: &DatasetSpec, schema: &Schema) -> Result<Option<Expr>>;
}

/// Where the rows of a scan come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    Stored,
    /// The source, if no stored row passes the scan's filters.
    StoredOrSource,
    Source,
    /// Nowhere yet: the stored rows are those of a snapshot, and the first append is still to come. Or it is a
    /// materialized view `WITH NO DATA`.
    NotReady,
}

/// What a spec says about queries.
#[derive(Debug)]
struct Policy {
    spec: Arc<DatasetSpec>,
    stores_rows: bool,
    is_ready_before_load: bool,
    falls_back: bool,
    expires: bool,
}

impl Policy {
    /// `None` unless the table is a dataset.
    fn of(table: &Table) -> Option<Self> {
        let spec = table.dataset.as_ref()?.spec().ok()?;
        let options = spec.refresh();
        // Neither a place of snapshots nor a topic can be queried.
        let is_queryable = !table.is_published_elsewhere()
            && spec.source.remote().is_none_or(|remote| !matches!(remote.kind, RemoteKind::Debezium | RemoteKind::Cdc));
        Some(Self {
            stores_rows: options.stores_rows(),
            is_ready_before_load: is_queryable && options.ready_state != ReadyState::OnLoad,
            falls_back: is_queryable && options.use_source_on_zero_results && !spec.follows_changes(),
            expires: options.retention_period.is_some(),
            spec: Arc::new(spec),
        })
    }

    fn route(&self, state: &ClusterState, table: &Table) -> Route {
        let is_stale = state.awaits_first_append(table);
        let is_loaded = table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some());
        if !self.stores_rows || (self.is_ready_before_load && (is_stale || !is_loaded)) {
            Route::Source
        } else if is_stale || table.is_unpopulated() {
            Route::NotReady
        } else if self.falls_back {
            Route::StoredOrSource
        } else {
            Route::Stored
        }
    }

    fn check_stores_rows(&self, table: &Table) -> Result<()> {
        if self.stores_rows {
            return Ok(());
        }
        Err(Error::unsupported(format!(
            "dataset {} stores no rows, so it can only be queried; change the rows in its source {}, or accelerate it",
            table.name, self.spec.source.from
        )))
    }
}

/// Refuses a dataset that is not accelerated, or only caches.
///
/// # Errors
/// `Unsupported`.
pub fn check_stores_rows(table: &Table) -> Result<()> {
    Policy::of(table).map_or(Ok(()), |policy| policy.check_stores_rows(table))
}

/// The table whose stored rows or columns a statement changes.
///
/// # Errors
/// As [`existing`] and [`check_stores_rows`]; `Unavailable` while queries read the source and would not see the change.
pub fn writable(state: &ClusterState, name: &TableName) -> Result<Arc<Table>> {
    let table = existing(state, name)?;
    if state.awaits_first_append(&table) {
        return Err(not_ready(&table));
    }
    if let Some(policy) = Policy::of(&table).filter(|policy| policy.route(state, &table) == Route::Source) {
        policy.check_stores_rows(&table)?;
        return Err(Error::unavailable(format!(
            "dataset {name} stores no rows until its first load ends, so it can only be queried; try again"
        )));
    }
    Ok(table)
}

/// The error for [`Route::NotReady`]. Statements are tried again while they may wait.
pub(crate) fn not_ready(table: &Table) -> Error {
    if table.is_unpopulated() {
        let text = format!("materialized view {} has not been populated; use REFRESH MATERIALIZED VIEW", table.name);
        return Error::invalid(text).with(Condition::WrongState);
    }
    Error::unavailable(format!(
        "dataset {0} was restored from a snapshot and is not ready until its first append ends; try again, or run \
         `ancho refresh --cancel {0}` to serve the snapshot as it is",
        table.name
    ))
}

/// The sources of a scheduler's datasets, and their policies. A definition is parsed once.
#[derive(Debug)]
pub struct Federation {
    sources: Arc<dyn DatasetSources>,
    /// Each with the definition that it was read from.
    policies: Mutex<BTreeMap<TableId, (String, Arc<Policy>)>>,
}

impl Federation {
    /// Over these sources.
    #[must_use]
    pub fn new(sources: Arc<dyn DatasetSources>) -> Self {
        Self { sources, policies: Mutex::default() }
    }

    /// `None` if queries read just the stored rows.
    pub(super) fn table(&self, state: &ClusterState, table: &Arc<Table>) -> Option<DatasetTable> {
        let policy = self.policy(state, table)?;
        let route = policy.route(state, table);
        (route != Route::Stored || policy.expires).then(|| DatasetTable {
            schema: if route == Route::Stored { visible(&table.schema.0) } else { nullable(&visible(&table.schema.0)) },
            table: Arc::clone(table),
            spec: Arc::clone(&policy.spec),
            sources: Arc::clone(&self.sources),
            route,
            expires: policy.expires,
        })
    }

    fn policy(&self, state: &ClusterState, table: &Table) -> Option<Arc<Policy>> {
        let definition = &table.dataset.as_ref()?.definition;
        let mut policies = self.policies.lock();
        if let Some((_, policy)) = policies.get(&table.id).filter(|(known, _)| known == definition) {
            return Some(Arc::clone(policy));
        }
        let policy = Arc::new(Policy::of(table)?);
        policies.retain(|id, _| state.tables.contains_key(id));
        policies.insert(table.id, (definition.clone(), Arc::clone(&policy)));
        Some(policy)
    }
}

/// A source may have NULLs where the table allows none, and the optimizer must not assume otherwise.
fn nullable(schema: &Schema) -> SchemaRef {
    let fields: Vec<_> = schema.fields().iter().map(|field| field.as_ref().clone().with_nullable(true)).collect();
    Arc::new(Schema::new_with_metadata(fields, schema.metadata().clone()))
}

/// See the module. It has no statistics, which also keeps subplans over it from being shared: that would merge the filters
/// of scans that each decide for themselves whether to fall back.
#[derive(Debug, Clone)]
pub(crate) struct DatasetTable {
    pub(crate) table: Arc<Table>,
    pub(crate) spec: Arc<DatasetSpec>,
    pub(crate) sources: Arc<dyn DatasetSources>,
    pub(crate) route: Route,
    /// Expired rows are still to be filtered out.
    pub(crate) expires: bool,
    pub(crate) schema: SchemaRef,
}

impl DatasetTable {
    /// What `scan` reads, if it is one.
    pub(crate) fn of(scan: &TableScan) -> Option<Self> {
        scans::provider::<Self>(scan).cloned()
    }
}

/// The table whose stored rows a provider from the catalog may read.
#[must_use]
pub fn stored_table(provider: &dyn TableProvider) -> Option<&Arc<Table>> {
    match provider.downcast_ref::<DatasetTable>() {
        Some(dataset) => Some(&dataset.table),
        None => (provider.downcast_ref::<AnchoTable>().map(AnchoTable::table))
            .or_else(|| provider.downcast_ref::<super::changes::ChangedRows>().map(super::changes::ChangedRows::table)),
    }
}

/// Whether a scan reads the source of a dataset.
pub(crate) fn is_source_scan(scan: &TableScan) -> bool {
    scan.table_name.schema() == Some(SOURCE_SCHEMA)
}

/// Whether a filter can be evaluated on the rows of a scan alone.
fn is_self_contained(filter: &Expr) -> DfResult<bool> {
    let reads_more = |expr: &Expr| {
        matches!(
            expr,
            Expr::Exists(_)
                | Expr::InSubquery(_)
                | Expr::ScalarSubquery(_)
                | Expr::SetComparison(_)
                | Expr::OuterReferenceColumn(..)
        )
    };
    Ok(!filter.exists(|expr| Ok(reads_more(expr) || super::postgres::is_call(expr)))?)
}

#[async_trait]
impl TableProvider for DatasetTable {
    fn schema(&self) -> SchemaRef {
        Arc::clone(&self.schema)
    }

    fn table_type(&self) -> TableType {
        TableType::Base
    }

    fn supports_filters_pushdown(&self, filters: &[&Expr]) -> DfResult<Vec<TableProviderFilterPushDown>> {
        use TableProviderFilterPushDown::{Inexact, Unsupported};
        filters.iter().map(|filter| Ok(if is_self_contained(filter)? { Inexact } else { Unsupported })).collect()
    }

    async fn scan(
        &self,
        _: &dyn Session,
        _: Option<&Vec<usize>>,
        _: &[Expr],
        _: Option<usize>,
    ) -> DfResult<Arc<dyn ExecutionPlan>> {
        let error = Error::internal(format!("dataset {} is planned outside a query", self.table.name));
        Err(error.into())
    }
}
