//! What the names of a statement meant when its template was made. Commits do not change that.
use std::{collections::BTreeMap, sync::Arc};

use ancho_common::ids::TableId;
use ancho_control::state::{ClusterState, Table, TableName, View};
use ancho_planner::catalog::scope::Scope;
use arrow::datatypes::SchemaRef;

/// The default is that of a statement without names, which always holds.
#[derive(Debug, Default)]
pub(crate) struct Basis {
    scope: Scope,
    named: Vec<TableName>,
    tables: Vec<Definition>,
    views: Vec<Arc<View>>,
    /// The notices from parsing the statement.
    pub(super) notices: Vec<String>,
}

/// A table without its partitions and statistics, which a template must not keep in memory.
#[derive(Debug)]
struct Definition {
    id: TableId,
    name: TableName,
    schema_version: u64,
    schema: SchemaRef,
    primary_key: Vec<String>,
    params: BTreeMap<String, String>,
    dataset: Option<String>,
    availability: [bool; 5],
}

impl Basis {
    /// `named` are the tables and views that the statement itself names. `None` if one is missing.
    pub(crate) fn of(state: &ClusterState, scope: Scope, mut named: Vec<TableName>) -> Option<Self> {
        let views = state.views_below(&named).ok()?;
        let all = named.iter().chain(views.iter().flat_map(|view| &view.reads));
        let tables = all.filter(|name| state.view(name).is_none()).map(|name| Definition::of(state, name));
        let tables = tables.collect::<Option<_>>()?;
        // A name that is shadowed already was written with its schema.
        named.retain(|name| !scope.shadows(state, name));
        Some(Self { scope, named, tables, views, notices: Vec::new() })
    }

    pub(super) fn with_notices(self, notices: Vec<String>) -> Self {
        Self { notices, ..self }
    }

    /// Whether the names mean the same in `state`.
    pub(crate) fn holds_on(&self, state: &ClusterState) -> bool {
        self.tables.iter().all(|table| table.holds_on(state))
            && self.views.iter().all(|view| state.view(&view.name).is_some_and(|found| Arc::ptr_eq(found, view)))
            && !self.named.iter().any(|name| self.scope.shadows(state, name))
    }

    /// The tables that the statement or one of its views names.
    pub(crate) fn tables<'a>(&self, state: &'a ClusterState) -> Vec<&'a Arc<Table>> {
        self.tables.iter().filter_map(|table| state.tables.get(&table.id)).collect()
    }
}

impl Definition {
    fn of(state: &ClusterState, name: &TableName) -> Option<Self> {
        let table = state.table(name)?;
        Some(Self {
            id: table.id,
            name: name.clone(),
            schema_version: table.schema_version,
            schema: Arc::clone(&table.schema.0),
            primary_key: table.primary_key.clone(),
            params: table.params.clone(),
            dataset: table.dataset.as_ref().map(|dataset| dataset.definition.clone()),
            availability: availability(state, table),
        })
    }

    fn holds_on(&self, state: &ClusterState) -> bool {
        state.tables.get(&self.id).is_some_and(|table| {
            table.name == self.name
                && table.schema_version == self.schema_version
                && table.schema.0 == self.schema
                && table.primary_key == self.primary_key
                && table.params == self.params
                && table.dataset.as_ref().map(|dataset| &dataset.definition) == self.dataset.as_ref()
                && availability(state, table) == self.availability
        })
    }
}

/// All else that decides whether a query reads the table's stored rows.
fn availability(state: &ClusterState, table: &Table) -> [bool; 5] {
    [
        table.load.is_some(),
        table.dataset.as_ref().is_some_and(|dataset| dataset.refreshed_at_ms.is_some()),
        state.awaits_first_append(table),
        state.pinned_copy(table).is_some(),
        state.awaited(&table.name).is_some(),
    ]
}
