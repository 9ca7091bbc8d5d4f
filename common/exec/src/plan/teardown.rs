//! Lets a query end with its last row, while the calls that set up its tasks close in the background.
//!
//! datafusion-distributed would wait for each of them, which takes a round trip. The rows are complete without that: a
//! task that ends early fails its streams.
use std::{future::ready, task::Poll};

use datafusion::error::Result;
use datafusion_distributed::{CoordinatorToWorkerMsg, WorkerToCoordinatorMsg};
use futures::{
    StreamExt,
    stream::{self, BoxStream},
};
use tokio_util::sync::CancellationToken;

type Requests = BoxStream<'static, CoordinatorToWorkerMsg>;
type Replies = BoxStream<'static, Result<WorkerToCoordinatorMsg>>;

/// In the session of a statement that only reads, and does not show the metrics of its tasks.
#[derive(Debug)]
pub struct BackgroundTeardown;

/// The requests, which cancel `ended` at their end. A broken call drops them instead.
pub(super) fn signalling(requests: Requests, ended: CancellationToken) -> Requests {
    let last = stream::poll_fn(move |_| {
        ended.cancel();
        Poll::Ready(None)
    });
    requests.chain(last).boxed()
}

/// The replies until `ended`. The rest is still read, for the task's summary.
pub(super) fn until(replies: Replies, ended: CancellationToken) -> Replies {
    let replies = stream::unfold((replies, ended), |(mut replies, ended)| async move {
        let Some(reply) = ended.run_until_cancelled(replies.next()).await else {
            tokio::spawn(replies.for_each(|_| ready(())));
            return None;
        };
        Some((reply?, (replies, ended)))
    });
    replies.boxed()
}

#[cfg(test)]
mod tests {
    use futures::{FutureExt, channel::mpsc};

    use super::*;

    #[tokio::test]
    async fn replies_end_with_the_requests_and_later_ones_are_still_read() {
        let (ended, read) = (CancellationToken::new(), CancellationToken::new());
        let (mut worker, replies) = mpsc::channel::<Result<WorkerToCoordinatorMsg>>(1);
        let seen = read.clone();
        let mut replies = until(replies.inspect(move |_| seen.cancel()).boxed(), ended.clone());
        drop(signalling(stream::empty().boxed(), ended.clone()));
        assert!(replies.next().now_or_never().is_none());
        assert_eq!(signalling(stream::empty().boxed(), ended).count().await, 0);
        assert!(replies.next().await.is_none());
        assert!(worker.try_send(Ok(WorkerToCoordinatorMsg::LoadInfoEos)).is_ok());
        read.cancelled().await;
    }
}
