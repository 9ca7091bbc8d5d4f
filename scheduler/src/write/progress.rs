//! How far the change streams that this scheduler writes have come. It is newer than their replicated positions.
use std::{collections::HashMap, sync::Arc, time::Duration};

use ancho_core::ids::TableId;
use parking_lot::Mutex;

/// After so long without a measurement, as during a long commit, any changes may have arrived.
const STALE_MS: u64 = 1000;

/// The progress of one stream.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// All changes up to this order are visible.
    pub(crate) order: u64,
    /// The time of the oldest change that may not be visible, in milliseconds since the epoch.
    pub(crate) behind_since_ms: Option<u64>,
    pub(crate) measured_ms: u64,
    pub(crate) commits_apart: bool,
    pub(crate) is_overdue: bool,
    /// The name of the source's log, and what the source keeps of it.
    pub(crate) log: Option<Arc<str>>,
    pub(crate) log_bytes: Option<u64>,
}

impl Progress {
    pub(crate) fn since_ms(&self, now_ms: u64) -> Option<u64> {
        self.behind_since_ms.or((now_ms > self.measured_ms + STALE_MS).then_some(self.measured_ms))
    }

    pub(crate) fn lag(&self, now_ms: u64) -> Duration {
        Duration::from_millis(self.since_ms(now_ms).map_or(0, |since| now_ms.saturating_sub(since)))
    }
}

/// The progress of all streams, by table.
#[derive(Debug, Default)]
pub(crate) struct StreamProgress {
    tables: Mutex<HashMap<TableId, Progress>>,
    /// Keeps an older report from overtaking a newer one.
    pub(crate) reporting: tokio::sync::Mutex<()>,
}

impl StreamProgress {
    pub(crate) fn get(&self, table: TableId) -> Option<Progress> {
        self.tables.lock().get(&table).cloned()
    }

    pub(crate) fn set(&self, table: TableId, progress: Progress) {
        self.tables.lock().insert(table, progress);
    }

    pub(crate) fn remove(&self, table: TableId) {
        self.tables.lock().remove(&table);
    }
}
