//! The dataset loads that this scheduler runs, for `system.loads`. They live in its memory only.
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

/// The loads that run. Clones share them.
#[derive(Debug, Clone, Default)]
pub struct RunningLoads(Arc<Mutex<Vec<Weak<Mutex<LoadStatus>>>>>);

/// How far a load has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LoadStatus {
    pub(super) table: String,
    pub(super) phase: &'static str,
    pub(super) rows: u64,
    pub(super) total_rows: Option<u64>,
}

/// Updates the status of a load, which is listed until the last clone is dropped.
#[derive(Debug, Clone)]
pub struct LoadProgress(Arc<Mutex<LoadStatus>>);

impl RunningLoads {
    /// Lists a load that begins by inspecting its source.
    #[must_use]
    pub fn begin(&self, table: String) -> LoadProgress {
        let status = Arc::new(Mutex::new(LoadStatus { table, phase: "inspecting", rows: 0, total_rows: None }));
        let mut all = self.0.lock();
        all.retain(|load| load.strong_count() > 0);
        all.push(Arc::downgrade(&status));
        LoadProgress(status)
    }

    /// Oldest first.
    pub(super) fn list(&self) -> Vec<LoadStatus> {
        self.0.lock().iter().filter_map(Weak::upgrade).map(|status| status.lock().clone()).collect()
    }
}

impl LoadProgress {
    /// Rows are read now, from the first one on.
    pub fn loading(&self, total_rows: Option<u64>) {
        let mut status = self.0.lock();
        (status.phase, status.rows, status.total_rows) = ("loading", 0, total_rows);
    }

    /// So many rows have been sent to their partitions.
    pub fn sent(&self, rows: u64) {
        self.0.lock().rows = rows;
    }

    /// The rows that have been sent.
    #[must_use]
    pub fn rows(&self) -> u64 {
        self.0.lock().rows
    }

    /// All rows have been sent.
    pub fn committing(&self) {
        self.0.lock().phase = "committing";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_is_listed_while_it_runs_and_counts_again_when_it_is_retried() {
        let loads = RunningLoads::default();
        let listed = || loads.list().into_iter().map(|l| (l.phase, l.rows, l.total_rows)).collect::<Vec<_>>();
        let load = loads.begin("t".to_owned());
        assert_eq!(listed(), [("inspecting", 0, None)]);
        load.loading(Some(10));
        load.sent(4);
        assert_eq!(listed(), [("loading", 4, Some(10))]);
        load.loading(Some(10));
        assert_eq!(listed(), [("loading", 0, Some(10))]);
        load.sent(10);
        load.committing();
        assert_eq!(listed(), [("committing", 10, Some(10))]);
        drop(load);
        assert!(listed().is_empty());
    }
}
