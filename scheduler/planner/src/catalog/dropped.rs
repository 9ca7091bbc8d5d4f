//! `system.dropped_tables`: what `UNDROP TABLE` can bring back.
use std::sync::Arc;

use ancho_control::state::{ClusterState, undo::DroppedTable};
use arrow::array::{ArrayRef, StringArray, UInt64Array};

use super::system::moments;

/// The columns of the table, with their names.
pub(super) fn columns(state: &ClusterState) -> Vec<(&'static str, ArrayRef)> {
    let mut all: Vec<&DroppedTable> =
        state.dropped_tables().filter(|dropped| !dropped.table.is_former_layout()).collect();
    all.sort_by_key(|dropped| dropped.dropped_ms());
    let text = |of: &dyn Fn(&DroppedTable) -> String| -> ArrayRef {
        Arc::new(StringArray::from_iter_values(all.iter().copied().map(of)))
    };
    let number = |of: &dyn Fn(&DroppedTable) -> u64| -> ArrayRef {
        Arc::new(UInt64Array::from_iter_values(all.iter().copied().map(of)))
    };
    let kept_in =
        |dropped: &DroppedTable| String::from(if dropped.table.is_journaled() { "object_store" } else { "executors" });
    vec![
        ("table_name", text(&|dropped| dropped.table.name.to_string())),
        ("table_id", number(&|dropped| dropped.table.id.0)),
        ("rows", number(&|dropped| dropped.table.rows())),
        ("bytes", number(&|dropped| dropped.table.bytes())),
        ("dropped_at", moments(all.iter().map(|dropped| dropped.dropped_ms()))),
        ("expires_at", moments(all.iter().map(|dropped| dropped.expires_ms()))),
        ("kept_in", text(&kept_in)),
    ]
}
