//! What is counted and measured of snapshots, for Prometheus.
//!
//! | name | kind | labels | what |
//! |---|---|---|---|
//! | `dataset_acceleration_snapshot_failure_count` | counter | `dataset` | snapshots that could not be made |
//! | `dataset_acceleration_snapshot_write_timestamp` | gauge | `dataset` | when the newest one was published, seconds since 1970 by the store's clock |
//! | `ancho_scheduler_dropped_tables_with_snapshots` | gauge | | tables that are gone and whose snapshots are not yet, as the leader counts them each hour |
use std::collections::BTreeMap;

use ancho_common::ids::TableId;
use ancho_control::state::{ClusterState, TableName};
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const FAILURES: &str = "dataset_acceleration_snapshot_failure_count";
const WRITTEN: &str = "dataset_acceleration_snapshot_write_timestamp";

/// Texts for whoever reads the metrics.
pub(crate) fn describe() {
    describe_counter!(FAILURES, "Snapshots that could not be made");
    describe_gauge!(WRITTEN, Unit::Seconds, "When the newest snapshot of a table was published");
}

#[expect(clippy::cast_precision_loss, reason = "gauges are for people")]
pub(super) fn published(table: &TableName, at_ms: u64) {
    counter!(FAILURES, "dataset" => table.to_string()).increment(0);
    gauge!(WRITTEN, "dataset" => table.to_string()).set(at_ms as f64 / 1000.0);
}

/// Takes the times from the replicated state, so that every scheduler has them, also after a restart. `shown` holds those
/// that are set already.
pub(super) fn follow(state: &ClusterState, shown: &mut BTreeMap<TableId, u64>) {
    shown.retain(|id, _| state.tables.contains_key(id));
    for table in state.listed() {
        if let Some(newest) = state.snapshots.newest(table.id)
            && shown.insert(table.id, newest.published_ms) != Some(newest.published_ms)
        {
            published(&table.name, newest.published_ms);
        }
    }
}

pub(super) fn left_behind(tables: usize) {
    gauge!("ancho_scheduler_dropped_tables_with_snapshots").set(u32::try_from(tables).unwrap_or(u32::MAX));
}

pub(super) fn failed(table: &TableName) {
    counter!(FAILURES, "dataset" => table.to_string()).increment(1);
}
