//! What the binder asks of the cluster state: the primary keys that a query may rely on, SQL functions, enum types, and what
//! policies read.
use ancho_control::state::Table;
use ancho_core::table_options::TableOptions;
use ancho_semantics::functions::enums::Labels;
use ancho_sql::passes::{Catalog, FoundFunction, Rules};
use arrow::datatypes::Schema;
use datafusion::{
    common::{ScalarValue, TableReference},
    execution::SessionState,
    logical_expr::{Expr, LogicalPlan},
    sql::parser::Statement,
};

use super::{
    collations, functions,
    guard::Guard,
    object_ids,
    policies::{self, Reached},
    session_functions, table_name,
};
use crate::distribute::topology::Topology;

/// The primary key, unless it may repeat: with conflict detection off, and in the source of a dataset.
#[must_use]
pub fn unique_key(table: &Table) -> Option<Vec<String>> {
    let is_unique = !table.primary_key.is_empty()
        && table.dataset.is_none()
        && TableOptions::parse(&table.params).detects_conflicts;
    is_unique.then(|| table.primary_key.clone())
}

/// Answers from the state that the session sees.
#[derive(Debug)]
pub(crate) struct Definitions;

impl Catalog for Definitions {
    fn primary_key(&self, session: &SessionState, table: &TableReference) -> Option<Vec<String>> {
        let topology = session.config().get_extension::<Topology>()?;
        unique_key(topology.state.table(&table_name(table).ok()?)?)
    }

    fn function(&self, session: &SessionState, name: &TableReference, arguments: usize) -> FoundFunction {
        functions::resolve(session, name, arguments)
    }

    fn read_by_policies(&self, session: &SessionState, statement: &mut Statement) -> Vec<TableReference> {
        Reached::by(session, statement).reads.iter().map(policies::reference).collect()
    }

    fn rules_when_locked(
        &self,
        session: &SessionState,
        table: &TableReference,
        columns: &Schema,
    ) -> Option<ancho_core::error::Result<Rules>> {
        Guard::with_policies(session)?.rules_when_locked(&table_name(table).ok()?, columns)
    }

    fn admit(&self, session: &SessionState, table: &TableReference) {
        Guard::mark(session, table_name(table));
    }

    fn constant(&self, session: &SessionState, call: &Expr) -> Option<ScalarValue> {
        // Such a plan is not cached, and is to show the settings that it reads.
        if session.config().get_extension::<collations::OnlyDefining>().is_some() {
            return None;
        }
        session_functions::keyed_value(call, session.config().get_extension::<Topology>()?.state.policy_settings())
    }

    fn has_collations(&self, session: &SessionState, plan: &LogicalPlan) -> bool {
        collations::are_scanned(plan, session)
    }

    fn enum_type(&self, session: &SessionState, name: &TableReference) -> Option<Labels> {
        object_ids::enum_in(session, name).map(|own| object_ids::labels(&own))
    }
}
