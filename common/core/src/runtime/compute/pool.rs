//! The runtimes whose threads rank below the compute threads: one for long queries and large writes, one for refreshes.
//!
//! The system then prefers a short query even to the long ones of other processes. Work has to move to other threads for
//! that, because a thread may lower its priority but not raise it again.
use std::{
    cell::{Cell, RefCell},
    sync::{Arc, OnceLock, Weak},
};

use http::{HeaderMap, HeaderValue};
use tokio::runtime::Handle;

use super::{Owned, priority, refresh, start_runtime};

/// Names the pool that a call is to run on.
const HEADER: &str = "x-ancho-refresh";

thread_local! {
    /// The pools of this thread's node.
    static POOLS: RefCell<Weak<Pools>> = const { RefCell::new(Weak::new()) };
    static CURRENT: Cell<Option<Pool>> = const { Cell::new(None) };
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Pool {
    Long,
    Refresh,
}

impl Pool {
    /// The one that this thread belongs to.
    pub(super) fn current() -> Option<Self> {
        CURRENT.get()
    }

    /// Its runtime on this thread's node, if this thread computes.
    pub(super) fn handle(self) -> Option<Handle> {
        POOLS.with_borrow(Weak::upgrade).and_then(|pools| pools.handle(self).cloned())
    }

    /// Has a call run on this pool of the node that receives it.
    pub(super) fn write_to(self, headers: &mut HeaderMap) {
        headers.insert(HEADER, HeaderValue::from_static(if self == Self::Long { "long" } else { "1" }));
    }

    pub(super) fn read_from(headers: &HeaderMap) -> Option<Self> {
        headers.get(HEADER).map(|value| if value.as_bytes() == b"long" { Self::Long } else { Self::Refresh })
    }
}

/// The pools of one node. Each starts with its first task.
pub(super) struct Pools {
    network: Option<Handle>,
    on_thread_start: fn(),
    runtimes: [OnceLock<Option<(Handle, Owned)>>; 2],
}

impl Pools {
    pub(super) fn new(network: Option<Handle>, on_thread_start: fn()) -> Arc<Self> {
        Arc::new(Self { network, on_thread_start, runtimes: [OnceLock::new(), OnceLock::new()] })
    }

    /// Makes them the ones that this thread uses.
    pub(super) fn attach(pools: Weak<Self>) {
        POOLS.set(pools);
    }

    /// `None` if it could not be started.
    pub(super) fn handle(&self, pool: Pool) -> Option<&Handle> {
        self.runtimes[pool as usize].get_or_init(|| self.start(pool)).as_ref().map(|(handle, _)| handle)
    }

    #[cfg(test)]
    pub(super) fn is_started(&self, pool: Pool) -> bool {
        self.runtimes[pool as usize].get().is_some()
    }

    fn start(&self, pool: Pool) -> Option<(Handle, Owned)> {
        let hook = self.on_thread_start;
        let name = match pool {
            Pool::Long => "ancho-long",
            Pool::Refresh => refresh::THREAD_NAME,
        };
        let started = start_runtime(name, self.network.clone(), move || {
            CURRENT.set(Some(pool));
            priority::lower(priority::NICE + refresh::NICE);
            hook();
        });
        started.inspect_err(|error| tracing::warn!(%error, ?pool, "long work shares the threads of short queries")).ok()
    }
}
