//! Where queries compute: on threads of their own, apart from those that serve the network.
//!
//! An operator works for as long as it takes between two awaits. On the threads of the network it would keep heartbeats,
//! HTTP/2 keep-alives and other statements from being served, and peers would take a busy process for a dead one. So
//! each process has two runtimes:
//!
//! * the *network* runtime, on which the process was started: listeners, connections, sessions, the log;
//! * the *compute* runtime: planning, tasks of plans, the streams between them. Its threads have a lower priority.
//!
//! What computes needs the network, too: connections that are made on a compute thread are driven by the network
//! runtime, which [`network`] finds. Long queries and each dataset's [`refresh`] move to runtimes of a still lower priority.
pub mod account;
mod gate;
mod pool;
mod priority;
pub mod refresh;
mod service;
mod stride;
pub mod task;
pub mod workload;

use std::{cell::RefCell, fmt, future::poll_fn, pin::pin, sync::Arc};

use futures::future::BoxFuture;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio_util::task::AbortOnDropHandle;

use self::pool::Pools;
pub use self::{
    priority::{expect_short_calls, give_way},
    service::{OnCompute, end_of_call},
};
use crate::runtime::{
    error::{Error, Result},
    trace::TraceContext,
};

/// Stack of a thread that may plan a query, in bytes: planning recurses with the depth of the statement.
pub const STACK_BYTES: usize = 16 << 20;

const THREAD_NAME: &str = "ancho-compute";

thread_local! {
    /// The network runtime of a compute thread's process.
    static NETWORK: RefCell<Option<Handle>> = const { RefCell::new(None) };
}

/// The runtime that connections belong to: the process's own on a compute thread, otherwise the current one. None
/// outside of any runtime.
#[must_use]
pub fn network() -> Option<Handle> {
    NETWORK.with_borrow(Clone::clone).or_else(|| Handle::try_current().ok())
}

/// Polls `connecting` on this thread, while the sockets that it opens and the tasks that it spawns belong to [`network`].
pub async fn on_network<T>(connecting: impl Future<Output = T>) -> T {
    let (network, mut connecting) = (network(), pin!(connecting));
    poll_fn(|context| {
        let _entered = network.as_ref().map(Handle::enter);
        connecting.as_mut().poll(context)
    })
    .await
}

/// The compute runtime. Clones share it; it ends with the last one, without waiting for what still runs.
#[derive(Clone)]
pub struct Compute {
    handle: Handle,
    pools: Arc<Pools>,
    _runtime: Arc<Owned>,
}

impl fmt::Debug for Compute {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Compute")
    }
}

struct Owned(Option<Runtime>);

impl Drop for Owned {
    fn drop(&mut self) {
        // The last owner may be a task, which must not wait for a runtime to end.
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

impl Compute {
    /// Starts the threads; the current runtime becomes their network runtime.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start() -> Result<Self> {
        Self::start_named(THREAD_NAME)
    }

    /// As [`start`](Self::start), for a pool of its own whose threads have this name.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start_named(thread_name: &str) -> Result<Self> {
        Self::start_with(thread_name, || {})
    }

    /// As [`start`](Self::start). Each thread for a [`refresh`] or for long queries first calls `on_refresh_thread`.
    ///
    /// # Errors
    /// No thread can be started.
    pub fn start_with_refresh_hook(on_refresh_thread: fn()) -> Result<Self> {
        Self::start_with(THREAD_NAME, on_refresh_thread)
    }

    fn start_with(thread_name: &str, on_refresh_thread: fn()) -> Result<Self> {
        task::inherit_accounts();
        let pools = Pools::new(network(), on_refresh_thread);
        let attached = Arc::downgrade(&pools);
        let (handle, runtime) = start_runtime(thread_name, network(), move || {
            priority::lower(priority::NICE);
            Pools::attach(attached.clone());
        })?;
        Ok(Self { handle, pools, _runtime: Arc::new(runtime) })
    }

