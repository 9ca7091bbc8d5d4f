//! Work on chunks in parallel, with results in the order of the file.
use std::{collections::VecDeque, num::NonZero, sync::LazyLock};

use ancho_core::{
    compute::task,
    error::{Error, Result},
};
use tokio_util::task::AbortOnDropHandle;

/// Each task holds a chunk in memory, and one thread cannot cut chunks for many more.
static LIMIT: LazyLock<usize> = LazyLock::new(|| std::thread::available_parallelism().map_or(1, NonZero::get).min(16));

pub struct Tasks<T>(VecDeque<AbortOnDropHandle<Result<T>>>);

impl<T> Default for Tasks<T> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<T: Send + 'static> Tasks<T> {
    /// Starts `work`. If all cores are busy, waits for the oldest task and returns its result.
    pub async fn push(&mut self, work: impl FnOnce() -> Result<T> + Send + 'static) -> Result<Option<T>> {
        let account = task::current();
        let work = move || match &account {
            Some(account) => task::enter(account, work),
            None => work(),
        };
        // A plain task would wait in this worker's own slot, which no other worker takes from.
        self.0.push_back(AbortOnDropHandle::new(tokio::task::spawn_blocking(work)));
        if self.0.len() > *LIMIT { self.pop().await } else { Ok(None) }
    }

    /// The result of the oldest task.
    pub async fn pop(&mut self) -> Result<Option<T>> {
        let Some(task) = self.0.pop_front() else { return Ok(None) };
        match task.await {
            Ok(result) => result.map(Some),
            Err(ended) if ended.is_panic() => Err(Error::internal(format!("a task ended abnormally: {ended}"))),
            Err(_) => Err(Error::unavailable("this process is ending; try again")),
        }
    }

    /// The first error in the file: one of a running task, or else `later`.
    pub async fn first_error(&mut self, later: Error) -> Error {
        loop {
            match self.pop().await {
                Ok(Some(_)) => {}
                Ok(None) => return later,
                Err(earlier) => return earlier,
            }
        }
    }
}
