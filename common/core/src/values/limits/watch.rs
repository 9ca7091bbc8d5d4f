//! Ends planning that takes too long or whose client has left.
//!
//! Planning does not yield to the runtime, so dropping its future does not stop it. Instead the planner's passes call
//! [`checkpoint`], which looks at the statement that the thread is polling. The time limit applies to one poll: waiting
//! and running rows end a poll, and so do not count.
use std::{
    cell::RefCell,
    future::poll_fn,
    time::{Duration, Instant},
};

use tokio_util::sync::CancellationToken;

use super::{memory::constants_limit, too_complex, too_large};
use crate::runtime::error::{Error, ErrorKind, Result};

/// The planning time limit unless the operator sets one.
pub const DEFAULT_PLANNING_TIME: Duration = Duration::from_secs(60);

/// What a statement is planned under.
#[derive(Debug, Clone)]
pub struct Watch {
    /// Longest time for planning.
    pub time_limit: Duration,
    /// Cancelled when nobody waits for the statement any more.
    pub abandoned: CancellationToken,
    /// Stack that planning needs, if more than a thread has; otherwise 0.
    pub stack_bytes: usize,
}

struct Poll {
    watch: Watch,
    started: Instant,
    /// Bytes of constants that were folded since the plan was last measured.
    constants: u64,
}

thread_local! {
    static CURRENT: RefCell<Option<Poll>> = const { RefCell::new(None) };
}

/// Puts the former poll back, also after a panic.
struct Restore(Option<Poll>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

impl Watch {
    /// Runs `work` under this watch.
    pub async fn run<F: Future>(mut self, work: F) -> F::Output {
        let mut work = Box::pin(work);
        poll_fn(move |context| {
            let poll = Poll { watch: self.clone(), started: Instant::now(), constants: 0 };
            let _restore = Restore(CURRENT.replace(Some(poll)));
            let polled = stacker::maybe_grow(self.stack_bytes, self.stack_bytes, || work.as_mut().poll(context));
            self.stack_bytes = CURRENT.with_borrow(|poll| poll.as_ref().map_or(0, |poll| poll.watch.stack_bytes));
            polled
        })
        .await
    }
}

/// Gives the statement at least so much stack from its next poll on.
pub fn require_stack(bytes: usize) {
    CURRENT.with_borrow_mut(|poll| {
        if let Some(poll) = poll {
            poll.watch.stack_bytes = poll.watch.stack_bytes.max(bytes);
        }
    });
}

/// Runs `wait`, which blocks the thread, without counting its time as planning.
pub fn uncounted<T>(wait: impl FnOnce() -> T) -> T {
    let (begun, outcome) = (Instant::now(), wait());
    CURRENT.with_borrow_mut(|poll| poll.iter_mut().for_each(|poll| poll.started += begun.elapsed()));
    outcome
}

/// Fails if planning is to end. Outside of a watch it never does.
///
/// # Errors
/// The time is up, or the client has left.
pub fn checkpoint() -> Result<()> {
    CURRENT.with_borrow(|poll| match poll {
        Some(poll) if poll.watch.abandoned.is_cancelled() => {
            Err(Error::new(ErrorKind::Cancelled, "the statement was cancelled while it was planned"))
        }
        Some(poll) if poll.started.elapsed() > poll.watch.time_limit => Err(too_complex(format!(
            "planning took longer than the limit of {:?} (--planning-timeout); simplify or split the statement",
            poll.watch.time_limit
        ))),
        _ => Ok(()),
    })
}

/// Counts a folded constant, so that one pass of the optimizer cannot fill the memory with them.
pub(super) fn count_constant(bytes: u64) -> Result<()> {
    CURRENT.with_borrow_mut(|poll| {
        let Some(poll) = poll else { return Ok(()) };
        check_constants(poll.constants + bytes)?;
        poll.constants += bytes;
        Ok(())
    })
}

/// Reports how many bytes of constants the plan holds now.
///
/// # Errors
/// They are too many.
pub fn measured_constants(bytes: u64) -> Result<()> {
    CURRENT.with_borrow_mut(|poll| poll.iter_mut().for_each(|poll| poll.constants = 0));
    check_constants(bytes)
}

fn check_constants(bytes: u64) -> Result<()> {
    if bytes <= constants_limit() {
        return Ok(());
    }
    Err(too_large(format!(
        "the constants of the statement exceed the limit of {} MiB, a quarter of --memory",
        constants_limit() >> 20
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn watch(time_limit: Duration) -> Watch {
        Watch { time_limit, abandoned: CancellationToken::new(), stack_bytes: 0 }
    }

    #[tokio::test]
    async fn computing_counts_and_waiting_does_not() {
        let computing = watch(Duration::from_millis(1)).run(async {
            std::thread::sleep(Duration::from_millis(5));
            checkpoint()
        });
        assert_eq!(computing.await.unwrap_err().sqlstate(), "54001");
        let waiting = watch(Duration::from_millis(500)).run(async {
            tokio::time::sleep(Duration::from_millis(600)).await;
            checkpoint()
        });
        waiting.await.unwrap();
    }

    #[tokio::test]
    async fn an_abandoned_statement_ends_and_leaves_the_thread_clean() {
        let watch = watch(DEFAULT_PLANNING_TIME);
        watch.abandoned.cancel();
        assert_eq!(watch.run(async { checkpoint() }).await.unwrap_err().kind, ErrorKind::Cancelled);
        checkpoint().unwrap();
    }
}
