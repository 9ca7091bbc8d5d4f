//! What a cached plan assumes of the cluster state. A small commit changes none of it.
use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use ancho_control::state::{AccessVersion, ClusterState, Table, TableName, View, functions::FunctionsVersion};
use ancho_core::{ids::TableId, partition::key};
use ancho_semantics::dialect::time::distant::is_distant;
use arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::ScalarValue;

use crate::catalog::{scope::Scope, table::may_be_infinite};

/// A query is planned again once a table has grown or shrunk by this factor, and by these rows more.
const DRIFT: (u64, u64) = (2, 1000);

/// The default is that of a statement without names, which always holds.
#[derive(Debug, Default)]
pub struct Basis {
    scope: Scope,
    named: Vec<TableName>,
    tables: Vec<Definition>,
    pub(super) views: Vec<Arc<View>>,
    /// Any new function may hide one that the plan calls.
    functions: Option<FunctionsVersion>,
    /// How many of `tables` the statement and its views read. The others are read by policies.
    own_tables: usize,
    access: Option<AccessVersion>,
    /// Its tables and views that have row security or column grants.
    pub(super) protected: Vec<TableName>,
    /// A plan has the labels of its types.
    enums: Option<ancho_control::state::EnumsVersion>,
    /// The tables as they were, if the plan depends on their statistics.
    pub(crate) statistics: Vec<Arc<Table>>,
    /// The state, if the plan may depend on all of it.
    state: Option<Weak<ClusterState>>,
}

/// A table without its partitions and statistics, which a template must not keep in memory.
#[derive(Debug)]
struct Definition {
    id: TableId,
    name: TableName,
    schema_version: u64,
    schema: SchemaRef,
    /// A table gains numbered partitions at the same `schema_version`.
    partition_spec: ancho_core::partition::PartitionSpec,
    primary_key: Vec<String>,
    params: BTreeMap<String, String>,
    dataset: Option<String>,
    availability: [bool; 5],
}

impl Basis {
    /// `named` are the tables and views that the statement itself names. `None` if one is missing.
    pub fn of(state: &ClusterState, scope: Scope, mut named: Vec<TableName>) -> Option<Self> {
        let (mut views, mut tables) = (state.views_below(&named).ok()?, Vec::new());
        let mut all = Vec::from_iter(named.iter().chain(views.iter().flat_map(|view| &view.reads)).cloned());
        let add = |tables: &mut Vec<Definition>, table: &Arc<Table>| {
            tables.push(Definition::of(state, table));
            tables.extend(state.pinned_copy(table).map(|copy| Definition::of(state, copy)));
        };
        for name in all.iter().filter(|name| state.view(name).is_none()) {
            add(&mut tables, state.table(name)?);
        }
        let own_tables = tables.len();
        for name in state.read_by_policies(&all) {
            if !all.contains(&name) {
                views.extend(state.view(&name).cloned());
                state.table(&name).into_iter().for_each(|table| add(&mut tables, table));
                all.push(name);
            }
        }
        all.retain(|name| state.is_protected(name));
        // A name that is shadowed already was written with its schema.
        named.retain(|name| !scope.shadows(state, name));
        let (functions, access) = (Some(state.functions_version()), (!all.is_empty()).then(|| state.access_version()));
        Some(Self {
            scope,
            named,
            tables,
            views,
            functions,
            own_tables,
            access,
            protected: all,
            enums: Some(state.enums_version()),
            ..Self::default()
        })
    }

    /// Holds on this very state only.
    pub fn of_state(state: &Arc<ClusterState>) -> Self {
        Self { state: Some(Arc::downgrade(state)), ..Self::default() }
    }

