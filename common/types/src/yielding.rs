//! Returns to the runtime without falling behind other tasks.

use std::{future::poll_fn, task::Poll};

/// It wakes itself. After Tokio's `yield_now`, tasks that wake themselves would run dozens of turns first, and a long
/// query would lose its place at the gate.
pub async fn yield_now() {
    let mut yielded = false;
    poll_fn(|context| {
        if std::mem::replace(&mut yielded, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
