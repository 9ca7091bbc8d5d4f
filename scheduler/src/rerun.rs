//! Statements that lacked memory because of other queries. They run again one at a time, so as not to fail each other again.
use std::{sync::Arc, time::Duration};

use ancho_core::error::{Condition, Error, Result};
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

/// The reruns of one statement. It has the turn until its run fails, or this is dropped.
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
    /// `Cancelled` or `Deadline` if it was stopped meanwhile; `Exhausted` after the last rerun.
    pub(crate) async fn wait_after(&mut self, error: &Error) -> Result<bool> {
        if !error.has_condition(Condition::MemoryContention) {
            return Ok(false);
        }
        let Some(pause) = self.pauses.next() else {
            let text = format!("{}; it ran again {MAX_RERUNS} times, and may not fit alone either", error.message);
            return Err(Error::exhausted(text));
        };
        tracing::debug!(%error, "running a statement again when memory is free");
        match self.caller.clone() {
            Some(caller) => caller.unless_gone(self.wait(pause)).await,
            None => self.wait(pause).await,
        }
    }

    async fn wait(&mut self, pause: Duration) -> Result<bool> {
        // A statement that never fits must not hold up the others.
        self.turn = None;
        sleep(pause.saturating_sub(FIRST_PAUSE)).await;
        self.turn = timeout(LONGEST_QUEUE, Arc::clone(&self.queue).lock_owned()).await.ok();
        // The statement that had the turn has only just ended, and its tasks may still hold memory.
        sleep(FIRST_PAUSE).await;
        counter!(RERUNS).increment(1);
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use futures::future::join_all;

    use super::*;

    fn contention() -> Error {
        Error::exhausted("no memory").with(Condition::MemoryContention)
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
        for _ in 0..MAX_RERUNS {
            assert!(next.wait_after(&contention()).await.unwrap());
        }
        assert!(stuck.turn.is_some() && next.turn.is_none());
        let last = next.wait_after(&contention()).await.unwrap_err();
        assert_eq!(last, Error::exhausted("no memory; it ran again 10 times, and may not fit alone either"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_statement_that_fails_again_lets_the_next_one_run() {
        let (queue, runs) = (&RerunQueue::default(), &AtomicUsize::new(0));
        let mut hopeless = queue.for_statement(None);
        assert!(hopeless.wait_after(&contention()).await.unwrap());
        let failing = async move {
            while hopeless.wait_after(&contention()).await.is_ok() {
                runs.fetch_add(1, Relaxed);
            }
        };
        let next = async {
            assert!(queue.for_statement(None).wait_after(&contention()).await.unwrap());
            runs.load(Relaxed)
        };
        assert_eq!(futures::future::join(failing, next).await.1, 0);
    }
}