    /// Whether the plan may run on `state`. Privileges on whole tables are checked by each run.
    pub fn holds_on(&self, state: &ClusterState) -> bool {
        self.state.as_ref().is_none_or(|own| std::ptr::eq(own.as_ptr(), state))
            && self.tables.iter().all(|table| table.holds_on(state))
            && self.views.iter().all(|view| state.view(&view.name).is_some_and(|found| Arc::ptr_eq(found, view)))
            && self.functions.as_ref().is_none_or(|functions| *functions == state.functions_version())
            && self.has_same_rules(state)
            && self.enums.as_ref().is_none_or(|enums| *enums == state.enums_version())
            && !self.named.iter().any(|name| self.scope.shadows(state, name))
            && self.statistics.iter().all(|then| state.tables.get(&then.id).is_some_and(|now| are_similar(then, now)))
    }

    /// A plan over tables that everyone reads whole outlasts changes of users and grants.
    fn has_same_rules(&self, state: &ClusterState) -> bool {
        if self.protected.is_empty() {
            let mut names = self.tables.iter().map(|table| &table.name).chain(self.views.iter().map(|view| &view.name));
            return !(state.has_protection() && names.any(|name| state.is_protected(name)));
        }
        self.access.as_ref() == Some(&state.access_version())
    }

    /// The views that the statement reads, also through other views and policies.
    pub fn views(&self) -> &[Arc<View>] {
        &self.views
    }

    /// The policies, roles and grants that the plan was made with, if it depends on them.
    pub fn access(&self) -> Option<&AccessVersion> {
        self.access.as_ref()
    }

    /// As [`tables`](Self::tables), without those that only policies read.
    pub fn own_tables<'a>(&self, state: &'a ClusterState) -> Vec<&'a Arc<Table>> {
        self.tables[..self.own_tables].iter().filter_map(|table| state.tables.get(&table.id)).collect()
    }

    /// The tables that the statement or one of its views or policies names, and their pinned copies.
    pub fn tables<'a>(&self, state: &'a ClusterState) -> Vec<&'a Arc<Table>> {
        self.tables.iter().filter_map(|table| state.tables.get(&table.id)).collect()
    }
}

/// Whether two versions have about the same size, and give expressions the same types.
pub(super) fn are_similar(then: &Table, now: &Table) -> bool {
    let mut types = now.schema.0.fields().iter().map(|field| field.data_type()).enumerate();
    then.rows().max(now.rows()) <= DRIFT.0 * then.rows().min(now.rows()) + DRIFT.1
        && types.all(|(column, data_type)| {
            let is_alike = !data_type.is_temporal()
                || then.columns.get(column) == now.columns.get(column)
                || has_distant_values(then, column, data_type) == has_distant_values(now, column, data_type);
            let may_have_times = data_type.is_temporal() || data_type.is_nested();
            is_alike && (!may_have_times || !may_be_infinite(now, column) || may_be_infinite(then, column))
        })
}

/// Expressions over such a column are planned in microseconds.
fn has_distant_values(table: &Table, column: usize, data_type: &DataType) -> bool {
    let bounds = table.columns.get(column).into_iter().flat_map(|summary| [&summary.min, &summary.max]);
    bounds
        .filter_map(|bound| key::values(&[bound.as_deref()], data_type).ok())
        .any(|array| ScalarValue::try_from_array(&array, 0).is_ok_and(|value| is_distant(&value)))
}

impl Definition {
    fn of(state: &ClusterState, table: &Table) -> Self {
        Self {
            id: table.id,
            name: table.name.clone(),
            schema_version: table.schema_version,
            schema: Arc::clone(&table.schema.0),
            partition_spec: table.partition_spec.clone(),
            primary_key: table.primary_key.clone(),
            params: table.params.clone(),
            dataset: table.dataset.as_ref().map(|dataset| dataset.definition.clone()),
            availability: availability(state, table),
        }
    }

    fn holds_on(&self, state: &ClusterState) -> bool {
        state.tables.get(&self.id).is_some_and(|table| {
            table.name == self.name
                && table.schema_version == self.schema_version
                && table.schema.0 == self.schema
                && table.partition_spec == self.partition_spec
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
