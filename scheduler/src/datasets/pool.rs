//! Moves the load of a dataset to the low-priority threads of refreshes.
use ancho_control::raft::submit::in_current_refresh;
use ancho_core::{compute::refresh, duty::fail_on_panic, error::Result, spec::DatasetSpec, trace::Span};
use futures::future::BoxFuture;

/// Runs `work` there, unless the dataset has `dedicated_thread_pool: disabled`. Dropping the future ends it.
///
/// Not for work that queries wait for, such as the reload of a lost partition.
pub(super) async fn run<T: Send + 'static>(spec: &DatasetSpec, work: BoxFuture<'static, Result<T>>) -> Result<T> {
    let span = Span::child_or_root("refresh");
    span.set_text("db.collection.name", &spec.name);
    let work = span.run(Box::pin(fail_on_panic(super::refresher::DUTY, work)));
    if !spec.refresh().dedicated_thread_pool {
        return work.await;
    }
    refresh::run(in_current_refresh(work)).await
}
