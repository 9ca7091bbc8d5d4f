//! The future that moves a connection's bytes. A task of its own polls it, unless a bulk reader has borrowed it.
//!
//! The client library hands over 8 KiB at a time, and each handover between threads costs two context switches.
use std::{fmt, future::poll_fn, pin::pin, sync::Arc, task::Poll};

use futures::{
    FutureExt,
    future::{BoxFuture, MaybeDone, maybe_done},
    task::AtomicWaker,
};
use parking_lot::Mutex;

type Io = MaybeDone<BoxFuture<'static, ()>>;

pub(super) struct Driver {
    /// `None` while it is borrowed.
    io: Mutex<Option<Io>>,
    task: AtomicWaker,
}

impl Driver {
    pub(super) fn new(io: impl Future<Output = ()> + Send + 'static) -> Arc<Self> {
        Arc::new(Self { io: Mutex::new(Some(maybe_done(io.boxed()))), task: AtomicWaker::new() })
    }

    /// Ends with the connection.
    pub(super) async fn run(&self) {
        poll_fn(|context| {
            self.task.register(context.waker());
            self.io.lock().as_mut().map_or(Poll::Pending, |io| io.poll_unpin(context))
        })
        .await;
    }

    pub(super) fn lend(self: Arc<Self>) -> Option<Borrowed> {
        let io = self.io.lock().take()?;
        Some(Borrowed { io, driver: self })
    }
}

impl fmt::Debug for Driver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Driver")
    }
}

/// While this exists, the connection advances only within [`wait`](Self::wait).
pub(super) struct Borrowed {
    io: Io,
    driver: Arc<Driver>,
}

impl Borrowed {
    /// Waits for a reply on the connection.
    pub(super) async fn wait<T>(&mut self, reply: impl Future<Output = T>) -> T {
        let mut reply = pin!(reply);
        poll_fn(|context| {
            // If the connection has ended, the reply is an error.
            let _ = self.io.poll_unpin(context);
            reply.as_mut().poll(context)
        })
        .await
    }
}

impl Drop for Borrowed {
    fn drop(&mut self) {
        *self.driver.io.lock() = Some(std::mem::replace(&mut self.io, MaybeDone::Gone));
        self.driver.task.wake();
    }
}
