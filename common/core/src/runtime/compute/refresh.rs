//! The `refresh-worker` pool: bulk refreshes of datasets run there, at a lower priority than queries.
//!
//! A scheduler moves a refresh there with [`run`]. The tasks that it spawns stay there, and its calls to other nodes carry
//! a header ([`mark`]) by which [`OnCompute`](super::OnCompute) runs them on that node's pool.
use std::{
    cell::{Cell, RefCell},
    sync::{Arc, OnceLock, Weak},
};

use futures::future::BoxFuture;
use http::{HeaderMap, HeaderValue};
use tokio::runtime::Handle;

use super::{Owned, priority, run_on, start_runtime};
use crate::runtime::error::Result;

/// The name of its threads.
pub const THREAD_NAME: &str = "refresh-worker";
/// Their nice value is so far above that of query threads. Such a thread gets a third of the CPU time of one beside it, so a
/// refresh goes on under any load, and soon releases a lock that a query needs.
pub const NICE: i32 = 5;

const HEADER: &str = "x-ancho-refresh";

thread_local! {
    /// The pool of a compute thread's node.
    static POOL: RefCell<Weak<Pool>> = const { RefCell::new(Weak::new()) };
    static IS_WORKER: Cell<bool> = const { Cell::new(false) };
}

/// Its threads start with the first refresh.
pub(super) struct Pool {
    network: Option<Handle>,
    on_thread_start: fn(),
    runtime: OnceLock<Option<(Handle, Owned)>>,
}

impl Pool {
    pub(super) fn new(network: Option<Handle>, on_thread_start: fn()) -> Arc<Self> {
        Arc::new(Self { network, on_thread_start, runtime: OnceLock::new() })
    }

    /// Makes it the one that [`run`] uses on this thread.
    pub(super) fn attach(pool: Weak<Self>) {
        POOL.set(pool);
    }

    /// `None` if it could not be started.
    pub(super) fn handle(&self) -> Option<&Handle> {
        self.runtime.get_or_init(|| self.start()).as_ref().map(|(handle, _)| handle)
    }

    fn start(&self) -> Option<(Handle, Owned)> {
        let hook = self.on_thread_start;
        let started = start_runtime(THREAD_NAME, self.network.clone(), move || {
            IS_WORKER.set(true);
            priority::lower(priority::NICE + NICE);
            hook();
        });
        started.inspect_err(|error| tracing::warn!(%error, "refreshes share the threads of queries")).ok()
    }
}

/// Runs `work` on the pool if called on a compute thread, and otherwise in place. Dropping the future ends it.
///
/// # Errors
/// As [`Compute::run`](super::Compute::run).
pub async fn run<T: Send + 'static>(work: BoxFuture<'static, Result<T>>) -> Result<T> {
    let handle = POOL.with_borrow(Weak::upgrade).and_then(|pool| pool.handle().cloned());
    match handle {
        Some(handle) => run_on(&handle, work).await,
        None => work.await,
    }
}

/// Marks a call as part of a refresh, if it is made on the pool.
pub fn mark(headers: &mut HeaderMap) {
    if IS_WORKER.get() {
        headers.insert(HEADER, HeaderValue::from_static("1"));
    }
}

pub(super) fn is_marked(headers: &HeaderMap) -> bool {
    headers.contains_key(HEADER)
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;

    use super::*;
    use crate::runtime::compute::{Compute, network};

    /// The name and nice value of this thread, and whether its calls are marked.
    fn this_thread() -> (String, i32, bool) {
        let mut headers = HeaderMap::new();
        mark(&mut headers);
        let name = std::thread::current().name().unwrap().to_owned();
        (name, getpriority_process(None).unwrap(), is_marked(&headers))
    }

    #[tokio::test]
    async fn the_pool_starts_with_the_first_refresh_and_ranks_below_queries_as_they_do_below_the_network() {
        let (compute, own) = (Compute::start().unwrap(), getpriority_process(None).unwrap());
        let lowered = |by: i32| if cfg!(target_os = "linux") { (own + by).min(19) } else { own };
        assert!(compute.refresh.runtime.get().is_none());

        let refresh = run(Box::pin(async {
            let blocking = tokio::task::spawn_blocking(this_thread).await.unwrap();
            Ok((this_thread(), blocking, network().unwrap().id()))
        }));
        let (worker, blocking, its_network) = compute.run(refresh).await.unwrap();
        assert_eq!(worker, (THREAD_NAME.to_owned(), lowered(priority::NICE + NICE), true));
        assert_eq!((blocking, its_network), (worker, Handle::current().id()));

        let query = compute.run(async { Ok(this_thread()) }).await.unwrap();
        assert_eq!(query, ("ancho-compute".to_owned(), lowered(priority::NICE), false));
        assert_eq!(getpriority_process(None).unwrap(), own);
    }
}
