//! Where the snapshots of a table go.
use ancho_core::{
    error::{Error, Result},
    snapshot::{SnapshotLocation, policy::SnapshotPolicy},
};

use crate::state::{ClusterState, Command, Table};

/// Where a table's snapshots go.
///
/// # Errors
/// `Invalid` where nobody said so.
pub fn location_of(state: &ClusterState, table: &Table) -> Result<SnapshotLocation> {
    if table.name.is_temporary() {
        return Err(Error::invalid(format!("temporary table {} has no snapshots", table.name.table)));
    }
    state.snapshots.location_for(&table.params).ok_or_else(|| {
        Error::invalid(format!(
            "no place for snapshots of table {} is known; apply a spec with runtime.state.location, or set the table's \
             option snapshots_location",
            table.name
        ))
    })
}

/// Refuses to define a table whose snapshots are to be made unasked and have nowhere to go.
///
/// # Errors
/// `Invalid`.
pub fn check_place(state: &ClusterState, command: &Command) -> Result<()> {
    let (params, has_source) = match command {
        Command::CreateTable(new) => (&new.params, new.dataset.is_some()),
        Command::SetParams { table, params, .. } => {
            if let Some(table) = state.tables.get(table) {
                super::schemas::check_temporary_options(&table.name, params)?;
            }
            (params, state.tables.get(table).is_some_and(|table| table.dataset.is_some()))
        }
        _ => return Ok(()),
    };
    let unasked = SnapshotPolicy::of(params, has_source).is_ok_and(|policy| policy.automatic.is_some());
    if unasked && state.snapshots.location_for(params).is_none() {
        return Err(Error::invalid(
            "snapshots are to be made, and no place for them is known; set the option snapshots_location, or apply \
             a spec with runtime.state.location first",
        ));
    }
    Ok(())
}

/// Where what is listed of a table is: for one that mirrors what another cluster publishes, there.
///
/// # Errors
/// As [`location_of`].
pub fn listed_in(state: &ClusterState, table: &Table) -> Result<SnapshotLocation> {
    match table.dataset.as_ref().filter(|_| table.is_published_elsewhere()) {
        None => location_of(state, table),
        Some(dataset) => SnapshotLocation::of(&dataset.spec()?.source).map_err(Error::invalid),
    }
}
