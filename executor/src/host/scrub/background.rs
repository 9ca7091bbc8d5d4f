//! Runs passes at the priority of long queries, since hashing takes a good part of a core.
use std::sync::Arc;

use ancho_core::{
    compute::{Compute, task::on_long_threads},
    error::Result,
};
use futures::future::BoxFuture;
use tokio::sync::Mutex;

/// Its lock is held until a pass has ended or its task has dropped it.
#[derive(Debug, Default)]
pub(super) struct Background(Arc<Mutex<()>>);

impl Background {
    /// Runs `pass` after the one before it. Dropping the future aborts it at its next await.
    pub(super) async fn run(&self, compute: &Compute, pass: BoxFuture<'static, ()>) -> Result<()> {
        let running = Arc::clone(&self.0).lock_owned().await;
        let work: BoxFuture<'static, Result<()>> = Box::pin(async move {
            let _running = running;
            pass.await;
            Ok(())
        });
        // Only a compute thread finds the threads of long queries.
        compute.run(async move { on_long_threads(work).await }).await
    }

    /// Waits until no pass runs, not even an aborted one.
    pub(super) async fn idle(&self) {
        drop(self.0.lock().await);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[tokio::test]
    async fn a_pass_runs_with_long_queries_and_is_awaited_after_an_abort() {
        let (compute, background) = (Compute::start().unwrap(), Background::default());
        let (start, started) = oneshot::channel();
        let (release, released) = std::sync::mpsc::channel::<()>();
        let pass = async move {
            start.send(std::thread::current().name().map(str::to_owned)).unwrap();
            // No abort interrupts this, as none does the hashing of a chunk.
            released.recv().unwrap();
            std::future::pending::<()>().await;
        };
        let thread = tokio::select! {
            ended = background.run(&compute, pass.boxed()) => panic!("the pass has ended: {ended:?}"),
            thread = started => thread.unwrap(),
        };
        assert_eq!(thread.as_deref(), Some("ancho-long"));
        assert!(background.idle().now_or_never().is_none());
        release.send(()).unwrap();
        background.idle().await;
    }
}
