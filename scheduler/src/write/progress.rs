//! How far the change streams that this scheduler writes have come. It is newer than their replicated positions.
use std::collections::HashMap;

use ancho_common::ids::TableId;
use parking_lot::Mutex;

/// The progress of one stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// All changes up to this order are visible.
    pub(crate) order: u64,
    /// The time of the oldest change that may not be visible, in milliseconds since the epoch.
    pub(crate) behind_since_ms: Option<u64>,
}

/// The progress of all streams, by table.
#[derive(Debug, Default)]
pub(crate) struct StreamProgress(Mutex<HashMap<TableId, Progress>>);

impl StreamProgress {
    pub(crate) fn get(&self, table: TableId) -> Option<Progress> {
        self.0.lock().get(&table).copied()
    }

    pub(crate) fn set(&self, table: TableId, progress: Progress) {
        self.0.lock().insert(table, progress);
    }

    pub(crate) fn remove(&self, table: TableId) {
        self.0.lock().remove(&table);
    }
}
