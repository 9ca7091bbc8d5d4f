//! What the binder asks of the cluster state: the primary keys that a query may rely on, and SQL functions.
use ancho_common::table_options::TableOptions;
use ancho_sql::passes::{Catalog, FoundFunction};
use datafusion::{common::TableReference, execution::SessionState};

use super::{functions, table_name};
use crate::distribute::topology::Topology;

/// Answers from the state that the session sees.
#[derive(Debug)]
pub(crate) struct Definitions;

impl Catalog for Definitions {
    fn primary_key(&self, session: &SessionState, table: &TableReference) -> Option<Vec<String>> {
        let topology = session.config().get_extension::<Topology>()?;
        let table = topology.state.table(&table_name(table).ok()?)?;
        // Keys may repeat with conflict detection off, and in the source of a dataset.
        let is_unique = !table.primary_key.is_empty()
            && table.dataset.is_none()
            && TableOptions::parse(&table.params).detects_conflicts;
        is_unique.then(|| table.primary_key.clone())
    }

    fn function(&self, session: &SessionState, name: &TableReference, arguments: usize) -> FoundFunction {
        functions::resolve(session, name, arguments)
    }
}
