//! Whether a table can be given a layout. Pure.
use ancho_control::state::{ClusterState, NewPartition, NewTable, Table};
use ancho_core::{
    error::{Error, Result},
    partition::{PartitionSpec, limit::check_new_partitions},
    table_options::{TableOptions, cold::is_of_cold_tier},
};
use ancho_planner::catalog::disks::DiskReport;

/// The partitions of a layout that are known beforehand.
///
/// # Errors
/// Why the table cannot have it.
pub(super) fn first_partitions(
    state: &ClusterState,
    table: &Table,
    spec: &PartitionSpec,
    automatic: bool,
) -> Result<Vec<NewPartition>> {
    let name = &table.name;
    if name.is_temporary() {
        return Err(Error::unsupported(
            "repartitioning a temporary table is not supported; create it with PARTITION BY",
        ));
    }
    if automatic && state.cold_tiers().any(|(id, _)| id == table.id) {
        return Err(Error::unsupported(format!("table {name} has a cold tier, so only ALTER TABLE repartitions it")));
    }
    if automatic && !TableOptions::parse(&table.params).spreads {
        return Err(Error::unsupported(format!("table {name} has spread = 'off'")));
    }
    if automatic
        && !table.snapshot_policy()?.creates
        && table
            .partitions
            .values()
            .any(|partition| partition.journal.is_none() && state.is_restorable(table, partition))
    {
        return Err(Error::unsupported(format!(
            "table {name} fails over from a snapshot, and its option `snapshots` allows none of new partitions"
        )));
    }
    let declared = NewTable {
        name: name.clone(),
        if_not_exists: false,
        or_replace: false,
        schema: table.schema.clone(),
        partition_spec: spec.clone(),
        primary_key: table.primary_key.clone(),
        params: table.params.clone(),
        dataset: None,
        loading: false,
        partitions: Vec::new(),
    };
    let keys = declared.validate()?.enumerated_keys().unwrap_or_default();
    check_new_partitions(&name.to_string(), 0, keys.len())?;
    Ok(keys.into_iter().map(|key| NewPartition { key, owners: Vec::new() }).collect())
}

/// Whether the executors together can hold a second copy. A single disk that fills up fails the copy instead.
///
/// # Errors
/// `Exhausted`, with both sizes.
pub(super) fn disk_space(table: &Table, reports: &[DiskReport]) -> Result<()> {
    let executors = || reports.iter().filter(|report| report.role == crate::survey::EXECUTOR);
    let usable: Option<u64> = executors().map(|report| report.disk.map(|disk| disk.usable_bytes())).sum();
    let needed = table.bytes().saturating_mul(table.replicas().min(executors().count()) as u64);
    // The table's bytes still count deleted rows, but it cannot take more than the disks hold.
    let used = executors()
        .filter_map(|report| report.disk)
        .map(|disk| disk.total_bytes.saturating_sub(disk.free_bytes))
        .sum::<u64>();
    let needed = if table.params.keys().any(|name| is_of_cold_tier(name)) { needed } else { needed.min(used) };
    match usable {
        Some(usable) if usable < needed && !table.is_in_memory() => Err(Error::exhausted(format!(
            "repartitioning table {} needs {needed} bytes of disk for a second copy, and the executors have {usable}; \
             free some space or add an executor",
            table.name
        ))),
        _ => Ok(()),
    }
}
