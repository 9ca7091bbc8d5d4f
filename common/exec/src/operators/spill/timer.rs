//! Times an operator's own work, and interrupts long work so that the task can be cancelled.
use std::{
    future::poll_fn,
    task::Poll,
    time::{Duration, Instant},
};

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

    /// Returns to the runtime if the time slice is used up. It wakes itself, as paced streams do: after Tokio's `yield_now`
    /// those would run dozens of turns first.
    pub(in crate::operators) async fn yield_if_due(&mut self) {
        if self.since.elapsed() >= TIME_SLICE {
            self.metric.add_elapsed(self.since);
            let mut yielded = false;
            poll_fn(|context| {
                if std::mem::replace(&mut yielded, true) {
                    return Poll::Ready(());
                }
                context.waker().wake_by_ref();
                Poll::Pending
            })
            .await;
            self.since = Instant::now();
        }
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        self.metric.add_elapsed(self.since);
    }
}
