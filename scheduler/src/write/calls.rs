//! Limits the per-partition calls of a commit. Dropping a call resets its HTTP/2 stream, and a server that sees many
//! resets at once closes the connection, with the calls of all other statements on it.
use std::{
    collections::HashMap,
    future::Future,
    sync::{Arc, OnceLock},
};

use ancho_core::error::{Error, Result};
use futures::future::join_all;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// Calls in flight to one executor. A cancelled statement drops them, and h2 tolerates 20 resets by default.
const MAX_IN_FLIGHT: usize = 16;

/// The calls of one commit. After the first failure no further call starts, and all that fail report that one.
#[derive(Default)]
pub(super) struct Calls {
    slots: Mutex<HashMap<String, Arc<Semaphore>>>,
    failure: OnceLock<Error>,
}

impl Calls {
    /// Makes a call once the executor at `url` has a free slot.
    pub(super) async fn run<T>(&self, url: &str, call: impl Future<Output = Result<T>>) -> Result<T> {
        let slots = self.slots_of(url);
        let _slot = slots.acquire().await.map_err(|e| Error::internal(e.to_string()))?;
        if let Some(error) = self.failure.get() {
            return Err(error.clone());
        }
        call.await.map_err(|error| self.failure.get_or_init(|| error).clone())
    }

    fn slots_of(&self, url: &str) -> Arc<Semaphore> {
        let mut slots = self.slots.lock();
        Arc::clone(slots.entry(url.to_owned()).or_insert_with(|| Arc::new(Semaphore::new(MAX_IN_FLIGHT))))
    }
}

/// As `try_join_all`, but a failure does not drop the others.
pub(super) async fn finish_all<T, F: Future<Output = Result<T>>>(calls: Vec<F>) -> Result<Vec<T>> {
    join_all(calls).await.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const PARTITIONS: usize = 600;

    #[derive(Default)]
    struct Executor {
        started: Cell<usize>,
        finished: Cell<usize>,
        peak: Cell<usize>,
    }

    impl Executor {
        async fn call(&self, partition: usize, fails: bool) -> Result<usize> {
            self.started.set(self.started.get() + 1);
            self.peak.set(self.peak.get().max(self.started.get() - self.finished.get()));
            for _ in 0..if fails { 100 } else { 200 } {
                tokio::task::yield_now().await;
            }
            self.finished.set(self.finished.get() + 1);
            if fails { Err(Error::exhausted("the disk is full")) } else { Ok(partition) }
        }
    }

    /// One call per partition, spread over two executors.
    async fn write(failing: Option<usize>) -> (Result<Vec<usize>>, [Executor; 2]) {
        let (calls, executors) = (Calls::default(), <[Executor; 2]>::default());
        let call = |p: usize| calls.run(["a", "b"][p % 2], executors[p % 2].call(p, failing == Some(p)));
        let outcome = finish_all((0..PARTITIONS).map(call).collect()).await;
        (outcome, executors)
    }

    #[tokio::test]
    async fn each_executor_has_a_bounded_number_of_calls_in_flight() {
        let (outcome, executors) = write(None).await;
        assert_eq!(outcome, Ok((0..PARTITIONS).collect()));
        assert_eq!(executors.map(|executor| executor.peak.get()), [MAX_IN_FLIGHT; 2]);
    }

    #[tokio::test]
    async fn a_failure_drops_no_call_and_starts_no_more() {
        let (outcome, executors) = write(Some(3)).await;
        assert_eq!(outcome, Err(Error::exhausted("the disk is full")));
        for executor in executors {
            assert_eq!((executor.started.get(), executor.finished.get()), (MAX_IN_FLIGHT, MAX_IN_FLIGHT));
        }
    }
}
