//! Planning on the compute runtime, under the limits on a statement's text and on time.
use std::{sync::Arc, time::Duration};

use ancho_core::{compute::Compute, error::Result};
use ancho_frontend::request::RequestContext;
use ancho_sql::limits;
use tokio_util::sync::CancellationToken;
use tracing::Instrument;

/// The time that a request may plan for, if the scheduler allows `most`.
pub(crate) fn time_limit(context: &RequestContext, most: Duration) -> Duration {
    context.settings.planning_timeout.map_or(most, |own| own.min(most))
}

/// Runs `work`, which plans `sql`. Dropping the future ends it.
pub(crate) async fn run<T: Send + 'static>(
    compute: &Compute,
    time_limit: Duration,
    sql: Arc<str>,
    work: impl Future<Output = Result<T>> + Send + 'static,
) -> Result<T> {
    let abandoned = CancellationToken::new();
    let _waiting = abandoned.clone().drop_guard();
    compute.run(async move { limits::watched(&sql, time_limit, abandoned, work).await }.in_current_span()).await
}
