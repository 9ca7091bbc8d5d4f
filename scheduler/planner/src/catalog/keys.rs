//! What the binder asks of the cluster state: the primary keys that a query may rely on, and SQL functions.
use ancho_common::table_options::TableOptions;
use ancho_control::state::Table;
use ancho_sql::passes::{Catalog, FoundFunction};
use datafusion::{common::TableReference, execution::SessionState};

use super::{functions, table_name};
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
}
