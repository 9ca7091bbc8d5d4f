//! The collations that the columns of tables declare, by which no statement may order.
use std::sync::Arc;

use ancho_control::state::{Table, details::Details};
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

/// In a session that binds expressions over one row: the collations of its columns.
#[derive(Debug)]
struct OfRow(Vec<(String, String)>);

/// The columns that declare an order other than that of bytes, each with its collation.
#[must_use]
pub fn declared(table: &Table) -> Vec<(String, String)> {
    declared_in(&table.constraints().unwrap_or_default().details)
}

/// The same for a table that is not stored yet.
#[must_use]
pub fn declared_in(details: &Details) -> Vec<(String, String)> {
    let named = details.columns.iter().filter_map(|(column, own)| Some((column, own.collation.as_ref()?)));
    named.filter(|(_, name)| !sorts_bytes(name)).map(|(column, name)| (column.clone(), name.clone())).collect()
}

/// The session for a new expression over a row with these collations. Stored ones are bound without them, so that those of
/// 0.3.0 keep working.
#[must_use]
pub fn over_row(session: &SessionState, collations: Vec<(String, String)>) -> Box<SessionState> {
    let mut session = Box::new(session.clone());
    session.config_mut().set_extension(Arc::new(OfRow(collations)));
    session
}

fn of_scan(scan: &TableScan, session: &SessionState) -> Vec<(String, String)> {
    if let Some(row) = session.config().get_extension::<OfRow>() {
        return row.0.clone();
    }
    let Ok(provider) = source_as_provider(&scan.source) else { return Vec::new() };
    provider.downcast_ref::<AnchoTable>().map(|stored| stored.collations.clone()).unwrap_or_default()
}

pub(super) fn are_scanned(plan: &LogicalPlan, session: &SessionState) -> bool {
    collations::is_collated(plan, &|scan: &TableScan| of_scan(scan, session)).unwrap_or(true)
}

/// The collation of each column of a plan of the binder. Empty if its tables declare none.
///
/// # Errors
/// It depends on the order of such a column.
pub fn of_outputs(plan: &LogicalPlan, session: &SessionState) -> Result<Vec<Option<String>>> {
    collations::of_outputs(plan, &|scan: &TableScan| of_scan(scan, session))
}

/// Refuses a plan of the binder that depends on the order of such a column.
pub(crate) fn check(plan: &LogicalPlan, session: &SessionState) -> Result<()> {
    if session.config().get_extension::<OnlyDefining>().is_some() {
        return Ok(());
    }
    collations::check(plan, &|scan: &TableScan| of_scan(scan, session))
}