    /// The runtime, to start tasks on.
    #[must_use]
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `work` there and gives its outcome. It is started at once; dropping the future ends it at its next await.
    ///
    /// # Errors
    /// Besides those of `work`: it panicked (`Internal`), or the process is ending (`Unavailable`).
    pub fn run<T, F>(&self, work: F) -> impl Future<Output = Result<T>> + Send + use<T, F>
    where
        T: Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        run_on(&self.handle, work)
    }
}

fn start_runtime(
    thread_name: &str,
    network: Option<Handle>,
    on_thread_start: impl Fn() + Send + Sync + 'static,
) -> Result<(Handle, Owned)> {
    let runtime = Builder::new_multi_thread()
        .enable_all()
        .worker_threads(threads())
        .thread_stack_size(STACK_BYTES)
        .thread_name(thread_name)
        .on_thread_start(move || {
            NETWORK.set(network.clone());
            on_thread_start();
        })
        .build()
        .map_err(|e| Error::internal(format!("the threads that compute cannot be started: {e}")))?;
    Ok((runtime.handle().clone(), Owned(Some(runtime))))
}

fn run_on<T, F>(handle: &Handle, work: F) -> impl Future<Output = Result<T>> + Send + use<T, F>
where
    T: Send + 'static,
    F: Future<Output = Result<T>> + Send + 'static,
{
    let trace = TraceContext::current();
    let task = AbortOnDropHandle::new(if trace == TraceContext::default() {
        handle.spawn(work)
    } else {
        // Without its type, so that the code of a task is not compiled twice for each kind of work.
        let work: BoxFuture<'static, Result<T>> = Box::pin(work);
        handle.spawn(trace.scope(work))
    });
    async move {
        match task.await {
            Ok(outcome) => outcome,
            Err(ended) if ended.is_panic() => Err(Error::internal(format!("a task ended abnormally: {ended}"))),
            Err(_) => Err(Error::unavailable("this process is ending; try again")),
        }
    }
}

/// More threads than cores: some operators work for seconds between two awaits (sorting a large batch, building a hash
/// table), and the system shares the cores fairly between those and the statements beside them.
fn threads() -> usize {
    cores().saturating_mul(4).max(8)
}

fn cores() -> usize {
    std::thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;
    use crate::runtime::error::ErrorKind;

    #[tokio::test]
    async fn the_network_is_served_while_all_compute_threads_are_busy() {
        let compute = Compute::start().unwrap();
        let busy: Vec<_> = (0..threads() * 2)
            .map(|_| {
                compute.run(async {
                    let begun = Instant::now();
                    while begun.elapsed() < Duration::from_millis(300) {
                        std::hint::spin_loop();
                    }
                    Ok(())
                })
            })
            .collect();
        let begun = Instant::now();
        tokio::time::sleep(Duration::from_millis(1)).await;
        assert!(begun.elapsed() < Duration::from_millis(250), "{:?}", begun.elapsed());
        for work in busy {
            work.await.unwrap();
        }
    }

    #[tokio::test]
    async fn compute_threads_know_the_network_and_others_are_it() {
        let compute = Compute::start().unwrap();
        let here = Handle::current().id();
        assert_eq!(network().unwrap().id(), here);
        let there = compute.run(async { Ok((Handle::current().id(), network().unwrap().id())) }).await.unwrap();
        assert_eq!(there.1, here);
        assert_ne!(there.0, here);
        let spawned = on_network(async { tokio::spawn(async { Ok(Handle::current().id()) }).await.unwrap() });
        assert_eq!(compute.run(spawned).await.unwrap(), here);
    }

    #[tokio::test]
    async fn a_panic_is_an_error_and_a_dropped_future_ends_its_work() {
        let compute = Compute::start().unwrap();
        let panicked = compute.run::<(), _>(async { panic!("oh no") }).await.unwrap_err();
        assert_eq!(panicked.kind, ErrorKind::Internal);
        assert!(panicked.message.contains("oh no"), "{panicked}");
        let (alive, mut gone) = tokio::sync::mpsc::channel::<()>(1);
        let work = compute.run(async move {
            let _alive = alive;
            std::future::pending::<Result<()>>().await
        });
        drop(work);
        assert_eq!(tokio::time::timeout(Duration::from_secs(10), gone.recv()).await, Ok(None));
    }
}
