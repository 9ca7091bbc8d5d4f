//! `system.dropped_tables`: what `UNDROP TABLE` can bring back.
use ancho_control::state::{ClusterState, undo::DroppedTable};

use super::arrays::{Columns, numbers, texts, times};

/// The columns of the table, with their names.
pub(super) fn columns(state: &ClusterState) -> Columns {
    let mut all: Vec<&DroppedTable> =
        state.dropped_tables().filter(|dropped| !dropped.table.is_former_layout()).collect();
    all.sort_by_key(|dropped| dropped.dropped_ms());
    vec![
        ("table_name", texts(&all, |dropped| dropped.table.name.to_string())),
        ("table_id", numbers(&all, |dropped| dropped.table.id.0)),
        ("rows", numbers(&all, |dropped| dropped.table.rows())),
        ("bytes", numbers(&all, |dropped| dropped.table.bytes())),
        ("dropped_at", times(&all, |dropped| dropped.dropped_ms())),
        ("expires_at", times(&all, |dropped| dropped.expires_ms())),
        ("kept_in", texts(&all, |dropped| if dropped.table.is_journaled() { "object_store" } else { "executors" })),
    ]
}
