//! Runs long steps that cannot yield on a thread of their own, so that their task still yields and can be cancelled.
use std::time::Duration;

use ancho_core::{compute::task, limits::watch::Watch};
use datafusion::error::{DataFusionError, Result};
use futures::FutureExt;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Runs `work`, in place unless it `is_long`. If this future is dropped, the work ends at its next yield or
/// [`checkpoint`](ancho_core::limits::watch::checkpoint).
pub(in crate::operators) async fn offload<T: Send + 'static>(
    is_long: bool,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let work = work.boxed();
    if !is_long {
        return work.await;
    }
    let abandoned = CancellationToken::new();
    let _cancel = abandoned.clone().drop_guard();
    let watch = Watch { time_limit: Duration::MAX, abandoned: abandoned.clone(), stack_bytes: 0 };
    let work = task::counted(task::current(), work).boxed();
    let run = move || Handle::current().block_on(abandoned.run_until_cancelled_owned(watch.run(work)));
    let outcome = tokio::task::spawn_blocking(run).await.map_err(|e| DataFusionError::ExecutionJoin(Box::new(e)))?;
    outcome.unwrap_or_else(|| Err(DataFusionError::Internal("work was cancelled while its task waited".into())))
}

#[cfg(test)]
mod tests {
    use ancho_core::{error::ErrorKind, limits::watch::checkpoint};
    use tokio::sync::oneshot::channel;

    use super::*;

    #[tokio::test]
    async fn the_only_thread_stays_free_and_ends_the_work() {
        let ((start, started), (end, ended)) = (channel(), channel());
        let task = tokio::spawn(offload(true, async move {
            start.send(()).unwrap();
            while checkpoint().is_ok() {
                std::thread::yield_now();
            }
            end.send(checkpoint().unwrap_err().kind).unwrap();
            Ok(())
        }));
        started.await.unwrap();
        task.abort();
        assert_eq!(ended.await.unwrap(), ErrorKind::Cancelled);
    }
}
