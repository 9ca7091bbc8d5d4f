//! Work that goes on when nobody waits for it any more.
use ancho_core::error::{Error, Result};
use futures::{FutureExt, future::BoxFuture};

/// Starts `work` in a task of its own. Dropping the result does not end it.
pub(crate) fn spawn<T: Send + 'static>(work: BoxFuture<'static, Result<T>>) -> BoxFuture<'static, Result<T>> {
    let ended = tokio::spawn(work).map(|joined| match joined {
        Ok(outcome) => outcome,
        Err(error) if error.is_panic() => Err(Error::internal(error.to_string())),
        Err(_) => Err(Error::unavailable("the scheduler is stopping")),
    });
    ended.boxed()
}

#[cfg(test)]
mod tests {
    use ancho_core::error::ErrorKind;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn work_outlives_its_waiter_and_a_panic_is_an_error() {
        let (done, is_done) = oneshot::channel();
        drop(spawn(async move { Ok(done.send(7).is_ok()) }.boxed()));
        assert_eq!(is_done.await, Ok(7));
        let failed = spawn::<()>(async { panic!("oh no") }.boxed()).await;
        assert_eq!(failed.unwrap_err().kind, ErrorKind::Internal);
    }
}
