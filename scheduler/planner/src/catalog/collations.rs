//! The collations that the columns of tables declare, by which no statement may order.
use ancho_control::state::{CONSTRAINTS, Table};
use ancho_core::error::Result;
use ancho_sql::logical::collations::{self, sorts_bytes};
use datafusion::{
    datasource::source_as_provider,
    execution::SessionState,
    logical_expr::{LogicalPlan, TableScan},
};

use super::table::AnchoTable;

/// In a session that binds a view only for its columns. Its readers are checked instead, so that a dump with it loads.
#[derive(Debug)]
pub struct OnlyDefining;

/// The columns that declare an order other than that of bytes, each with its collation.
#[must_use]
pub fn declared(table: &Table) -> Vec<(String, String)> {
    // Each statement asks this of each table that it reads, so most constraints are not parsed.
    if !table.params.get(CONSTRAINTS).is_some_and(|json| json.contains("collation")) {
        return Vec::new();
    }
    let columns = table.constraints().unwrap_or_default().details.columns.into_iter();
    columns.filter_map(|(column, own)| Some((column, own.collation.filter(|name| !sorts_bytes(name))?))).collect()
}

/// Refuses a plan of the binder that depends on the order of such a column.
pub(crate) fn check(plan: &LogicalPlan, session: &SessionState) -> Result<()> {
    if session.config().get_extension::<OnlyDefining>().is_some() {
        return Ok(());
    }
    collations::check(plan, &|scan: &TableScan| {
        let Ok(provider) = source_as_provider(&scan.source) else { return Vec::new() };
        provider.downcast_ref::<AnchoTable>().map(|stored| stored.collations.clone()).unwrap_or_default()
    })
}
