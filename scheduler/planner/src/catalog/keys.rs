//! The primary keys that a query may rely on.
use ancho_common::table_options::TableOptions;
use ancho_sql::ast::key_groups::{self, KeyedTable};
use datafusion::{
    execution::SessionState,
    logical_expr::sqlparser::ast::{ObjectName, Statement},
};

use super::object_name;
use crate::distribute::topology::Topology;

/// Lets a statement use the other columns of a table whose primary key it groups by.
pub(super) fn extend_groups(session: &SessionState, statement: &mut Statement) {
    let table = |name: &ObjectName| {
        let topology = session.config().get_extension::<Topology>()?;
        let table = topology.state.table(&object_name(name).ok()?)?;
        // Keys may repeat with conflict detection off, and in the source of a dataset.
        let is_unique = !table.primary_key.is_empty()
            && table.dataset.is_none()
            && TableOptions::parse(&table.params).detects_conflicts;
        is_unique.then(|| KeyedTable {
            key: table.primary_key.clone(),
            columns: ancho_common::alter::visible(&table.schema.0)
                .fields()
                .iter()
                .map(|field| field.name().clone())
                .collect(),
        })
    };
    key_groups::extend(statement, &table, &|name| session.aggregate_functions().contains_key(name));
}
