//! Statements that lacked memory because of other queries. They run again one at a time, so as not to fail each other again.
use std::{sync::Arc, time::Duration};

use ancho_common::error::{Error, Refinement, Result};
use ancho_frontend::caller::Caller;
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use metrics::{counter, describe_counter};
use tokio::{
    sync::{Mutex, OwnedMutexGuard},
    time::{sleep, timeout},
};

/// A query whose client does not read may keep its memory for ever.
const MAX_RERUNS: usize = 10;
/// Time for the tasks of the last attempt to give their memory back. It doubles.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(15);
/// After this a statement runs out of turn: the one ahead of it may be waiting for a table that it has reserved.
const LONGEST_QUEUE: Duration = Duration::from_secs(120);

const RERUNS: &str = "ancho_memory_reruns_total";

/// Describes the metric, and makes it appear before it first counts.
pub(crate) fn describe_metrics() {
    describe_counter!(RERUNS, "Times that a statement ran again because other queries held the memory");
    counter!(RERUNS).increment(0);
}

/// One for each scheduler. First come, first served.
#[derive(Debug, Default)]
pub(crate) struct RerunQueue(Arc<Mutex<()>>);

impl RerunQueue {
    /// `caller` can end the waits of a statement that is not ended by being dropped.
    pub(crate) fn for_statement(&self, caller: Option<Arc<Caller>>) -> Reruns {
        let pauses = ExponentialBuilder::new().with_min_delay(FIRST_PAUSE).with_max_delay(LONGEST_PAUSE);
        // Jitter, since the statements of two schedulers may have failed each other.
        let pauses = pauses.with_max_times(MAX_RERUNS).with_jitter().build();
        Reruns { queue: Arc::clone(&self.0), turn: None, pauses, caller }
    }
}

/// The reruns of one statement. Once it has the turn, it keeps it until this is dropped.
pub(crate) struct Reruns {
    queue: Arc<Mutex<()>>,
    turn: Option<OwnedMutexGuard<()>>,
    pauses: ExponentialBackoff,
    caller: Option<Arc<Caller>>,
}

impl Reruns {
    /// Whether the statement is to run again after `error`. If so, returns when it may.
    ///
    /// # Errors
    /// `Cancelled` or `Deadline` if it was stopped meanwhile.
    pub(crate) async fn wait_after(&mut self, error: &Error) -> Result<bool> {
        if !error.has_condition(Refinement::MemoryContention) {
            return Ok(false);
        }
        let Some(pause) = self.pauses.next() else { return Ok(false) };
        tracing::debug!(%error, "running a statement again when memory is free");
        match self.caller.clone() {
            Some(caller) => caller.unless_gone(self.wait(pause)).await,
            None => self.wait(pause).await,
        }
    }

    async fn wait(&mut self, pause: Duration) -> Result<bool> {
        if self.turn.is_none() {
            self.turn = timeout(LONGEST_QUEUE, Arc::clone(&self.queue).lock_owned()).await.ok();
        }
        sleep(pause).await;
        counter!(RERUNS).increment(1);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use futures::future::join_all;

    use super::*;
    use crate::retry::surface;

    fn contention() -> Error {
        Error::exhausted("no memory").refined(Refinement::MemoryContention)
    }

    #[tokio::test(start_paused = true)]
    async fn eight_statements_run_again_one_at_a_time() {
        let (queue, running) = (&RerunQueue::default(), &AtomicUsize::new(0));
        let others = join_all((0..8).map(|_| async move {
            let mut reruns = queue.for_statement(None);
            assert!(reruns.wait_after(&contention()).await.unwrap());
            let others = running.fetch_add(1, Relaxed);
            sleep(Duration::from_secs(5)).await;
            running.fetch_sub(1, Relaxed);
            others
        }));
        assert_eq!(others.await, [0; 8]);
    }

    #[tokio::test(start_paused = true)]
    async fn reruns_are_bounded_and_go_on_if_the_turn_never_comes() {
        let queue = RerunQueue::default();
        let (mut stuck, mut next) = (queue.for_statement(None), queue.for_statement(None));
        assert!(!stuck.wait_after(&Error::exhausted("too large")).await.unwrap());
        assert!(stuck.wait_after(&contention()).await.unwrap());
        let mut count = 0;
        while next.wait_after(&contention()).await.unwrap() {
            count += 1;
        }
        assert_eq!((count, stuck.turn.is_some(), next.turn.is_some()), (MAX_RERUNS, true, false));
    }

    #[test]
    fn clients_see_the_sqlstate_of_any_lack_of_memory() {
        assert_eq!(surface(contention()), Error::exhausted("no memory"));
    }
}
