//! Keeps the automatic indexes of a view's inputs as its refreshes need them.
use ancho_common::ids::TableId;
use ancho_control::{
    raft::submit::propose_any,
    state::{AddedCommand, ClusterState},
};
use ancho_planner::{attempt::Attempt, incremental::Incremental, optimizer::view_indexes::needed};
use futures::future::BoxFuture;

use crate::context::StatementContext;

/// A view that is not `incremental` needs none. An index changes no result, so a failure is only logged: the next refresh
/// tries again.
pub(crate) fn ensure<'a>(
    reader: &'a StatementContext,
    (state, attempt): (&'a ClusterState, &'a Attempt),
    view: TableId,
    incremental: Option<&'a Incremental>,
) -> BoxFuture<'a, ()> {
    Box::pin(async move {
        // Its tables may have columns that are not committed.
        if reader.transaction().is_some() {
            return;
        }
        let has = state.input_indexes(view);
        let indexes = match incremental.map(Incremental::lookups) {
            Some(Ok(plan)) => needed(attempt, &plan, has).await,
            Some(Err(failure)) => return tracing::warn!(%view, error = %failure.error, "a view gets no indexes"),
            None => Vec::new(),
        };
        if indexes != has
            && let Err(error) = propose_any(reader.node(), AddedCommand::SetInputIndexes { view, indexes }.into()).await
        {
            tracing::info!(%view, %error, "the indexes of a view's inputs stay as they are");
        }
    })
}
