//! What is counted and measured of snapshots, for Prometheus.
//!
//! | name | kind | labels | what |
//! |---|---|---|---|
//! | `dataset_acceleration_snapshot_failure_count` | counter | `dataset` | snapshots that could not be made |
//! | `dataset_acceleration_snapshot_write_timestamp` | gauge | `dataset` | when the newest one was published, seconds since 1970 by the store's clock |
//! | `ancho_snapshot_pending_commits` | gauge | `dataset` | commits since the newest one |
//! | `ancho_scheduler_dropped_tables_with_snapshots` | gauge | | tables that are gone and whose snapshots are not yet, as the leader counts them each hour |
//! | `ancho_journal_objects_deleted_total` | counter | | unused objects that the hourly clean-up has removed |
//! | `ancho_journal_cleanup_failures_total` | counter | | clean-ups of a store that failed |
//! | `ancho_journal_cleanup_backlog` | gauge | | journals that the current or last clean-up has not finished |
use std::{collections::BTreeMap, time::Duration};

use ancho_control::{
    raft::RaftNode,
    state::{ClusterState, TableName},
};
use ancho_core::duty::Wakeups;
use metrics::{Unit, counter, describe_counter, describe_gauge, gauge};

const FAILURES: &str = "dataset_acceleration_snapshot_failure_count";
const WRITTEN: &str = "dataset_acceleration_snapshot_write_timestamp";
const PENDING: &str = "ancho_snapshot_pending_commits";
const JOURNAL_DELETED: &str = "ancho_journal_objects_deleted_total";
const JOURNAL_FAILURES: &str = "ancho_journal_cleanup_failures_total";
const JOURNAL_BACKLOG: &str = "ancho_journal_cleanup_backlog";

/// Keeps the gauges current.
pub(crate) async fn run(node: RaftNode) {
    let (mut wakeups, mut shown) = (Wakeups::new(node.watch(), Duration::from_millis(500)), BTreeMap::new());
    loop {
        let state = wakeups.next().await;
        follow(&state, &mut shown);
    }
}

/// Texts for whoever reads the metrics.
pub(crate) fn describe() {
    describe_counter!(FAILURES, "Snapshots that could not be made");
    describe_gauge!(WRITTEN, Unit::Seconds, "When the newest snapshot of a table was published");
    describe_gauge!(PENDING, "Commits of a table since its newest snapshot");
    describe_counter!(JOURNAL_DELETED, "Unused objects that were deleted from journals");
    describe_counter!(JOURNAL_FAILURES, "Clean-ups of the journals in a store that failed");
    describe_gauge!(JOURNAL_BACKLOG, "Journals that the current or last clean-up has not finished");
    // So that the first failure is an increase.
    counter!(JOURNAL_FAILURES).increment(0);
}

#[expect(clippy::cast_precision_loss, reason = "gauges are for people")]
pub(super) fn published(table: &TableName, at_ms: u64) {
    counter!(FAILURES, "dataset" => table.to_string()).increment(0);
    gauge!(WRITTEN, "dataset" => table.to_string()).set(at_ms as f64 / 1000.0);
}

/// Takes the gauges from the replicated state, so that every scheduler has them, also after a restart. `shown` holds the
/// values that are set already.
fn follow(state: &ClusterState, shown: &mut BTreeMap<TableName, (u64, u64)>) {
    let mut former = std::mem::take(shown);
    for table in state.listed() {
        let Some(newest) = state.snapshots.newest(table.id) else { continue };
        let pending = table.version.saturating_sub(newest.table_version);
        if former.remove(&table.name) != Some((newest.published_ms, pending)) {
            published(&table.name, newest.published_ms);
            gauge!(PENDING, "dataset" => table.name.to_string()).set(pending as f64);
        }
        shown.insert(table.name.clone(), (newest.published_ms, pending));
    }
    // The values of a dropped or renamed table would keep an alert firing for the next one of that name.
    for name in former.keys() {
        for metric in [WRITTEN, PENDING] {
            gauge!(metric, "dataset" => name.to_string()).set(f64::NAN);
        }
    }
}

pub(super) fn left_behind(tables: usize) {
    gauge!("ancho_scheduler_dropped_tables_with_snapshots").set(u32::try_from(tables).unwrap_or(u32::MAX));
}

pub(super) fn failed(table: &TableName) {
    counter!(FAILURES, "dataset" => table.to_string()).increment(1);
}

/// On followers too, so that a former leader's backlog ends.
pub(super) fn journal_cleanup_begins() {
    gauge!(JOURNAL_BACKLOG).set(0);
}

pub(super) fn journals_to_clean(count: usize) {
    gauge!(JOURNAL_BACKLOG).increment(u32::try_from(count).unwrap_or(u32::MAX));
}

pub(super) fn journal_cleaned() {
    gauge!(JOURNAL_BACKLOG).decrement(1);
}

pub(super) fn journal_objects_deleted(count: usize) {
    counter!(JOURNAL_DELETED).increment(count as u64);
}

pub(super) fn journal_cleanup_failed() {
    counter!(JOURNAL_FAILURES).increment(1);
}
