//! The `refresh-worker` pool: bulk refreshes of datasets run there, at a lower priority than queries.
//!
//! A scheduler moves a refresh there with [`run`]. The tasks that it spawns stay there, and its calls to other nodes carry
//! a header ([`mark`]) by which [`OnCompute`](super::OnCompute) runs them on that node's pool.
use futures::future::BoxFuture;
use http::HeaderMap;

use super::{pool::Pool, run_on};
use crate::runtime::error::Result;

/// The name of its threads.
pub const THREAD_NAME: &str = "refresh-worker";
/// Their nice value is so far above that of short queries. Such a thread gets a third of the CPU time of one beside it, so a
/// refresh goes on under any load, and soon releases a lock that a query needs.
pub const NICE: i32 = 5;

/// Runs `work` on the pool if called on a compute thread, and otherwise in place. Dropping the future ends it.
///
/// # Errors
/// As [`Compute::run`](super::Compute::run).
pub async fn run<T: Send + 'static>(work: BoxFuture<'static, Result<T>>) -> Result<T> {
    match Pool::Refresh.handle() {
        Some(handle) => run_on(&handle, work).await,
        None => work.await,
    }
}

/// Marks a call as part of a refresh, or of a long query, if it is made on the threads of one.
pub fn mark(headers: &mut HeaderMap) {
    if let Some(pool) = Pool::current() {
        pool.write_to(headers);
    }
}

#[cfg(test)]
mod tests {
    use rustix::process::getpriority_process;
    use tokio::runtime::Handle;

    use super::*;
    use crate::runtime::compute::{Compute, network, priority};

    /// The name and nice value of this thread, and whether its calls are marked.
    fn this_thread() -> (String, i32, bool) {
        let mut headers = HeaderMap::new();
        mark(&mut headers);
        let name = std::thread::current().name().unwrap().to_owned();
        (name, getpriority_process(None).unwrap(), Pool::read_from(&headers) == Some(Pool::Refresh))
    }

    #[tokio::test]
    async fn the_pool_starts_with_the_first_refresh_and_ranks_below_queries_as_they_do_below_the_network() {
        let (compute, own) = (Compute::start().unwrap(), getpriority_process(None).unwrap());
        let lowered = |by: i32| if cfg!(target_os = "linux") { (own + by).min(19) } else { own };
        assert!(!compute.pools.is_started(Pool::Refresh));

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
