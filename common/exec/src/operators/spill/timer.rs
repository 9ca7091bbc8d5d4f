//! Times an operator's own work, and interrupts long work so that the task can be cancelled.
use std::time::{Duration, Instant};

use ancho_core::compute::task::yield_now;
use datafusion::physical_plan::metrics::Time;

/// Longest time between two yields, as far as the steps of the work allow.
const TIME_SLICE: Duration = Duration::from_millis(10);

/// Adds the time until it is dropped to a metric, except for the time that other tasks run.
#[derive(Debug)]
pub(in crate::operators) struct Timer {
    metric: Time,
    since: Instant,
}

impl Timer {
    pub(in crate::operators) fn start(metric: &Time) -> Self {
        Self { metric: metric.clone(), since: Instant::now() }
    }

    /// Returns to the runtime if the time slice is used up.
    pub(in crate::operators) async fn yield_if_due(&mut self) {
        if self.since.elapsed() >= TIME_SLICE {
            self.metric.add_elapsed(self.since);
            yield_now().await;
            self.since = Instant::now();
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.metric.add_elapsed(self.since);
    }
}
