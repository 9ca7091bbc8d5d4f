//! When a duty takes its next round: after a change or at a due time, at a limited rate.
use std::time::Duration;

use tokio::{
    sync::watch,
    time::{Instant, sleep_until},
};

/// Coalesces the changes of a value into rounds. Only the first change after a round wakes the task.
#[derive(Debug)]
pub struct Wakeups<T> {
    values: watch::Receiver<T>,
    gap: Duration,
    /// The end of the gap after the last round, once that round is over.
    earliest: Option<Instant>,
    due: Option<Instant>,
}

impl<T: Clone> Wakeups<T> {
    /// `gap` is the least time before each round, and the most that a change waits. The first round needs no change.
    pub fn new(values: watch::Receiver<T>, gap: Duration) -> Self {
        Self { values, gap, earliest: None, due: Some(Instant::now()) }
    }

    /// Asks for the next round by this time, even if nothing changes.
    pub fn at(&mut self, due: impl Into<Option<Instant>>) {
        self.due = self.due.into_iter().chain(due.into()).min();
    }

    /// Asks for the next round right after the gap, while work is unfinished.
    pub fn again_if(&mut self, unfinished: bool) {
        self.at(unfinished.then(Instant::now));
    }

    /// Waits for the next round, and returns the newest value. Cancel-safe.
    pub async fn next(&mut self) -> T {
        let earliest = *self.earliest.get_or_insert(Instant::now() + self.gap);
        let soon = tokio::select! {
            // A statement often makes several changes in a row.
            Ok(()) = self.values.changed() => Some(Instant::now() + self.gap / 2),
            () = until(self.due) => None,
        };
        self.at(soon);
        until(self.due.max(Some(earliest))).await;
        (self.earliest, self.due) = (None, None);
        self.values.borrow_and_update().clone()
    }
}

/// Waits for a moment, forever without one.
pub async fn until(moment: Option<Instant>) {
    match moment {
        Some(moment) => sleep_until(moment).await,
        None => std::future::pending().await,
    }
}
